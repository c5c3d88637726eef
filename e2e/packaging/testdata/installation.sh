#!/usr/bin/env bash
# Takes the folder of "quorate init" to its unit, after it has run by hand. boot.sh runs this script.
. /mnt/container.sh
name_host ca.corp.example 10.1.0.1

as_admin corp '. /mnt/guides/init'
start corp 'setpriv --reuid admin --regid admin --clear-groups quorate serve --config corp/quorate.json'
await corp
as_admin corp run_lego
stop corp
as_admin corp '. /mnt/guides/installation'
eventually curl -fsS http://127.0.0.1:8449/readyz

# The admin's commands work without a flag. Another machine gets a certificate, and reaches all that it names.
as_admin corp 'quorate org list; quorate authority credential add --allow mail.corp.example --json >credential.json'
for file in credential.json lego.pem corp/root.pem; do send corp $file client .; done
on client 'enrol https://ca.corp.example:8443 root.pem mail.corp.example'
eventually on client 'check_urls cert.pem root.pem; check_urls lego.pem root.pem'
on client 'curl -fsS --cacert root.pem https://ca.corp.example:8444/.well-known/openid-configuration'
for port in 8440 8445 8449; do fails on client "exec 3<>/dev/tcp/ca.corp.example/$port"; done

# A key from offline/ still signs.
send client cert.pem corp .
as_admin corp 'quorate cert revoke --signer corp/offline/admin.key cert.pem'
{ as_admin corp 'quorate cert status cert.pem' || true; } | grep revoked
check_unreadable quorate corp/corp/offline/*.key corp/contexts/contexts/corp/admin.json
check_sandbox quorate

# The admin renews the root's CRL, and adds an issuer under another root.
as_admin corp '. /mnt/guides/root-crl
	openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout own-root.key -out own-root.pem \
		-config /dev/null -subj /CN=Root -days 3650 \
		-addext basicConstraints=critical,CA:TRUE -addext keyUsage=critical,keyCertSign,cRLSign
	. /mnt/guides/issuer
	quorate authority issuer list | grep "CA 2"'

# The unit's user takes a backup. The admin restores it after the database is lost, and still manages the service.
as_admin corp '. /mnt/guides/backup'
as_admin corp '. /mnt/guides/move-back
	rm corp/state/service.db*
	quorate restore monday.zip --config corp/quorate.json --yes --sole-member
	. /mnt/guides/installation'
eventually curl -fsS http://127.0.0.1:8449/readyz
as_admin corp 'quorate authority credential list'

# The daemon cannot read offline/ even if somebody moves the whole folder.
cp -r corp/corp/offline /var/lib/quorate
chown -R quorate: /var/lib/quorate
systemctl restart quorate
eventually curl -fsS http://127.0.0.1:8449/readyz
nsenter --mount --target "$(property quorate MainPID)" test ! -e /var/lib/quorate/offline/governance.key

dpkg --remove quorate
fails systemctl is-active quorate
fails systemctl is-failed quorate
ls /var/lib/quorate/state/service.db
echo passed
