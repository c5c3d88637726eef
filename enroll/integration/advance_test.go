package integration

import (
	"crypto/rand"
	"crypto/x509"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/devnet/operators/operatorstest"
	"github.com/quorate-pki/quorate/reason"
)

// TestOperatorCertificateInAdvance checks that a service hands out no certificate for a key that its admins have
// revoked in advance, and that the CRL lists the one that it has signed.
func TestOperatorCertificateInAdvance(t *testing.T) {
	n := operatorstest.StartWithoutLogin(t, 1)
	key := devnettest.NewKey(t)
	n.Operate(t, ledger.OpAdvanceStatus, ledger.AdvanceStatus{
		Owner:  n.OpOne.Env.Organisation.ID,
		Action: ledger.Revoke,
		Scope:  ledger.ScopeKey,
		Target: devnettest.KeyID(t, key),
		Reason: ledger.KeyCompromise,
	}, n.Admins(t, "op-one")...)
	req := enroll.Request{ID: rand.Text(), PublicKey: key.Public(), Evidence: []byte("test")}
	req.Names.DNS = []string{"www.op-one.example"}
	issued, err := n.OpOne.Env.Issuer.Issue(t.Context(), req)
	if code, _ := reason.CodeOf(err); issued != nil || code != reason.KeyNotAccepted {
		t.Fatalf("the service returned %v, %v", issued, err)
	}
	m := testkit.Must(mirror.Open(mirror.Config{Client: n.Client, Dir: t.TempDir(), MaxAge: time.Hour,
		CAs: []*x509.Certificate{n.OpOne.Env.Issuer.Chain()[0]}}))
	defer m.Close()
	testkit.Check(t, m.Sync(t.Context()))
	if listed := testkit.Must(mirror.NewTracker(m).State()).Entries; len(listed) != 1 ||
		listed[0].Reason != ledger.KeyCompromise {
		t.Errorf("the CRL would list %+v", listed)
	}
}
