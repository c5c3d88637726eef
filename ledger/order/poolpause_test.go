package order_test

import (
	"context"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/ledger/order"
)

// TestPoolPause checks that only calls wait during a pause, and that they follow it even if revocations keep arriving.
func TestPoolPause(t *testing.T) {
	pause := make(chan struct{})
	p := order.NewPool(order.PoolConfig{
		Classify: func(tx []byte) (string, order.Lane) {
			if tx[0] == 'r' {
				return string(tx), order.Urgent
			}
			return string(tx), order.Normal
		},
		Work:  func(tx []byte) uint64 { return map[byte]uint64{'c': 1000}[tx[0]] },
		Pause: func(context.Context) <-chan struct{} { return pause },
	})
	block := func(add []string, want ...string) {
		t.Helper()
		for _, tx := range add {
			if err := p.Add([]byte(tx)); err != nil {
				t.Fatal(err)
			}
		}
		var got []string
		for _, tx := range p.Take(t.Context(), 1000, 10) {
			got = append(got, string(tx))
		}
		if !slices.Equal(got, want) {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
	block([]string{"publication", "call"}, "publication")
	block([]string{"revocation 1"}, "revocation 1")
	block([]string{"revocation 2"}, "revocation 2")
	pause = nil
	block([]string{"revocation 3"}, "revocation 3", "call")
}
