//go:build e2e

package enrolment

import (
	"bufio"
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"math/big"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// movedIn has shell functions for a service that has taken over the CA in the directory old.
const movedIn = `
URL=https://localhost:$((PORT + 3)) HTTP=http://localhost:$((PORT + 2)) CA=old/root.pem

new_key() {
	openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout $1.key -subj "/CN=$2" "${@:3}"
}

# old_url CERT TEXT prints the URL that follows the text in a certificate, with the service's host and port.
old_url() {
	echo $HTTP$(openssl x509 -in $1 -noout -text | grep -A2 "$2" | grep -om1 'http://.*' | sed 's,http://[^/]*,,')
}

# old_status NAME prints what OCSP and the CRL say about NAME.pem, at the paths that it carries.
old_status() {
	curl -fsS $(old_url $1.pem 'CA Issuers') | openssl x509 -inform DER -out issuer.pem
	curl -fsS $(old_url $1.pem 'CRL Distribution') | openssl crl -inform DER -out crl.pem
	openssl ocsp -issuer issuer.pem -cert $1.pem -CAfile $CA -url $(old_url $1.pem 'OCSP -')
	openssl verify -crl_check -CRLfile crl.pem -CAfile $CA -untrusted issuer.pem $1.pem || true
}

# entries CRL prints the entries of a CRL, one on each line, with the invalidity date last. It omits the
# revocation dates after 2019, because a CRL moves those of the last five minutes back.
entries() {
	openssl crl -in $1 -noout -text | sed -n '/^Revoked/,/Signature Algorithm/p' | sed '1d;$d' | tr -s ' \n' ' ' |
		sed 's/Serial Number/\n&/g' | sed -E 's/ *$//; s/( Invalidity Date: [^G]*GMT)(.*)/\2\1/' |
		sed -E 's/(Revocation Date:)[^G]* 20[2-9][0-9] GMT/\1/' | sort
}

number() { openssl crl -in $1 -noout -crlnumber | cut -dx -f2 | xargs printf '%48s' | tr ' ' 0; }

serial() { openssl x509 -in $1.pem -noout -serial | cut -d= -f2; }

# renew OLD NEW renews OLD.pem by EST.
renew() {
	new_key $2 anything -outform DER | openssl base64 |
		curl -sS --fail-with-body --cacert $CA --cert $1.pem --key $1.key \
		-H 'Content-Type: application/pkcs10' --data-binary @- $URL/.well-known/est/simplereenroll -o answer ||
		{ cat answer; return 1; }
	openssl base64 -d -in answer | openssl pkcs7 -inform DER -print_certs | openssl x509 -out $2.pem
}

# sign NAME has "openssl ca" issue NAME.pem.
sign() {
	new_key $1 $1.corp.example -addext subjectAltName=DNS:$1.corp.example -out $1.csr
	openssl ca -config old/openssl.cnf -batch -in $1.csr -out $1.pem
}
`

// opensslCA creates a root and an issuing CA for "openssl ca". Without a CRL number, that writes CRLs of version 1.
const opensslCA = `
mkdir -p old/newcerts; touch old/index.txt; echo 00 > old/serial
usage="-addext keyUsage=critical,keyCertSign,cRLSign"
new_key old/root "Old Root" -x509 -days 3650 $usage -out old/root.pem
new_key old/ca "Old CA" -x509 -days 1825 $usage -CA old/root.pem -CAkey old/root.key -out old/ca.pem
cat > old/openssl.cnf <<END
[ca]
default_ca = old
[old]
database = old/index.txt
serial = old/serial
new_certs_dir = old/newcerts
certificate = old/ca.pem
private_key = old/ca.key
default_md = sha256
default_days = 30
default_crl_days = 7
policy = anything
copy_extensions = copy
x509_extensions = leaf
[anything]
commonName = supplied
[leaf]
keyUsage = critical, digitalSignature
extendedKeyUsage = clientAuth
crlDistributionPoints = URI:http://pki.corp.example/crl/old.crl, URI:ldap:///CN=Old, URI:http://x.example/ca/root.pem
authorityInfoAccess = OCSP;URI:http://ocsp.corp.example:2560/, caIssuers;URI:http://pki.corp.example/ca/old.cer
END
`

// The output of the shell function old_status.
const (
	oldGood    = `(?s)verify OK.*\.pem: good.*\.pem: OK`
	oldRevoked = `(?s)verify OK.*\.pem: revoked.*certificate revoked`
)

// A move follows the guide's section on any other CA.
type move struct {
	*shell
	exportOpenSSL, exportVault, setUp, importAll, attach string
}

func newMove(t *testing.T) *move {
	t.Parallel()
	harness.Uses(t)
	for _, peer := range []string{"bash", "openssl", "curl", "jq"} {
		testtier.Peer(t, peer)
	}
	s, port := &shell{t: t, dir: t.TempDir(), env: os.Environ()}, strconv.Itoa(freeRange())
	s.setenv("HOME", s.dir)
	s.setenv("QUORATE_CONFIG", s.path(".config/quorate/config.json"))
	s.setenv("PORT", port)
	testkit.Check(t, os.Mkdir(s.path("q"), 0o700))
	testkit.Check(t, os.WriteFile(s.path("q/env"), []byte(movedIn), 0o600))
	b := harness.Blocks(harness.Section(t, "../../docs/guides/operator/moving.md", "## Move from any other CA"), "sh")
	setUp := strings.NewReplacer("--host ca.corp.example", "--host localhost --port "+port,
		"quorate serve --config corp/quorate.json\n", "").Replace(b[2])
	return &move{s, b[0], b[1], setUp, b[3], b[4]}
}

// startService runs the guide's set-up, and waits until the service serves CRLs.
func (m *move) startService() *process {
	m.run(m.setUp)
	return m.serveAgain()
}

func (m *move) serveAgain() *process {
	running := m.serveInstallation()
	m.eventually(`curl -fsS $HTTP/readyz/crl; echo ready`, `ready$`)
	return running
}

// checkCRL checks that the CRL which old_status has fetched continues the old CA's.
func (m *move) checkCRL() {
	m.t.Helper()
	m.run(`diff <(entries export/old.crl) <(entries crl.pem); entries crl.pem`, `Revocation Date`)
	if openssl := m.run(`openssl crl -in export/old.crl -noout -text`); strings.Contains(openssl, "CRL Number") {
		m.run(`[[ $(number crl.pem) > $(number export/old.crl) ]]`)
	}
}

func TestMoveFromOpenSSL(t *testing.T) {
	testtier.Soak(t)
	m := newMove(t)
	testtier.Peer(t, "certbot")
	m.run(opensslCA + `for name in plain web late stolen held byadmin bykey bycmp; do sign $name; done
		openssl ca -config old/openssl.cnf -revoke plain.pem
		sed -Ei 's/^(R\t[0-9]+Z\t)[0-9]+Z/\1190102030405Z/' old/index.txt`)
	m.run(m.exportOpenSSL+`openssl crl -in export/old.crl -noout -text`, `Version 1`)
	running := m.startService()

	m.run(`new_key stranger "Old CA" -x509 -out export/stranger.pem`)
	m.fails(strings.TrimSpace(m.importAll), `export/stranger.pem: none of the service's issuers has signed`)
	m.run(`rm export/stranger.pem; quorate authority certificate import --dry-run export
		quorate authority certificate list --json`, `checked 8 certificates and 1 revocation`, `\[\]$`)
	m.run(`quorate serve admin add reader --role audit --out reader.json`)
	m.fails(`quorate authority certificate import --service reader.json export`, `admin-role-missing`)
	m.run(m.importAll, `imported 8 certificates \(8 new\) and 1 revocation \(1 new\)`,
		`Make ocsp.corp.example:2560 lead to the service's listener at \S+, for:\n  ocsp +http://ocsp\S+\n\n`,
		`Make pki.corp.example:80 lead .*\n  issuer +\S+old.cer\n  crl +\S+old.crl\n\n`,
		`root.pem\n +NOT SERVED: the service has a route`, `ldap:///CN=Old\n +NOT SERVED`)
	m.run(`curl -fsS $HTTP/ca/root.pem | cmp - old/root.pem; old_status web`, oldGood)
	m.run(`old_status plain`, oldRevoked)
	m.checkCRL()
	m.run(`openssl ocsp -issuer old/ca.pem -cert web.pem -no_nonce -reqout request.der
		for responder in $HTTP/ $HTTP// $HTTP/ocsp/; do
			curl -fsS --path-as-is -o answer $responder$(openssl base64 -A -in request.der)
			openssl ocsp -issuer old/ca.pem -cert web.pem -no_nonce -CAfile $CA -respin answer | grep 'web.pem: good'
		done`)

	m.fails(`renew late late2`, `may not renew`)
	m.run(m.attach, `8 certificates \(0 new\)`, `attached 8 certificates`)
	m.run(`other=$(quorate authority credential add --allow other.corp.example --json | jq -r .id)
		quorate authority certificate import --credential $other export`,
		`does not attach them:\n`, `late.corp.example .*does not allow late.corp.example; it keeps credential`)
	m.fails(`renew plain plain2`, `client-revoked`)
	m.run(`renew late late2; quorate cert status late2.pem
		openssl cmp -cmd kur -server $HTTP/.well-known/cmp -cert web.pem -key web.key -newkey web.key -trusted $CA \
			-expect_sender "/CN=Quorate CMP RA" -certout web2.pem
		openssl x509 -in web2.pem -noout -ext extendedKeyUsage,subjectAltName`,
		`verdict: good`, `Usage: *\n *TLS Web Client Authentication(\n|$)`, `DNS:web.corp.example(\n|$)`)
	m.eventually(`openssl ocsp -issuer old/ca.pem -cert plain.pem -cert web2.pem -CAfile $CA -url $HTTP/ocsp`,
		`(?s)verify OK.*plain.pem: revoked.*web2.pem: good`)

	// The old CA revokes some more before it stops. Its CRL number is now far above those of the service.
	m.run(`sed -i '/^serial/a crlnumber = old/number' old/openssl.cnf; printf '7F%038d\n' 0 > old/number
		openssl ca -config old/openssl.cnf -revoke late.pem -crl_reason affiliationChanged
		openssl ca -config old/openssl.cnf -revoke stolen.pem -crl_compromise 20200102030405Z
		openssl ca -config old/openssl.cnf -revoke held.pem -crl_reason certificateHold
		` + m.exportOpenSSL + `openssl crl -in export/old.crl -outform DER -out export/old.der`)
	m.run(m.importAll, `\(3 new\)`)
	m.eventually(`quorate cert status late2.pem || true`, `verdict: revoked`)
	m.run(`old_status stolen; [[ $(number crl.pem) > $(number export/old.crl) ]]
		test -z "$(comm -23 <(entries export/old.crl) <(entries crl.pem))"; entries crl.pem`,
		oldRevoked, `Invalidity Date: Jan 2 03:04:05 2020`, `Certificate Hold`)

	for name, revoke := range map[string]string{
		"byadmin": `quorate authority certificate revoke --reason superseded $(serial byadmin)`,
		"bycmp": `openssl cmp -cmd rr -server $HTTP/.well-known/cmp -cert bycmp.pem -key bycmp.key -oldcert bycmp.pem \
			-trusted $CA -expect_sender "/CN=Quorate CMP RA"`,
		"bykey": `REQUESTS_CA_BUNDLE=$CA certbot revoke -n --server $URL/acme/directory --cert-path bykey.pem \
			--key-path bykey.key --no-delete-after-revoke --config-dir cb --work-dir cb --logs-dir cb`,
	} {
		m.run(fmt.Sprintf(`before=$(number crl.pem); %s
			old_status %s; [[ $(number crl.pem) > $before ]]`, revoke, name), oldRevoked)
	}
	m.run(`quorate serve audit list --action certificate.`, `certificate.import.*certificates=8`,
		`certificate.revoke.*import:`, `certificate.revoke.*certificate:5`)
	m.run(`quorate authority certificate show $(serial plain)`, `revoked`, `\(imported\)`)
	m.run(`quorate authority certificate list --name web.corp.example --limit 1 --json > page 2> next
		quorate authority certificate list --name web.corp.example --after $(grep -o '[^ ]*$' next) --json >> page
		jq -cs 'add | map(.imported) | sort' page`, `^\[null,true\]$`)
	m.fails(`quorate org ca crl --key old/ca.key --out offline.crl old/ca.pem`, `/all.crl from the service`)

	m.run(`quorate backup --config corp/quorate.json moved.zip; cp -r corp/offline safe; cp crl.pem last.pem`)
	running.kill()
	m.run(`rm -r corp; quorate restore moved.zip --config corp/quorate.json --signer safe/governance.key --sole-member`)
	m.run(`quorate serve move-database --config corp/quorate.json --database '` + storetest.Postgres(t) + `'`)
	m.serveAgain()
	m.eventually(`old_status bykey; imported() { entries $1 | grep -v $(serial late2); }
		diff <(imported last.pem) <(imported crl.pem)
		[[ $(number crl.pem) > $(number last.pem) ]]`, oldRevoked)
	m.run(`old_status web`, oldGood)
}

// An old copy of the database lacks a revocation, so the service must not use it to report imported certificates as
// good.
func TestImportedStatusAfterRestore(t *testing.T) {
	m := newMove(t)
	m.run(opensslCA + `sign web; sign gone; openssl ca -config old/openssl.cnf -revoke gone.pem
		` + m.exportOpenSSL)
	running := m.startService()
	m.run(m.importAll)
	running.stop()
	m.run(`mkdir copy; cp corp/state/service.db* copy`)
	running = m.serveAgain()
	m.run(`quorate authority certificate revoke $(serial web); old_status web`, oldRevoked)
	m.eventually(`quorate serve audit verify`, `verified up to`)
	running.stop()
	m.run(`rm corp/state/service.db*; cp copy/* corp/state`)
	m.run(`quorate serve --config corp/quorate.json > log 2>&1 &
		trap 'kill $!; wait' EXIT
		until [[ $(curl -s $HTTP/readyz) = *database-restored* ]]; do sleep 0.2; done
		openssl ocsp -issuer old/ca.pem -cert web.pem -url $HTTP/ocsp || true
		curl -sS $HTTP/crl/old.crl`, `trylater`, `crl-not-ready`)
}

// While no node answers, only "quorate restore" can tell the service that its database is old.
func TestImportedStatusAfterRestoreWithoutALedger(t *testing.T) {
	m := newMove(t)
	m.run(opensslCA + `sign web; sign gone; openssl ca -config old/openssl.cnf -revoke gone.pem
		` + m.exportOpenSSL)
	running := m.startService()
	m.run(m.importAll)
	running.stop()
	const ask = `quorate serve --config corp/quorate.json > log 2>&1 &
		trap 'kill $!; wait' EXIT
		until curl -s $HTTP/readyz > /dev/null; do sleep 0.2; done
		until (openssl ocsp -issuer old/ca.pem -cert web.pem -url $HTTP/ocsp -noverify || true) 2>&1 | grep `
	m.run(`cp corp/quorate.json whole.json
		jq 'del(.node) | .ledger.nodes = ["http://127.0.0.1:1"]' whole.json > corp/quorate.json
		quorate backup old.zip --config corp/quorate.json`)
	m.run(ask + `good; do sleep 0.2; done`)
	m.run(`quorate restore old.zip --config corp/quorate.json --replace --yes`)
	m.run(ask+`-E 'good|trylater'; do sleep 0.2; done; test -e corp/state/restore-unchecked`, `trylater`)

	m.run(`cp whole.json corp/quorate.json`)
	m.run(ask + `good; do sleep 0.2; done; while [ -e corp/state/restore-unchecked ]; do sleep 0.2; done`)
}

// Two CAs that count their serial numbers from zero move into one service.
func TestMoveTwoIssuers(t *testing.T) {
	m := newMove(t)
	m.run(opensslCA + `sign first; mkdir -p export; cp first.pem export
		new_key second-ca "Second CA" -x509 -days 1825 $usage -CA old/root.pem -CAkey old/root.key -out second-ca.pem
		new_key second second.corp.example -out second.csr
		openssl x509 -req -in second.csr -CA second-ca.pem -CAkey second-ca.key -set_serial 0 -out export/second.pem \
			-extfile <(sed s/pki.corp/second.corp/g old/openssl.cnf) -extensions leaf`)
	m.startService()
	m.fails(strings.TrimSpace(m.importAll), `second.pem: none of the service's issuers`)
	m.setenv("SECOND", m.run(`cp second-ca.key corp/state/; cat second-ca.pem old/root.pem > second-chain.pem
		quorate authority issuer add --config corp/quorate.json --key corp/state/second-ca.key \
			--chain second-chain.pem --signer corp/offline/admin.key --json 2> /dev/null | jq -r .id`))
	m.run(m.importAll, `2 certificates \(2 new\)`)
	m.fails(`quorate authority issuer retire $SECOND`, `1 of its certificates are valid`)
	m.fails(`quorate authority certificate revoke 00`, `use --issuer-id`)
	m.run(`quorate authority certificate revoke --issuer-id $SECOND 00
		curl -fsS -H 'Host: second.corp.example' $HTTP/crl/old.crl | openssl crl -inform DER -out second.crl
		openssl ocsp -issuer second-ca.pem -cert export/second.pem -CAfile $CA -url $HTTP
		openssl verify -crl_check -CRLfile second.crl -CAfile $CA -untrusted second-ca.pem export/second.pem || true`,
		oldRevoked)
	m.run(`curl -fsS -H 'Host: pki.corp.example' $HTTP/crl/old.crl | openssl crl -inform DER -out first.crl
		openssl ocsp -issuer old/ca.pem -cert first.pem -CAfile $CA -url $HTTP
		openssl verify -crl_check -CRLfile first.crl -CAfile $CA -untrusted old/ca.pem first.pem`, oldGood)
}

func TestMoveFromVault(t *testing.T) {
	testtier.Soak(t)
	vault := testtier.CondaPeer(t, "/opt/stock-clients/bin/vault")
	m, address := newMove(t), testkit.Must(freeport.Find(1))[0]
	m.setenv("PATH", os.Getenv("PATH")+":"+filepath.Dir(vault))
	m.setenv("VAULT_ADDR", "http://"+address)
	m.setenv("VAULT_TOKEN", "root")
	server := exec.Command(vault, "server", "-dev", "-dev-root-token-id=root", "-dev-listen-address="+address)
	server.Env = m.env
	testkit.Check(t, server.Start())
	old := &process{t, server}
	t.Cleanup(old.kill)
	m.eventually(`vault secrets enable -path=root -max-lease-ttl=87600h pki`, `Success`)
	m.run(`mkdir old; vault secrets enable -max-lease-ttl=43800h pki
		vault write -format=json root/root/generate/internal common_name="Old Root" ttl=87600h |
			jq -r .data.certificate > old/root.pem
		vault write -format=json pki/intermediate/generate/exported common_name="Old CA" > ca.json
		(umask 077; jq -r .data.private_key ca.json > old/ca.key)
		vault write -format=json root/root/sign-intermediate csr="$(jq -r .data.csr ca.json)" ttl=43800h |
			jq -r .data.certificate > old/ca.pem
		vault write pki/intermediate/set-signed certificate=@old/ca.pem
		base=http://vault.corp.example:8200/v1/pki
		vault write pki/config/urls issuing_certificates=$base/ca crl_distribution_points=$base/crl \
			ocsp_servers=$base/ocsp
		vault write pki/roles/web allowed_domains=corp.example allow_subdomains=true ttl=72h
		for name in web gone; do
			vault write -format=json pki/issue/web common_name=$name.corp.example > $name.json
			jq -r .data.certificate $name.json > $name.pem; jq -r .data.private_key $name.json > $name.key
		done
		vault write pki/revoke serial_number=$(jq -r .data.serial_number gone.json)
		` + m.exportVault)
	old.kill()

	m.startService()
	m.run(m.importAll, `2 certificates \(2 new\) and 1 revocation \(1 new\)`, `Make vault.corp.example:8200 lead`)
	m.run(`old_status web`, oldGood)
	m.run(`old_status gone`, oldRevoked)
	m.checkCRL()
	m.run(m.attach+`renew web web2; quorate cert status web2.pem`, `verdict: good`)
	m.fails(`renew gone gone2`, `client-revoked`)
}

// TestImportMillion imports a million certificates, or QUORATE_IMPORTED of them.
func TestImportMillion(t *testing.T) {
	testtier.Soak(t)
	const maxMemory = 400 << 10 // KiB of each process. A million certificates in DER take more than that.
	m, count := newMove(t), testkit.Must(strconv.Atoi(cmp.Or(os.Getenv("QUORATE_IMPORTED"), "1000000")))
	m.run(opensslCA)
	m.signMany("many.pem", count)
	service := m.startService()

	began := time.Now()
	cmd := exec.CommandContext(t.Context(), "quorate", "authority", "certificate", "import", "many.pem")
	cmd.Dir, cmd.Env = m.dir, m.env
	stderr := testkit.Must(cmd.StderrPipe())
	var out strings.Builder
	cmd.Stdout = &out
	testkit.Check(t, cmd.Start())
	var client int
	last := ""
	for lines := bufio.NewScanner(stderr); lines.Scan(); { // Each line shows the progress.
		client, last = max(client, peakMemory(cmd.Process.Pid)), lines.Text()
	}
	if err := cmd.Wait(); err != nil || !strings.Contains(out.String(), fmt.Sprintf("(%d new)", count)) ||
		!strings.Contains(last, fmt.Sprintf("of %d items", count)) {
		t.Fatalf("got %v after %q:\n%s", err, last, &out)
	}
	server := peakMemory(service.cmd.Process.Pid)
	t.Logf("%d certificates took %v; peak memory: %d MiB in the command and %d MiB in the service",
		count, time.Since(began).Round(time.Second), client>>10, server>>10)
	if client == 0 || max(client, server) > maxMemory {
		t.Errorf("want at most %d MiB in each process", maxMemory>>10)
	}
	t.Log(m.run(`admin=$(find .config -name '*.json' | xargs grep -l '"token"'); jq -r .ca $admin > admin.pem
		page() {
			curl -fsS --cacert admin.pem -H "Authorization: Bearer $(jq -r .token $admin)" -d "$1" -o page.json \
				-w "%{time_total} s for the page $1\n" $(jq -r .url $admin)/admin/certificates/list
		}
		page '{"name": "host-7.corp.example"}'; page '{"status": "revoked"}'; page '{}'
		page "{\"after\": $(jq .next page.json)}"; test $(jq '.items | length' page.json) = 1000`))
}

// signMany writes certificates from the CA in the directory old to a file. They have random serial numbers and keys.
func (m *move) signMany(name string, count int) {
	issuer := testkit.Must(x509.ParseCertificate(testkit.Must(ca.ReadCertificate(m.path("old/ca.pem")))))
	signer, file := testkit.Must(ca.ReadSigner(m.path("old/ca.key"))), testkit.Must(os.Create(m.path(name)))
	defer file.Close()
	w, now := bufio.NewWriter(file), time.Now()
	for i := range count {
		key := testkit.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
		template := &x509.Certificate{
			SerialNumber:          testkit.Must(rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))),
			DNSNames:              []string{fmt.Sprintf("host-%d.corp.example", i)},
			NotBefore:             now,
			NotAfter:              now.Add(24*time.Hour + time.Duration(i)*time.Second),
			OCSPServer:            []string{"http://pki.corp.example/status"},
			CRLDistributionPoints: []string{"http://pki.corp.example/old.crl"},
		}
		der := testkit.Must(x509.CreateCertificate(rand.Reader, template, issuer, key.Public(), signer))
		w.Write(ca.EncodeCertificate(der))
	}
	testkit.Check(m.t, w.Flush())
}

// peakMemory returns the most memory that a running process has had, in KiB, or 0.
func peakMemory(pid int) int {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if found := regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status); found != nil {
		return testkit.Must(strconv.Atoi(string(found[1])))
	}
	return 0
}
