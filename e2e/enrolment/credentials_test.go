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

// TestUpdatesKeepLists checks that giving one item never removes another, not even one of a default.
func TestUpdatesKeepLists(t *testing.T) {
	t.Parallel()
	s, _ := newShell(t, "--members", "1")
	s.setenv("ID", s.run(`quorate authority credential add --open --challenge-name '*.op-one.example' \
		--challenge-network 10.1.0.0/24 --json | jq -r .id`))
	const update = `quorate authority credential update $ID `
	s.run(update+`--challenge-name '*.lab.op-one.example' --challenge-network 10.2.0.0/24 --challenge-type dns-01`,
		`challenge +\*\.op-one`, `challenge +\*\.lab`, `10.1.0.0/24`, `10.2.0.0/24`, `challenges .*http-01`)
	s.run(update+`--remove-challenge-name '*.op-one.example' --challenge-name www.op-one.example \
		--remove-challenge-type http-01,tls-alpn-01 --json | jq -c '[.challenges, [.policy[].name]]'`,
		`^\[\["dns-01"\],\["\*.lab.op-one.example","www.op-one.example"\]\]$`)
	s.fails(update+`--remove-challenge-type dns-01`, `would empty the list`)
	s.fails(update+`--remove-challenge-network 10.3.0.0/24`, `not on the list, which has: 10.1.0.0/24 10.2.0.0/24`)
	s.fails(update+`--challenge-name ''`, `use --remove-challenge-name`)
	// Of the commands that run at the same time, exactly those that succeed leave their item.
	s.run(`for i in 1 2 3 4 5 6; do (` + update + `--challenge-name race$i.op-one.example >& race$i.log &&
			echo race$i || grep -q settings-changed race$i.log || echo failed) & done | sort > won
		test -s won
		quorate authority credential show $ID | grep -o 'race[0-9]' | sort -u | diff won -`)

	s.run(`quorate authority template show server > web.tpl
		quorate authority template add web web.tpl --kind server --key-type p256,p384
		quorate authority template update web --key-type ed25519 --remove-key-type p256`, `keys +p384 ed25519$`)

	s.run(`for ca in old new; do
			openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ca.key -subj /CN=$ca -out $ca.pem
		done
		quorate authority foreign-ca add outside old.pem --crl http://127.0.0.1:1/a.crl`)
	const foreign = `quorate authority foreign-ca update outside `
	s.run(foreign+`new.pem --crl http://127.0.0.1:1/b.crl`, `CN=old`, `CN=new`, `a\.crl`, `b\.crl`)
	s.run(foreign+`--remove-certificate $(openssl x509 -in old.pem -outform DER | sha256sum | cut -c-64) \
		--remove-crl http://127.0.0.1:1/a.crl,http://127.0.0.1:1/b.crl --json | jq -c '[.subjects, .crls]'`,
		`^\[\["CN=new"\],\["none"\]\]$`)
	s.run(foreign+`--crl chains --json | jq .crls`, `^null$`)
}
