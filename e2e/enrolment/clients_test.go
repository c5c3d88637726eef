//go:build e2e

package enrolment

import (
	"encoding/json"
	"testing"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestClients enrols with OpenSSL, strongSwan and certbot at the service that "quorate up" runs, also after a restart.
func TestClients(t *testing.T) {
	testtier.Peer(t, "certbot")
	testtier.Peer(t, "pki")
	s, up := newShell(t)

	s.run(`deliver A; cmp_ir A; openssl x509 -in A/op.pem -noout -ext subjectAltName`,
		`DNS:acme-a\.acme-cells\.devices\.op-one\.example`)
	s.eventually(`statuses A/op.pem`, good)
	s.fails(`HTTP=$OP_TWO_HTTP CA=$OP_TWO_CA cmp_ir A`, `device-not-held`)

	s.run(`deliver B
		pki --estca --url $URL --cacert $CA --caout ca.pem --outform pem
		pki --est --url $URL --cacert ca.pem --cacert ca-1.pem --cert B/cert.pem --key B/key.pem --in B/csr.der --outform pem > B/op.pem`)
	s.eventually(`statuses B/op.pem`, good)

	var credential enroll.Credential
	testkit.Check(t, json.Unmarshal([]byte(s.run(`quorate authority credential add --allow www.op-one.example --json`)),
		&credential))
	s.setenv("CERTBOT", "-n --config-dir cb --work-dir cb --logs-dir cb")
	// The name needs no challenge, so certbot never opens the port.
	s.run(`REQUESTS_CA_BUNDLE=$CA certbot certonly $CERTBOT --server $URL/acme/directory --agree-tos --register-unsafely-without-email \
		--standalone -d www.op-one.example --eab-kid=` + credential.ID + ` --eab-hmac-key=` + credential.Secret)
	s.eventually(`statuses cb/live/www.op-one.example/cert.pem`, good)
	s.fails(`quorate authority credential add --allow www.op-two.example`, `name-not-allowed`)
	s.run(`quorate authority acme token --nf-instance-id 4ace9d34-2c69-4f99-92d5-a73a3fe8e23b --nf-type AMF \
		--thumbprint NzbLsXh8uDCcd-6MNwXF4W_7noWXFZAfHkxZsRGC9Xs`, `^ey[\w-]+\.[\w-]+\.[\w-]+$`)

	up.stop()
	s.up()
	s.run(`REQUESTS_CA_BUNDLE=$CA certbot revoke $CERTBOT --cert-name www.op-one.example --no-delete-after-revoke`)
	s.eventually(`statuses cb/live/www.op-one.example/cert.pem`, revoked)
	s.run(`quorate authority credential revoke ` + credential.ID)
	// Only certbot's log has the refusal, because version 2.1 crashes while it reports an ACME error.
	s.run(`REQUESTS_CA_BUNDLE=$CA certbot certonly $CERTBOT --server $URL/acme/directory --standalone -d www.op-one.example \
		--force-renewal || grep acme-account-deactivated cb/letsencrypt.log`, `acme-account-deactivated`)
	s.run(`openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out next.key
		openssl cmp -cmd kur -server $HTTP/.well-known/cmp -trusted $CA -cert A/op.pem -key A/new.key -newkey next.key -certout next.pem`)
	s.eventually(`statuses next.pem`, good)
}

// TestStatusFollowsTheDevice changes devices in each way that affects their operator certificates.
func TestStatusFollowsTheDevice(t *testing.T) {
	s, _ := newShell(t, "--members", "1")
	s.run(`for d in A B C; do deliver $d; cmp_ir $d; done`)

	s.run(`quorate cert suspend $VENDOR A/cert.pem`)
	s.eventually(`statuses A/op.pem`, suspended)
	s.fails(`cmp_ir A`, `client-suspended`)
	s.run(`quorate cert resume $VENDOR A/cert.pem`)
	s.eventually(`statuses A/op.pem`, good)

	s.run(`quorate cert revoke $VENDOR A/cert.pem`)
	s.eventually(`statuses A/op.pem`, revoked)
	s.fails(`cmp_ir A`, `client-revoked`)

	s.run(`quorate device return $OPERATOR B/cert.pem`)
	s.eventually(`statuses B/op.pem`, revoked)
	s.fails(`cmp_ir B`, `device-not-held`)

	s.run(`statuses C/op.pem`, good)
	s.run(`quorate key public q/orgs/acme-cells/line.key > line.pub; quorate org key revoke $VENDOR line.pub`)
	s.eventually(`statuses C/op.pem`, revoked)
	s.fails(`cmp_ir C`, `client-revoked`)
}
