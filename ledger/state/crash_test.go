package state_test

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// A crashLog executes blocks, and revalidates each one from its entries as an auditor does.
type crashLog struct {
	t       *testing.T
	c       *ledgertest.Consortium
	st      *state.State
	now     time.Time
	nonce   uint64
	work    uint64 // the work limit of the next transactions
	differs []state.Difference
}

type noRecords struct{}

func (noRecords) Get([]byte) ([]byte, error) { return nil, nil }

func newCrashLog(t *testing.T) *crashLog {
	l := &crashLog{t: t, c: ledgertest.Bootstrap(3, 4), now: ledgertest.Start}
	genesis, err := ledger.ParseBlock(l.c.Genesis)
	if err != nil {
		t.Fatal(err)
	}
	x, err := state.Execute(state.Empty(noRecords{}), genesis, state.Direct{})
	if err != nil {
		t.Fatal(err)
	}
	l.st = x.State
	return l
}

// block executes a block with one operation. If refuse is set, it does so as if a statement named the transaction.
func (l *crashLog) block(refuse bool, body []byte, signers ...string) ledger.Result {
	l.t.Helper()
	l.now, l.nonce = l.now.Add(time.Second), l.nonce+1
	b, _, err := l.c.Block(l.st.Channel(), l.now, 1,
		l.c.Tx(l.now, ledgertest.TxOptions{Nonce: l.nonce, Work: l.work}, [][]byte{body}, signers...))
	if err != nil {
		l.t.Fatal(err)
	}
	var watch state.Supervision
	if refuse {
		watch.Refuse = []ledger.Hash{b.Txs[0].ID}
	}
	x, err := state.ExecuteSupervised(l.st, b, state.Direct{}, watch)
	if err != nil || len(x.Results) != 1 {
		l.t.Fatalf("executing a block: %+v, %v", x, err)
	}
	next, revalidation, err := state.Revalidate(l.st, x.Entries, state.Direct{},
		func(ledger.Hash) []byte { return body })
	if err != nil || next.Root() != x.State.Root() {
		l.t.Fatalf("revalidating a block: %v", err)
	}
	l.st, l.differs = next, append(l.differs, revalidation.Differs...)
	return x.Results[0]
}

func (l *crashLog) expect(what string, want reason.Code, body []byte, signers ...string) uint64 {
	l.t.Helper()
	v := l.block(false, body, signers...).Verdicts[0]
	if v.Code != want {
		l.t.Fatalf("%s: got %v, want %v", what, v.Code, want)
	}
	return v.LogIndex
}

func (l *crashLog) publication(serial string) []byte {
	return ledgertest.Publish(l.c.Device(serial, "acme-cells.example", 0))
}

func TestQuarantineOfALineKey(t *testing.T) {
	l, quorum := newCrashLog(t), []string{"ca-a/governance", "ca-b/governance", "ca-c/governance"}
	refused := l.block(true, l.publication("ACME-1"), "acme-cells/line")
	ch := l.st.Channel()
	statement := ledger.EncodeBody(ledger.OpCrashStatement, ledger.CrashStatement{
		Height: ch.Height, Block: ch.Header, Transactions: []ledger.Hash{refused.ID},
	})
	l.expect("a statement of two members", reason.NotAuthorised, statement, quorum[:2]...)
	l.expect("the statement", reason.Accepted, statement, quorum...)
	l.expect("the statement again", reason.BadStatement, statement, quorum...)
	l.expect("a publication", reason.Quarantined, l.publication("ACME-2"), "acme-cells/line")
	l.expect("a publication by another vendor", reason.Accepted, ledgertest.Publish(l.c.Device("OTHER-1", other, 0)),
		"other-cells/line")
	l.expect("a change by the admins", reason.Quarantined, end(ledger.OrgID{1}), adminOne, adminTwo)
	revocation := ledgertest.Change(ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeKey, Target: ledger.Hash{1}, Reason: ledger.KeyCompromise,
	})
	l.expect("a revocation by the admins", reason.UnknownTarget, revocation, adminOne, adminTwo)

	// The members can propose a release even if they are quarantined themselves.
	l.block(true, l.publication("ACME-3"), quorum[0])
	propose := func(op ledger.Op, args any) []byte {
		return ledger.EncodeBody(ledger.OpPropose, ledger.Propose{
			Title:   "test",
			Expires: ledger.MillisOf(l.now.Add(time.Hour)),
			Bodies:  [][]byte{ledger.EncodeBody(op, args)},
		})
	}
	l.expect("another proposal", reason.Quarantined, propose(ledger.OpParameters, ledger.Parameters{Version: 1}),
		quorum[0])
	l.expect("a needless release", reason.NothingChanges,
		propose(ledger.OpRelease, ledger.Release{Organisation: l.c.Org("ca-b")}), quorum[0])
	release := propose(ledger.OpRelease, ledger.Release{Organisation: l.c.Org("acme-cells")})
	index := l.expect("a release", reason.Accepted, release, quorum[0])
	l.expect("the vote", reason.Accepted, ledger.EncodeBody(ledger.OpVote, ledger.Vote{
		Proposal: index, Choice: ledger.Approve, Digest: ledger.Sum(release),
	}), quorum...)
	l.expect("a publication after the release", reason.Accepted, l.publication("ACME-2"), "acme-cells/line")
	if len(l.differs) > 0 {
		t.Errorf("an audit reports %v", l.differs)
	}
}

// TestWorkLimitDoesNotEvadeQuarantine sends a fatal publication with a work limit, so that it looks like a call.
func TestWorkLimitDoesNotEvadeQuarantine(t *testing.T) {
	l := newCrashLog(t)
	x, acme := &chain{t: t, c: l.c}, l.c.Org("acme-cells")
	key := lineOf(x, acme, "acme-cells/caller")
	key.Rights, key.Profiles, key.Calls = ledger.RightCall, nil, []ledger.CallRight{{Contract: "apps"}}
	l.expect("a service key", reason.Accepted, ledger.EncodeBody(ledger.OpLineKey, key), adminOne, adminTwo)
	l.work = ledger.MinCallWork
	l.block(true, l.publication("ACME-1"), "acme-cells/caller")
	l.expect("the same again", reason.Quarantined, l.publication("ACME-1"), "acme-cells/caller")
	l.work = 0
	l.expect("a publication without a work limit", reason.Accepted, l.publication("ACME-2"), "acme-cells/line")
}

func TestAuditReportsRefusalWithoutStatement(t *testing.T) {
	testtier.Slow(t)
	l := newCrashLog(t)
	refused := l.block(true, l.publication("ACME-1"), "acme-cells/line")
	for range ledger.MaxStatementDelay {
		l.block(false, []byte{0}, "ca-a/governance")
	}
	if len(l.differs) != 1 || l.differs[0].LogIndex != refused.LogIndex ||
		l.differs[0].Code != reason.RefusedAgainstRules {
		t.Errorf("an audit reports %v", l.differs)
	}
}

// TestQuarantineOfUnregisteredKeys checks that a crash by one device key restricts all of them, because a vendor can
// generate any number of device keys.
func TestQuarantineOfUnregisteredKeys(t *testing.T) {
	l, quorum := newCrashLog(t), []string{"ca-a/governance", "ca-b/governance", "ca-c/governance"}
	rekey := func(serial string, previous uint64) []byte {
		spki := l.c.SPKI("device/" + serial)
		r := &ledger.Rekey{
			Profile: 1, Certificate: l.c.DeviceKey(serial, "acme-cells.example", "device/next/"+serial, 0),
			Target: ledger.Sum(spki), Previous: previous, SPKI: spki,
		}
		r.Alg, r.Proof = l.c.Prove(r, "next/"+serial, l.c.Org("acme-cells"))
		return ledger.EncodeBody(ledger.OpRekey, r)
	}
	first := l.expect("a publication", reason.Accepted, l.publication("ACME-1"), "acme-cells/line")
	second := l.expect("a publication", reason.Accepted, l.publication("ACME-2"), "acme-cells/line")
	l.block(true, rekey("ACME-1", first), "device/ACME-1")
	l.expect("the same by another device", reason.Quarantined, rekey("ACME-2", second), "device/ACME-2")
	l.expect("a publication with a line key", reason.Accepted, l.publication("ACME-3"), "acme-cells/line")
	spki := l.c.SPKI("device/ACME-1")
	l.expect("a device's revocation", reason.Accepted, ledgertest.Change(ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeKey, Target: ledger.Sum(spki), Reason: ledger.KeyCompromise,
		SPKI: spki,
	}), "device/ACME-1")

	release := ledger.EncodeBody(ledger.OpPropose, ledger.Propose{
		Title:   "test",
		Expires: ledger.MillisOf(l.now.Add(time.Hour)),
		Bodies:  [][]byte{ledger.EncodeBody(ledger.OpRelease, ledger.Release{})},
	})
	index := l.expect("a release", reason.Accepted, release, quorum[0])
	l.expect("the vote", reason.Accepted, ledger.EncodeBody(ledger.OpVote, ledger.Vote{
		Proposal: index, Choice: ledger.Approve, Digest: ledger.Sum(release),
	}), quorum...)
	l.expect("the usual result after the release", reason.NotAPublisher, rekey("ACME-2", second), "device/ACME-2")
}
