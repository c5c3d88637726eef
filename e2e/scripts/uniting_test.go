//go:build e2e

package scripts

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// signInAbroad lets Bob sign in at op-one's app, with curl as the browser. It prints the claims that the app gets.
const signInAbroad = `
ONE=https://op-one.example:8444 TWO=https://op-two.example:8444 VERIFIER=$(printf %043d 0)
browse() { curl -sS --fail-with-body --cacert $SSL_CERT_FILE -b jar -c jar -o page "$@" || ! cat page >&2; }
challenge=$(printf $VERIFIER | openssl sha256 -binary | basenc --base64url | tr -d =)
page=$(browse -L -w '%{url_effective}' -G $ONE/authorize -d client_id=$(jq -r .client_id app.json) \
	-d response_type=code -d redirect_uri=https://shop.example.com/cb -d scope=openid+phone \
	-d code_challenge=$challenge -d code_challenge_method=S256)
page=$(browse -L -w '%{url_effective}' ${page%%\?*}/via/op-two)
page=${page%%\?*}
browse -L $page/start -d method=phone --data-urlencode phone=+8613900000002 -d consent=yes -d claim=phone_number
quorate phone approve --issuer $TWO --card bob.card --yes --code $(grep -oP 'id="code">\K\d+' page)
while [[ $page == https://op-* ]]; do page=$(browse -w '%{redirect_url}' $page); done
browse -u "$(jq -r '.client_id + ":" + .client_secret' app.json)" $ONE/token -d grant_type=authorization_code \
	-d code=$(grep -oP 'code=\K[^&]+' <<<$page) -d redirect_uri=https://shop.example.com/cb -d code_verifier=$VERIFIER
browse -H "Authorization: Bearer $(jq -r .access_token page)" $ONE/userinfo
cat page`

// TestUnitingGuide follows docs/guides/uniting.md, with each party in its own network namespace.
func TestUnitingGuide(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	w := onOwnHosts(t, "openssl", "curl", "jq", "python3")
	page := string(testkit.Must(os.ReadFile("../../docs/guides/uniting.md")))
	story, rest, _ := strings.Cut(page, "The two services call each other")
	login, recall, _ := strings.Cut(rest, "## Recall")
	recall, _, _ = strings.Cut(recall, "## Special cases")
	w.start("gateway", "python3 -m http.server -b 127.0.0.1 1883")
	w.follow(story)
	w.until("acme", "quorate cert status shipped/ACME-000002.pem", "verdict: revoked")
	w.until("acme", "quorate batch submit --signer acme/offline/line.key lot.batch", "this lot has come")

	w.must("switch", "cp ../op-one/app.json ../op-two; cp ../op-one/app.json ../shop")
	w.must("shop", `mkdir .well-known
		jq '{apps: [{operator: "op-one", client_id, name: "Shop", kind: "server"}]}' app.json >.well-known/quorate-app
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key -out tls.pem \
			-subj /CN=shop -addext subjectAltName=DNS:shop.example.com`)
	w.start("shop", "openssl s_server -port 443 -cert tls.pem -key tls.key -WWW")
	w.await("shop", "ACCEPT")
	w.must("switch", "cat ../shop/tls.pem ../op-*/op-*/root.pem | tee ../op-one/roots.pem >../op-two/roots.pem")
	w.follow(login)
	w.await("op-one", "ready ")
	w.await("op-two", "ready ")
	w.until("op-two", signInAbroad, `"phone_number":"\+8613900000002"`)

	const connect = "openssl s_client -connect gateway.example:8883 -quiet "
	const request = `printf 'GET / HTTP/1.0\r\n\r\n' | ` + connect
	w.until("acme", request+"-cert device.pem -key device.key", "200 OK")
	w.must("acme", "tar -xf keys.tar ACME-000002")
	w.until("acme", request+"-cert ACME-000002/cert.pem -key ACME-000002/key.pem", "alert")
	w.start("acme", connect+"-cert device.pem -key device.key") // It sends no request, so the server keeps waiting.
	w.until("gateway", "ss -Htn state established dport :1883", "1883")
	w.follow(recall)
	w.until("gateway", "ss -Htn state established sport :8883 | wc -l", `^0\n`)
}

// TestUnitingKeepsTheClients unites a CA that has real clients, and a vendor's lot.
func TestUnitingKeepsTheClients(t *testing.T) {
	testtier.Soak(t)
	runIsolated(t, testkit.Must(os.ReadFile("testdata/uniting.sh")))
}

// TestUnitingSurvivesKills kills the command again and again, each time a little later.
func TestUnitingSurvivesKills(t *testing.T) {
	testtier.Soak(t)
	runIsolated(t, testkit.Must(os.ReadFile("testdata/uniting.sh")), "KILLS=yes")
}

// TestUnitingHasNoDeadEnd interrupts uniting, takes something away, and finishes as the guide says.
func TestUnitingHasNoDeadEnd(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name, settings string
		inGate         bool
	}{
		{"directory", "LOSE=directory DISK=mount SEAT=yes", false},
		{"directory with links", "LOSE=directory DISK=link SEAT=", false},
		{"machine", "LOSE=machine DISK=bind SEAT=", true},
		{"machine of a candidate", "LOSE=machine DISK=link SEAT=yes", false},
		{"machine and line key", "LOSE=line-key DISK=plain SEAT=", false},
		{"machine but not the database", "LOSE=all-but-database DISK=plain SEAT=", false},
		{"machine of a member", "LOSE=finished DISK=plain SEAT=yes", false},
		{"room", "LOSE=room DISK=mount SEAT=yes", false},
	} {
		t.Run(test.name, func(t *testing.T) {
			if !test.inGate {
				testtier.Soak(t)
			}
			env := strings.Fields(test.settings)
			if slices.Contains(env, "LOSE=all-but-database") {
				found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
				initdb := testtier.Peer(t, append(found, "initdb")[0])
				env = append(env, "POSTGRES="+filepath.Dir(initdb))
			}
			runIsolated(t, testkit.Must(os.ReadFile("testdata/uniting-losses.sh")), env...)
		})
	}
}
