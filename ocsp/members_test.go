package ocsp

import (
	"context"
	"crypto"
	"testing"
	"time"

	second "golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/nodetest"
)

// memberCluster is four running members with one published certificate, and a responder at each.
type memberCluster struct {
	*nodetest.Cluster
	t        *testing.T
	ctx      context.Context // expires after a minute
	der      []byte
	logIndex uint64 // the publication's log index
	height   uint64 // the height after the publication
	request  []byte
	at       map[string]*Responder
}

func newMemberCluster(t *testing.T, seed uint64) *memberCluster {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	m := &memberCluster{Cluster: nodetest.NewCluster(t, seed, 4), t: t, ctx: ctx, at: map[string]*Responder{}}
	m.Start(m.Names()...)
	m.der = m.C.Device("ACME-1", dns, 0)
	res, err := m.Submit(ctx, "ca-a",
		m.C.Tx(m.Now(), ledgertest.TxOptions{}, [][]byte{ledgertest.Publish(m.der)}, "acme-cells/line"))
	if err != nil {
		t.Fatal(err)
	}
	m.logIndex, m.height = res.Verdicts[0].LogIndex, m.WaitForSameHeight(ctx)
	m.request = newRequest(t, nil, certID(t, crypto.SHA256, m.der))
	return m
}

// ask requests the certificate's status from a member's responder.
func (m *memberCluster) ask(name string) *second.Response {
	m.t.Helper()
	if m.at[name] == nil {
		m.at[name] = responder(m.t, NewLedgerSource(m.Node(name)), func(c *Config) {
			c.Now, c.Staleness = m.Now, 24*time.Hour
		})
	}
	body, status := reply(m.t, m.at[name], m.request)
	if status != successful {
		m.t.Fatalf("%s: %v", name, status)
	}
	got, err := second.ParseResponse(body, nil)
	if err != nil {
		m.t.Fatalf("%s: %v", name, err)
	}
	return got
}

// change returns a transaction that changes the certificate's status.
func (m *memberCluster) change(nonce uint64, action ledger.Action, reason uint64, signers ...string) []byte {
	c := ledger.StatusChange{
		Action: action, Scope: ledger.ScopeCertificate,
		Target: ledger.Sum(parseX509(m.t, m.der).RawSubjectPublicKeyInfo), LogIndex: &m.logIndex, Reason: reason,
	}
	return m.C.Tx(m.Now(), ledgertest.TxOptions{Nonce: nonce}, [][]byte{ledgertest.Change(c)}, signers...)
}

// until polls until a condition is true. The argument what describes the condition.
func (m *memberCluster) until(what string, condition func() bool) {
	m.t.Helper()
	pause := time.NewTicker(10 * time.Millisecond)
	defer pause.Stop()
	for !condition() {
		select {
		case <-pause.C:
		case <-m.ctx.Done():
			m.t.Fatalf("timed out waiting until %s", what)
		}
	}
}
