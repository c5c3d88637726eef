//go:build e2e

package enrolment

import (
	"encoding/json"
	"testing"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestManagedCredential gives one credential to stock ACME, CMP and EST clients, which ask only for a host name. It
// then takes the credential through the admins' commands.
func TestManagedCredential(t *testing.T) {
	t.Parallel()
	testtier.Peer(t, "certbot")
	s, _ := newShell(t)
	const instance = "4ace9d34-2c69-4f99-92d5-a73a3fe8e23b"
	s.setenv("NAME", "amf.5gc.mnc001.mcc001.3gppnetwork.org")
	s.run(`printf 'allow %s\nallow www.op-two.example\n' $NAME > foreign.txt; printf '# names\nallow a..example\n' > ` +
		`bad.txt; echo allow $NAME > names.txt`)
	s.fails(`quorate authority credential add --name-policy foreign.txt`, `name-not-allowed.*foreign.txt:2: `)
	s.fails(`quorate authority credential add --name-policy bad.txt`, `credential-settings-invalid.*bad.txt:2: `)
	s.run(`quorate authority credential list --json`, `^\[\]$`)

	var credential enroll.Credential
	testkit.Check(t,
		json.Unmarshal([]byte(s.run(`quorate authority credential add --name-policy names.txt --nf-instance-id `+
			instance+` --nf-type AMF \
		--uses 2 --expires 3d --label core --json`)), &credential))
	s.setenv("ID", credential.ID)
	s.setenv("SECRET", credential.Secret)
	s.run(`REQUESTS_CA_BUNDLE=$CA certbot certonly -n --config-dir cb --work-dir cb --logs-dir cb --server $URL/acme/directory --agree-tos \
			--register-unsafely-without-email --standalone -d $NAME --eab-kid $ID --eab-hmac-key $SECRET
		cp cb/live/$NAME/cert.pem acme.pem
		for key in cmp est; do openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out $key.key; done
		openssl cmp -cmd ir -server $HTTP/.well-known/cmp -ref $ID -secret pass:$SECRET -newkey cmp.key -subject /CN=$NAME -certout cmp.pem
		openssl req -new -key est.key -subj /CN=amf -out est.csr`)
	const est = `curl -sS --fail-with-body --cacert $CA -u $ID:$SECRET -H 'Content-Type: application/pkcs10' --data-binary @est.csr \
		$URL/.well-known/est/simpleenroll`
	s.fails(est, `credential-spent`)
	s.run(`quorate authority credential update $ID --uses 3 --deny old.op-one.example`, `used +2 of 3`, `label +core`,
		`allow +amf`, `deny +old`)
	testkit.Check(t, json.Unmarshal([]byte(s.run(`quorate authority credential rotate $ID --json`)), &credential))
	s.fails(est, `credential-refused`)
	s.setenv("SECRET", credential.Secret)
	s.run(est + ` | openssl base64 -d | openssl pkcs7 -inform DER -print_certs | openssl x509 -out est.pem`)
	for _, file := range []string{"acme.pem", "cmp.pem", "est.pem"} {
		s.run(`openssl x509 -noout -text -in `+file, `DNS:amf\.5gc`, `URI:urn:uuid:`+instance, `AMF`)
	}

	s.run(`quorate authority credential list --status used --expires-before 4d --name `+instance,
		credential.ID+` +used +3/3`)
	s.run(`quorate authority certificate list --name $NAME --status valid --expires-before 400d | grep -c $ID`, `^3$`)
	s.setenv("SERIAL", s.run(`openssl x509 -noout -serial -in est.pem | cut -d= -f2`))
	s.run(`quorate authority certificate revoke $SERIAL --reason superseded; `+
		`quorate authority certificate show $SERIAL`, `status +revoked`, `BEGIN CERTIFICATE`)
	s.fails(`quorate authority certificate show 01`, `certificate-not-issued`)
	s.setenv("ACCOUNT", s.run(`quorate authority acme account list --credential $ID | tail -1 | cut -d' ' -f1`))
	s.run(`quorate authority certificate list --account $ACCOUNT | grep -c $ID`, `^1$`)
	s.run(`quorate authority acme account deactivate $ACCOUNT; quorate authority acme account list `+
		`--status deactivated`, credential.ID)
	s.run(`quorate authority credential revoke $ID --certificates; quorate authority credential show $ID`,
		`revoking 2 certificates`, `status +revoked`)
	s.eventually(`statuses cmp.pem`, revoked)
}
