# TestTakeOverStepCA runs this script in its own namespaces, and replaces each line that starts with @ by commands from
# docs/guides/operator/moving.md.
trap 'test $? = 0 || tail -n 15 step-ca.out serve.out caddy.out' EXIT
ip link set lo up
ip address add 10.20.0.5/32 dev lo
echo '127.0.0.1 localhost
10.20.0.5 ca.corp.example old-ca.corp.example certbot.corp.example gone.corp.example new.corp.example
10.20.0.5 caddy.lab.example db.internal nas once.corp.example own.corp.example' >hosts
mount --bind hosts /etc/hosts

# The CA has step-ca's default settings, and one ACME provisioner.
export STEPPATH=$PWD/step-ca
echo 'a passphrase' >password.txt
step ca init --name Corp --dns ca.corp.example --dns old-ca.corp.example --address :9000 --provisioner admin --acme \
	--password-file password.txt
# step-ca checks the chain of an expired certificate a minute before its end, so the CA must be older than this test.
backdate() {
	step certificate create "Corp $1 CA" $STEPPATH/certs/$1_ca.crt --profile $1-ca --not-before=-1h --force \
		--key $STEPPATH/secrets/$1_ca_key --password-file password.txt "${@:2}"
}
backdate root
backdate intermediate --ca $STEPPATH/certs/root_ca.crt --ca-key $STEPPATH/secrets/root_ca_key \
	--ca-password-file password.txt
rm $STEPPATH/secrets/root_ca_key
# Three more provisioners differ from those in what they renew.
openssl req -x509 -newkey rsa:2048 -nodes -keyout ra.key -out ra.crt -subj /CN=ra
step ca provisioner add lenient --create --password-file password.txt --allow-renewal-after-expiry --x509-min-dur 1s
jq --arg crt "$(base64 -w0 ra.crt)" --arg key "$(base64 -w0 ra.key)" '.insecureAddress = ":9080" |
	.authority.provisioners += [{type: "ACME", name: "once", claims: {disableRenewal: true}},
		{type: "SCEP", name: "scep", challenge: "secret", decrypterCertificate: $crt, decrypterKeyPEM: $key}]' \
	$STEPPATH/config/ca.json >ca.json
mv ca.json $STEPPATH/config/ca.json
root=$STEPPATH/certs/root_ca.crt
directory=https://ca.corp.example:9000/acme/acme/directory

# systemctl stands for the service manager in the guide's commands.
systemctl() {
	case "$*" in
	'start step-ca')
		step-ca $STEPPATH/config/ca.json --password-file password.txt >>step-ca.out 2>&1 &
		step_ca=$!
		until curl -fs --cacert $root https://ca.corp.example:9000/health; do kill -0 $step_ca; sleep 0.05; done ;;
	'disable --now step-ca') kill $step_ca; wait $step_ca || true ;;
	'enable --now step-ca') systemctl start step-ca ;;
	esac
}
systemctl start step-ca

# The clients. Only their commands for renewal differ from those that they enrol with.
export REQUESTS_CA_BUNDLE=$root LEGO_CA_CERTIFICATES=$root
certbot() { command certbot "$@" -n --config-dir certbot --work-dir certbot --logs-dir certbot; }
lego() { command lego --server https://old-ca.corp.example:9000/acme/acme/directory -a -m a@corp.example --tls "$@"; }
step() { STEPPATH=$PWD/client command step "$@"; }
token() { step ca certificate "$@" --provisioner admin --provisioner-password-file password.txt; }
serial() { openssl x509 -in "$1" -noout -serial | cut -d= -f2; }

# Caddy renews when a ratio of 0.9999 is left, which is 9 seconds after the start of the validity, and so at once.
cat >caddy.json <<EOF
{"admin": {"disabled": true}, "storage": {"module": "file_system", "root": "$PWD/caddy"}, "apps": {"tls": {
	"certificates": {"automate": ["caddy.lab.example"]},
	"automation": {"policies": [{"renewal_window_ratio": 0.9999, "issuers": [
		{"module": "acme", "ca": "$directory", "email": "a@corp.example", "trusted_roots_pem_files": ["$root"]}]}]}}}}
EOF
# caddy_until TEXT runs Caddy until it logs a text.
caddy_until() {
	: >caddy.out
	caddy run --config caddy.json >caddy.out 2>&1 &
	local caddy=$!
	until grep -q "$1" caddy.out; do
		kill -0 $caddy
		if grep 'could not get certificate' caddy.out; then exit 1; fi
		sleep 0.05
	done
	kill $caddy; wait $caddy || true
}

fingerprint=$(step certificate fingerprint $root)
step ca bootstrap --ca-url https://ca.corp.example:9000 --fingerprint $fingerprint
certbot certonly --server $directory --agree-tos --register-unsafely-without-email --standalone -d certbot.corp.example
lego -d db.internal run
caddy_until 'certificate obtained successfully'
token app.corp.example app.crt app.key --san alias.corp.example --san app.corp.example --san 10.20.0.7
token short.corp.example short.crt short.key --not-after 2h
token erin@corp.example erin.crt erin.key
step ca certificate nas nas.crt nas.key --provisioner acme
step ca certificate once.corp.example first.crt first.key --provisioner once
token stolen.corp.example stolen.crt stolen.key
step ca revoke --cert stolen.crt --key stolen.key --reasonCode keyCompromise
token late.corp.example late.crt late.key
token db.internal db.crt db.key # lego has this name too.

# scepclient takes the request from the directory of its key.
mkdir scep
openssl genrsa -traditional -out scep/key.pem 2048
printf '%s\n' '[req]' prompt=no distinguished_name=dn attributes=more '[dn]' CN=printer.corp.example \
	'[more]' challengePassword=secret >scep/req.cnf
openssl req -new -config scep/req.cnf -addext subjectAltName=DNS:printer.corp.example -key scep/key.pem \
	-out scep/csr.pem
scepclient -server-url http://ca.corp.example:9080/scep/scep -challenge secret -private-key scep/key.pem \
	-certificate scep/cert.pem -ca-fingerprint $(step certificate fingerprint ra.crt)
cat scep/cert.pem $STEPPATH/certs/intermediate_ca.crt >printer.crt
fails 'lacked necessary authorization' step ca renew --force printer.crt scep/key.pem

# These certificates expire at once. The key of twin.crt also has a valid one.
lenient() { step ca "$@" --provisioner lenient --provisioner-password-file password.txt; }
for name in lapsed ended; do lenient certificate $name.corp.example $name.crt $name.key --not-after 3s; done
step certificate create twin.corp.example twin.csr twin.key --csr --no-password --insecure
lenient sign twin.csr twin.crt --not-after 3s
lenient sign twin.csr leaked.crt
while openssl x509 -in twin.crt -noout -checkend 0; do sleep 0.2; done

@plan
quorate init corp --from-step-ca $STEPPATH --dry-run >plan.out 2>&1
fails 0 grep -c ^badger plan.out
grep 'printer.corp.example .*"scep" does not renew' plan.out
fails 0 grep -c 'db.internal (serial' plan.out
grep 'The JWK provisioner "admin": no client can enrol' plan.out
grep 'erin@corp.example .*the ledger refuses the email address' plan.out
test ! -e corp

@create

# step-ca keeps working until the switch.
step ca revoke --cert late.crt --key late.key
step ca certificate gone.corp.example gone.crt gone.key --provisioner acme

@switch
files() { find $STEPPATH -type f -exec sha256sum {} + | sort; }
before=$(files)
quorate authority certificate import --from-step-ca $STEPPATH --config corp/quorate.json
test "$before" = "$(files)"

@check

# renews FILE COMMAND... checks that a command replaces a certificate by one on the ledger, with the same names,
# usages and subject, and with a life that is not longer.
renews() {
	cp "$1" before.crt
	"${@:2}"
	test "$(serial "$1")" != "$(serial before.crt)"
	openssl verify -CAfile $root -untrusted $STEPPATH/certs/intermediate_ca.crt "$1"
	local same='[(.names | sort), .extensions.extended_key_usage]'
	test "$(inspect "$1" "$same")" = "$(inspect before.crt "$same")"
	test "$(inspect before.crt .subject_dn)" = null ||
		test "$(inspect "$1" .subject_dn)" = "$(inspect before.crt .subject_dn)"
	test "$(inspect "$1" .validity.length)" -le "$(($(inspect before.crt .validity.length) + 300))"
	openssl x509 -in "$1" -out leaf.crt
	quorate cert status leaf.crt | grep 'verdict: good'
}
inspect() { step certificate inspect "$1" --format json | jq -c "$2"; }
accounts() { quorate authority acme account list --json | jq length; }

test $(accounts) = 6
renews certbot/live/certbot.corp.example/cert.pem certbot renew --force-renewal --no-random-sleep-on-renew
renews .lego/certificates/db.internal.crt lego -d db.internal renew --no-random-sleep
renews caddy/certificates/*/caddy.lab.example/*.crt caddy_until 'certificate renewed successfully'
test $(accounts) = 6 # No client has registered again.
for name in app short nas gone db; do
	renews $name.crt step ca renew --force $name.crt $name.key
	renews $name.crt step ca renew --force --mtls=false $name.crt $name.key
done
renews app.crt step ca rekey --force app.crt app.key

# A new host finds the root, enrols by ACME and renews, all as before.
mv client old-client
step ca bootstrap --ca-url https://old-ca.corp.example:9000 --fingerprint $fingerprint
step ca health | grep ok
step ca root root.crt --fingerprint $fingerprint
step ca roots | cmp - $root
step ca certificate new.corp.example new.crt new.key --provisioner acme
renews new.crt step ca renew --force new.crt new.key
fails 'does not allow' step ca certificate www.other.example other.crt other.key --provisioner acme
fails 'name-not-allowed' step ca renew --force erin.crt erin.key
fails 'may not renew' step ca renew --force printer.crt scep/key.pem

# Neither of these certificates can renew itself. The second is from a credential that step-ca never had.
step ca certificate once.corp.example once.crt once.key --provisioner once
quorate authority credential add --open --template server --challenge-name own.corp.example \
	--challenge-network 10.20.0.0/24
step ca certificate own.corp.example own.crt own.key --provisioner open
for name in once own; do fails 'cannot renew itself' step ca renew --force $name.crt $name.key; done

# What step-ca has revoked stays revoked, also if that happened after init.
for name in stolen late; do
	fails 'revoked' step ca renew --force $name.crt $name.key
	fails 'revoked' step ca renew --force --mtls=false $name.crt $name.key
	quorate authority certificate show $(serial $name.crt) | grep 'status .*revoked'
done
on_crl() {
	curl -fsS --cacert $root https://ca.corp.example:9000/1.0/crl | openssl crl -inform DER -noout -text |
		grep -q "$(serial $1)"
}
for name in stolen late; do until on_crl $name.crt; do sleep 0.1; done; done

# Quorate revokes one of its own certificates and an imported one. Neither renews at step-ca afterwards.
step ca revoke --cert gone.crt --key gone.key
quorate authority certificate revoke --yes $(serial erin.crt)
fails 'revoked' step ca renew --force gone.crt gone.key
for name in gone erin; do until on_crl $name.crt; do sleep 0.1; done; done
quorate authority certificate revoke --yes $(serial ended.crt)
step ca revoke --cert leaked.crt --key twin.key --reasonCode keyCompromise
account=$(jq -r .registration.uri .lego/accounts/*/*/account.json)
quorate authority acme account deactivate --yes ${account##*/}
kill $daemon; wait $daemon

@back
step ca renew --force lapsed.crt lapsed.key
for name in gone erin stolen ended twin own once; do
	fails 'lacked necessary authorization' step ca renew --force $name.crt $name.key
done
until grep "renew is disabled for provisioner 'once'" step-ca.out; do sleep 0.1; done
until test $(grep -c 'certificate has been revoked' step-ca.out) = 6; do sleep 0.1; done
fails 'acme:error:unauthorized' lego -d db.internal renew --no-random-sleep
step ca renew --force app.crt app.key
step ca renew --force --mtls=false new.crt new.key
cp certbot/live/certbot.corp.example/cert.pem certbot.crt
certbot renew --force-renewal --no-random-sleep-on-renew
certbot revoke --cert-path certbot.crt --server $directory --no-delete-after-revoke

# After a second move, the clients that have renewed at both CAs go on, and the hold has ended.
@switch
for name in app new; do renews $name.crt step ca renew --force $name.crt $name.key; done
fails 'cannot renew itself' step ca renew --force own.crt own.key
until on_crl certbot.crt; do sleep 0.1; done
kill $daemon; wait $daemon

# The way back can be repeated.
back() { quorate authority certificate export --to-step-ca $STEPPATH --config corp/quorate.json; }
back | grep 'New at step-ca: 2 certificates'
back | grep 'New at step-ca: 0 certificates, 0 revocations'
