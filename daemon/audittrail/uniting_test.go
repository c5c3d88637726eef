package audittrail_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

// A lossy ledger takes an anchor, but loses the answer.
type lossy struct{ *world }

func (l lossy) Call(ctx context.Context, arguments map[string]any) error {
	return errors.Join(l.world.Call(ctx, arguments), errors.New("the answer is lost"))
}

// move continues the trail on an empty ledger, with a crash before and after the first anchor. It returns the archive.
func (w *world) move() string {
	ctx, dir := w.t.Context(), filepath.Join(w.t.TempDir(), "archive")
	testkit.Check(w.t, audittrail.WriteArchive(ctx, w, dir))
	w.forget()
	attempt := func(l audittrail.Ledger) error {
		return w.start().Continue(ctx, dir, audittrail.KeeperConfig{Ledger: l, Name: "main", Retention: 40 * day})
	}
	if w.down = true; attempt(w) == nil {
		w.t.Fatal("uniting needs no ledger")
	}
	if w.down = false; attempt(lossy{w}) == nil {
		w.t.Fatal("uniting ignores a failure")
	}
	testkit.Check(w.t, errors.Join(attempt(w), attempt(w)))
	return dir
}

func (w *world) verifyWith(archive string, export []byte) (*audittrail.Report, error) {
	h, records, err := audittrail.ReadExport(bytes.NewReader(export))
	testkit.Check(w.t, err)
	return audittrail.Verify(w.t.Context(), audittrail.Archived{Ledger: w, Dir: archive}, h, records)
}

func testUniting(t *testing.T, w *world) {
	a := w.start()
	a.write(2)
	a.anchor()
	early := a.export()
	w.advance(30 * day)
	for range 40 { // One anchor has no room for all chains.
		a = w.start()
		a.write(1)
		a.anchor()
	}
	a.write(1) // The old ledger has not anchored this record.
	archive := w.move()
	a = w.start()
	a.write(1)
	a.anchor()
	testkit.Check(t, a.Err())
	if r := w.verify(a.export()); r.Err() != nil || r.Records != 45 || r.Unanchored != 0 || !r.LacksArchive {
		t.Errorf("without the archive: %+v", r)
	}
	for _, export := range [][]byte{early, a.export()} {
		if r := testkit.Must(w.verifyWith(archive, export)); r.Err() != nil || r.Unanchored != 0 || r.LacksArchive {
			t.Errorf("with the archive: %+v", r)
		}
	}
	shortened := early[:bytes.LastIndexByte(early[:len(early)-1], '\n')+1]
	wantProblem(t, testkit.Must(w.verifyWith(archive, shortened)), "records 2 to 2 were removed")

	t.Log("the old anchors end the retention of their records")
	w.advance(12 * day)
	a.anchor()
	testkit.Check(t, a.Purge(t.Context()))
	if r := testkit.Must(w.verifyWith(archive, a.export())); r.Err() != nil || r.Records != 43 {
		t.Errorf("after a purge: %+v", r)
	}

	t.Log("the operator cannot change the old anchors")
	path := filepath.Join(archive, audittrail.ArchiveName)
	forged := bytes.ReplaceAll(testkit.Must(os.ReadFile(path)), []byte(`"keep_until":1`), []byte(`"keep_until":`))
	testkit.Check(t, os.WriteFile(path, forged, 0o600))
	_, err := w.verifyWith(archive, a.export())
	wantCode(t, "a changed archive", err, reason.TrailBroken)
}

// The backup has every record and anchor of the old ledger, and the new ledger has fewer anchors than the old one.
func testBackupFromBeforeUniting(t *testing.T, w *world) {
	a := w.start()
	for range 5 {
		a.write(1)
		a.anchor()
	}
	restore := w.backUp()
	w.move()
	restore()
	a = w.start()
	a.anchor()
	wantCode(t, "a start", a.Err(), reason.DatabaseRestored)
}

func testUnitingAfterManyAnchors(t *testing.T, w *world) {
	a := w.start()
	a.write(1)
	a.anchor()
	const many = 1<<20 + 5 // The contract lets a number grow by less.
	w.exec(fmt.Sprint(`UPDATE audit_state SET anchor = `, many))
	w.move()
	a = w.start()
	a.write(1)
	a.anchor()
	if r := w.verify(a.export()); r.Err() != nil || a.Err() != nil || w.anchors[0].Number <= many {
		t.Errorf("after anchor %d: %+v, %v", w.anchors[0].Number, r, a.Err())
	}
}
