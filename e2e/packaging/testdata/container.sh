# Prepares the container of boot.sh for a test: it installs the package, and adds the user "admin", who has sudo.
set -euxo pipefail
units=(quorate quorate-gateway quorate-slice-gate)
trap '[ $? = 0 ] || { tail -n 20 "$MACHINES"/*.log; journalctl --no-pager --lines 60 --unit "quorate*"; } || true' EXIT
umask 022
export HOME=/home/admin MACHINES=/home/admin
. /mnt/common.sh

useradd --create-home --user-group admin
chmod 700 $HOME
chown root $HOME # Root sets the machines up, which it may not do in another user's directory. See as_admin.
install -m 0440 /dev/stdin /etc/sudoers <<<'admin ALL=(ALL) NOPASSWD: ALL'
add_switch
name_host "$(hostname)" 127.0.1.1
add_machine client 9
cd $HOME

dpkg --install /mnt/quorate.deb
fails systemctl is-active "${units[@]}"

# as_admin MACHINE SCRIPT is like "on", for the user admin. They get the machine's files, as if they had created them.
as_admin() {
	mkdir -p "$MACHINES/$1"
	chown -R admin: $HOME
	on "$1" "runuser -u admin -- bash -euxo pipefail -c ${2@Q}"
}

# override UNIT replaces the unit's further settings by the standard input, as "systemctl edit" would.
override() {
	install -D -m 0644 /dev/stdin "/etc/systemd/system/$1.service.d/override.conf"
	systemctl daemon-reload
}

property() { systemctl show --value --property "$2" "$1"; }

# check_sandbox UNIT checks that the unit has not crashed. In a container, systemd may skip a sandbox, so it also checks
# that even root cannot write to /etc there, and that the daemon has its filter of system calls.
check_sandbox() {
	[ "$(property "$1" NRestarts)" = 0 ]
	nsenter --mount --target "$(property "$1" MainPID)" test ! -w /etc/quorate
	[ "$(grep Seccomp_filters "/proc/$(property "$1" MainPID)/status")" != "$(grep Seccomp_filters /proc/1/status)" ]
}

# check_unreadable USER FILE... checks that a daemon's user can read neither the files nor a copy of one.
check_unreadable() {
	sha256sum "${@:2}" | cut -c 1-64 >/tmp/hashes
	for file in "${@:2}"; do fails runuser -u "$1" -- cat "$file"; done
	find /etc/quorate /var/lib/quorate* -type f -size -20 -exec sha256sum {} + >/tmp/found || test -s /tmp/found
	fails grep -F -f /tmp/hashes /tmp/found
}
