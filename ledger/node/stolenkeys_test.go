package node_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// A keyTheft is one history in which a thief has the cosigning key of ca-d, and the members replace that key.
type keyTheft struct {
	laterTime  bool // The thief cosigns the handover with a later time. Otherwise it cosigns a much larger tree.
	accomplice bool // Whenever ca-d asks for its last cosignature, ca-a reports the thief's.
	stopped    bool // The node of ca-d does not run during the rotation.
	wiped      bool // The node of ca-d starts again without its directory.
	destroyed  bool // Another block becomes final, and ca-d no longer has the old key when it starts again.
}

// keyThefts returns every combination of the fields of keyTheft that can occur.
func keyThefts() (all []keyTheft) {
	for bits := range 1 << 5 {
		h := keyTheft{
			laterTime:  bits&1 != 0,
			accomplice: bits&2 != 0,
			stopped:    bits&4 != 0,
			wiped:      bits&8 != 0,
			destroyed:  bits&16 != 0,
		}
		if h.stopped && h.destroyed {
			continue // Only a running node destroys its old keys.
		}
		all = append(all, h)
	}
	return all
}

// TestRotationEvictsThiefOfNodeKeys checks that nothing which a thief has cosigned binds a member once its key is
// replaced. The member must start and cosign again, although its peers have not restarted.
func TestRotationEvictsThiefOfNodeKeys(t *testing.T) {
	sample := map[keyTheft]bool{
		{destroyed: true}:                 true,
		{accomplice: true, stopped: true}: true,
		{accomplice: true, wiped: true}:   true,
	}
	for _, h := range keyThefts() {
		t.Run(fmt.Sprintf("%+v", h), func(t *testing.T) {
			if !sample[h] {
				testtier.Soak(t)
			}
			t.Parallel()
			h.run(startGovernedCluster(t, 41))
		})
	}
}

func (h keyTheft) run(c *cluster) {
	c.publish("ca-a", 1)
	c.WaitForSameHeight(c.ctx)
	if h.stopped {
		c.Stop("ca-d")
	}
	c.changeMembers("ca-b", c.C.Rotates("ca-d", 2, ledger.KeyLog, ledger.KeyCosigning, ledger.KeyBlock, ledger.KeyTLS))
	c.WaitForSameHeight(c.ctx)

	// The nodes still accept the old key while the handover is their newest block.
	head, err := c.Node("ca-a").Head(c.ctx)
	if err != nil {
		c.t.Fatal(err)
	}
	forged := tlog.Checkpoint{Origin: head.Origin, Size: 1 << 40, Root: ledger.Sum([]byte("the thief's tree"))}
	if h.laterTime {
		forged = tlog.Checkpoint{Origin: head.Origin, Size: head.Size, Root: head.Root}
	}
	nextYear := uint64(c.Now().AddDate(1, 0, 0).Unix())
	signature := tlog.Cosign(forged, c.C.Set.CosignerName("ca-d"), nextYear, c.C.Key("ca-d/cosigning"))
	for _, name := range []string{"ca-a", "ca-b", "ca-c"} {
		if err := c.Node(name).DeliverCosignature(c.ctx, forged, signature); err != nil {
			c.t.Fatal(err)
		}
	}

	if h.destroyed {
		c.publish("ca-a", 1)
		c.awaitCosignature("ca-a", "ca-d")
	}
	if !h.stopped {
		c.Stop("ca-d")
	}
	if h.wiped {
		c.Wipe("ca-d")
	}
	c.Configure = func(_ string, cfg *node.Config) {
		if h.destroyed {
			cfg.CosigningKey = c.C.Key("ca-d/cosigning-2")
		}
		if h.accomplice {
			cfg.WrapExchange = reportsCosignature("ca-a", tlog.FormatNote(forged, []tlog.Signature{signature}))
		}
	}
	c.Start("ca-d")
	c.publish("ca-b", 1)
	c.awaitCosignature("ca-b", "ca-d")

	// A time from next year would hide from the other members' monitors that ca-d has stopped.
	health, err := c.Node("ca-b").Health(c.ctx)
	if err != nil {
		c.t.Fatal(err)
	}
	if at := health.Cosigned["ca-d"]; at.Unix() >= int64(nextYear) {
		c.t.Errorf("ca-b reports that ca-d has last cosigned at %v", at)
	}
}

// reportsCosignature returns a value for Config.WrapExchange. With it, a peer reports the note as the node's last
// cosignature.
func reportsCosignature(peer string, note []byte) func(http.RoundTripper) http.RoundTripper {
	return func(next http.RoundTripper) http.RoundTripper {
		return roundTrip(func(r *http.Request) (*http.Response, error) {
			if r.URL.Host != peer || r.URL.Path != "/peer/1/trace" {
				return next.RoundTrip(r)
			}
			body := node.MakeBundle([][]byte{note}, nil, nil, nil, nil)
			return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(bytes.NewReader(body))}, nil
		})
	}
}

// TestThiefOfTLSKeyTakesNoSlots checks that a member can send its cosignatures while the thief of its previous TLS key
// keeps as many requests open as a peer allows.
func TestThiefOfTLSKeyTakesNoSlots(t *testing.T) {
	t.Parallel()
	c := startGovernedCluster(t, 42)
	c.changeMembers("ca-b", c.C.Rotates("ca-d", 2, ledger.KeyTLS))
	c.WaitForSameHeight(c.ctx)

	const path = "/peer/1/cosignatures"
	thief := c.As("ca-d")
	thief.Timeout = 0
	ended := make(chan error, 2)
	for held := 0; held < 2; {
		// The peer asks for the body once the request has a slot. The body never arrives.
		hasSlot := make(chan struct{})
		ctx := httptrace.WithClientTrace(c.ctx, &httptrace.ClientTrace{Got100Continue: func() { close(hasSlot) }})
		body, silent := io.Pipe()
		defer silent.Close()
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://ca-a"+path, body)
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Expect", "100-continue")
		go func() {
			response, err := thief.Do(request)
			if err == nil {
				err = response.Body.Close()
			}
			ended <- err
		}()
		select {
		case <-hasSlot:
			held++
		case err := <-ended: // The member was still using a connection with that key.
			if c.ctx.Err() != nil {
				t.Fatalf("the thief got no slot: %v", err)
			}
		}
	}

	// The member may still have connections with its previous key, so the test tries again.
	for {
		err := c.Node("ca-d").Post(c.ctx, "ca-a", path, node.MakeBundle(nil, nil, nil, nil, nil))
		if len(ended) > 0 || c.ctx.Err() != nil {
			t.Fatalf("ca-d could not send while the thief's requests were open: %v", err)
		}
		if err == nil {
			return
		}
	}
}
