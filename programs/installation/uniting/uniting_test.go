package uniting_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation/uniting"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

func (s *side) want(status ledger.Status, certificates ...*certificate) {
	s.t.Helper()
	for i, v := range s.verdicts(certificates) {
		if v.now != status {
			s.t.Fatalf("%s is %s, want %s", certificates[i].serial, v.now, status)
		}
	}
}

// recall revokes a lot by its old id, as "quorate batch revoke" does.
func (s *side) recall(l *lot) reason.Code {
	id := testkit.Must(batch.Resolve(s.t.Context(), s.Client, s.org, l.ID()))
	return s.revokeInBulk(ledger.ScopeBatch, id[:], 0).Code
}

// recallSerials revokes certificates of a lot one by one. A nil selection has all of them.
func (s *side) recallSerials(l *lot, only batch.Selection) {
	approve, ignore := func([][]byte) error { return nil }, func(batch.Result) error { return nil }
	testkit.Check(s.t, s.newRecall(l, only).Run(s.t.Context(), s.admins, approve, ignore))
}

func (s *side) newRecall(l *lot, only batch.Selection) *batch.Recall {
	boards := batch.NewBoards(s.Client, s.org, only)
	testkit.Check(s.t, boards.AddFile(s.t.Context(), l.File))
	return batch.NewRecall(boards, ledger.Unspecified)
}

func TestOldLotAfterUniting(t *testing.T) {
	old, there := startSide(t, 100), startSide(t, 100)
	line := old.addLineKey(ledger.OwnerQuota)
	l, other := old.publishLot(line, nil, "ACME-A", 3), old.publishLot(line, nil, "ACME-B", 2)
	if code := there.recall(l); code != reason.UnknownBatch {
		t.Fatalf("a recall before the lot has moved got %s", code)
	}
	m := newNewcomer(old, there)
	testkit.Check(t, m.run(t.Context()))
	if m.done != 5 || len(m.left) > 0 || len(m.successors) != 1 {
		t.Fatalf("%d devices moved under %d keys, and these stayed: %q", m.done, len(m.successors), m.left)
	}

	receipts := testkit.Must(os.Open(filepath.Join(m.Dir, l.ID().String()+".receipts")))
	defer receipts.Close()
	var receipt batch.Receipt
	testkit.Check(t, batch.FindReceipts(receipts, []string{"ACME-A-1"}, func(_ string, r batch.Receipt) error {
		receipt = r
		return nil
	}))
	testkit.Must(verify.Receipt(there.Client.Trust(), receipt.Proof, l.certificates[1].der))

	if err := there.submit(l, line); err == nil || !strings.Contains(err.Error(), "this lot has come here") {
		t.Errorf("submitting the old batch: %v", err)
	}
	there.recallSerials(l, batch.Selection{"ACME-A-0": false})
	there.want(ledger.Revoked, l.certificates[0])
	there.want(ledger.Good, l.certificates[1:]...)

	// The thief of a later line key must not divert the recall to a batch of its own.
	decoy := func(key ledger.Signer, spki []byte) {
		file := testkit.Must(os.Create(filepath.Join(t.TempDir(), "decoy")))
		defer file.Close()
		w := testkit.Must(batch.NewWriter(file, batch.WriterConfig{LineKey: key, SPKI: spki, Continues: new(l.ID())}))
		testkit.Check(t, w.Add(batch.Item{DER: certify("ACME-D", newKey(), nil).der}, 1, nil))
		testkit.Check(t, w.Close())
		testkit.Check(t, there.submit(&lot{File: testkit.Must(batch.Open(file))}, key))
	}
	for range 4 { // The ids are random, and so is the order in which the ledger lists the batches.
		stolen := there.addLineKey(ledger.OwnerQuota)
		decoy(stolen, stolen.spki)
	}
	rival := there.Signer(t, "rival", "line.key")
	decoy(rival, testkit.Must(there.Client.Registry().Key(t.Context(), rival.KeyID())).SPKI)
	there.recall(l)
	there.want(ledger.Revoked, l.certificates...)
	there.want(ledger.Good, other.certificates...)
}

// TestRecallDuringUniting recalls a lot of which the new ledger has only a part, because its quota ran out.
func TestRecallDuringUniting(t *testing.T) {
	old, there, factory := startSide(t, 100), startSide(t, 2), newAuthority("factory")
	old.register(factory)
	l := old.publishLot(old.addLineKey(ledger.OwnerQuota), factory, "ACME-A", 4)
	m := newNewcomer(old, there, factory)
	if code, _ := reason.CodeOf(m.run(t.Context())); code != reason.QuotaDay || len(m.left) > 0 {
		t.Fatalf("uniting beyond the quota got %s, and listed %q", code, m.left)
	}
	if code := there.recall(l); code != reason.Accepted {
		t.Fatal(code)
	}
	there.raiseQuota()
	testkit.Check(t, m.run(t.Context()))
	last := l.certificates[3]
	there.must(ledger.OpPublish, last.publication(), last.key)
	there.want(ledger.Revoked, l.certificates[0], last)
	if !m.listed("ACME-A-0 in log entry") {
		t.Errorf("uniting has listed %q", m.left)
	}
}

// The machine is lost with the successor and the receipts, when half of a lot has arrived.
func TestLostSuccessor(t *testing.T) {
	old, there := startSide(t, 100), startSide(t, 2)
	line := old.addLineKey(ledger.OwnerQuota)
	l := old.publishLot(line, nil, "ACME-A", 4)
	if got := testkit.Must(uniting.Publishers(t.Context(), old.Client)); len(got) != 1 || !got[old.org] {
		t.Errorf("the publishers are %v, want only %s", got, old.org)
	}
	lost := newNewcomer(old, there)
	if code, _ := reason.CodeOf(lost.run(t.Context())); code != reason.QuotaDay {
		t.Fatal(code)
	}
	there.raiseQuota()
	id := lost.successors[line.KeyID()].KeyID()
	there.revokeInBulk(ledger.ScopeLineKey, id[:], 1e12)
	testkit.Check(t, newNewcomer(old, there).run(t.Context()))
	there.want(ledger.Good, l.certificates...)
	there.recallSerials(l, batch.Selection{"ACME-A-0": false, "ACME-A-3": false})
	there.want(ledger.Revoked, l.certificates[0], l.certificates[3])
}

func TestSuccessorsGetNoWiderTerms(t *testing.T) {
	old, there := startSide(t, 100), startSide(t, 100)
	slow, stolen := old.addLineKey(2), old.addLineKey(ledger.OwnerQuota)
	l, earlier := old.publishLot(slow, nil, "ACME-A", 2), old.publishLot(stolen, nil, "ACME-B", 2)
	id := stolen.KeyID()
	old.revokeInBulk(ledger.ScopeLineKey, id[:], testkit.Must(old.Client.Head(t.Context())).Size)
	m := newNewcomer(old, there)
	testkit.Check(t, m.run(t.Context()))
	there.want(ledger.Good, slices.Concat(l.certificates, earlier.certificates)...)
	if m.successors[id] != nil {
		t.Error("a stolen line key has a successor")
	}
	for name, old := range map[string]ledger.Hash{"successor": slow.KeyID(), "temporary key": {}} {
		v := there.try(ledger.OpPublish, certify("ACME-C", newKey(), nil).publication(), m.successors[old])
		if v.Code != reason.QuotaDay {
			t.Errorf("a further publication by the %s got %s", name, v.Code)
		}
	}
}

func TestCAsThatStayBehind(t *testing.T) {
	old, there := startSide(t, 100), startSide(t, 100)
	lost, revoked, line := newAuthority("lost"), newAuthority("revoked"), old.addLineKey(ledger.OwnerQuota)
	old.register(lost)
	old.register(revoked)
	l, gone := old.publishLot(line, lost, "ACME-A", 2), old.publishLot(line, revoked, "ACME-B", 1)
	id := revoked.KeyID()
	old.revokeInBulk(ledger.ScopeCA, id[:], testkit.Must(old.Client.Head(t.Context())).Size)

	inventory := testkit.Must(uniting.Survey(t.Context(), old.Client, old.org, time.Now()))
	if len(inventory.CAs) != 1 || inventory.CAs[lost.KeyID()] != `the CA "CN=lost"` || inventory.Publications != 4 ||
		inventory.Copies[0] != "2 certificates: 2 good, 0 suspended and 0 revoked" ||
		!slices.Contains(inventory.Stays, "1 certificate of expired, retired or revoked CAs") {
		t.Errorf("the inventory is %+v", inventory)
	}
	later := testkit.Must(uniting.Survey(t.Context(), old.Client, old.org, time.Now().AddDate(1, 0, 0)))
	if later.Publications != 2 || !slices.Contains(later.Stays, "3 expired certificates") {
		t.Errorf("a year later, the inventory is %+v", later)
	}

	m := newNewcomer(old, there)
	if err := m.run(t.Context()); err == nil || !strings.Contains(err.Error(), `"CN=lost" must sign again`) {
		t.Errorf("without a CA's key, uniting returned %v", err)
	}
	if v := there.register(revoked); v.Code != reason.StatusInAdvance {
		t.Errorf("registering the revoked CA again got %s", v.Code)
	}
	m.Keys = append(m.Keys, lost.Signer)
	testkit.Check(t, m.run(t.Context()))
	there.want(ledger.Good, l.certificates...)
	if there.want(ledger.NoStatus, gone.certificates...); !m.listed("ACME-B-0 in log entry") {
		t.Errorf("the revoked CA's certificate is not in %q", m.left)
	}
}

func TestCompareFindsARevivedCertificate(t *testing.T) {
	old, there := startSide(t, 100), startSide(t, 100)
	old.recall(old.publishLot(old.addLineKey(ledger.OwnerQuota), nil, "ACME-A", 1))
	m := newNewcomer(old, there)
	testkit.Check(t, uniting.Devices(t.Context(), m.Config)) // without Statuses
	err := uniting.Compare(t.Context(), m.Config)
	if err == nil || !strings.Contains(err.Error(), "is revoked on the old ledger but good on the new one") {
		t.Errorf("Compare returned %v", err)
	}
}

// raiseQuota has the members grant acme a large quota.
func (s *side) raiseQuota() {
	change := ledger.OrganisationChange{Organisation: s.org, QuotaDay: new(uint64(1000)), QuotaTotal: new(uint64(1000))}
	proposal := ledger.Propose{Title: "quota", Bodies: [][]byte{ledger.EncodeBody(ledger.OpOrganisationChange, change)},
		Expires: ledger.MillisOf(time.Now().Add(time.Hour))}
	index := s.must(ledger.OpPropose, proposal, s.Governors(s.t)...)
	s.must(ledger.OpVote, ledger.Vote{Proposal: index, Choice: ledger.Approve,
		Digest: ledger.Sum(ledger.EncodeBody(ledger.OpPropose, proposal))}, s.Governors(s.t)...)
}
