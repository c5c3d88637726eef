#!/usr/bin/env bash
# Founds a consortium on four other machines, and then follows the guides that lead to the units of an operator's
# service, a gateway, a slice gate and a replica. The container is the machine of those daemons. boot.sh runs this script.
. /mnt/container.sh
name_host ca.op-one.example 10.1.0.1
add_members
. /mnt/guides/founding

# The service listens on privileged ports, has its CA's key in a PKCS#11 module, and reaches PostgreSQL by a socket.
versions=(/usr/lib/postgresql/*)
postgres=(runuser -u nobody -- env -C / PGDATA=/run/postgresql/data "${versions[-1]}/bin/pg_ctl")
install -d -o nobody /run/postgresql
"${postgres[@]}" init -o '--no-sync --no-locale --encoding=UTF8 --auth=trust --username=quorate'
"${postgres[@]}" start -o '-F -k /run/postgresql -c listen_addresses=' -l /run/postgresql/log
module=/var/lib/module
mkdir -p /etc/softhsm $module/tokens
echo "directories.tokendir = $module/tokens" >/etc/softhsm/softhsm2.conf
softhsm2-util --init-token --free --label quorate --pin 1234 --so-pin 1234
printf 1234 >$module/pin
create_service --port 440 --ca-key \
	"pkcs11:module-path=/usr/lib/softhsm/libsofthsm2.so;token=quorate;id=01;object=ca?pin-source=$module/pin"
move_database
chown -R quorate: $module
override quorate <<<$'[Service]\nReadWritePaths='$module
as_admin op-one "$(sed s/corp/svc/g /mnt/guides/installation)"
eventually curl -fsS http://ca.op-one.example:442/readyz
as_admin op-one 'quorate authority credential add --allow www.op-one.example --json >credential.json'
send op-one credential.json client .
send op-one svc/root.pem client .
on client 'enrol https://ca.op-one.example root.pem www.op-one.example'
eventually on client 'check_urls cert.pem root.pem'
check_unreadable quorate op-one/svc/offline/*.key op-one/contexts/contexts/*/admin.json

# The gateway admits a published device through the socket that nginx would use, and refuses it once it is revoked.
export QUORATE_NODE=http://ca-a.example:8440 QUORATE_POLICY=/etc/quorate/policy
cp ca-a/policy /etc/quorate
cp /var/lib/quorate/state/chain.pem /etc/quorate/op-one-chain.pem
cat >/etc/quorate/gateway.json <<END
{"nodes": ["$QUORATE_NODE"], "policy": "policy", "state": "/var/lib/quorate-gateway", "monitor": "127.0.0.1:9003",
 "operator": "op-one", "rules": [{"vendors": ["new-cells"]}],
 "forward_auth": {"listen": "unix:/run/quorate-gateway/auth.sock", "format": "rfc9440"},
 "files": {"cas": [{"chain": "op-one-chain.pem", "service": "http://ca.op-one.example:442"}],
  "bundle": "/var/lib/quorate-gateway/ca.pem", "crls": "/var/lib/quorate-gateway/crls.pem"}}
END
systemctl enable --now quorate-gateway
eventually curl -fsS http://127.0.0.1:9003/readyz
eventually runuser -u www-data -- grep -q 'BEGIN X509 CRL' /var/lib/quorate-gateway/crls.pem
runuser -u quorate-gateway -- test ! -w /etc/quorate/trust
device=new-cells/dev1/cert.pem
answers() {
	[ "$(runuser -u www-data -- curl -s -o /dev/null -w '%{http_code}' --unix-socket /run/quorate-gateway/auth.sock \
		-H "Client-Cert: :$(openssl x509 -in $device -outform DER | base64 -w0):" http://gateway/)" = "$1" ]
}
eventually answers 200
quorate cert revoke --signer new-cells/cells/offline/admin.key $device
eventually answers 403

# With the override, the gateway can write its files as root, and reload another unit.
systemd-run --unit reloaded --remain-after-exit --property 'ExecReload=/bin/touch /run/reloaded' true
override quorate-gateway </mnt/guides/gateway-override
cp /etc/quorate/gateway.json unprivileged
jq '.files += {bundle: "trust/ca.pem", crls: "trust/crls.pem", reload: ["systemctl", "reload", "reloaded"]}' \
	unprivileged >edited
cp edited /etc/quorate/gateway.json
systemctl restart quorate-gateway
eventually test -e /run/reloaded -a -s /etc/quorate/trust/crls.pem

# With the strongSwan recipe's further override, it can change the container's firewall.
cp /mnt/firewall.conf /etc/systemd/system/quorate-gateway.service.d
jq '.strongswan = {socket: "/run/none", connections: ["cells"], status_proxy: "127.0.0.1:8459"}' edited \
	>/etc/quorate/gateway.json
nft add table inet quorate_gateway
systemctl daemon-reload
systemctl restart quorate-gateway
eventually sh -c '! nft list table inet quorate_gateway'
rm /etc/systemd/system/quorate-gateway.service.d/firewall.conf
cp edited /etc/quorate/gateway.json
systemctl daemon-reload
systemctl restart quorate-gateway

# The slice gate listens on a privileged port too. It has no partner, so its certificate is never verified.
openssl req -config /dev/null -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=sepp \
	-keyout /etc/quorate/sepp.key -out /etc/quorate/sepp.pem
chown quorate-slice-gate: /etc/quorate/sepp.key
cat >/etc/quorate/slice-gate.json <<END
{"nodes": ["$QUORATE_NODE"], "policy": "policy", "state": "/var/lib/quorate-slice-gate", "monitor": "127.0.0.1:9004",
 "plmns": ["001-01"], "tls": {"certificate": "sepp.pem", "key": "sepp.key"},
 "listen": ":543", "upstream": "http://127.0.0.1:7777"}
END
systemctl enable --now quorate-slice-gate
eventually curl -fsS http://127.0.0.1:9004/readyz

# No unit has crashed, and installing the package again restarts none.
for unit in "${units[@]}"; do check_sandbox "$unit"; done
processes=$(systemctl show --property MainPID "${units[@]}")
dpkg --install /mnt/quorate.deb
[ "$(systemctl show --property MainPID "${units[@]}")" = "$processes" ]

# Each daemon survives SIGHUP. systemd restarts it after a crash, which SIGQUIT causes in a Go program as a panic does.
has() { [ "$(property "$1" "$2")" = "$3" ]; }
logged() { journalctl --unit "$1" | grep "$2"; }
# stays_down UNIT restarts a unit that must refuse to run. A unit that systemd will restart never counts as failed.
stays_down() {
	systemctl restart "$1" || true
	eventually systemctl is-failed "$1"
	has "$1" ExecMainStatus 2
}
rm /etc/systemd/system/quorate-gateway.service.d/override.conf /etc/quorate/trust/*
cp unprivileged /etc/quorate/gateway.json
systemctl daemon-reload
systemctl restart quorate-gateway
while read -r unit port config data; do
	ready=(eventually curl -fsS "http://127.0.0.1:$port/readyz")
	"${ready[@]}"
	systemctl kill --signal HUP "$unit"
	eventually logged "$unit" 'ignoring SIGHUP'
	"${ready[@]}"
	has "$unit" NRestarts 0
	systemctl kill --signal QUIT "$unit"
	eventually has "$unit" NRestarts 1
	"${ready[@]}"

	# It does not restart a daemon that refuses its configuration, or cannot read its data.
	echo nonsense >>"$config"
	stays_down "$unit"
	sed -i '$d' "$config"
	chmod u-r $data
	stays_down "$unit"
	chmod u+r $data
	systemctl start "$unit"
	"${ready[@]}"
done <<END
quorate 442 /var/lib/quorate/quorate.json /var/lib/quorate/state/*/
quorate-gateway 9003 /etc/quorate/gateway.json /var/lib/quorate-gateway/*/
quorate-slice-gate 9004 /etc/quorate/slice-gate.json /var/lib/quorate-slice-gate/*/
END

# Nor does it try a wrong PIN again, which would lock the token.
printf 4321 >$module/pin
stays_down quorate
printf 1234 >$module/pin
systemctl start quorate
eventually curl -fsS http://127.0.0.1:442/readyz

# The timer of the strongSwan recipe keeps trying. There is no charon here, so each attempt fails.
tried_twice() { [ "$(logged cell-reconnect 'Failed with result' | wc -l)" -ge 2 ]; }
cp /mnt/cell-reconnect.* /etc/systemd/system
systemctl enable --now cell-reconnect.timer
eventually tried_twice
property cell-reconnect ExecStart | grep 'sh -c swanctl --list-sas .*; swanctl --initiate'

# Removing the package stops every unit cleanly, and keeps the keys and the data.
dpkg --remove quorate
fails systemctl is-active "${units[@]}"
fails systemctl is-failed "${units[@]}"
ls /var/lib/quorate/state/secret.key

# The machine becomes a replica, which the smaller program runs.
rm -r /var/lib/quorate
dpkg --install /mnt/quorate.deb
unset QUORATE_NODE QUORATE_POLICY
override quorate </mnt/guides/node-override
as_admin replica "$(sed -E "s,https://([a-z.-]+),http://\1:8440,g; s/FINGERPRINT/$(printed_fingerprint)/g" /mnt/guides/replica)"
as_admin replica "$(sed s/corp/replica/g /mnt/guides/installation)"
eventually curl -fsS http://127.0.0.1:8440/readyz
[ "$(readlink "/proc/$(property quorate MainPID)/exe")" = /usr/bin/quorate-node ]
check_sandbox quorate
echo passed
