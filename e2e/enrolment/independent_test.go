//go:build e2e

package enrolment

import "testing"

// TestIndependentFleet has a vendor bulk-revoke the CA of two devices that share one subject. One is activated by the
// service's setting, and one by command.
func TestIndependentFleet(t *testing.T) {
	s, _ := newShell(t, "--members", "1", "--no-services")
	s.useOwnService()
	s.run(`create_service
		sed -i 's/"device_domain"/"independent_activations": true, &/' svc/quorate.json`)
	s.serve()
	s.run(`EC="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
		openssl req -x509 $EC -keyout ca.key -out ca.pem -days 30 -subj '/CN=Acme Attestation CA'
		quorate org ca register $VENDOR --namespace ACME- --device-id serial-number --key ca.key ca.pem
		quorate org ca retire $VENDOR --key ca.key ca.pem
		quorate org ca register $VENDOR --namespace ACME- --key ca.key ca.pem
		echo 'keyUsage = critical, digitalSignature' > A.ext; cp A.ext B.ext
		printf '%s\n' 'keyUsage = critical, keyAgreement' 'subjectAltName = critical, dirName:chip' '[chip]' 'OU = Model 1' > C.ext
		for d in A B C; do
			mkdir $d; subject=/CN=Plug; [ $d != C ] || subject=/
			openssl req -new $EC -keyout $d/key.pem -subj $subject |
				openssl x509 -req -CA ca.pem -CAkey ca.key -days 20 -set_serial 0x0$d -extfile $d.ext -out $d/cert.pem
			openssl req -new $EC -keyout $d/new.key -subj /CN=anything -outform DER -out $d/csr.der
		done
		LINE="--signer q/orgs/acme-cells/line.key"
		quorate batch import --org acme-cells --ca ca.pem --profile iot $LINE --out lot.batch ?/cert.pem
		quorate batch submit $LINE --dry-run lot.batch
		quorate cert submit --ca ca.pem --profile iot $LINE A/cert.pem
		quorate batch submit $LINE lot.batch
		quorate device transfer --to op-one $VENDOR $OPERATOR A/cert.pem B/cert.pem
		quorate device activate --independent --key B/key.pem $OPERATOR B/cert.pem
		cmp_ir A; cmp_ir B
		quorate org ca list; quorate cert history B/cert.pem`, `identified by serial-number`, `ACME-[0-9A-F]{12}-0B`,
		`independent of its vendor`)

	s.run(`quorate org ca revoke $VENDOR ca.pem`)
	s.eventually(`quorate authority vendor-revocation list | grep -c 'acme-cells .* revoked'`, `^2$`)
	s.run(`statuses A/op.pem`, good)
	s.run(`openssl cmp -cmd kur -server $HTTP/.well-known/cmp -trusted $CA -cert A/op.pem -key A/new.key -certout A/next.pem
		est_post B`, `HTTP/\S+ 200`)

	s.run(`quorate cert revoke --reason cessationOfOperation --signer B/key.pem B/cert.pem`)
	s.eventually(`statuses B/op.pem`, revoked)
	s.fails(`quorate authority vendor-revocation adopt`, `name a vendor or a device`)
	s.run(`quorate authority vendor-revocation adopt --vendor other-cells; statuses A/next.pem`, good)
	s.run(`quorate authority vendor-revocation adopt --vendor acme-cells`, `-0A +adopted`)
	s.eventually(`statuses A/next.pem`, revoked)
	s.fails(`cmp_ir A`, `client-revoked`)
	s.run(`for d in A B; do quorate cert history $d/cert.pem || true; done`, `(?s)-0A of acme-cells.*-0B of acme-cells`)
}
