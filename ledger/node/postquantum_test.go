package node_test

import (
	"bytes"
	"crypto"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// postQuantumClient returns a client of one running node that has the post-quantum policy of the first members.
func (c *cluster) postQuantumClient(name string) *client.Client {
	c.t.Helper()
	n := c.Node(name)
	srv := httptest.NewServer(api.New(api.Config{
		Channel: "main", Reader: n, Submit: n, Epochs: n, Settler: n, PostQuantum: n, Changed: n.Changed,
		Logger: slog.New(slog.DiscardHandler),
	}))
	c.t.Cleanup(srv.Close)
	out, err := client.New(client.Config{
		Nodes: []string{srv.URL}, Policy: c.C.Set.PolicyOfKind(true, 0, 0), Now: c.Now,
	})
	if err != nil {
		c.t.Fatal(err)
	}
	return out
}

// eventually repeats check until it returns nil.
func (c *cluster) eventually(what string, check func() error) {
	c.t.Helper()
	for err := check(); err != nil; err = check() {
		select {
		case <-time.After(20 * time.Millisecond):
		case <-c.ctx.Done():
			c.t.Fatalf("%s: %v", what, err)
		}
	}
}

// provePostQuantum checks that a node has post-quantum receipts and status proofs for all that was published. It
// returns the client's trust afterwards.
func (c *cluster) provePostQuantum(name string) *verify.Trust {
	c.t.Helper()
	cl := c.postQuantumClient(name)
	for _, a := range c.oracle.Acked {
		index := a.Result.Verdicts[0].LogIndex
		c.eventually("the post-quantum proofs of "+name, func() error {
			if _, err := cl.Receipts(c.ctx, []uint64{index}, a.DERs[:1]); err != nil {
				return err
			}
			s, err := cl.VerifiedStatus(c.ctx, index)
			if err != nil {
				return err
			}
			return s.Fresh(c.Now(), 2*time.Minute)
		})
	}
	return cl.Trust()
}

// awaitMissing waits until a node reports that exactly these members gave no ML-DSA cosignature.
func (c *cluster) awaitMissing(name string, lags bool, members ...string) {
	c.t.Helper()
	c.eventually("the health of "+name, func() error {
		h, err := c.Node(name).Health(c.ctx)
		if err == nil && (!slices.Equal(h.PostQuantum.Missing, members) || h.PostQuantum.Lag > 0 != lags) {
			return reason.New(reason.Internal, "%+v", h.PostQuantum)
		}
		return err
	})
}

// TestPostQuantumDishonestMember checks that a member can neither get a false checkpoint cosigned, nor spoil a proof
// with junk.
func TestPostQuantumDishonestMember(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newGovernedCluster(t, 31)
	c.Impersonate("ca-d", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		raw, _ := io.ReadAll(r.Body)
		cp, _, err := tlog.ParseNote(raw)
		if err != nil {
			http.NotFound(w, r)
			return
		}
		var junk []tlog.Signature
		for _, x := range c.C.Set.PolicyOfKind(true, 0, 0).Witnesses {
			junk = append(junk, tlog.Signature{Name: x.Key.Name, ID: x.Key.ID(), Bytes: bytes.Repeat([]byte{1}, 2428)})
		}
		_, _ = w.Write(tlog.FormatNote(cp, junk))
	}))
	c.Start("ca-a", "ca-b", "ca-c")
	c.publish("ca-a", 1)
	old, err := c.Node("ca-a").Head(c.ctx)
	if err != nil {
		t.Fatal(err)
	}
	c.publish("ca-a", 1)
	c.provePostQuantum("ca-a")
	c.awaitMissing("ca-a", false, "ca-d")

	// These notes have a classical quorum, as if the Ed25519 keys were broken.
	mallory := c.As("ca-d")
	ask := func(cp tlog.Checkpoint, at time.Time) (status int, note []byte) {
		c.eventually("asking ca-a", func() error {
			resp, err := mallory.Post("http://ca-a/peer/1/mldsa", "",
				bytes.NewReader(c.C.Cosign(cp, uint64(at.Unix()))))
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if status = resp.StatusCode; status == http.StatusServiceUnavailable {
				return ledger.ErrBusy
			}
			note, err = io.ReadAll(resp.Body)
			return err
		})
		return status, note
	}
	cp := tlog.Checkpoint{Origin: old.Origin, Size: old.Size, Root: ledger.Hash{1}}
	if status, _ := ask(cp, c.Now()); status == http.StatusOK {
		t.Error("ca-a cosigned a tree that is not its own")
	}
	cp.Root = old.Root
	key := c.C.Set.PolicyOfKind(true, 0, 0).Witnesses[0].Key
	superseded := c.Now()
	for _, name := range c.Names() {
		c.SetClock(name, 90*time.Second)
	}
	c.publish("ca-a", 1)
	for _, attested := range []time.Time{ledgertest.Start.Add(-time.Hour), c.Now().Add(time.Hour)} {
		_, note := ask(cp, attested)
		_, sigs, err := tlog.ParseNote(note)
		if err != nil {
			t.Fatalf("ca-a refused an earlier tree: %s", note)
		}
		at, ok := tlog.VerifyCosignature(cp, key, sigs[0])
		if !ok || int64(at) > min(attested.Unix(), superseded.Add(time.Minute).Unix()) {
			t.Errorf("the cosignature on a tree attested at %v has the time %d, and is valid: %v", attested, at, ok)
		}
	}
}

// TestPostQuantumWithheld checks that the ledger works while two members withhold their ML-DSA cosignatures, that nodes
// report it, and that a change of members from that time is proved once one of them returns.
func TestPostQuantumWithheld(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	c := newGovernedCluster(t, 32)
	withheld := []string{"ca-c", "ca-d"}
	c.Configure = func(name string, cfg *node.Config) {
		if slices.Contains(withheld, name) {
			cfg.MLDSAKeys = nil
		}
	}
	c.Start(c.Names()...)
	c.publish("ca-a", 1)
	c.awaitMissing("ca-a", true, withheld...)
	if _, _, err := c.postQuantumClient("ca-a").Checkpoint(c.ctx); reasonOf(err) != reason.PostQuantumBehind {
		t.Errorf("a checkpoint without an ML-DSA quorum: %v", err)
	}
	c.changeMembers("ca-a", c.C.Rotates("ca-b", 2, ledger.KeyMLDSA))
	if _, err := c.Node("ca-a").Handover(c.ctx, 2); reasonOf(err) != reason.HandoverUnproved {
		t.Errorf("a handover without an ML-DSA quorum: %v", err)
	}
	if h, err := c.Node("ca-a").Health(c.ctx); err != nil || h.PostQuantum.Unproved != 1 {
		t.Errorf("the health is %+v, %v; want one unproved change", h.PostQuantum, err)
	}
	c.Stop("ca-c")
	withheld = withheld[1:]
	c.Start("ca-c")
	c.provePostQuantum("ca-a")
	c.eventually("following the change", func() error { return c.postQuantumClient("ca-a").Members().Follow(c.ctx) })
	c.awaitMissing("ca-a", false, "ca-d")
}

// TestPostQuantumMembersChange replaces the ML-DSA keys of a quorum and removes a member. The first policy follows that
// at a node that was down, and at one that has lost its files after the old keys were destroyed.
func TestPostQuantumMembersChange(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	c := newGovernedCluster(t, 33, "ca-e")
	c.Start("ca-a", "ca-b", "ca-c", "ca-d")
	c.publish("ca-a", 1)
	c.WaitForSameHeight(c.ctx)
	c.Stop("ca-d")
	for _, name := range []string{"ca-a", "ca-b", "ca-c"} {
		c.changeMembers("ca-a", c.C.Rotates(name, 2, ledger.KeyMLDSA))
	}
	c.publish("ca-a", 1)
	c.Start("ca-d")
	if n := c.provePostQuantum("ca-d").Members().Number; n != 4 {
		t.Errorf("the client follows member set %d, want 4", n)
	}
	c.changeMembers("ca-b", c.C.Joins("ca-e"))
	c.Start("ca-e")
	c.changeMembers("ca-b", ledgertest.Leaves("ca-d"))
	c.publish("ca-b", 1)
	for _, name := range []string{"ca-a", "ca-b", "ca-e"} {
		c.eventually("following all changes", func() error { return c.postQuantumClient(name).Members().Follow(c.ctx) })
	}
	c.Stop("ca-d")

	c.Configure = func(name string, cfg *node.Config) {
		cfg.MLDSAKeys = []crypto.Signer{c.C.MLDSAKey(name + "/mldsa-2")}
	}
	c.Stop("ca-c")
	c.Wipe("ca-c")
	c.Start("ca-c")
	c.Stop("ca-b")
	if err := os.WriteFile(filepath.Join(c.Dir("ca-b"), layout.HandoverOf(2)), []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	c.Start("ca-b")
	for _, name := range []string{"ca-b", "ca-c"} {
		if n := c.provePostQuantum(name).Members().Number; n != 6 {
			t.Errorf("the client of %s follows member set %d, want 6", name, n)
		}
	}
}

// TestPostQuantumNewLog checks that post-quantum proofs move to the next log after a seal, and stay fresh while idle.
func TestPostQuantumNewLog(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	c := newGovernedCluster(t, 34)
	c.oracle.Trust = anyLog{c.C.Set}
	c.Configure = func(_ string, cfg *node.Config) { cfg.Resign = time.Second }
	c.Start(c.Names()...)
	c.publish("ca-a", 1)
	c.WaitForSameHeight(c.ctx)
	for _, name := range c.Names() {
		c.Stop(name)
	}
	for _, name := range c.Names() {
		c.storeSeal(name)
	}
	c.Start(c.Names()...)
	cl, after := c.postQuantumClient("ca-b"), c.Now().Add(3*time.Second)
	c.eventually("a renewed checkpoint of the next log", func() error {
		_, v, err := cl.Checkpoint(c.ctx)
		if err == nil && (v.Log() == 0 || int64(v.Time) < after.Unix()) {
			return reason.New(reason.Stale, "log %d at %d", v.Log(), v.Time)
		}
		return err
	})
	c.changeMembers("ca-a", c.C.Rotates("ca-b", 2, ledger.KeyMLDSA))
	c.publish("ca-a", 1)
	c.provePostQuantum("ca-b")
	c.eventually("following the change", func() error { return cl.Members().Follow(c.ctx) })
}

func reasonOf(err error) reason.Code {
	code, _ := reason.CodeOf(err)
	return code
}
