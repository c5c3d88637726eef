//go:build e2e

package enrolment

import (
	"encoding/json"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// rotation has the shell functions of the tests that replace issuers.
const rotation = `
id_of() { openssl x509 -in $1 -outform DER | sha256sum | cut -c1-16; }

# prepare N ROOT writes the key svc/state/ca-N.key and the chain ca-N.pem, under the root ROOT.pem.
prepare() {
	quorate authority issuer request --config svc/quorate.json --key svc/state/ca-$1.key --name "Issuing CA $1" --out ca-$1.csr \
		--root $2.pem
	quorate authority root sign --root $2.pem --root-key ${2/svc/svc/offline}.key --http-url $HTTP --out ca-$1.pem ca-$1.csr
}
add() { n=$1; shift; quorate authority issuer add --config svc/quorate.json --key svc/state/ca-$n.key --chain ca-$n.pem "$@"; }

# kur NAME OLD NEW renews NAME/OLD.pem as NAME/NEW.pem.
kur() {
	openssl cmp -cmd kur -server $HTTP/.well-known/cmp -cert $1/$2.pem -key $1/new.key -newkey $1/new.key -trusted $CA -certout $1/$3.pem
	openssl x509 -in $1/$3.pem -noout -issuer
}

# verify_all CERT checks a certificate and its issuer against the CRLs that they name.
verify_all() {
	fetch $1 '\.der' | openssl x509 -inform DER -out issuer.pem
	for c in $1 issuer.pem; do fetch $c '\.crl' | openssl crl -inform DER; done > crls.pem
	openssl verify -crl_check_all -CRLfile crls.pem -CAfile $CA -untrusted issuer.pem $1
}
`

// TestIssuerRotation replaces the issuing CA and then the root of a running service.
func TestIssuerRotation(t *testing.T) {
	s, _ := newShell(t, "--members", "1", "--no-services")
	s.useOwnService()
	s.run(`create_service`)
	service := s.serve()
	s.run(rotation+`deliver A; cmp_ir A; verify_all A/op.pem`, `op.pem: OK`)

	// The admins sign the registration separately, and the issuer cannot become the default before that.
	s.run(rotation + `prepare 2 svc/root; add 2 --offer offer --signer q/orgs/op-one/admin-1.key`)
	s.fails(`(`+rotation+`quorate authority issuer default $(id_of ca-2.pem))`, `issuer-not-ready.*not registered`)
	s.run(rotation+`quorate sign --signer q/orgs/op-one/admin-2.key --submit --yes offer
		quorate authority issuer default $(id_of ca-2.pem); statuses A/op.pem`, good)
	s.run(rotation+`kur A op second; verify_all A/second.pem; verify_all A/op.pem; statuses A/second.pem`,
		`issuer=.*Issuing CA 2`, good)
	s.run(`openssl req -new -key A/new.key -subj /CN=x -outform DER | openssl base64 | curl -fsS --cacert $CA --cert A/op.pem --key A/new.key \
		-H 'Content-Type: application/pkcs10' --data-binary @- $URL/.well-known/est/simplereenroll |
		openssl base64 -d | openssl pkcs7 -inform DER -print_certs -noout`, `issuer=.*Issuing CA 2`)

	s.run(rotation+`for filter in "" "--issuer-id $(id_of svc/state/chain.pem)"; do
		quorate authority certificate list --device acme-cells/ACME-A $filter | grep -c valid; done | xargs`, `^3 1$`)
	s.fails(`(`+rotation+`quorate authority issuer retire $(id_of svc/state/chain.pem))`,
		`issuer-in-use.*1 of its certificates`)
	s.run(`openssl cmp -cmd rr -server $HTTP/.well-known/cmp -trusted $CA -cert A/cert.pem -key A/key.pem -extracerts A/cert.pem \
		-oldcert A/op.pem -revreason 4`)
	s.run(rotation+`quorate authority issuer retire $(id_of svc/state/chain.pem)`, `retired`)
	s.eventually(`statuses A/op.pem`, revoked)

	// The root revokes the old issuer. No later CRL may forget that, and none may revoke the default.
	s.run(`cp svc/offline/root.crl first.crl
		quorate authority root crl --root svc/root.pem --root-key svc/offline/root.key --revoke-ca svc/state/chain.pem svc/offline/root.crl
		quorate authority root install svc/offline/root.crl; cp svc/offline/root.crl wrong.crl
		quorate authority root crl --root svc/root.pem --root-key svc/offline/root.key --revoke-ca ca-2.pem wrong.crl`)
	s.fails(`quorate authority root install first.crl`, `root-crl-invalid`)
	s.fails(`quorate authority root install wrong.crl`, `issuer-in-use`)
	s.fails(`(fetch svc/state/chain.pem '\.crl' | openssl crl -inform DER -out served.crl
		openssl verify -crl_check -CRLfile served.crl -CAfile $CA svc/state/chain.pem)`, `certificate revoked`)

	s.run(rotation +
		`quorate authority root rotate --root svc/root.pem --root-key svc/offline/root.key --http-url $HTTP --name "Root CA 2" root-2
		prepare 3 root-2; add 3 $OPERATOR`)
	s.fails(`(`+rotation+`quorate authority issuer default $(id_of ca-3.pem))`, `issuer-not-ready.*trust only the root`)
	cacerts := `curl -fsS --cacert $CA $URL/.well-known/est/cacerts | openssl base64 -d | openssl pkcs7 -inform DER ` +
		`-print_certs -noout`
	s.fails(cacerts+` | grep "CA [3]\|Root CA 2"`, `^$`)
	s.fails(`quorate authority root install root-2.pem root-2.crl`, `chain-invalid`)
	s.run(`quorate authority root install root-2.pem root-2-cross.pem root-2.crl; `+cacerts, `subject=.*Root CA 2`)

	// Clients of either root verify the TLS certificate and the CMP responses.
	s.run(rotation+
		`quorate authority issuer default $(id_of ca-3.pem); kur A second third; quorate authority issuer list
		for CA in svc/root.pem root-2.pem; do `+cacerts+`; kur A third fourth; done
		verify_all A/third.pem; statuses A/third.pem`, `issuer=.*Issuing CA 3`, `(?s)default.*serving.*retired`, good)

	// The service needs no key of a retired issuer.
	service.stop()
	s.run(`rm svc/state/ca.key`)
	service = s.serve()
	s.fails(`(`+rotation+`quorate authority root retire $(id_of svc/root.pem))`, `issuer-in-use`)
	s.run(rotation + `quorate authority issuer retire --force $(id_of ca-2.pem); quorate authority root retire ` +
		`$(id_of svc/root.pem)`)
	s.fails(`curl -fsS --cacert $CA $URL/healthz`, `certificate problem`)
	s.run(`curl -fsS --cacert root-2.pem $URL/healthz; quorate authority root list`, `retired`)
	service.stop()
}

// TestCompromisedIssuer replaces an issuing CA that the ledger has bulk-revoked.
func TestCompromisedIssuer(t *testing.T) {
	testtier.Soak(t)
	s, _ := newShell(t, "--members", "1", "--no-services")
	s.useOwnService()
	s.run(`create_service`)
	service := s.serve()
	s.run(`deliver A; cmp_ir A; openssl x509 -in svc/state/chain.pem -out ca-1.pem; quorate org ca revoke $OPERATOR ` +
		`--from-index 0 ca-1.pem`)
	s.eventually(`statuses A/op.pem`, revoked)
	service.stop()
	service = s.serve()
	s.run(rotation + `prepare 2 svc/root; add 2 $OPERATOR; quorate authority issuer default $(id_of ca-2.pem)`)
	s.fails(`(`+rotation+`quorate authority issuer default $(id_of ca-1.pem))`, `bulk revocation`)
	s.run(rotation+`quorate authority issuer retire $(id_of ca-1.pem)
		quorate authority root crl --root svc/root.pem --root-key svc/offline/root.key --revoke-ca ca-1.pem svc/offline/root.crl
		quorate authority root install svc/offline/root.crl; statuses A/op.pem`, revoked)
	s.run(rotation+`cmp_ir A; verify_all A/op.pem; statuses A/op.pem`, good)
	service.stop()
}

// TestNameConstrainedCA uses CAs whose own subjects are outside the directory names that they may certify.
func TestNameConstrainedCA(t *testing.T) {
	s, _ := newShell(t, "--members", "1", "--no-services")
	s.useOwnService()
	s.run(`EC="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
		openssl req -x509 $EC -keyout root.key -out root.pem -days 3650 -subj '/CN=Scheme Root'
		printf '%s\n' 'basicConstraints = critical, CA:TRUE' 'keyUsage = critical, digitalSignature, keyCertSign, cRLSign' \
			'nameConstraints = critical, permitted;dirName:allowed' '[allowed]' 'O = Acme Cards' > ca.ext
		openssl req -new $EC -keyout ca.key -subj '/C=XX/O=Acme Cards/CN=Card CA' |
			openssl x509 -req -CA root.pem -CAkey root.key -days 3000 -extfile ca.ext -out ca.pem
		echo 'keyUsage = critical, digitalSignature' > dev.ext
		openssl req -new $EC -keyout dev.key -subj '/O=Acme Cards/serialNumber=ACME-000001' |
			openssl x509 -req -CA ca.pem -CAkey ca.key -days 2000 -extfile dev.ext -out dev.pem
		cat ca.pem root.pem > cards.pem
		quorate org ca register $VENDOR --namespace ACME- --key ca.key ca.pem
		quorate cert submit --ca ca.pem --profile iot --signer q/orgs/acme-cells/line.key dev.pem
		quorate org ca responders --key ca.key ca.pem
		openssl ocsp -CAfile cards.pem -issuer ca.pem -cert dev.pem -url "${QUORATE_NODE%%,*}/ocsp"`,
		`(?s)verify OK.*dev.pem: good`)

	// The service's own certificates fit the constraint. It refuses to publish a device's certificate that does not.
	s.setenv("CA", "root.pem")
	s.run(`quorate key new issuing; openssl req -new -key issuing.key -subj '/O=Operator One/CN=Issuing CA' -out ca.csr
		sign() { openssl x509 -req -in ca.csr -CA root.pem -CAkey root.key -days 800 -extfile $1; cat root.pem; }
		sign ca.ext > chain.pem
		sed 's/permitted;dirName:allowed/permitted;IP:10.0.0.0\/255.0.0.0/' ca.ext > other.ext; sign other.ext > other.pem`)
	s.fails(`create_service --ca-key issuing.key --chain other.pem`, `chain-invalid`)
	s.run(`create_service --ca-key issuing.key --chain chain.pem`)
	service := s.serve()
	s.run(`curl -fsS --cacert $CA $URL/ca/root.pem; deliver A
		openssl ocsp -CAfile chain.pem -issuer chain.pem -serial 1 -url $HTTP/ocsp`, `verify OK`)
	s.run(`curl -fsS "$HTTP/scep?operation=GetCACert" | openssl pkcs7 -inform DER -print_certs -noout`,
		`O ?= ?Acme Cards, CN ?= ?SCEP RA`)
	s.fails(`quorate authority template render server --dns www.op-one.example`, `chain-invalid`)
	s.fails(`cmp_ir A`, `chain-invalid`)
	s.run(`quorate device new --org acme-cells --serial ACME-B --out B`)
	s.fails(`(cp A/new.key B/; cmp_ir B)`, `client-not-published`) // OpenSSL has verified the delegate's signature.
	service.stop()
}

// TestACMERenewalUnderNewRoot renews with lego, which trusts only the old root, and checks the chain under each root.
func TestACMERenewalUnderNewRoot(t *testing.T) {
	testtier.Soak(t)
	testtier.Peer(t, "lego")
	s, _ := newShell(t, "--members", "1", "--no-services")
	s.useOwnService()
	s.run(`create_service`)
	service := s.serve()
	var credential struct{ ID, Secret string }
	testkit.Check(t,
		json.Unmarshal([]byte(s.run(`quorate authority credential add --allow segw.op-one.example `+
			`--template gateway --json`)), &credential))
	lego := `LEGO_CA_CERTIFICATES=$CA lego --server $URL/acme/directory --email ops@op-one.example ` +
		`--accept-tos --eab --kid=` +
		credential.ID + ` --hmac=` + credential.Secret + ` --http -d segw.op-one.example `
	s.run(lego + `run`)
	s.run(rotation +
		`quorate authority root rotate --root svc/root.pem --root-key svc/offline/root.key --http-url $HTTP --name "Root CA 2" root-2
		quorate authority root install root-2.pem root-2-cross.pem root-2.crl
		prepare 2 root-2; add 2 $OPERATOR; quorate authority issuer default $(id_of ca-2.pem)`)
	s.run(lego+`renew --days 9999 --no-random-sleep; cert=.lego/certificates/segw.op-one.example.crt
		for root in svc/root.pem root-2.pem; do openssl verify -CAfile $root -untrusted $cert $cert; done
		openssl x509 -in $cert -noout -issuer`, `issuer=.*Issuing CA 2`)
	service.stop()
}
