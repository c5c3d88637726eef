package recovery

import (
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// A soleMember is a channel's only member, on a real disk and with a clock that can be set.
type soleMember struct {
	t     *testing.T
	c     *ledgertest.Consortium
	clock *ledgertest.Clock
	at    Channel
	cfg   node.Config
}

func newSoleMember(t *testing.T) *soleMember {
	m := &soleMember{t: t, c: ledgertest.Bootstrap(1, 1), clock: new(ledgertest.Clock)}
	m.at, m.cfg = wiped(t, m.c), nodetest.Config(m.c, vfs.Default, m.clock)
	m.cfg.Dir = m.at.Data
	testkit.Check(t, node.Init(m.cfg))
	return m
}

// run starts the node a minute later, calls f and stops the node.
func (m *soleMember) run(f func(*node.Member)) {
	m.clock.Advance(time.Minute)
	n := testkit.Must(node.Open(m.t.Context(), m.cfg))
	defer func() { testkit.Check(m.t, n.Close()) }()
	f(n)
}

// A published is a certificate with its first receipt.
type published struct {
	index        uint64
	der, receipt []byte
}

func (m *soleMember) publish(n *node.Member, device int) published {
	tx, ders := publication(m.c, m.clock.Now(), device, 1)
	index := testkit.Must(n.Submit(m.t.Context(), tx)).Verdicts[0].LogIndex
	return published{index, ders[0], testkit.Must(n.Receipt(m.t.Context(), index))}
}

// expect checks that a certificate has a fresh status, which fits both its first receipt and a new one.
func (m *soleMember) expect(n *node.Member, p published, want ledger.Status) {
	m.t.Helper()
	proof := testkit.Must(n.Status(m.t.Context(), p.index)).Proof
	for _, receipt := range [][]byte{p.receipt, testkit.Must(n.Receipt(m.t.Context(), p.index))} {
		s, err := verify.StatusOf(m.c.Policy(), proof, receipt, p.der)
		if err != nil || s.Status != want || s.Fresh(m.clock.Now(), time.Minute) != nil {
			m.t.Errorf("entry %d has the status %+v (%v), want a fresh %s", p.index, s, err, want)
		}
	}
}

func (m *soleMember) namesTheCommand(n *node.Member) bool {
	h, _ := n.Health(m.t.Context())
	return strings.Contains(h.Error, "quorate node reset-clock")
}

func (m *soleMember) reset(key string) (*ClockReset, error) {
	return ResetClock(m.t.Context(), m.at, m.c.Signer(key), m.clock.Now())
}

func TestResetClockLosesNothing(t *testing.T) {
	for _, ahead := range []time.Duration{24 * time.Hour, 10 * 365 * 24 * time.Hour} {
		t.Run(ahead.String(), func(t *testing.T) {
			m := newSoleMember(t)
			var revoked, misdated published
			m.run(func(n *node.Member) { revoked = m.publish(n, 1) })
			_, err := m.reset("ca-a/governance")
			wantCode(t, err, reason.NothingChanges)

			m.clock.Advance(ahead)
			m.run(func(n *node.Member) {
				misdated = m.publish(n, 2)
				testkit.Must(n.Submit(t.Context(), m.c.Tx(m.clock.Now(), ledgertest.TxOptions{}, [][]byte{
					ledgertest.Change(ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeKey,
						Reason: ledger.Cessation, Target: ledger.Sum(m.c.SPKI("device/ACME-000001"))}),
				}, "acme-cells/admin-1", "acme-cells/admin-2")))
			})
			wrong := m.clock.Now()
			m.clock.Advance(-ahead)
			m.run(func(n *node.Member) {
				if !m.namesTheCommand(n) {
					t.Error("the node does not name the command")
				}
			})
			_, err = m.reset("ca-a/block")
			wantCode(t, err, reason.NotAuthorised)
			testkit.Must(m.reset("ca-a/governance")) // The command can be repeated.
			if r := testkit.Must(m.reset("ca-a/governance")); wrong.Sub(r.Misdated).Abs() > 2*time.Second {
				t.Errorf("the checkpoints are dated up to %s, not %s", wrong, r.Misdated)
			}

			// One start without a client must put the reset on the log, so that a backup has it.
			m.run(func(n *node.Member) { testkit.Check(t, n.Ready(t.Context())) })
			testkit.Check(t, apply(t, m.at, approve(t, m.c, m.at, []string{"ca-a"})))
			check := func(device int) {
				m.run(func(n *node.Member) {
					m.expect(n, m.publish(n, device), ledger.Good)
					m.expect(n, misdated, ledger.Good)
					m.expect(n, revoked, ledger.Revoked)
					if m.namesTheCommand(n) {
						t.Error("the node still names the command")
					}
				})
			}
			check(3)
			check(4)
			testkit.Check(t, apply(t, m.at, approve(t, m.c, m.at, []string{"ca-a"}))) // This validates the log again.
			check(5)
		})
	}
}

// TestResetClockWithoutAMisdatedBlock covers a node that has only renewed its cosignature with the wrong clock.
func TestResetClockWithoutAMisdatedBlock(t *testing.T) {
	m := newSoleMember(t)
	var first published
	m.run(func(n *node.Member) { first = m.publish(n, 1) })
	m.clock.Advance(time.Hour)
	m.run(func(*node.Member) {})
	m.clock.Advance(-time.Hour)
	m.run(func(n *node.Member) {
		if !m.namesTheCommand(n) {
			t.Error("the node does not name the command")
		}
	})
	testkit.Must(m.reset("ca-a/governance"))
	m.run(func(n *node.Member) {
		m.publish(n, 2)
		m.expect(n, first, ledger.Good)
	})
}

// TestResetClockAfterAMisdatedRestore checks that the time of an earlier continuation does not void new receipts.
func TestResetClockAfterAMisdatedRestore(t *testing.T) {
	m := newSoleMember(t)
	m.clock.Advance(time.Hour)
	m.run(func(n *node.Member) { m.publish(n, 1) })
	testkit.Check(t, apply(t, m.at, approve(t, m.c, m.at, []string{"ca-a"})))
	m.run(func(n *node.Member) { m.publish(n, 2) })
	m.clock.Advance(-time.Hour)
	testkit.Must(m.reset("ca-a/governance"))
	m.run(func(n *node.Member) { m.expect(n, m.publish(n, 3), ledger.Good) })
}

func TestResetClockNeedsASoleMember(t *testing.T) {
	c := newCluster(t)
	c.publish("ca-a")
	c.stop(everyone...)
	earlier := ledgertest.Start.Add(-time.Hour)
	_, err := ResetClock(t.Context(), c.channel("ca-a"), c.C.Signer("ca-a/governance"), earlier)
	wantCode(t, err, reason.NotAuthorised)
}
