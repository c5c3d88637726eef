package node

import (
	"testing"

	"github.com/quorate-pki/quorate/ledger/commit"
)

// TestStalled checks that the leader of a stalled log is excluded in the next log, even if the orderer switches late.
// It is not excluded if the log resumed in between.
func TestStalled(t *testing.T) {
	none := commit.Want{None: true}
	for _, c := range []struct {
		name   string
		was    stalled
		want   commit.Want
		open   uint64
		leader string
		then   stalled
	}{
		{"wanted", stalled{}, commit.Want{Log: 3}, 3, "ca-a", stalled{3, "ca-a"}},
		{"the log resumed", stalled{3, "ca-a"}, none, 3, "ca-b", stalled{}},
		{"stalled again under another leader", stalled{}, commit.Want{Log: 3}, 3, "ca-b", stalled{3, "ca-b"}},
		{"sealed, and the next log is slow to open", stalled{3, "ca-a"}, commit.Want{Log: 4}, 3, "",
			stalled{3, "ca-a"}},
		{"the next log is open", stalled{3, "ca-a"}, none, 4, "", stalled{3, "ca-a"}},
		{"the next log stalls too", stalled{3, "ca-a"}, commit.Want{Log: 4}, 4, "ca-c", stalled{4, "ca-c"}},
	} {
		if got := c.was.after(c.want, c.open, c.leader); got != c.then {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.then)
		}
	}
}
