package freeport_test

import (
	"runtime"
	"testing"

	"github.com/quorate-pki/quorate/internal/freeport"
)

// TestPortsAreGivenOnce takes so many ports that random choices alone would almost surely overlap.
func TestPortsAreGivenOnce(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has claims")
	}
	given := map[string]bool{}
	for range 600 {
		addresses, err := freeport.Find(1)
		if err != nil || given[addresses[0]] {
			t.Fatalf("got %v and %v after %d ports", addresses, err, len(given))
		}
		given[addresses[0]] = true
	}
}
