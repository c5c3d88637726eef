package node_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// testContext returns a context that bounds a cluster test. Elections can take minutes on a busy machine, so the limit
// is generous.
func testContext(t *testing.T) context.Context {
	ctx, cancel := nodetest.WithTimeout(t, 5*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// cluster is a running cluster and the results that it has acknowledged.
type cluster struct {
	*nodetest.Cluster
	t      *testing.T
	ctx    context.Context
	oracle *nodetest.Oracle
	serial int
	pin    leaderPin
}

func newCluster(t *testing.T, n int, entries uint64) *cluster {
	t.Helper()
	return newClusterWith(t, n, func(c *nodetest.Cluster) { c.Entries = entries })
}

func newClusterWith(t *testing.T, n int, set func(*nodetest.Cluster)) *cluster {
	t.Helper()
	t.Parallel() // Clusters spend most of their time waiting for elections.
	ctx := testContext(t)
	c := &cluster{Cluster: nodetest.NewCluster(t, 11, n), t: t, ctx: ctx}
	c.oracle = &nodetest.Oracle{C: c.C}
	c.Configure = c.pin.configure
	set(c.Cluster)
	c.Cluster.Start(c.Names()...)
	return c
}

// tx returns a transaction that publishes n new certificates.
func (c *cluster) tx(n int) nodetest.Submission {
	var out nodetest.Submission
	var bodies [][]byte
	for range n {
		c.serial++
		der := c.C.Device(fmt.Sprintf("ACME-%d", c.serial), "acme-cells.example", 0)
		out.DERs, bodies = append(out.DERs, der), append(bodies, ledgertest.Publish(der))
	}
	out.Raw = c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: uint64(c.serial)}, bodies, "acme-cells/line")
	return out
}

// publish publishes n new certificates through a member, and records the result in the oracle.
func (c *cluster) publish(name string, n int) {
	c.t.Helper()
	s := c.tx(n)
	res, err := c.Submit(c.ctx, name, s.Raw)
	if err != nil {
		c.t.Fatalf("%s: %v", name, err)
	}
	c.recordAck(name, s, res)
}

func (c *cluster) recordAck(name string, s nodetest.Submission, res ledger.Result) {
	c.t.Helper()
	for _, v := range res.Verdicts {
		if v.Code != reason.Accepted {
			c.t.Fatalf("%s: %v", name, v.Code)
		}
	}
	c.oracle.Acked = append(c.oracle.Acked, nodetest.Acked{Raw: s.Raw, Result: res, DERs: s.DERs})
	head, err := c.Node(name).Head(c.ctx)
	if err != nil {
		c.t.Fatal(err)
	}
	if err := c.oracle.See(head); err != nil {
		c.t.Fatal(err)
	}
}

// TestCluster checks that every member accepts transactions, that the cluster survives the loss of any one member, and
// that all members end with the same state.
func TestCluster(t *testing.T) {
	testtier.Slow(t)
	c := newCluster(t, 4, 0)
	for _, name := range c.Names() {
		c.publish(name, 3)
		c.publish(name, 70)
	}
	for i, gone := range c.Names() {
		if i == 1 && !testtier.Soaking() || i == 2 && !testtier.Long() {
			break
		}
		c.Stop(gone)
		for _, name := range c.Running() {
			c.publish(name, 2)
		}
		c.Start(gone)
	}
	c.Check(c.ctx, c.oracle)
	c.Start(c.Names()...)
	c.publish("ca-a", 1)
	c.Check(c.ctx, c.oracle)
}

// TestCatchUp checks that a member fetches entries from its peers if the orderer's log no longer reaches back far
// enough, and then answers submissions.
func TestCatchUp(t *testing.T) {
	testtier.Slow(t)
	c := newCluster(t, 4, 8)
	c.publish("ca-a", 2)
	c.Stop("ca-d")
	for range 40 {
		c.publish("ca-b", 9)
	}
	// The leader compacts its log at its own pace, so wait until it has done so.
	c.awaitSnapshots()
	before := c.Signed("ca-d")
	head, err := c.Node("ca-a").Head(c.ctx)
	if err != nil {
		t.Fatal(err)
	}
	c.Start("ca-d")
	c.publish("ca-d", 1)
	for size := range c.Signed("ca-d") {
		// The member may repeat an earlier cosignature, but must sign nothing new while it catches up.
		if !before[size] && size < head.Size {
			t.Errorf("the member signed size %d while it was catching up to size %d", size, head.Size)
		}
	}
	c.Check(c.ctx, c.oracle)
}

// awaitSnapshots waits until every running member has compacted its orderer's log.
func (c *cluster) awaitSnapshots() {
	c.t.Helper()
	pause := time.NewTicker(20 * time.Millisecond)
	defer pause.Stop()
	for _, name := range c.Running() {
		for {
			found, err := filepath.Glob(filepath.Join(c.Dir(name), layout.Orderer, "snapshots", "*", "state.bin"))
			if err != nil {
				c.t.Fatal(err)
			}
			if len(found) > 0 {
				break
			}
			select {
			case <-pause.C:
			case <-c.ctx.Done():
				c.t.Fatalf("%s has no snapshot", name)
			}
		}
	}
}

// TestRejoin checks that a member with a wiped directory recovers from its peers, and removes its marker files once it
// can sign and vote again.
func TestRejoin(t *testing.T) {
	for _, entries := range []uint64{0, 8} {
		if entries > 0 && !testtier.Long() {
			continue
		}
		t.Run(fmt.Sprintf("%d entries", entries), func(t *testing.T) {
			c := newCluster(t, 4, entries)
			for range 20 {
				c.publish("ca-c", 9)
			}
			c.Stop("ca-b")
			c.publish("ca-c", 1)
			if entries == 0 {
				// After a restart, the others have forgotten the member's last cosignature.
				for _, name := range []string{"ca-a", "ca-c", "ca-d"} {
					c.Stop(name)
				}
				c.Start("ca-a", "ca-c", "ca-d")
			}
			if entries > 0 {
				c.awaitSnapshots()
			}
			c.Wipe("ca-b")
			c.Start("ca-b")
			c.publish("ca-b", 1)
			c.publish("ca-a", 1)
			c.WaitForSameHeight(c.ctx)
			pause := time.NewTicker(20 * time.Millisecond)
			defer pause.Stop()
			for _, mark := range []string{layout.Rejoin, filepath.Join(layout.Orderer, layout.Rejoin)} {
				for {
					if _, err := os.Stat(filepath.Join(c.Dir("ca-b"), mark)); os.IsNotExist(err) {
						break
					}
					select {
					case <-pause.C:
					case <-c.ctx.Done():
						t.Fatalf("%s still exists", mark)
					}
				}
			}
			// With another member stopped, the recovered one is needed for every quorum.
			c.Stop("ca-d")
			c.publish("ca-a", 1)
			c.Start("ca-d")
			c.Check(c.ctx, c.oracle)
		})
	}
}

// TestNoResultWithoutCosignatures checks that an executed block has no visible effect until a quorum has cosigned it.
// No member returns a result or changes a status before then.
func TestNoResultWithoutCosignatures(t *testing.T) {
	testtier.Slow(t)
	c := newCluster(t, 4, 0)
	c.publish("ca-a", 1)
	before := c.WaitForSameHeight(c.ctx)
	first := c.oracle.Acked[0]
	index := first.Result.Verdicts[0].LogIndex
	c.DropCosignatures(true)
	cert, err := profile.Parse(first.DERs[0])
	if err != nil {
		t.Fatal(err)
	}
	suspend := ledger.StatusChange{
		Action: ledger.Suspend, Scope: ledger.ScopeCertificate, Target: ledger.Sum(cert.SPKI), LogIndex: &index,
		Reason: ledger.CertificateHold,
	}
	der := c.C.Device("ACME-2", "acme-cells.example", 0)
	s := nodetest.Submission{
		DERs: [][]byte{der, nil},
		Raw: c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: 2},
			[][]byte{ledgertest.Publish(der), ledgertest.Change(suspend)}, "acme-cells/line"),
	}
	type done struct {
		name string
		res  ledger.Result
		err  error
	}
	answers := make(chan done, 4)
	for _, name := range c.Names() {
		go func() {
			res, err := c.Submit(c.ctx, name, s.Raw)
			answers <- done{name, res, err}
		}()
	}
	// Wait until every member has executed the block.
	pause := time.NewTicker(20 * time.Millisecond)
	defer pause.Stop()
	for _, name := range c.Names() {
		for {
			h, err := c.Node(name).Health(c.ctx)
			if err != nil {
				t.Fatal(err)
			}
			if h.Height == before+1 {
				break
			}
			select {
			case a := <-answers:
				t.Fatalf("%s returned %v, %v without a quorum", a.name, a.res, a.err)
			case <-pause.C:
			}
		}
	}
	for _, name := range c.Names() {
		if head, err := c.Node(name).Head(c.ctx); err != nil || head.Height != before {
			t.Errorf("%s: height %d is final, %v", name, head.Height, err)
		}
		if st, err := c.Node(name).Status(c.ctx, index); err != nil || st.Status != ledger.Good {
			t.Errorf("%s: the status is %s before the suspension is final, %v", name, st.Status, err)
		}
		// A member that has cosigned the block cannot rule out that it is final elsewhere.
		if settled, err := c.Node(name).IsSettled(c.ctx); err != nil || settled {
			t.Errorf("%s reports that all it has cosigned is final: %v", name, err)
		}
	}
	c.DropCosignatures(false)
	for _, name := range c.Names() {
		err := c.Node(name).Settled(c.ctx)
		if head, err2 := c.Node(name).Head(c.ctx); err != nil || err2 != nil || head.Height == before {
			t.Errorf("%s: the final height is still %d after Settled returned: %v %v", name, head.Height, err, err2)
		}
	}
	for range c.Names() {
		a := <-answers
		if a.err != nil {
			t.Fatalf("%s: %v", a.name, a.err)
		}
		c.recordAck(a.name, s, a.res)
	}
	c.Check(c.ctx, c.oracle)
}

// awaitCosignature waits until the newest checkpoint of member at has the named member's cosignature.
func (c *cluster) awaitCosignature(at, name string) {
	c.t.Helper()
	pause := time.NewTicker(10 * time.Millisecond)
	defer pause.Stop()
	for {
		head, err := c.Node(at).Head(c.ctx)
		if err != nil {
			c.t.Fatal(err)
		}
		_, sigs, err := tlog.ParseNote(head.Note)
		if err != nil {
			c.t.Fatal(err)
		}
		if slices.ContainsFunc(sigs, func(s tlog.Signature) bool { return s.Name == c.C.Set.CosignerName(name) }) {
			return
		}
		select {
		case <-pause.C:
		case <-c.ctx.Done():
			c.t.Fatalf("%s has no cosignature from %s", at, name)
		}
	}
}

// TestRolledBackDirectory checks that a member refuses to start from a directory that is older than its last
// cosignature, and can recover once that directory is wiped.
func TestRolledBackDirectory(t *testing.T) {
	testtier.Slow(t)
	c := newCluster(t, 4, 0)
	c.publish("ca-a", 1)
	c.Stop("ca-d")
	restore := c.Save("ca-d")
	c.Start("ca-d")
	c.publish("ca-a", 1)
	c.awaitCosignature("ca-a", "ca-d")
	c.Stop("ca-d")
	// The others must remember its cosignature even after more blocks become final.
	c.publish("ca-a", 1)
	restore()
	if err := c.Refused(c.ctx, "ca-d"); !errors.Is(err, node.ErrRolledBack) {
		t.Errorf("got %v, want ErrRolledBack", err)
	}
	c.publish("ca-b", 1)
	c.Wipe("ca-d")
	c.Start("ca-d")
	c.publish("ca-d", 1)
	c.Check(c.ctx, c.oracle)
}

// TestCatchUpRejectsFalseEntries checks that a member rejects altered, missing or extra entries from one peer, and
// fetches them from another.
func TestCatchUpRejectsFalseEntries(t *testing.T) {
	const strangers = "unknown signature on the checkpoint" // every case adds this signature
	lies := map[string]func(entries [][]byte) [][]byte{
		"altered certificate": func(e [][]byte) [][]byte {
			last := bytes.Clone(e[len(e)-2])
			last[len(last)/2] ^= 1
			return append(append(e[:len(e)-2:len(e)-2], last), e[len(e)-1])
		},
		"false endorser": func(e [][]byte) [][]byte { // applies cleanly, but gives a different root
			out := slices.Clone(e)
			for i, raw := range e {
				if x, err := ledger.ParseEntry(raw); err == nil && x.Op != nil && x.Op.Effects.Possession != 0 {
					x.Op.Effects.Endorser = new(ledger.Hash)
					out[i] = x.Op.Encode()
				}
			}
			return out
		},
		"missing block": func(e [][]byte) [][]byte { return e[:len(e)-4] },
		"extra entry":   func(e [][]byte) [][]byte { return append(e, e[len(e)-1]) },
		strangers:       func(e [][]byte) [][]byte { return e },
	}
	nobody := tlog.FormatNote(tlog.Checkpoint{}, []tlog.Signature{
		{Name: "nobody.example", ID: 1, Bytes: make([]byte, 64)},
	})
	nobody = nobody[bytes.Index(nobody, []byte("\n\n"))+2:]
	for what, lie := range lies {
		t.Run(what, func(t *testing.T) {
			c := newCluster(t, 4, 0)
			c.Stop("ca-d")
			for range 3 {
				c.publish("ca-b", 2)
			}
			c.WaitForSameHeight(c.ctx)
			c.Stop("ca-a")
			asked := make(chan struct{}, 100)
			truth := c.Node("ca-b")
			c.Impersonate("ca-a", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				path, isTile := strings.CutPrefix(r.URL.Path, "/peer/1/tile")
				switch {
				case r.URL.Path == "/peer/1/checkpoint":
					head, err := truth.Head(r.Context())
					if err == nil {
						_, _ = w.Write(append(bytes.Clone(head.Note), nobody...))
					}
				case isTile:
					tile, err := tlog.ParseTilePath("tile" + path)
					if err != nil {
						t.Error(err)
						return
					}
					data, err := truth.Tile(r.Context(), tile)
					if err != nil {
						t.Error(err)
						return
					}
					entries, err := tlog.SplitBundle(data)
					if err != nil {
						t.Error(err)
						return
					}
					var out []byte
					for _, e := range lie(entries) {
						out, _ = tlog.AppendBundleEntry(out, e)
					}
					_, _ = w.Write(out)
					asked <- struct{}{}
				default:
					http.NotFound(w, r)
				}
			}))
			c.Start("ca-d")
			if len(asked) == 0 {
				t.Fatal("the dishonest peer received no request")
			}
			if what != strangers { // a new block would replace the checkpoint under test
				c.publish("ca-d", 1)
			}
			c.Check(c.ctx, c.oracle)
		})
	}
}

// TestConflictingCosignatureIsStored checks that a cosignature on a different tree is stored as evidence, and does not
// stop the cluster.
func TestConflictingCosignatureIsStored(t *testing.T) {
	c := newCluster(t, 4, 0)
	c.publish("ca-a", 1)
	c.WaitForSameHeight(c.ctx)
	c.Stop("ca-d")
	head, err := c.Node("ca-a").Head(c.ctx)
	if err != nil {
		t.Fatal(err)
	}
	other := tlog.Checkpoint{Origin: head.Origin, Size: head.Size, Root: ledger.Sum([]byte("another tree"))}
	sig := tlog.Cosign(other, c.C.Set.CosignerName("ca-d"), uint64(c.Now().Unix()), c.C.Key("ca-d/cosigning"))
	note := tlog.FormatNote(other, []tlog.Signature{sig})
	message := node.MakeBundle([][]byte{note}, nil, nil, nil, nil)
	liar := c.As("ca-d")
	post := func(to string, body []byte, want int) {
		t.Helper()
		resp, err := liar.Post("http://"+to+"/peer/1/cosignatures", "application/octet-stream", bytes.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("%s responded with %s", to, resp.Status)
		}
	}
	post("ca-a", message, http.StatusOK)
	file := fmt.Sprintf("ca-d-%08x-%d", sig.ID, head.Size)
	kept, err := os.ReadFile(filepath.Join(c.Dir("ca-a"), layout.Evidence, file))
	if err != nil || !bytes.Equal(kept, note) {
		t.Errorf("the evidence file contains %q, %v", kept, err)
	}
	// The member rejects a cosignature in another member's name, a wrong version and a malformed message.
	foreign := tlog.Cosign(other, c.C.Set.CosignerName("ca-c"), 1, c.C.Key("ca-c/cosigning"))
	note = tlog.FormatNote(other, []tlog.Signature{foreign})
	post("ca-a", node.MakeBundle([][]byte{note}, nil, nil, nil, nil), http.StatusBadRequest)
	post("ca-a", ledger.Encode([]any{2, []any{}, []any{}, []any{}, []any{}, nil}), http.StatusBadRequest)
	post("ca-a", []byte("x"), http.StatusBadRequest)
	c.publish("ca-a", 1)
	c.publish("ca-b", 1)
	c.Check(c.ctx, c.oracle)
}
