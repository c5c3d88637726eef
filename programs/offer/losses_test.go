package offer

import (
	"testing"

	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
)

// TestCountEndorsed checks that the count starts at the given log index, and says when it has not read all runs.
func TestCountEndorsed(t *testing.T) {
	t.Parallel()
	net := devnettest.Start(t, 1)
	net.Publish(t, "ACME-1")
	second := net.Publish(t, "ACME-2").LogIndex
	net.Publish(t, "ACME-3")
	id := net.Signer(t, "acme-cells", "line.key").KeyID()
	h := &Registry{Ctx: t.Context(), Client: net.Client}
	for _, x := range []struct {
		from, most uint64
		count      uint64
		all        bool
	}{{0, 10, 3, true}, {0, 1, 2, false}, {second, 1, 2, true}, {second + 1, 10, 1, true}, {1 << 40, 10, 0, true}} {
		n, all, err := h.countEndorsed(id[:], x.from, x.most)
		if err != nil || n != x.count || all != x.all {
			t.Errorf("from log index %d, at most %d ranges: got %d certificates, complete %v, error %v; want %d, %v",
				x.from, x.most, n, all, err, x.count, x.all)
		}
	}
}
