package ledger_test

import (
	"bytes"
	"compress/gzip"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/verify"
)

// snapshot adds the examples of a snapshot of the newest tree, in which entry 8 has the given status, and of an absence
// statement for an unpublished certificate.
func (e *example) snapshot(t testing.TB, status ledger.Status) {
	t.Helper()
	last := uint64(len(e.entries)) - 1
	proof := e.prove(t, last, ledger.Encode(ledger.ReceiptExtra{Version: 1, Before: e.entries[last], After: []byte{}}))
	var chunk ledger.Chunk
	chunk.Set(8, status)
	e.blocks["text snapshot-head"] = string(ledger.SnapshotHead(proof))
	file := bytes.NewBuffer(ledger.SnapshotHead(proof))
	zip := gzip.NewWriter(file)
	zip.Write(chunk[:])
	testkit.Check(t, zip.Close())
	e.snap = file.Bytes()

	epoch, err := verify.LastEpoch(e.policy, proof)
	testkit.Check(t, err)
	e.nobody = ledger.CertificateName{
		Key:         ledger.Sum(e.spki("device")),
		Certificate: ledger.Sum([]byte("no such certificate")),
	}
	s := ledger.AbsenceStatement{
		Member: 1, Size: epoch.Size, Root: epoch.Root, Absent: []ledger.CertificateName{e.nobody},
	}
	e.absence, err = s.Sign(e.signer(t, "responder"))
	testkit.Check(t, err)
	a, _, err := ledger.ParseAbsence(e.absence)
	testkit.Check(t, err)
	e.hex("absence-statement", a.Statement)
	e.hex("absence", e.absence)
}

// TestFormatsSnapshot checks that the verifier accepts the documented snapshot and absence statement.
func TestFormatsSnapshot(t *testing.T) {
	e := sharedExample(t)
	file := bytes.NewReader(e.snap)
	s, err := verify.ReadSnapshot(e.policy, file)
	testkit.Check(t, err)
	st, err := s.VerifiedStatus(8)
	testkit.Check(t, err)
	if st.Status != ledger.Revoked || s.Size != 13 || s.Counts != [4]uint64{11, 0, 0, 1} {
		t.Errorf("%+v %+v", s, st)
	}
	set, err := s.Members(e.document(t))
	testkit.Check(t, err)
	said, err := verify.Absence(&s.Epoch, set, e.absence)
	testkit.Check(t, err)
	if !said.Contains(e.nobody) ||
		said.Contains(ledger.CertificateName{Key: e.nobody.Key, Certificate: ledger.Sum(e.der)}) {
		t.Error("the statement names the wrong certificates")
	}
}

// document returns the member set document of the genesis block.
func (e *example) document(t testing.TB) []byte {
	t.Helper()
	entry, err := ledger.ParseEntry(e.entries[1])
	testkit.Check(t, err)
	_, args, err := ledger.ParseBody(entry.Op.Body)
	testkit.Check(t, err)
	return args.(*ledger.Consortium).MemberSet
}
