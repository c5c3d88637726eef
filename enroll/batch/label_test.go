package batch

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
)

func TestLabelAndSizeAgreeWithOpen(t *testing.T) {
	var file bytes.Buffer
	w, it := testkit.Must(NewWriter(&file, signedBy(newKey()))), item("ACME-1", newKey())
	for i := range ledger.MaxOperations + 300 {
		testkit.Check(t, w.Add(Item{Serial: fmt.Sprint("ACME-", i), DER: it.DER}, 1, nil))
	}
	testkit.Check(t, w.Add(it, 1, it.DER)) // This slice starts with a CA's certificate.
	testkit.Check(t, w.Close())

	data := file.Bytes()
	f := open(data)
	if got := testkit.Must(ReadLabel(bytes.NewReader(data))); got != (Label{f.ID(), "acme-cells", f.LineKey()}) {
		t.Errorf("the label is %v", got)
	}
	if got := testkit.Must(Measure(bytes.NewReader(data))); got != (Size{f.Len(), len(f.extents)}) {
		t.Errorf("the size is %v, want %d and %d", got, f.Len(), len(f.extents))
	}
	for _, size := range []int{0, 30, len(data) / 2} {
		if got, err := Measure(bytes.NewReader(data[:size])); err == nil {
			t.Errorf("the first %d bytes have the size %v", size, got)
		}
	}
}

func TestSlicesAnswered(t *testing.T) {
	data := make([]byte, receiptsHead)
	for _, slice := range []ledger.Hash{{1}, {1}, {31: 2}, {31: 3}} {
		data = append(data, testkit.Must(encodeFrame(&journalRecord{Slice: slice}))...)
	}
	for size, want := range map[int]int{0: 0, len(data) - 1: 2, len(data): 3} {
		if got := SlicesAnswered(bytes.NewReader(data[:size])); got != want {
			t.Errorf("%d bytes answer %d slices, want %d", size, got, want)
		}
	}
}

func TestOneSubmissionAtATime(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no advisory locks")
	}
	path := filepath.Join(t.TempDir(), "receipts")
	first := testkit.Must(openJournal(path, ledger.BatchID{1}, ledger.Hash{2}))
	_, err := openJournal(path, ledger.BatchID{1}, ledger.Hash{2})
	if idle := CheckIdle(path); !errors.Is(err, ErrSubmitting) || !errors.Is(idle, ErrSubmitting) {
		t.Errorf("beside a submission: %v and %v", err, idle)
	}
	testkit.Check(t, first.close())
	testkit.Check(t, CheckIdle(path))
}
