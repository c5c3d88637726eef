package node_test

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
)

// cosignatureFilter drops the cosignatures for log 0 while it is on. Votes still pass, but no block becomes final.
type cosignatureFilter struct {
	http.RoundTripper
	on *atomic.Bool
}

func (h cosignatureFilter) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method != http.MethodPost || !strings.HasSuffix(r.URL.Path, "/cosignatures") {
		return h.RoundTripper.RoundTrip(r)
	}
	out, err := h.filter(r.Body)
	if err != nil {
		return nil, err
	}
	r = r.Clone(r.Context())
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(out)), int64(len(out))
	resp, err := h.RoundTripper.RoundTrip(r)
	if err != nil || resp.StatusCode != http.StatusOK {
		return resp, err
	}
	in, err := h.filter(resp.Body)
	if err != nil {
		return nil, err
	}
	resp.Body, resp.ContentLength = io.NopCloser(bytes.NewReader(in)), int64(len(in))
	return resp, nil
}

func (h cosignatureFilter) filter(body io.ReadCloser) ([]byte, error) {
	defer body.Close()
	raw, err := io.ReadAll(body)
	if err != nil || !h.on.Load() {
		return raw, err
	}
	return node.WithoutNotes(raw, func(note []byte) bool { return bytes.Contains(note, []byte("/0\n")) })
}

// TestIncomingMemberHelpsOpenLog stalls the log while the block that adds a fifth member is certified but not final,
// and stops one old member. The next log needs four of five members, so the others must connect to the fifth before it
// is a member.
func TestIncomingMemberHelpsOpenLog(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	ctx := testContext(t)
	c := &byzantineCluster{cluster: &cluster{Cluster: nodetest.NewGovernedCluster(t, 14, 4, "ca-e"), t: t, ctx: ctx}}
	c.oracle = &nodetest.Oracle{C: c.C, Trust: anyLog{c.C.Set}}
	var hold atomic.Bool
	c.Configure = func(_ string, cfg *node.Config) {
		cfg.StuckAfter = 2 * time.Second
		cfg.WrapExchange = func(way http.RoundTripper) http.RoundTripper { return cosignatureFilter{way, &hold} }
	}
	genesisMembers := []string{"ca-a", "ca-b", "ca-c", "ca-d"}
	c.Start(genesisMembers...)
	c.publish("ca-a", 2)
	before := c.memberSet("ca-a")
	document := c.C.After(before, c.C.Joins("ca-e"))
	propose, body := c.C.ProposeChange(before, document, c.Now(), 100_000)
	index := c.submitOne("ca-a", propose)
	c.submitOne("ca-a", c.C.VoteChange(before, document, c.Now(), 100_001, index, body))
	height := c.WaitForSameHeight(ctx)

	hold.Store(true)
	added := make(chan error, 1)
	go func() {
		_, err := c.Submit(ctx, "ca-a", c.C.ReadyTx(before, document, c.Now(), index))
		added <- err
	}()
	pause := time.NewTicker(10 * time.Millisecond)
	defer pause.Stop()
	for _, name := range genesisMembers[:3] {
		for {
			h, err := c.Node(name).Health(ctx)
			if err != nil {
				t.Fatal(err)
			}
			if h.Recovery.Certified > height {
				break
			}
			<-pause.C
		}
	}
	c.Stop("ca-d")
	c.Begin(ctx, "ca-e")
	c.awaitLog(1, genesisMembers[:3]...)
	if err := <-added; err != nil {
		t.Fatal(err)
	}
	if err := c.Node("ca-e").Ready(ctx); err != nil {
		t.Fatal(err)
	}
	c.publish("ca-e", 2) // the new member is needed for a quorum
	c.Start("ca-d")
	c.publish("ca-d", 1)
	c.WaitForSameHeight(ctx)
	c.checkNoEvidence()
}
