#!/usr/bin/env bash
# Follows the founding ceremony, and then the guides that lead to the units of a node, an operator's service, a gateway,
# a slice gate and a replica. The container is the machine of ca-a, and of those daemons. boot.sh runs this script.
. /mnt/container.sh
running=(quorate-node quorate-serve quorate-gateway quorate-slice-gate)
name_host ca-a.example 10.1.0.1
name_host ca.op-one.example 10.1.0.1
for member in ca-b:2 ca-c:3 ca-d:4; do
	add_machine ${member%:*} ${member#*:}
	name_host ${member%:*}.example 10.1.0.${member#*:}
done

# All nodes first run by hand. Then that of ca-a moves to its unit, and the consortium needs it for its quorum.
. /mnt/guides/ceremony
for member in ca-a ca-b ca-c ca-d; do await $member; done
stop ca-a
as_admin ca-a '. /mnt/guides/node'
stop ca-d
node_is_ready() { on client 'curl -fsS http://ca-a.example:8440/readyz'; }
eventually node_is_ready
. /mnt/guides/vendor
check_unreadable quorate ca-a/keys/{governance,admin-1}.key
nsenter --mount --target "$(property quorate-node MainPID)" test ! -w /var/lib/quorate/keys
sudo_node() { as_admin ca-a "sudo -u quorate quorate node $1 --config /var/lib/quorate/node.json"; }
sudo_node 'backup /tmp/ca-a.zip'

# The service listens on privileged ports, has its CA's key in a PKCS#11 module, and reaches PostgreSQL by a socket.
versions=(/usr/lib/postgresql/*)
postgres=(runuser -u nobody -- env -C / PGDATA=/run/postgresql/data "${versions[-1]}/bin/pg_ctl")
install -d -o nobody /run/postgresql
"${postgres[@]}" init -o '--no-sync --no-locale --encoding=UTF8 --auth=trust --username=quorate'
"${postgres[@]}" start -o '-F -k /run/postgresql -c listen_addresses=' -l /run/postgresql/log
service=/var/lib/quorate-serve
mkdir -p /etc/softhsm $service/tokens
echo "directories.tokendir = $service/tokens" >/etc/softhsm/softhsm2.conf
softhsm2-util --init-token --free --label quorate --pin 1234 --so-pin 1234
printf 1234 >$service/pin
create_service --database 'postgres://quorate@/postgres?host=/run/postgresql' --ca-key \
	"pkcs11:module-path=/usr/lib/softhsm/libsofthsm2.so;token=quorate;id=01;object=ca?pin-source=$service/pin"
as_admin op-one '. /mnt/guides/service'
eventually curl -fsS http://ca.op-one.example/readyz
as_admin op-one 'quorate authority credential add --service svc/admin.json --allow www.op-one.example \
	--json >credential.json'
send op-one credential.json client .
send op-one svc/root.pem client .
on client 'enrol https://ca.op-one.example root.pem www.op-one.example'
eventually on client 'check_urls cert.pem root.pem'
check_unreadable quorate-serve op-one/svc/{root.key,admin.json}

# The gateway admits a published device through the socket that nginx would use, and refuses it once it is revoked.
export QUORATE_NODE=http://ca-a.example:8440 QUORATE_POLICY=/etc/quorate/policy
cp ca-a/policy /etc/quorate
cp $service/chain.pem /etc/quorate/op-one-chain.pem
cat >/etc/quorate/gateway.json <<END
{"nodes": ["$QUORATE_NODE"], "policy": "policy", "state": "/var/lib/quorate-gateway", "monitor": "127.0.0.1:9003",
 "operator": "op-one", "rules": [{"vendors": ["new-cells"]}],
 "forward_auth": {"listen": "unix:/run/quorate-gateway/auth.sock", "format": "rfc9440"},
 "files": {"cas": [{"chain": "op-one-chain.pem", "service": "http://ca.op-one.example"}],
  "bundle": "trust/ca.pem", "crls": "trust/crls.pem"}}
END
systemctl enable --now quorate-gateway
eventually curl -fsS http://127.0.0.1:9003/readyz
eventually runuser -u www-data -- grep -q 'BEGIN X509 CRL' /etc/quorate/trust/crls.pem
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
install -D -m 0644 /mnt/guides/gateway-override /etc/systemd/system/quorate-gateway.service.d/override.conf
jq '.files.reload = ["systemctl", "reload", "reloaded"]' /etc/quorate/gateway.json >edited
cp edited /etc/quorate/gateway.json
rm /etc/quorate/trust/*
systemctl daemon-reload
systemctl restart quorate-gateway
eventually test -e /run/reloaded -a -s /etc/quorate/trust/crls.pem

# The slice gate listens on a privileged port too. It has no partner, so its certificate is never verified.
openssl req -config /dev/null -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=sepp \
	-keyout /etc/quorate/sepp.key -out /etc/quorate/sepp.pem
chown quorate-slice-gate: /etc/quorate/sepp.key
cat >/etc/quorate/slice-gate.json <<END
{"nodes": ["$QUORATE_NODE"], "policy": "policy", "state": "/var/lib/quorate-slice-gate", "monitor": "127.0.0.1:9004",
 "plmns": ["001-01"], "tls": {"certificate": "sepp.pem", "key": "sepp.key"},
 "listen": ":444", "upstream": "http://127.0.0.1:7777"}
END
systemctl enable --now quorate-slice-gate
eventually curl -fsS http://127.0.0.1:9004/readyz

# No unit has crashed, and installing the package again restarts none.
for unit in "${running[@]}"; do check_sandbox "$unit"; done
processes=$(systemctl show --property MainPID "${running[@]}")
dpkg --install /mnt/quorate.deb
[ "$(systemctl show --property MainPID "${running[@]}")" = "$processes" ]

# systemd restarts a node that is killed, and the node has kept the revocation.
systemctl kill --signal KILL quorate-node
restarted() { [ "$(property quorate-node NRestarts)" = 1 ]; }
eventually restarted
eventually node_is_ready
{ quorate cert status $device || true; } | grep revoked

# Removing the package stops every unit cleanly, and keeps the keys and the data.
dpkg --remove quorate
fails systemctl is-active "${units[@]}"
fails systemctl is-failed "${units[@]}"
ls /var/lib/quorate/{keys/log.key,data/genesis.block} $service/secret.key

# The machine becomes a replica, and ca-d takes its place in the quorum.
rm -r /var/lib/quorate
dpkg --install /mnt/quorate.deb
start ca-d 'quorate node --config node.json'
await ca-d
as_admin ca-a "$(sed 's,URL\,URL,http://ca-b.example:8440,' /mnt/guides/replica)"
eventually node_is_ready
echo passed
