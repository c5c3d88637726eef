//go:build e2e

package enrolment

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// insideNetwork prepares a network of its own, in which every name under corp.example has the address 10.20.0.5, and
// then runs an installation there. The resolver has a search list as in Kubernetes, below which another host answers.
const insideNetwork = `
ip link set lo up
ip address add 10.20.0.5/32 dev lo
ip address add 10.20.0.6/32 dev lo
printf 'nameserver 127.0.0.1\nsearch svc.cluster.local\noptions ndots:5\n' > resolv.conf
mount --bind resolv.conf /etc/resolv.conf
./set-txt present _acme-challenge.corp.example none
quorate init corp --dns corp.example --host ca.corp.example --vendor --operator > init.txt
cp corp/root.pem .
exec quorate serve --config corp/quorate.json`

// setTXT is the hook of lego and of certbot for dns-01. It restarts the DNS server with one TXT record.
const setTXT = `#!/bin/bash -e
[ "$1" != cleanup ] || exit 0
if [ -e dnsmasq.pid ]; then
	kill $(cat dnsmasq.pid)
	while ss -Hlntu 'sport = 53' | grep -q .; do sleep 0.05; done
fi
dnsmasq --conf-file=/dev/null --no-resolv --no-hosts --user=root --group= --pid-file=$PWD/dnsmasq.pid \
	--local=/corp.example/ --address=/corp.example/10.20.0.5 --local=/local/ --address=/corp.local/10.20.0.5 \
	--address=/pay.corp.example/10.20.0.6 --address=/pay.corp.example.svc.cluster.local/10.20.0.5 \
	--txt-record="${2:-_acme-challenge.$CERTBOT_DOMAIN},${3:-$CERTBOT_VALIDATION}" > dnsmasq.log 2>&1
`

// insideFunctions starts each script in that network.
const insideFunctions = `
export LEGO_CA_CERTIFICATES=root.pem REQUESTS_CA_BUNDLE=root.pem EXEC_POLLING_INTERVAL=1 no_proxy='*'
ACME=https://ca.corp.example:8443/acme/open/directory
certbot() { command certbot "$@" --config-dir cb --work-dir cb --logs-dir cb; }
order() { lego --server $ACME --accept-tos --email ops@corp.example --http --domains $1 run; }
describe() { openssl x509 -in $1 -noout -ext subjectAltName,extendedKeyUsage; quorate cert status $1; }
`

// caddyForAddress has Caddy get a certificate for an address alone, by tls-alpn-01.
const caddyForAddress = `
cat > Caddyfile <<END
https://10.20.0.5 {
	tls {
		issuer acme $ACME {
			trusted_roots root.pem
			disable_http_challenge
		}
	}
}
END
touch caddy.log
XDG_DATA_HOME=$PWD XDG_CONFIG_HOME=$PWD caddy run --config Caddyfile > caddy.log 2>&1 &
until grep -q 'certificate obtained\|will retry' caddy.log; do sleep 0.1; done
kill $!; wait; cat caddy.log
describe caddy/certificates/*/10.20.0.5/10.20.0.5.crt`

// TestChallengesAlone follows the guide with certbot and lego, whose challenges use the real ports and a real resolver.
func TestChallengesAlone(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	harness.Uses(t)
	for _, peer := range strings.Fields("bash openssl jq lego certbot dnsmasq ip ss unshare nsenter") {
		testtier.Peer(t, peer)
	}
	if out, err := exec.Command("unshare", "--net", "--mount", "true").CombinedOutput(); err != nil {
		t.Skipf("only root can create the network: %s", out)
	}
	s := &shell{t: t, dir: t.TempDir(), env: os.Environ()}
	s.setenv("QUORATE_CONFIG", s.path("config.json"))
	testkit.Check(t, os.Mkdir(s.path("q"), 0o700))
	testkit.Check(t, os.WriteFile(s.path("q/env"), nil, 0o600))
	testkit.Check(t, os.WriteFile(s.path("set-txt"), []byte(setTXT), 0o700))
	network := s.start("unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc",
		"bash", "-ec", insideNetwork).cmd.Process.Pid
	inside := func(script string, patterns ...string) string {
		t.Helper()
		testkit.Check(t, os.WriteFile(s.path("script"), []byte(insideFunctions+script), 0o600))
		return s.run(fmt.Sprintf(`nsenter --target %d --net --mount --wd --pid=/proc/%[1]d/ns/pid_for_children \
			bash -euo pipefail script`, network), patterns...)
	}
	refused := func(command, pattern string) {
		t.Helper()
		inside(`if `+command+`; then exit 1; fi`, pattern)
	}
	blocks := blocksOf(t, "operator/acme.md", "Use challenges alone")
	if len(blocks) != 5 {
		t.Fatalf("the guide has %d blocks, and the test knows 5", len(blocks))
	}

	refused(`order wiki.corp.example`, `no credential has the directory`)
	added := inside(blocks[0], `expires +never`, `directory +https://ca.corp.example:8443/acme/open/directory`)
	s.setenv("ID", inside(`quorate authority credential list --json | jq -r '.[] | select(.open) | .id'`))
	inside(added[strings.Index(added, "LEGO_CA_CERTIFICATES"):])
	inside(blocks[1], `http-01`, `tls-alpn-01`)
	inside(blocks[2], `dns-01`)
	inside(blocks[3])
	for file, name := range map[string]string{
		".lego/certificates/git.corp.example.crt": "DNS:git.corp.example",
		"cb/live/ci.corp.example/cert.pem":        "DNS:ci.corp.example",
		"ip.pem":                                  "IP Address:10.20.0.5",
	} {
		inside(`describe `+file, name+`\n`, ` TLS Web Server Authentication\n`, `verdict: good`)
	}
	if testtier.Soaking() {
		testtier.Peer(t, "caddy")
		inside(caddyForAddress, `tls-alpn-01`, `Name: *\n +IP Address:10.20.0.5\n`, `verdict: good`)
	}

	refused(`order www.corp.example`, `another credential lists`)
	refused(`order ca.corp.example`, `the service itself`)
	checkOpenNames(inside, refused)
	inside(`quorate authority credential update $ID --challenge-network 10.30.0.0/16 \
		--remove-challenge-network 10.20.0.0/16 --remove-challenge-name 10.20.0.0/16 \
		--template server --uses -1 --expires never`, `Warning: .*inside_ca`)
	refused(`order elsewhere.corp.example`, `--challenge-network`)
	inside(blocks[4], `status +disabled`)
	refused(`order wiki.corp.example`, `is disabled`)
	inside(`quorate authority credential update $ID --disabled=false --challenge-network 10.20.0.5/32
		order wiki.corp.example; describe .lego/certificates/wiki.corp.example.crt`, `TLS Web Client Authentication`)
}

// checkOpenNames checks which host answers a challenge, and the names that depend on the ledger.
func checkOpenNames(inside func(string, ...string) string, refused func(command, pattern string)) {
	const lego = `lego --server $ACME --accept-tos --email ops@corp.example `
	const asPod = lego + `--http.port 10.20.0.5:80 --tls.port 10.20.0.5:443 --domains pay.corp.example `
	refused(asPod+`--http run`, `expected key authorisation`)
	refused(asPod+`--tls run`, `expected key authorisation`)
	inside(lego + `--http --http.port 10.20.0.6:80 --domains pay.corp.example run`)

	// The service learns of the device a moment after its publication.
	inside(`LINE="--signer corp/offline/line.key"
		quorate batch new --org corp --range CORP-1..CORP-1 --dns-suffix corp.example $LINE --out lot.batch \
			--key-archive lot.tar
		quorate batch submit $LINE lot.batch
		while order corp-1.corp.example; do :; done`, `a published device has the name corp-1\.corp\.example`)
	inside(`openssl req -new -newkey ed25519 -nodes -keyout corp-1.key -subj /CN=corp-1.corp.example -out corp-1.csr
		quorate authority credential add --allow '*.corp.example' --json > pattern.json`)
	refused(`quorate authority certificate sign corp-1.csr --out corp-1.pem`, `a published device has the name`)
	refused(`LEGO_PATH=pattern lego --server https://ca.corp.example:8443/acme/directory -a -m ops@corp.example --eab \
		--kid $(jq -r .id pattern.json) --hmac $(jq -r .secret pattern.json) --http -d corp-1.corp.example run`,
		`a published device has the name`)

	const local = `quorate authority credential add --open --directory local --challenge-name '*.corp.local' \
		--challenge-network 10.20.0.0/16`
	refused(local, `org update --add dns:corp\.local`)
	inside(`quorate org update --add dns:corp.local --signer corp/offline/governance.key
		` + local + `
		LEGO_PATH=local ACME=${ACME/open/local} order wiki.corp.local`)
}
