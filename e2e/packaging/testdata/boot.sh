#!/usr/bin/env bash
# boot.sh DIR boots systemd in a container and runs DIR/test.sh there, with DIR at /mnt. It returns that script's exit
# status. Run it in new mount, cgroup and PID namespaces.
#
# The container sees this machine's /usr and package database through overlays. Its /etc is almost empty, so none of this
# machine's services start, and it has its own network. Nothing that it writes outlives it.
set -euo pipefail
dir=$1 root=$1/layers/root

mkdir "$dir/layers"
mount -t tmpfs layers "$dir/layers"
for path in usr var/lib/dpkg; do
	mkdir -p "$root/$path" "$dir/layers"/{upper,work}/$path
	mount -t overlay overlay -o "lowerdir=/$path,upperdir=$dir/layers/upper/$path,workdir=$dir/layers/work/$path" "$root/$path"
done
for link in bin sbin lib lib64; do ln -s usr/$link "$root/$link"; done
mkdir -p "$root"/{etc/systemd/system,var/log,var/tmp}
rm -f "$root/var/lib/dpkg/statoverride" # It names users that the container lacks.
ln -s /dev/null "$root/etc/systemd/system/systemd-sysctl.service"
cp -a /etc/{alternatives,pam.d,security,os-release} "$root/etc"
cp /usr/share/base-passwd/passwd.master "$root/etc/passwd"
cp /usr/share/base-passwd/group.master "$root/etc/group"
echo '127.0.0.1 localhost' >"$root/etc/hosts"
systemd-id128 new >"$root/etc/machine-id"
cat >"$root/etc/systemd/system/test.service" <<END
[Unit]
SuccessAction=exit
FailureAction=exit
[Service]
Type=oneshot
ExecStart=/bin/bash /mnt/test.sh
StandardOutput=file:/mnt/output
END

# These mounts hide the machine's cgroups outside the test's own, and its runtime files.
mount -t tmpfs hidden /sys/fs/cgroup
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount -t tmpfs hidden /run
SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 exec systemd-nspawn --quiet --boot --directory "$root" --bind "$dir:/mnt" --private-network \
	--register no --keep-unit --link-journal no --console read-only systemd.unit=test.service
