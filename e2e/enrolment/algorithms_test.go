//go:build e2e

package enrolment

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// algorithmsPrelude has the functions of this file's scripts.
const algorithmsPrelude = `
LINE="--signer q/orgs/acme-cells/line.key"
# decide JSON has the only member decide on an operation.
decide() {
	echo "{\"operations\": [$1]}" > proposal.json
	quorate gov propose --approve --refuse-all --signer ${GOVERNANCE:-q/orgs/ca-a/governance.key} --title Test proposal.json
}
`

// newOpenSSL4Shell is like newShell for one member. Its openssl is OpenSSL 4.
func newOpenSSL4Shell(t *testing.T, flags ...string) *shell {
	openssl := testtier.OpenSSL4(t)
	s, _ := newShell(t, append(flags, "--members", "1")...)
	bin := t.TempDir()
	testkit.Check(t, os.Symlink(openssl, filepath.Join(bin, "openssl")))
	s.setenv("PATH", bin+":"+os.Getenv("PATH"))
	return s
}

// TestFleetMigration runs the blocks of the page on post-quantum security.
func TestFleetMigration(t *testing.T) {
	t.Parallel()
	s := newOpenSSL4Shell(t)
	page, err := os.ReadFile("../../docs/concepts/post-quantum.md")
	testkit.Check(t, err)
	_, section, _ := strings.Cut(string(page), "## Move a fleet")
	blocks := regexp.MustCompile("(?s)```(?:sh|python)\n(.*?)```").FindAllStringSubmatch(section, 4)
	list, rekey, enrol, rule := blocks[0][1], blocks[1][1], blocks[2][1], blocks[3][1]

	s.run(`deliver 1; cmp_ir 1; mv 1 old`)
	s.eventually(list, `(?s)ACME-1 +good +op-one +P-256 .*with P-256 keys: 1\.`)
	const resolve = `quorate did resolve did:quorate:quorate.example:device:acme-cells:ACME-1`
	s.run(resolve, `"crv": ?"P-256"`)

	setRule := func(date string) {
		testkit.Check(t,
			os.WriteFile(s.path("rule.star"), []byte(strings.Replace(rule, "2051222400000", date, 1)), 0o644))
	}
	setRule("4102444800000")
	s.run(`quorate gov rule try --last 10 rule.star`)
	setRule("1000000000000")
	s.run(algorithmsPrelude + `decide '{"admission-rule": {"file": "rule.star"}}'`)
	s.fails(`(quorate device new --org acme-cells --serial ACME-2 --out 2 && quorate cert submit --signer `+
		`q/orgs/acme-cells/line.key 2/cert.pem)`, `rule-refused`)

	s.run(rekey + enrol)
	s.run(`statuses new/operator.pem`, good)
	s.run(`quorate cert history new/cert.pem`, `(?s)transfer.*rekey`)
	s.run(resolve, `"kty": ?"AKP"`, `"alg": ?"ML-DSA-44"`)
	s.eventually(`quorate device list --json --algorithm mldsa44`,
		`(?s)"algorithm": ?"ML-DSA-44".*"algorithms": ?\{\s*"ML-DSA-44": ?1\s*\}`)
	s.run(list, `Showing 0 of 0`)
	s.run(`curl -fsS $QUORATE_NODE/console/main/devices`, `(?s)ML-DSA-44.*ACME-1.*ML-DSA-44`)
	s.fails(`quorate device list --algorithm dsa`, `bad-filter`)
	s.fails(`openssl cmp -cmd ir -server $HTTP/.well-known/cmp -trusted $CA -cert new/cert.pem -key new/key.pem \
		-extracerts new/cert.pem -subject /CN=anything -certout new/second.pem`, `key-not-accepted.*ML-DSA-44`)

	// The page says that OpenSSL withholds its certificate from EST. The cause is that crypto/tls omits ML-DSA from
	// signature_algorithms_cert (go.dev/issue/82536). When that changes, correct the page.
	s.run(`body=$(openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout new/est.key \
			-subj /CN=anything -outform DER | openssl base64 -A)
		printf '%s\r\n' 'POST /.well-known/est/simpleenroll HTTP/1.0' 'Content-Type: application/pkcs10' \
			"Content-Length: ${#body}" '' "$body" |
			openssl s_client -quiet -connect ${URL#https://} -CAfile $CA -cert new/cert.pem -key new/key.pem`,
		`client-unauthenticated.*needs a TLS client certificate`)
}

// TestDevicesSign has OpenSSL create a CA and two devices for each algorithm, and uses every signature of theirs.
func TestDevicesSign(t *testing.T) {
	t.Parallel()
	s := newOpenSSL4Shell(t)
	s.run(algorithmsPrelude + `decide '{"organisation-change": {"organisation": "acme-cells", "sm2": true}}'
		quorate contract new parking.star
		quorate contract deploy parking.star --signer q/orgs/ca-a/governance.key
		quorate key new --key-type mldsa65 service
		quorate org key register --kind service --org op-one --right call $OPERATOR service.key
		quorate org key update --call parking $OPERATOR service.pub`)
	for i, c := range []struct{ name, generate, digest, jwk string }{
		{"ML-DSA-87", "ML-DSA-87", "", `"alg": ?"ML-DSA-87"`},
		{"SM2", "SM2", "sm3", `"crv": ?"SM2"`},
		{"P-521", "EC -pkeyopt ec_paramgen_curve:P-521", "sha512", `"crv": ?"P-521"`},
		{"ML-DSA-44", "ML-DSA-44 -provparam ml-dsa.output_formats=seed-only", "", `"alg": ?"ML-DSA-44"`},
		{"ML-DSA-65", "ML-DSA-65", "", `"alg": ?"ML-DSA-65"`},
	} {
		t.Run(c.name, func(t *testing.T) {
			if i > 2 {
				testtier.Soak(t)
			}
			s := &shell{t, s.dir,
				append(s.env, "A="+c.name, "GENERATE="+c.generate, "DIGEST="+c.digest, "BAY="+string(rune('1'+i)))}
			s.run(algorithmsPrelude+`mkdir $A
				for key in ca key second; do openssl genpkey -algorithm $GENERATE -out $A/$key.pem; done
				openssl req -x509 -key $A/ca.pem -out $A/root.pem -days 30 -subj "/CN=$A CA" -addext keyUsage=critical,keyCertSign,cRLSign
				openssl pkey -in $A/ca.pem -aes256 -passout pass:secret -out $A/encrypted.pem
				QUORATE_KEY_PASSPHRASE=secret quorate org ca register $VENDOR --namespace ACME- --namespace acme-cells.example --key $A/encrypted.pem $A/root.pem
				quorate org ca responders --key $A/ca.pem $A/root.pem

				# OpenSSL issues one certificate, and Quorate another from OpenSSL's request.
				openssl req -new -key $A/key.pem -subj /serialNumber=ACME-$A |
					openssl x509 -req -CA $A/root.pem -CAkey $A/ca.pem -days 20 -out $A/cert.pem
				quorate cert submit --ca $A/root.pem --profile iot $LINE --signer $A/key.pem $A/cert.pem
				openssl req -new -key $A/second.pem -subj /serialNumber=ACME-$A-2 -out $A/second.csr
				quorate batch import --org acme-cells $LINE --profile iot --ca $A/root.pem --ca-key $A/ca.pem \
					--ocsp-url http://ocsp.acme-cells.example --out $A/lot.batch $A/second.csr
				quorate batch submit $LINE $A/lot.batch
				quorate batch receipt --receipts $A/lot.receipts --out $A/shipped ACME-$A-2
				openssl verify -CAfile $A/root.pem $A/shipped/*.pem

				quorate device transfer --to op-one $VENDOR $OPERATOR $A/cert.pem
				quorate device activate --challenge $A/challenge $A/cert.pem
				openssl pkeyutl -sign -rawin ${DIGEST:+-digest $DIGEST} -inkey $A/key.pem -in $A/challenge -out $A/proof
				quorate device activate --proof $A/proof $OPERATOR $A/cert.pem
				openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout $A/new.key -subj /CN=anything -out $A/new.csr
				request="ir -newkey $A/new.key -subject /CN=anything"
				[ $A != SM2 ] || request="p10cr -csr $A/new.csr -digest sm3"
				openssl cmp -cmd $request -server $HTTP/.well-known/cmp -cert $A/cert.pem -key $A/key.pem -extracerts $A/root.pem \
					-trusted $CA -certout $A/op.pem

				quorate contract call parking book bay=$BAY --submitter op-one --out $A/call
				quorate sign --yes --contract parking $A/call --signer $A/key.pem
				quorate contract call --signer service.key --signed $A/call
				quorate did resolve did:quorate:quorate.example:device:acme-cells:ACME-$A`, c.jwk)
			s.run(`quorate cert revoke --reason keyCompromise --signer $A/key.pem $A/cert.pem
				openssl ocsp -issuer $A/root.pem -cert $A/cert.pem -CAfile $A/root.pem -url $QUORATE_NODE/ocsp
				quorate org ca crl --key $A/ca.pem --out $A/crl.pem $A/root.pem
				openssl verify -crl_check -CRLfile $A/crl.pem -CAfile $A/root.pem $A/cert.pem || true
				quorate cert status $A/cert.pem || true`, revoked)
		})
	}
}

// TestOrganisationsWithMLDSA replaces the keys of a vendor, an operator and a member, and fills transactions with them.
func TestOrganisationsWithMLDSA(t *testing.T) {
	t.Parallel()
	s := newOpenSSL4Shell(t, "--no-services")
	s.run(algorithmsPrelude+
		`for name in one two line service next/governance; do quorate key new --key-type mldsa87 $name; done
		quorate gov member rotate --config q/members/ca-a/quorate.json --signer next/governance.key --out set
		quorate gov propose --signer q/orgs/ca-a/governance.key --title "a new key" set

		for name in one two; do quorate org agree --org acme-cells --out $name.admin $name.key; done
		quorate org update $VENDOR --org acme-cells --needed 2 --of 5 --add one.admin --add two.admin
		ADMINS="--signer one.key --signer two.key"
		quorate org key register $ADMINS --org acme-cells --namespace serial:ACME- --namespace dns:acme-cells.example line.key
		quorate org key register --kind service --org acme-cells --right upload $ADMINS service.key

		quorate batch new --org acme-cells --key-type mldsa44 --range ACME-001..ACME-130 --signer line.key --out lot.batch --key-archive keys.tar
		quorate batch submit --signer service.key lot.batch
		quorate cert revoke $ADMINS acme-cells/ACME-130

		for key in mldsa65 mldsa87; do
			quorate device new --org acme-cells --serial ACME-$key --key-type $key --out $key
			openssl verify -check_ss_sig -CAfile $key/cert.pem $key/cert.pem
			openssl pkey -in $key/key.pem -check -noout
		done
		openssl req -x509 -newkey ML-DSA-87 -nodes -keyout big.key -out big.pem -subj /serialNumber=ACME-mldsa87 \
			-addext basicConstraints=critical,CA:FALSE -addext keyUsage=critical,digitalSignature \
			-addext subjectAltName=DNS:big.acme-cells.example
		quorate cert submit --signer line.key mldsa65/cert.pem mldsa87/cert.pem
		quorate device rekey --new-cert big.pem --new-key big.key --signer mldsa87/key.pem --signer line.key mldsa87/cert.pem
		quorate cert status mldsa87/cert.pem || true
		quorate cert status big.pem`, `(?s)verdict: revoked.*verdict: good`)
	s.eventually(algorithmsPrelude+`GOVERNANCE=next/governance.key decide '{"organisation-change": {"organisation": `+
		`"acme-cells", "sm2": true}}'`, ``)
	s.run(`quorate device new --org acme-cells --serial ACME-sm2 --key-type sm2 --out sm2
		openssl verify -check_ss_sig -CAfile sm2/cert.pem sm2/cert.pem
		quorate cert submit --signer line.key sm2/cert.pem
		quorate audit follow --dir audit --once`)
}

func TestServiceWithMLDSAKey(t *testing.T) {
	testtier.Soak(t)
	s := newOpenSSL4Shell(t, "--no-services")
	s.useOwnService()
	s.run(`join_service; rm svc/state/service.key; quorate key new --key-type mldsa87 svc/state/service
		quorate join svc $OPERATOR`)
	s.serve()
	s.run(`deliver 1; cmp_ir 1`)
	s.eventually(`statuses 1/op.pem`, good)
}
