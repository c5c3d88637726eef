package node_test

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
)

// slowVoteResponses delivers votes, but holds their responses back until release is closed.
type slowVoteResponses struct {
	http.RoundTripper
	release <-chan struct{}
}

func (s slowVoteResponses) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.GetBody != nil && node.HasVotes(testkit.Must(io.ReadAll(testkit.Must(r.GetBody())))) {
		resp, err := s.RoundTripper.RoundTrip(r)
		if err == nil && resp.StatusCode == http.StatusOK {
			<-s.release
		}
		return resp, err
	}
	return s.RoundTripper.RoundTrip(r)
}

// TestCosignaturesDoNotWaitForVoteResponses checks that a block becomes final before any vote is acknowledged. Waiting
// for that would cost distant members half a round trip.
func TestCosignaturesDoNotWaitForVoteResponses(t *testing.T) {
	release := make(chan struct{})
	defer close(release)
	c := newClusterWith(t, 4, func(c *nodetest.Cluster) {
		c.Configure = func(_ string, cfg *node.Config) {
			cfg.WrapExchange = func(way http.RoundTripper) http.RoundTripper { return slowVoteResponses{way, release} }
		}
	})
	c.publish("ca-b", 1)
}

// slowCheckpointFile keeps the node from writing the checkpoint file while slow is set, until release is closed.
type slowCheckpointFile struct {
	vfs.FS
	slow    *atomic.Bool
	release <-chan struct{}
}

func (s slowCheckpointFile) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if s.slow.Load() && strings.Contains(filepath.Base(name), layout.Checkpoint) {
		<-s.release
	}
	return s.FS.Create(name, category)
}

// TestBlocksDoNotWaitForCheckpointFile checks that the two syncs of that file delay no block, and that a node that has
// stopped leaves its newest checkpoint there.
func TestBlocksDoNotWaitForCheckpointFile(t *testing.T) {
	var slow atomic.Bool
	held := make(chan struct{})
	release := sync.OnceFunc(func() { close(held) })
	defer release()
	c := newClusterWith(t, 1, func(c *nodetest.Cluster) {
		c.Configure = func(_ string, cfg *node.Config) { cfg.FS = slowCheckpointFile{cfg.FS, &slow, held} }
	})
	c.publish("ca-a", 1)
	slow.Store(true)
	for range 3 {
		c.publish("ca-a", 1)
	}
	head := testkit.Must(c.Node("ca-a").Head(c.ctx))
	release()
	c.Stop("ca-a")
	stored := testkit.Must(os.ReadFile(filepath.Join(c.Dir("ca-a"), layout.Log(0), layout.Checkpoint)))
	if tree, _, _ := bytes.Cut(head.Note, []byte("\n\n")); !bytes.HasPrefix(stored, tree) {
		t.Errorf("the file has the checkpoint\n%s\nwant\n%s", stored, head.Note)
	}
}
