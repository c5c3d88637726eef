//go:build e2e

package enrolment

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
)

// registerVendorCA creates a CA of acme-cells in ca.pem and ca.key, and registers it.
const registerVendorCA = `
NEW="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
openssl req -x509 $NEW -keyout ca.key -out ca.pem -days 3650 -subj "/O=Acme Cells/CN=Line CA" -addext keyUsage=critical,keyCertSign
quorate org ca register --key ca.key --namespace ACME- --namespace acme-cells.example $VENDOR ca.pem
`

func freeAddress(t *testing.T) string {
	addresses, err := freeport.Find(1)
	testkit.Check(t, err)
	return addresses[0]
}

// TestStationGuide runs the shell and Python blocks of the station's guide. It changes only the addresses.
func TestStationGuide(t *testing.T) {
	t.Parallel()
	testtier.Peer(t, "python3")
	testtier.Peer(t, "jq")
	s, _ := newShell(t, "--members", "1", "--no-services")
	guide, err := os.ReadFile("../../docs/guides/factory/station.md")
	testkit.Check(t, err)
	script := "trap 'kill $(jobs -p); wait' EXIT\n"
	for _, block := range regexp.MustCompile("(?s)```(sh|python)\n(.*?)```").FindAllStringSubmatch(string(guide), -1) {
		if block[1] == "python" {
			block[2] = "cat > line.py <<'END'\n" + block[2] + "END\n"
		}
		script += block[2]
	}
	script += `
quorate cert history ACME-000002.pem
quorate cert verify --published-only ACME-000002.pem
openssl verify -CAfile ca.pem ACME-000001.pem
python3 line.py ACME-000001 chip1.csr | cmp - ACME-000001.pem
python3 line.py ACME-000003 chip2.csr || quorate batch station client list --config station.json
quorate batch station --config station.json --check
quorate batch check station/batches/*.batch`
	script = strings.NewReplacer("127.0.0.1:8470", freeAddress(t), "quorate up ", "# ").Replace(script)
	s.run(script, "key possession: attested", "duplicate-key: ACME-000002 and ACME-000003", `fixture-1 +line`)

	// Stock software finds the responder in the certificate, and so learns of a revocation.
	testtier.Peer(t, "pki")
	const verify = `pki --verify --online --in ACME-000001.pem --cacert ca.pem`
	s.run(verify, `certificate status is good`)
	s.run(`K=q/orgs/acme-cells; quorate cert revoke --signer $K/admin-1.key --signer $K/admin-2.key ACME-000001.pem`)
	s.eventually(verify+` || true`, `certificate was revoked`)
	s.run(`quorate batch revoke $VENDOR --range ACME-000001..ACME-000002 station`, `2 items: 2 revoked`)
	s.fails(`sed 's|"ocsp_url": "[^"]*",||' station.json > old.json; quorate batch station --config old.json --check`,
		`ocsp_url are required`)
}

// TestBatchOfRequests turns the CSRs of secure elements into published certificates, without a station.
func TestBatchOfRequests(t *testing.T) {
	t.Parallel()
	s, _ := newShell(t, "--members", "1", "--no-services")
	s.run(registerVendorCA + `
mkdir requests
request() { n=$1; shift; openssl req -new -keyout chip.key -subj "/O=Acme Cells/serialNumber=ACME-00000$n" -out requests/$n.csr "$@"; }
request 1 $NEW -addext subjectAltName=DNS:cell-1.acme-cells.example -text
request 2 $NEW -addext basicConstraints=critical,CA:TRUE -outform DER -sha512
request 3 -newkey ed25519 -nodes -newhdr
rm chip.key`)
	const add = "quorate batch import --org acme-cells --signer q/orgs/acme-cells/line.key --out lot.batch "
	s.fails(add+"requests", "skipped 3 files with certificate requests")
	s.fails(add+"requests/1.csr", "no-issuing-key")
	s.fails(add+"--ca ca.pem --ca-key ca.key requests", "ocsp-url")
	s.fails(add+"--ca ca.pem --ca-key ca.key --ocsp-url https://ocsp.example requests", "http://HOST/PATH")
	const sign = add + "--ca ca.pem --ocsp-url $QUORATE_NODE/ocsp "
	s.fails(sign+"--ca-key q/orgs/acme-cells/line.key requests", "not the certificate of a CA with this key")
	s.run(sign+"--ca-key ca.key requests", "3 certificates")
	s.run(sign+"--ca-key ca.key requests", "skipped 3 certificates that the batch already had")
	s.run(`quorate batch check lot.batch
quorate batch submit --signer q/orgs/acme-cells/service.key lot.batch
quorate cert status acme-cells/ACME-000002
quorate batch receipt --receipts lot.receipts --out shipped ACME-000001 ACME-000002
openssl verify -CAfile ca.pem shipped/*.pem
openssl x509 -noout -text -in shipped/ACME-000002.pem
quorate cert history shipped/ACME-000001.pem`, "CA:FALSE", "DNS:acme-000002.acme-cells.example",
		"key possession: attested", `OCSP - URI:http://\S+/ocsp`)
}

// TestStationSurvivesKill kills a station while eight clients send requests and it closes and uploads batches. Every
// acknowledged certificate must be returned again, and every certificate must be published.
func TestStationSurvivesKill(t *testing.T) {
	t.Parallel()
	s, _ := newShell(t, "--members", "1", "--no-services")
	address, kills := freeAddress(t), 2
	if testtier.Long() {
		kills = 30
	}
	s.run(registerVendorCA + `cat > station.json <<END
{"listen": "` + address +
		`", "state": "station", "nodes": ["$QUORATE_NODE"], "policy": "q/policy", "organisation": "acme-cells",
 "line_key": "q/orgs/acme-cells/line.key", "ca": "ca.pem", "ca_key": "ca.key", "serial_prefix": "ACME-", "profile": "small-cell",
 "ocsp_url": "$QUORATE_NODE/ocsp", "dns_suffix": "acme-cells.example", "batch_size": 25, "batch_age": "0s", "log": "warn"}
END`)
	token := s.run("quorate batch station client add --config station.json fixture")
	web := &http.Client{Timeout: harness.Patience}
	post := func(path, body string) (string, error) {
		req, _ := http.NewRequest(http.MethodPost, "http://"+address+"/v1/"+path, strings.NewReader(body))
		req.Header.Set("Authorization", "Bearer "+token)
		resp, err := web.Do(req)
		if err != nil {
			return "", err
		}
		defer resp.Body.Close()
		answer, err := io.ReadAll(resp.Body)
		if resp.StatusCode != http.StatusOK {
			t.Errorf("the station answered %s", answer)
		}
		return string(answer), err
	}

	var mu sync.Mutex
	answers := map[string]string{} // by request; empty if the station did not acknowledge it
	for round := range kills {
		station := s.start("quorate", "batch", "station", "--config", "station.json")
		acknowledged := 0
		var clients sync.WaitGroup
		for client := range 8 {
			clients.Go(func() {
				for n := 0; ; n++ {
					request := stationRequest(t, fmt.Sprintf("ACME-%d-%d-%d", round, client, n))
					answer, err := post("certificates", request)
					mu.Lock()
					if answers[request] = ""; err == nil {
						answers[request] = answer
						if acknowledged++; acknowledged == 60+20*round {
							station.kill()
						}
					}
					mu.Unlock()
					if err != nil {
						return
					}
				}
			})
		}
		clients.Wait()
		if acknowledged < 60 {
			t.Fatalf("the station stopped after %d answers", acknowledged)
		}
	}

	station := s.start("quorate", "batch", "station", "--config", "station.json")
	for request, want := range answers {
		if got, err := post("certificates", request); err != nil || want != "" && got != want {
			t.Fatalf("a repeated request got %s (%v), want %s", got, err, want)
		}
	}
	status := `curl -fsS -H "Authorization: Bearer ` + token + `" http://` + address + `/v1/status`
	// The long run leaves hundreds of batches to upload, so each part of the backlog gets its own deadline.
	for left := len(answers) - 500; left > 0; left -= 500 {
		s.eventually(fmt.Sprintf(`%s | grep -o '"batched":[0-9]*' | awk -F: '{ print $2, $2 <= %d }'`, status, left),
			` 1$`)
	}
	s.eventually(status, `"batched":0,"held":0,"queued":0,"refused":0,"revoke":0`)
	s.run("quorate cert status acme-cells/ACME-0-0-0 acme-cells/ACME-1-7-0")
	station.stop()
}

func stationRequest(t *testing.T, serial string) string {
	csr, err := x509.CreateCertificateRequest(rand.Reader,
		&x509.CertificateRequest{Subject: pkix.Name{SerialNumber: serial}}, devnettest.NewKey(t))
	var body bytes.Buffer
	if err != nil || json.NewEncoder(&body).Encode(map[string][]byte{"csr": csr}) != nil {
		t.Errorf("making a CSR: %v", err)
	}
	return body.String()
}
