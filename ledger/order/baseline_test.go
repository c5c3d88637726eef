package order_test

import (
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/order"
)

func TestBaseline(t *testing.T) {
	testtier.Soak(t)
	b, err := order.NewBaseline(t.TempDir(), 4, nil)
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if err := b.Commit(make([]byte, 600)); err != nil {
			t.Error(err)
		}
	}
	if err := b.Close(); err != nil {
		t.Error(err)
	}
	if err := b.Commit(nil); err == nil {
		t.Error("Commit succeeded after Close")
	}
}
