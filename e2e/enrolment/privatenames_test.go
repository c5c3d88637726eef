//go:build e2e

package enrolment

import (
	"fmt"
	"os"
	"testing"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// onlyPrivate has shell functions for an installation in home, whose host is "nas".
const onlyPrivate = `
PORT=$(jq -r '.https.url | split(":")[2]' home/quorate.json)
HTTP=http://localhost:$(jq -r '.http.url | split(":")[2]' home/quorate.json)

# order NAME... runs lego with the credential in credential.json.
order() {
	LEGO_CA_CERTIFICATES=home/root.pem lego --server https://localhost:$PORT/acme/directory --accept-tos \
		--email admin@home.internal --eab --kid $(jq -r .id credential.json) \
		--hmac $(jq -r .secret credential.json) --http "${@/#/--domains=}" run
}
`

// TestOnlyPrivateNames starts an organisation that has no public domain, and enrols with lego and OpenSSL.
func TestOnlyPrivateNames(t *testing.T) {
	t.Parallel()
	harness.Uses(t)
	for _, peer := range []string{"bash", "openssl", "curl", "jq", "lego"} {
		testtier.Peer(t, peer)
	}
	s := &shell{t: t, dir: t.TempDir(), env: os.Environ()}
	s.setenv("HOME", s.dir)
	s.setenv("QUORATE_CONFIG", s.path(".config/quorate/config.json"))
	testkit.Check(t, os.Mkdir(s.path("q"), 0o700))
	testkit.Check(t, os.WriteFile(s.path("q/env"), nil, 0o600))
	s.fails(`quorate init home --dns home.arpa --host nas`, `such as corp\.home\.arpa`)
	s.run(fmt.Sprintf(`quorate init home --dns home.internal --host nas --port %d`, freeRange()), `no passkeys`)
	testkit.Check(t, os.WriteFile(s.path("q/env"), []byte(onlyPrivate), 0o600))
	s.start("quorate", "serve", "--config", "home/quorate.json")
	s.run(`curl -fsS --noproxy '*' --cacert home/root.pem --resolve nas:$PORT:127.0.0.1 \
		https://nas:$PORT/acme/directory`, `newOrder`)

	s.run(`quorate authority credential add --allow printer --allow '*.internal' --allow db.home.internal \
		--allow tv.local --json > credential.json
		order printer db.internal tv.local db.home.internal
		cd .lego/certificates
		openssl verify -CAfile ../../home/root.pem -untrusted printer.issuer.crt -verify_hostname printer printer.crt
		openssl x509 -in printer.crt -out ../../printer.pem`, `printer.crt: OK`)
	s.fails(`order scanner`, `does not allow scanner`)
	s.run(`quorate cert status --save printer.status --save-receipt printer.pem.tlog-proof printer.pem`,
		`\nnames +db\.home\.internal\n`, `\nprivate +[a-z. ]*printer[a-z. ]* \(not endorsed`, `verdict: good`)
	s.run(`quorate cert verify --json --status-proof printer.status printer.pem |
		jq -c '.published | [.endorsed_names, (.private_names | sort)]'`,
		`^\[\["db.home.internal"\],\["db.internal","printer","tv.local"\]\]$`)
	s.run(`openssl ocsp -issuer .lego/certificates/printer.issuer.crt -cert printer.pem -CAfile home/root.pem \
		-url $HTTP/ocsp`, `printer.pem: good`)
	const console = `curl -fsSL "http://$(jq -r .node.listen home/quorate.json)/console/main/search?q=printer"`
	s.eventually(console, `(?s)db\.home\.internal.*Private DNS names \(not endorsed\).*tv\.local`)

	s.run(`quorate authority credential add --allow 192.168.7.7 --json > address.json
		openssl genpkey -algorithm ed25519 -out address.key
		openssl cmp -cmd ir -server $HTTP/.well-known/cmp -ref $(jq -r .id address.json) \
			-secret pass:$(jq -r .secret address.json) -newkey address.key -subject /CN=192.168.7.7 \
			-certout address.pem
		openssl verify -CAfile home/root.pem -untrusted .lego/certificates/printer.issuer.crt \
			-verify_ip 192.168.7.7 address.pem
		quorate cert status address.pem`, `address.pem: OK`, `\nprivate +192\.168\.7\.7 `, `verdict: good`)
}
