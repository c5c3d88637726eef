//go:build e2e

package enrolment

import "testing"

// TestStolenKey follows a thief who has the key of one operator certificate.
func TestStolenKey(t *testing.T) {
	s, _ := newShell(t, "--members", "1")
	const ask = `openssl cmp -server $HTTP/.well-known/cmp -trusted $CA -implicit_confirm `
	s.run(`deliver A; cmp_ir A; cp A/op.pem first.pem; cp A/new.key stolen.key
		for key in thief.key A/new.key; do openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out $key; done
		cmp_ir A
		` + ask + `-cmd kur -cert first.pem -key stolen.key -newkey thief.key -certout thief.pem`)
	for range 9 { // A full family is refused until the service has revoked its superseded certificates.
		s.eventually(ask+`-cmd kur -cert thief.pem -key thief.key -certout thief.pem`, `enrolled certificate`)
	}
	s.fails(ask+`-cmd kur -cert thief.pem -key thief.key -certout more.pem`,
		`(?s)systemUnavail.*issuance-limit-reached`)
	s.fails(ask+`-cmd rr -cert thief.pem -key thief.key -oldcert A/op.pem`, `not-own-certificate`)
	s.run(`deliver B; cmp_ir B`)

	s.run(`quorate authority certificate revoke --reason keyCompromise $(openssl x509 -in first.pem -noout -serial ` +
		`| cut -d= -f2)`)
	s.eventually(`statuses thief.pem`, revoked)
	s.run(`statuses A/op.pem`, good)
	s.fails(`cp stolen.key A/new.key; cmp_ir A`, `key-revoked-as-compromised`)
}
