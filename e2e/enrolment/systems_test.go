//go:build e2e

package enrolment

import (
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
)

// systems has shell functions for the operator's own systems, which enrol with a credential.
const systems = `
# credential FLAGS sets ID and SECRET to those of a new credential.
credential() {
	quorate authority credential add "$@" --json > credential.json
	ID=$(jq -r .id credential.json) SECRET=$(jq -r .secret credential.json)
}
newkey() { openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out $1; }
names() { openssl x509 -in $1 -noout -ext subjectAltName; }
cmp() { ${OPENSSL-openssl} cmp -server $HTTP/.well-known/cmp "$@"; }
`

func TestSystems(t *testing.T) {
	testtier.Peer(t, "jq")
	parent, _ := newShell(t)
	subtest := func(name string, test func(*shell)) {
		t.Run(name, func(t *testing.T) { test(&shell{t: t, dir: parent.dir, env: parent.env}) })
	}
	subtest("CMP", func(s *shell) { networkFunctionByCMP(s, "4ace9d34-2c69-4f99-92d5-a73a3fe8e23b") })
	subtest("CMP with OpenSSL 4", func(s *shell) {
		s.setenv("OPENSSL", testtier.OpenSSL4(s.t))
		networkFunctionByCMP(s, "5bdf9d34-2c69-4f99-92d5-a73a3fe8e23b")
		deviceByOpenSSL4(s)
	})
	subtest("EST", gatewayByEST)
	subtest("SCEP", routerBySCEP)
}

func networkFunctionByCMP(s *shell, instance string) {
	const ir = `cmp -cmd ir -ref $(jq -r .id credential.json) -secret pass:$(jq -r .secret credential.json) -subject ` +
		`/CN=amf -newkey nf.key `
	s.run(systems+`credential --allow amf.op-one.example --nf-type AMF --nf-instance-id `+instance+`; newkey nf.key
		`+ir+`-sans smf.op-one.example -certout no.pem || true
		`+ir+`-certout nf.pem -cacertsout root.pem; diff root.pem $CA; names nf.pem
		`+ir+`-certout no.pem || true`,
		`(?s)name-not-allowed.*differs from the request in: `+
			`subject.*received PKICONF.*DNS:amf.op-one.example.*credential-spent`,
		`urn:uuid:`+instance)
	s.run(systems+`newkey next.key; own="-trusted root.pem -cert nf.pem -key nf.key"
		cmp -cmd kur $own -newkey next.key -certout next.pem; names next.pem
		cmp -cmd rr $own -oldcert nf.pem -revreason 4; quorate cert status nf.pem || true
		quorate authority credential revoke $(jq -r .id credential.json)
		cmp -cmd kur -trusted root.pem -cert next.pem -key next.key -certout no.pem || true`,
		`(?s)urn:uuid:`+instance+`.*verdict: revoked.*credential-refused`)
}

// deviceByOpenSSL4 enrols a device, and sends the support messages that OpenSSL 3.0 does not have.
func deviceByOpenSSL4(s *shell) {
	s.run(systems + `deliver A
		cmp -cmd ir -cert A/cert.pem -key A/key.pem -extracerts A/cert.pem -newkey A/new.key -trusted $CA -certout A/op.pem`)
	const genm = systems + `genm() { cmp -cmd genm -trusted $CA -cert A/op.pem -key A/new.key -infotype "$@"; }; `
	s.run(genm+`genm caCerts -cacertsout cas.pem; grep -c BEGIN cas.pem`, `\n2$`)
	s.run(genm+`genm rootCaCert -oldwithold $CA -newwithnew new-root.pem`, `No root CA certificate update available`)
	s.run(genm+`genm certReqTemplate -template template.der; openssl asn1parse -inform DER -in template.der`,
		`organizationName`)
	s.eventually(genm+`genm crlStatusList -crlcert A/op.pem -crlout crl.der; openssl crl -inform DER -in `+
		`crl.der -noout -text`, `Last Update`)
	s.eventually(genm+`genm crlStatusList -crlcert A/op.pem -crlout crl.der; genm crlStatusList -oldcrl crl.der `+
		`-crlout newer.der`,
		`No CRL update available`)
	s.fails(genm+`genm crlStatusList -crlcert $CA -crlout crl.der`, `request-unsupported`)
	s.run(genm+`svc=$(dirname $OP_ONE_CA)
		quorate authority root rotate --root $svc/root.pem --root-key $svc/offline/root.key --http-url $HTTP --name "Root 2" root-2
		quorate authority root install root-2.pem root-2-cross.pem root-2.crl
		genm rootCaCert -oldwithold $CA -newwithnew new-root.pem -oldwithnew link.pem; diff new-root.pem root-2.pem
		openssl verify -CAfile new-root.pem link.pem
		genm rootCaCert -oldwithold root-2.pem -newwithnew newer.pem`, `No root CA certificate update available`)
}

func gatewayByEST(s *shell) {
	testtier.Peer(s.t, "pki")
	s.run(systems+`credential --template gateway --allow segw.op-one.example --uses 2
		request() { newkey $1.key; openssl req -new -key $1.key -subj /CN=segw.op-one.example -outform DER -out $1.csr; }
		pki --estca --url $URL --cacert $CA --caout ca.pem --outform pem
		est() { pki --est --url $URL --cacert ca.pem --cacert ca-1.pem --outform pem "$@"; }
		post() {
			openssl base64 -in $1.csr | curl -sS -w 'status %{http_code}\n' --cacert $CA --user $2 \
				-H 'Content-Type: application/pkcs10' --data-binary @- $URL/.well-known/est/simpleenroll
		}
		request a; request b; request c; request d
		est --in a.csr --userpass $ID:$SECRET > a.pem
		post b $ID:wrong; post b $ID:$SECRET; post b $ID:$SECRET; post c $ID:$SECRET
		est --in d.csr --cert a.pem --key a.key > d.pem; names d.pem`,
		`(?s)credential-refused.*status 401.*status 200.*status 200.*credential-spent.*status `+
			`403.*DNS:segw.op-one.example`)
}

func routerBySCEP(s *shell) {
	testtier.Peer(s.t, "scepclient")
	s.run(systems+`credential --allow router.op-one.example; mkdir first second
		scep() { (cd $1; scepclient -server-url $HTTP/scep -private-key key.pem "${@:2}"); }
		scep first -challenge $ID:$SECRET; cp first/client.pem old.pem
		if scep second -challenge $ID:$SECRET; then exit 1; fi
		curl -fsS "$HTTP/cgi-bin/pkiclient.exe?operation=GetCACert" | openssl pkcs7 -inform DER -print_certs -out ra.pem
		openssl verify -CAfile $CA -untrusted ra.pem ra.pem
		if openssl verify -purpose sslclient -CAfile $CA -untrusted ra.pem ra.pem; then exit 1; fi
		quorate serve secret rotate-signing-keys
		scep first; if diff -q first/client.pem old.pem; then exit 1; fi
		curl -fsS "$HTTP/scep/pkiclient.exe?operation=GetCACert" | openssl pkcs7 -inform DER -print_certs -out next-ra.pem
		if diff -q ra.pem next-ra.pem; then exit 1; fi
		names first/client.pem; quorate cert status first/client.pem`,
		`(?s)failInfo: badRequest.*DNS:router.op-one.example.*verdict: good`)
}
