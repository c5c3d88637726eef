# TestTakeOverCopiedStepCA runs this script in its own namespaces, and replaces each line that starts with @ by commands
# from the guides.
trap 'test $? = 0 || tail -n 15 step-ca.out serve.out' EXIT
ip link set lo up
ip address add 10.20.0.5/32 dev lo
echo '127.0.0.1 localhost
10.20.0.5 ca.lab.example nas.lan new.lan wiki.corp.local new.corp.local' >hosts
mount --bind hosts /etc/hosts

# The CA listens on one address, wants TLS 1.3, and puts an organisation into every subject.
echo 'a passphrase' >password.txt
STEPPATH=$PWD/volume step ca init --name Lab --dns ca.lab.example --address 10.20.0.5:9000 --provisioner admin --acme \
	--password-file password.txt
jq '.tls.minVersion = 1.3 | .authority.template = {organization: "Lab"}' volume/config/ca.json >ca.json
mv ca.json volume/config/ca.json
cp volume/certs/root_ca.crt root.crt
step-ca volume/config/ca.json --password-file password.txt >step-ca.out 2>&1 &
step_ca=$!
until curl -fs --cacert root.crt https://ca.lab.example:9000/health; do kill -0 $step_ca; sleep 0.05; done

ca() { step ca $1 --ca-url https://ca.lab.example:9000 --root root.crt "${@:2}"; }
token() { ca certificate "$@" --provisioner admin --provisioner-password-file password.txt; }
subject() { openssl x509 -in $1 -noout -subject; }
# Clients use port 443, which is mapped to the listener.
nonce_url() {
	curl -fsS --cacert root.crt --connect-to ca.lab.example:443:10.20.0.5:9000 \
		https://ca.lab.example/acme/acme/directory | jq -er .newNonce
}
test $(nonce_url) = https://ca.lab.example/acme/acme/new-nonce
token '*.lab.example' wild.crt wild.key
token 'Front desk' desk.crt desk.key --san desk.lab.example
for name in nas.lan wiki.corp.local; do ca certificate $name $name.crt $name.key --provisioner acme; done
kill $step_ca; wait $step_ca || true
mv volume step # The paths in ca.json now lead nowhere.

quorate init corp --from-step-ca step --dry-run >plan.out
grep 'lowest TLS version 1.3' plan.out
grep '"\*.lab.example") is valid for ca.lab.example' plan.out
fails 0 grep -c 'These certificates' plan.out

@container

test $(nonce_url) = https://ca.lab.example/acme/acme/new-nonce
test "$(ss -Hltn | awk '{print $4}' | sort)" = "$(grep -oE '[0-9.]{9}:[0-9]+' plan.out | sort)"
test $(jq .components.login corp/quorate.json) = null
for name in wild desk nas.lan; do
	before=$(subject $name.crt)
	ca renew --force $name.crt $name.key
	test "$(subject $name.crt)" = "$before"
done
for name in new.lan new.corp.local; do
	ca certificate $name $name.crt $name.key --provisioner acme
	subject $name.crt | grep "O *= *Lab, CN *= *$name"
done

# An admin's signature replaces the JWK provisioner.
request() { openssl req -new -newkey rsa:2048 -nodes -keyout printer.key -out printer.csr -subj /CN=$1; }
request printer.lan
@sign
openssl verify -CAfile root.crt -untrusted printer.pem -verify_hostname printer.lan printer.pem
openssl x509 -in printer.pem -out leaf.pem
quorate cert status leaf.pem | grep 'verdict: good'
quorate serve audit list | grep 'admin:admin *certificate.sign .*dns=printer.lan'
request ca.lab.example
fails 'the service itself' quorate authority certificate sign printer.csr --out ca.pem
kill $daemon; wait $daemon
