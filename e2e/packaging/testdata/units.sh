#!/usr/bin/env bash
# Installs the package, and sets up its four units as the guides say. boot.sh runs this script under systemd.
set -euxo pipefail
units=(quorate-node quorate-serve quorate-gateway quorate-slice-gate)
trap '[ $? = 0 ] || journalctl --no-pager --lines 30 --unit "quorate-*"' EXIT
umask 022
cd "$(mktemp -d)"

# eventually COMMAND... repeats a command until it succeeds, for at most a minute.
eventually() {
	local deadline=$((SECONDS + 60))
	until "$@"; do [ $SECONDS -lt $deadline ] && sleep 0.2 || return; done
}
edit() { jq "$2" "$1" >edited && cat edited >"$1"; }

dpkg --install /mnt/quorate.deb
if systemctl is-active "${units[@]}"; then exit 1; fi

# The node is the only member.
quorate channel new --dir q --members 1
export QUORATE_NODE=http://127.0.0.1:8440 QUORATE_POLICY=/etc/quorate/policy
cp q/members/ca-a/{node.json,genesis.block,policy} /etc/quorate
cp q/orgs/ca-a/{log,cosigning,block,tls,responder,mldsa}.key /etc/quorate/keys
edit /etc/quorate/node.json '. + {keys: "keys", data: "/var/lib/quorate/data",
	responder: "/var/lib/quorate/responder.pem", monitor: "127.0.0.1:9001"}'
chown -R quorate: /etc/quorate/keys /etc/quorate/node.json /etc/quorate/genesis.block
runuser -u quorate -- quorate node init --config /etc/quorate/node.json
systemctl enable --now quorate-node
eventually curl -fsS http://127.0.0.1:9001/readyz

# The service listens on privileged ports, and has its CA's key in a PKCS#11 module.
service=/var/lib/quorate-serve
mkdir -p /etc/softhsm $service/tokens
echo "directories.tokendir = $service/tokens" >/etc/softhsm/softhsm2.conf
softhsm2-util --init-token --free --label quorate --pin 1234 --so-pin 1234
printf 1234 >$service/pin
quorate serve init --dir $service --org op-one --signer q/orgs/op-one/admin-1.key --signer q/orgs/op-one/admin-2.key \
	--url https://localhost --http-url http://localhost \
	--ca-key "pkcs11:module-path=/usr/lib/softhsm/libsofthsm2.so;token=quorate;id=01;object=ca?pin-source=$service/pin"
mv $service/{root.key,admin.json} .
edit $service/service.json '.monitor = "127.0.0.1:9002"'
chown -R quorate-serve: $service
systemctl enable --now quorate-serve
eventually curl -fsS http://127.0.0.1:9002/readyz
curl -fsS --cacert $service/root.pem https://localhost/.well-known/est/cacerts >/dev/null

# The gateway admits a published device through the socket that nginx would use, and refuses it once it is revoked.
cp $service/chain.pem /etc/quorate/op-one-chain.pem
cat >/etc/quorate/gateway.json <<END
{"nodes": ["$QUORATE_NODE"], "policy": "policy", "state": "/var/lib/quorate-gateway", "monitor": "127.0.0.1:9003",
 "operator": "op-one", "rules": [{"vendors": ["acme-cells"]}],
 "forward_auth": {"listen": "unix:/run/quorate-gateway/auth.sock", "format": "rfc9440"},
 "files": {"cas": [{"chain": "op-one-chain.pem", "service": "http://localhost"}], "bundle": "trust/ca.pem", "crls": "trust/crls.pem"}}
END
systemctl enable --now quorate-gateway
eventually curl -fsS http://127.0.0.1:9003/readyz
eventually grep -q 'BEGIN X509 CRL' /etc/quorate/trust/crls.pem
answers() {
	[ "$(runuser -u www-data -- curl -s -o /dev/null -w '%{http_code}' --unix-socket /run/quorate-gateway/auth.sock http://gateway/ \
		-H "Client-Cert: :$(openssl x509 -in cell/cert.pem -outform DER | base64 -w0):")" = "$1" ]
}
quorate device new --org acme-cells --serial ACME-000001 --out cell
quorate cert submit --signer q/orgs/acme-cells/line.key cell/cert.pem
eventually answers 200
quorate cert revoke --signer q/orgs/acme-cells/admin-1.key --signer q/orgs/acme-cells/admin-2.key cell/cert.pem
eventually answers 403

# The slice gate listens on a privileged port too. It has no partner, so its certificate is never verified.
openssl req -config /dev/null -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=sepp \
	-keyout /etc/quorate/sepp.key -out /etc/quorate/sepp.pem
chown quorate-slice-gate: /etc/quorate/sepp.key
cat >/etc/quorate/slice-gate.json <<END
{"nodes": ["$QUORATE_NODE"], "policy": "policy", "state": "/var/lib/quorate-slice-gate", "monitor": "127.0.0.1:9004",
 "plmns": ["001-01"], "tls": {"certificate": "sepp.pem", "key": "sepp.key"}, "listen": ":444", "upstream": "http://127.0.0.1:7777"}
END
systemctl enable --now quorate-slice-gate
eventually curl -fsS http://127.0.0.1:9004/readyz

# In a container, systemd may skip a unit's sandbox. Even root must be unable to write to /etc inside each of them.
for unit in "${units[@]}"; do
	nsenter --mount --target "$(systemctl show --value --property MainPID "$unit")" test ! -w /etc/quorate
done

# No unit has crashed, and installing the package again restarts none.
processes=$(systemctl show --property MainPID "${units[@]}")
dpkg --install /mnt/quorate.deb
[ "$(systemctl show --property MainPID "${units[@]}")" = "$processes" ]
for unit in "${units[@]}"; do [ "$(systemctl show --value --property NRestarts "$unit")" = 0 ]; done

# systemd restarts a node that is killed, and the node has kept the revocation.
systemctl kill --signal KILL quorate-node
restarted() { [ "$(systemctl show --value --property NRestarts quorate-node)" = 1 ]; }
eventually restarted
eventually curl -fsS http://127.0.0.1:9001/readyz
{ quorate cert status cell/cert.pem || true; } | grep revoked

# Removing the package stops every unit cleanly, and keeps the keys and the data.
dpkg --remove quorate
if systemctl is-active "${units[@]}" || systemctl is-failed "${units[@]}"; then exit 1; fi
ls /etc/quorate/keys/log.key /var/lib/quorate/data/genesis.block $service/service.db
echo 'all units passed'
