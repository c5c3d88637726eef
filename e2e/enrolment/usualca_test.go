//go:build e2e

package enrolment

import (
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testtier"
)

const (
	cmpGuide     = "../../docs/guides/operator/cmp.md"
	issuersGuide = "../../docs/guides/operator/issuers.md"
)

// guideScript returns the commands of a section of a guide, for the shell's own service.
func guideScript(t *testing.T, page, heading string) string {
	return strings.NewReplacer(
		"$OP_ONE_HTTP", "$HTTP",
		"$OP_ONE_CA", "$CA",
		"http://ca.op-one.example:8442", "$HTTP",
		"--signer admin-1.key --signer admin-2.key", "$OPERATOR",
		"default ID", "default $(id_of ca-2.pem)",
	).Replace(strings.Join(harness.Blocks(harness.Section(t, page, heading), "sh"), ""))
}

// usualCA writes a root and an issuing CA with the extensions that step-ca gives them, and with no organisation. The
// issuing CA's key identifier is not one that Quorate would derive.
const usualCA = `
ca() {
	openssl req -x509 -config /dev/null -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \
		-addext keyUsage=critical,keyCertSign,cRLSign "$@"
}
ca -keyout root.key -out root.pem -days 3650 -subj "/DC=corp/CN=Corp Root CA" \
	-addext basicConstraints=critical,CA:TRUE,pathlen:1 -addext subjectKeyIdentifier=hash
ca -keyout ca.key -out ca.pem -days 3 -subj "/CN=Corp Intermediate CA/emailAddress=pki@corp.example" \
	-CA root.pem -CAkey root.key -addext basicConstraints=critical,CA:TRUE,pathlen:0 \
	-addext subjectKeyIdentifier=0102030405060708 -addext authorityKeyIdentifier=keyid
cat ca.pem root.pem > usual.pem
`

// byCredential has shell functions that get NAME.pem for NAME.op-one.example.
const byCredential = `
credential() {
	quorate authority credential add --allow $1.op-one.example --json > credential.json
	ID=$(jq -r .id credential.json) SECRET=$(jq -r .secret credential.json)
}
by_acme() {
	credential $1
	LEGO_CA_CERTIFICATES=$CA lego --server $URL/acme/directory --email ops@op-one.example --accept-tos \
		--eab --kid=$ID --hmac=$SECRET --http -d $1.op-one.example run
	openssl x509 -in .lego/certificates/$1.op-one.example.crt -out $1.pem
}
by_scep() {
	credential $1
	pki --scepca --url $HTTP/scep --caout $1-ca.pem --raout $1-ra.pem --outform pem
	openssl genrsa -out $1.key 2048
	cas=$(for file in $1-ca*.pem; do [ $(grep -c BEGIN $file) = 1 ] && echo --cacert $file; done)
	pki --scep --url $HTTP/scep --cacert-enc $1-ra.pem --cacert-sig $1-ra.pem $cas --in $1.key \
		--dn CN=$1.op-one.example --password $ID:$SECRET --outform pem > $1.pem
}
`

// TestUsualIssuingCA uses every protocol with an issuing CA that has no digitalSignature, under a root with pathlen:1.
// It then renews that CA with the same key, and replaces the root.
func TestUsualIssuingCA(t *testing.T) {
	for _, peer := range []string{"jq", "lego", "pki"} {
		testtier.Peer(t, peer)
	}
	s, _ := newShell(t, "--members", "1", "--no-services")
	s.useOwnService()
	s.run(usualCA + `create_service --chain usual.pem --ca-key ca.key; test ! -e svc/offline/root.key`)
	service := s.serve()
	s.run(`deliver d; `+guideScript(t, cmpGuide, "## Enrol a device")+`statuses op.pem`, good)
	s.run(`est_post d; openssl base64 -d -in d/answer | openssl pkcs7 -inform DER -print_certs -out est.pem
		statuses est.pem`, good)
	s.run(byCredential+`by_acme www; statuses www.pem`, good)
	s.run(byCredential+`by_scep router; statuses router.pem`, good)
	s.run(rotation+`cmp_ir d; openssl cmp -cmd kur -server $HTTP/.well-known/cmp -trusted $CA -cert d/op.pem -key d/new.key \
		-days 1 -certout short.pem -extracertsout signer.pem
		openssl x509 -in short.pem -noout -checkend 80000; openssl x509 -in short.pem -noout -checkend 86500 || true
		openssl x509 -in signer.pem -noout -ext extendedKeyUsage`, `(?s)will not expire.*will expire.*CMC Registration`)

	// The renewed CA keeps the CRLs and the responders. Its earlier certificate expires before the responders' do.
	s.run(rotation + guideScript(t, issuersGuide, "## Renew the issuing CA") +
		`quorate authority root crl --root root.pem --root-key root.key root.crl
		quorate authority root install root.crl`)
	s.run(rotation+`kur d op renewed; verify_all d/renewed.pem; openssl verify -CAfile $CA -untrusted ca-2.pem op.pem
		openssl x509 -in d/renewed.pem -noout -checkend 864000; fetch ca-2.pem '\.der' | cmp - <(openssl x509 -in $CA -outform DER)
		statuses d/renewed.pem`, good)
	service.stop()
	service = s.serve()
	s.run(`statuses op.pem`, good)
	s.run(guideScript(t, cmpGuide, "## Renew and revoke"))
	s.eventually(`statuses op.pem`, revoked)
	s.run(`statuses next.pem`, good)
	s.run(`openssl req -new -key svc/state/ca.key -subj /CN=Other -out other.csr
		quorate authority root sign --root root.pem --root-key root.key --http-url $HTTP --out other.pem other.csr
		cp root.crl stolen.crl; quorate authority root crl --root root.pem --root-key root.key --revoke-ca ca.pem stolen.crl`)
	s.fails(`quorate authority issuer add --config svc/quorate.json --key svc/state/ca.key --chain other.pem $OPERATOR`,
		`same key, with another subject`)
	s.fails(`quorate authority root install stolen.crl`, `issuer-in-use`)

	// A command that cannot succeed is refused without the root's key.
	const rotate = `quorate authority root rotate --root root.pem --http-url $HTTP --name "Root 2" root-2`
	s.run(`rm root.key; quorate authority root sign --dry-run --root root.pem --http-url $HTTP --out no.pem ca-2.csr`,
		`"no CRL", run "quorate authority root crl"`)
	s.fails(rotate+` --root-key root.key`, `pathlen:1.*--force`)
	s.fails(`quorate authority issuer request --config svc/quorate.json --key no.key --name No \
		--root ca.pem --out no.csr`, `pathlen:0`)
	s.run(`test ! -e root-2.key -a ! -e no.pem -a ! -e no.csr`)
	s.run(rotation + rotate + ` --force; prepare 3 root-2; add 3 $OPERATOR; quorate authority root install root-2.crl
		quorate authority issuer default --force $(id_of ca-3.pem); CA=root-2.pem; kur d op last; verify_all d/last.pem`)

	// A device with only the old root keeps renewing, also once its certificate is under the new one.
	s.run(rotation+`kur d op second; kur d second third`, `Issuing CA 3`)
	s.run(`cp d/third.pem next.pem; cp d/new.key next.key; cmp_ir d
		` + guideScript(t, cmpGuide, "## Follow a new root") + `cmp new-root.pem root-2.pem`)
	s.run(rotation + `for old in usual ca-2; do quorate authority issuer retire --force $(id_of $old.pem); done`)
	s.fails(rotation+`kur d op late`, `no suitable sender cert`)
	service.stop()
}

// cmpDevices has shell functions for devices that verify all that they receive under the root in CA.
const cmpDevices = `
# ask NAME ARGUMENTS... gets a certificate for a new key. NAME.pem then has it, and NAME-chain.pem also has its chain.
ask() {
	name=$1; shift
	openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out $name-next.key
	$OPENSSL cmp -config "" -server $HTTP/.well-known/cmp -trusted $CA -out_trusted $CA -newkey $name-next.key \
		-expect_sender "/CN=Quorate CMP RA" -certout $name.pem -chainout chain.pem -extracertsout $name-extra.pem "$@"
	cat $name.pem chain.pem > $name-chain.pem; mv $name-next.key $name.key
}
enrol() { name=$1; shift; ask $name -cmd ir -cert d/cert.pem -key d/key.pem -extracerts d/cert.pem -subject /CN=x "$@"; }

# each COMMAND runs a command for the devices of each OpenSSL.
each() { for OPENSSL in $OPENSSLS; do n=$(echo $OPENSSL | tr -dc a-z0-9); $1; done; }
begin() { enrol bare$n; enrol chain$n; enrol extra$n; }
renew() {
	ask bare$n -cmd kur -cert bare$n.pem -key bare$n.key
	ask chain$n -cmd kur -cert chain$n-chain.pem -key chain$n.key
	ask extra$n -cmd kur -cert extra$n.pem -key extra$n.key -untrusted extra$n-extra.pem
	enrol again$n -untrusted chain$n-chain.pem
	openssl x509 -in chain$n.pem -noout -issuer
}
`

// TestDevicesSurviveRootRotation renews certificates on devices that trust only one of two roots.
func TestDevicesSurviveRootRotation(t *testing.T) {
	testtier.Soak(t)
	testtier.Peer(t, "jq")
	testtier.Peer(t, "pki")
	s, _ := newShell(t, "--members", "1", "--no-services")
	s.useOwnService()
	s.setenv("OPENSSLS", "openssl "+testtier.OpenSSL4(t))
	s.run(`create_service
		jq '.ca.limits.device = 1000' svc/quorate.json > edited; cat edited > svc/quorate.json`)
	service := s.serve()
	s.run(cmpDevices + `deliver d; each begin; each renew`)
	s.run(`quorate authority root rotate --root svc/root.pem --root-key svc/offline/root.key --http-url $HTTP --name "Root 2" root-2
		quorate authority root install root-2.pem root-2-cross.pem root-2.crl`)
	s.run(cmpDevices + `each renew; CA=root-2.pem; each renew; each renew`)
	s.run(rotation + `prepare 2 root-2; add 2 $OPERATOR; quorate authority issuer default $(id_of ca-2.pem)`)
	s.run(cmpDevices+`each renew; each renew; each renew`, `Issuing CA 2$`)

	// The CA certificates of EST and SCEP lead to either root.
	s.run(byCredential + `by_scep router
		curl -fsS --cacert $CA $URL/.well-known/est/cacerts | openssl base64 -d > est.der
		curl -fsS -o scep.der "$HTTP/scep?operation=GetCACert"
		for bundle in est scep; do
			openssl pkcs7 -inform DER -in $bundle.der -print_certs -out $bundle.pem
			for root in $CA root-2.pem; do openssl verify -CAfile $root -untrusted $bundle.pem router.pem; done
		done`)

	s.run(`cp bareopenssl.pem next.pem; cp bareopenssl.key next.key
		` + guideScript(t, cmpGuide, "## Follow a new root") + `cmp new-root.pem root-2.pem; rm new-root.pem`)
	s.run(`openssl() { ${OPENSSLS#* } "$@"; }
		` + guideScript(t, cmpGuide, "## Ask for CA certificates, a new root or a CRL") + `cmp new-root.pem root-2.pem`)
	s.run(rotation + cmpDevices + `quorate authority issuer retire --force $(id_of svc/state/chain.pem)
		quorate authority root retire $(id_of svc/root.pem); CA=new-root.pem; each renew`)
	service.stop()
}
