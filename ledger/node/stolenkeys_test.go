package node_test

import (
	"bytes"
	"context"
	"crypto"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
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
	// A time from next year would hide from the other members' monitors that ca-d has stopped.
	c.checkCosignedBefore("ca-b", "ca-d", nextYear)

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
	c.checkCosignedBefore("ca-b", "ca-d", nextYear)
}

// checkCosignedBefore checks that the health report of member at dates the named member's last cosignature before a
// time in Unix seconds.
func (c *cluster) checkCosignedBefore(at, name string, limit uint64) {
	c.t.Helper()
	health := testkit.Must(c.Node(at).Health(c.ctx))
	if last := health.Cosigned[name]; last.Unix() >= int64(limit) {
		c.t.Errorf("%s reports that %s has last cosigned at %v", at, name, last)
	}
}

// cosignHead returns the newest checkpoint of ca-a, and a member's cosignature on it by one of its keys.
func (c *cluster) cosignHead(member, key string, at time.Time) (tlog.Checkpoint, tlog.Signature) {
	head := testkit.Must(c.Node("ca-a").Head(c.ctx))
	cp := tlog.Checkpoint{Origin: head.Origin, Size: head.Size, Root: head.Root}
	return cp, tlog.Cosign(cp, c.C.Set.CosignerName(member), uint64(at.Unix()), c.C.Key(member+"/"+key))
}

// startThreeMembers returns a running ledger in which every block needs the vote of every member.
func startThreeMembers(t *testing.T) *cluster {
	c := &cluster{Cluster: nodetest.NewGovernedCluster(t, 43, 3), t: t, ctx: testContext(t)}
	c.oracle = &nodetest.Oracle{C: c.C}
	c.Start(c.Names()...)
	return c
}

// An earlyRestore is one history in which ca-d is restored while a thief still has its cosigning key. The node then
// takes the thief's cosignature for its own.
type earlyRestore struct {
	forged    string // what is false in that cosignature: "time", "size" or "log"
	published bool   // A block becomes final between the restore and the rotation.
	stopped   bool   // The node of ca-d does not run during the rotation.
}

// TestRestoreBeforeRotation checks that the rotation alone frees a member from the thief's cosignature. The member
// must cosign again with the right time, and without another restore.
func TestRestoreBeforeRotation(t *testing.T) {
	sample := map[earlyRestore]bool{
		{forged: "time", published: true}: true,
		{forged: "size"}:                  true,
	}
	for _, forged := range []string{"time", "size", "log"} {
		for bits := range 1 << 2 {
			h := earlyRestore{forged: forged, published: bits&1 != 0, stopped: bits&2 != 0}
			t.Run(fmt.Sprintf("%+v", h), func(t *testing.T) {
				if !sample[h] {
					testtier.Soak(t)
				}
				t.Parallel()
				h.run(startGovernedCluster(t, 44))
			})
		}
	}
}

func (h earlyRestore) run(c *cluster) {
	c.publish("ca-a", 1)
	c.WaitForSameHeight(c.ctx)
	c.Stop("ca-d")
	head := testkit.Must(c.Node("ca-a").Head(c.ctx))
	forged := tlog.Checkpoint{Origin: head.Origin, Size: head.Size, Root: head.Root}
	switch h.forged {
	case "size":
		forged.Size = 1 << 40
	case "log":
		forged.Origin = c.C.Set.Origin(3)
		forged.Size = 1 << 40
	}
	nextYear := uint64(c.Now().AddDate(1, 0, 0).Unix())
	signature := tlog.Cosign(forged, c.C.Set.CosignerName("ca-d"), nextYear, c.C.Key("ca-d/cosigning"))

	// One peer's report is enough. It comes from an accomplice, because an honest peer ignores a later log.
	c.Wipe("ca-d")
	c.Configure = func(_ string, cfg *node.Config) {
		cfg.WrapExchange = reportsCosignature("ca-a", tlog.FormatNote(forged, []tlog.Signature{signature}))
	}
	c.Start("ca-d")
	if h.published {
		c.publish("ca-a", 1)
		c.WaitForSameHeight(c.ctx)
	}
	if h.stopped {
		c.Stop("ca-d")
	}
	c.changeMembers("ca-b", c.C.Rotates("ca-d", 2, ledger.KeyLog, ledger.KeyCosigning, ledger.KeyBlock, ledger.KeyTLS))
	c.WaitForSameHeight(c.ctx)
	if h.stopped {
		c.Start("ca-d")
	}
	c.publish("ca-a", 1)
	c.awaitCosignature("ca-a", "ca-d")
	c.checkCosignedBefore("ca-a", "ca-d", nextYear)
}

// TestRestoreOntoThiefsRoot checks the one history in which an early restore must be repeated. The thief has cosigned
// another root at a size that the log has, so the restored node takes itself for diverged.
func TestRestoreOntoThiefsRoot(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := startGovernedCluster(t, 48)
	c.publish("ca-a", 1)
	c.WaitForSameHeight(c.ctx)
	c.Stop("ca-d")
	head := testkit.Must(c.Node("ca-a").Head(c.ctx))
	forged := tlog.Checkpoint{Origin: head.Origin, Size: head.Size, Root: ledger.Sum([]byte("the thief's tree"))}
	nextYear := uint64(c.Now().AddDate(1, 0, 0).Unix())
	signature := tlog.Cosign(forged, c.C.Set.CosignerName("ca-d"), nextYear, c.C.Key("ca-d/cosigning"))
	for _, name := range c.Running() {
		testkit.Check(t, c.Node(name).DeliverCosignature(c.ctx, forged, signature))
	}
	c.Wipe("ca-d")
	err := c.Refused(c.ctx, "ca-d")
	if code, _ := reason.CodeOf(err); code != reason.Diverged {
		t.Fatalf("the restored node reports %v, want that it has diverged", err)
	}

	c.changeMembers("ca-b", c.C.Rotates("ca-d", 2, ledger.KeyLog, ledger.KeyCosigning, ledger.KeyBlock, ledger.KeyTLS))
	c.WaitForSameHeight(c.ctx)
	c.Wipe("ca-d")
	c.Start("ca-d")
	c.publish("ca-a", 1)
	c.awaitCosignature("ca-a", "ca-d")
	c.checkCosignedBefore("ca-a", "ca-d", nextYear)
}

// TestThiefOfSecondKey checks that a wiped member, which knows only the first member set, is not bound by a key that it
// has both got and lost since.
func TestThiefOfSecondKey(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := startGovernedCluster(t, 45)
	c.Stop("ca-d")
	c.changeMembers("ca-b", c.C.Rotates("ca-d", 2, ledger.KeyCosigning))
	c.changeMembers("ca-b", c.C.Rotates("ca-d", 3, ledger.KeyCosigning))
	c.WaitForSameHeight(c.ctx)
	nextYear := c.Now().AddDate(1, 0, 0)
	cp, signature := c.cosignHead("ca-d", "cosigning-2", nextYear)
	c.Wipe("ca-d")
	c.Configure = func(_ string, cfg *node.Config) {
		cfg.MoreKeys = func() []crypto.Signer {
			return []crypto.Signer{c.C.Key("ca-d/cosigning-2"), c.C.Key("ca-d/cosigning-3")}
		}
		cfg.WrapExchange = reportsCosignature("ca-a", tlog.FormatNote(cp, []tlog.Signature{signature}))
	}
	c.Start("ca-d")
	c.publish("ca-a", 1)
	c.awaitCosignature("ca-a", "ca-d")
	c.checkCosignedBefore("ca-a", "ca-d", uint64(nextYear.Unix()))
}

// TestWipeDuringHandover checks that a wiped member starts although a peer reports a cosignature by a key that is in no
// member set yet. That happens if the handover was final only at the member itself, and the peers need it to finish.
func TestWipeDuringHandover(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := startThreeMembers(t)
	c.publish("ca-a", 1)
	c.WaitForSameHeight(c.ctx)
	c.Stop("ca-c")
	cp, signature := c.cosignHead("ca-c", "cosigning-2", c.Now())
	c.Wipe("ca-c")
	c.Configure = func(_ string, cfg *node.Config) {
		cfg.WrapExchange = reportsCosignature("ca-a", tlog.FormatNote(cp, []tlog.Signature{signature}))
	}
	c.Start("ca-c")
	c.publish("ca-a", 1)
}

// TestThiefOfBlockKey checks that the votes of a replaced block key neither contest a height nor make its member
// abstain after a wipe. The thief votes twice at a height that the log has not reached.
func TestThiefOfBlockKey(t *testing.T) {
	testtier.Slow(t)
	for _, when := range []string{"before the rotation", "after the rotation"} {
		t.Run(when, func(t *testing.T) {
			t.Parallel()
			c := startThreeMembers(t)
			c.publish("ca-a", 1)
			if when == "before the rotation" {
				c.voteTwice("ca-c", c.height("ca-a")+60)
			}
			c.changeMembers("ca-b", c.C.Rotates("ca-c", 2, ledger.KeyBlock))
			c.WaitForSameHeight(c.ctx)
			if when == "after the rotation" {
				c.voteTwice("ca-c", c.height("ca-a")+60)
			}
			if health := testkit.Must(c.Node("ca-a").Health(c.ctx)); health.Recovery.Contested {
				t.Fatal("the thief's votes contest a height")
			}
			c.Stop("ca-c")
			c.Wipe("ca-c")
			c.Start("ca-c")
			c.publish("ca-a", 1)
		})
	}
}

// voteTwice sends ca-a two votes for different headers, by the first block key of a member.
func (c *cluster) voteTwice(name string, height uint64) {
	c.t.Helper()
	key := c.C.Key(name + "/block")
	id := ledger.Sum(c.C.SPKI(name + "/block"))
	var votes [][]byte
	for view := range uint64(2) {
		header := &ledger.Header{Version: ledger.HeaderVersion, Channel: c.C.Channel, Height: height, View: view + 1,
			Previous: ledger.Hash{1}, Payload: ledger.Hash{2}, Time: ledger.MillisOf(c.Now()), Proposer: id}
		signed := testkit.Must(header.Sign(key))
		vote := &ledger.LogVote{Version: 1, Channel: c.C.Channel, Height: height, Header: signed.Hash(), Key: id}
		message := ledger.VoteMessage{Vote: testkit.Must(vote.Sign(key)), Header: &signed}
		votes = append(votes, message.Encode())
	}
	// The member's own senders may have its slots for a moment, so the thief tries again.
	for c.Node(name).Post(c.ctx, "ca-a", "/peer/1/cosignatures", node.MakeBundle(nil, votes, nil, nil, nil)) != nil {
		testkit.Check(c.t, c.ctx.Err())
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
	empty := node.MakeBundle(nil, nil, nil, nil, nil)
	thief := c.As("ca-d")
	thief.Timeout = 0
	statuses := make(chan int, 2) // 0 for a request that has failed
	var bodies []*io.PipeWriter
	for len(bodies) < 2 {
		// The peer asks for the body once the request has a slot. The thief then keeps it waiting.
		hasSlot := make(chan struct{})
		ctx := httptrace.WithClientTrace(c.ctx, &httptrace.ClientTrace{Got100Continue: func() { close(hasSlot) }})
		reader, body := io.Pipe()
		defer body.Close()
		request := testkit.Must(http.NewRequestWithContext(ctx, http.MethodPost, "http://ca-a"+path, reader))
		request.Header.Set("Expect", "100-continue")
		go func() {
			response, err := thief.Do(request)
			if err != nil {
				statuses <- 0
				return
			}
			_ = response.Body.Close()
			statuses <- response.StatusCode
		}()
		select {
		case <-hasSlot:
			bodies = append(bodies, body)
		case <-statuses: // The member was still using a connection with that key.
			testkit.Check(t, c.ctx.Err())
		}
	}

	// The member may still have connections with its previous key, so the test tries again.
	for c.Node("ca-d").Post(c.ctx, "ca-a", path, empty) != nil {
		testkit.Check(t, c.ctx.Err())
	}

	// The peer ends a silent request after a while. A request that still succeeds has had its slot all along.
	for _, body := range bodies {
		_, _ = body.Write(empty) // The status reports a failure.
		_ = body.Close()
		if status := <-statuses; status != http.StatusOK {
			t.Errorf("ca-d could not send until a request of the thief had ended with status %d", status)
		}
	}
}

// TestThiefOfTLSKeyDoesNotSpeakForMember checks that the peers attribute nothing to a member that comes with its
// previous TLS key. That key also gets no block after the one that has replaced it.
func TestThiefOfTLSKeyDoesNotSpeakForMember(t *testing.T) {
	t.Parallel()
	c := startGovernedCluster(t, 46)
	c.Stop("ca-d")
	c.changeMembers("ca-b", c.C.Rotates("ca-d", 2, ledger.KeyTLS))
	c.WaitForSameHeight(c.ctx)
	thief := c.As("ca-d")
	send := func(method, path string, body []byte) (status int) {
		request := testkit.Must(http.NewRequestWithContext(c.ctx, method, "http://ca-a"+path, bytes.NewReader(body)))
		request.Header.Set("Quorate-Build", "thief")
		request.Header.Set("Quorate-Protocol-Version", "1")
		response := testkit.Must(thief.Do(request))
		testkit.Check(t, response.Body.Close())
		return response.StatusCode
	}

	// A member that has missed the change has only that key, and may need the peer's cosignature and the handover.
	seen := c.Node("ca-a").LastSeen("ca-d")
	var log uint64
	status := send(http.MethodPost, "/peer/1/cosignatures", node.MakeBundle(nil, nil, nil, nil, &log))
	if status != http.StatusOK {
		t.Errorf("a bundle with the previous key gets status %d", status)
	}
	if status := send(http.MethodGet, "/peer/1/checkpoint", nil); status != http.StatusOK {
		t.Errorf("the previous key gets status %d for the handover", status)
	}
	health := testkit.Must(c.Node("ca-a").Health(c.ctx))
	if _, wants := health.Recovery.Wants["ca-d"]; wants {
		t.Error("the thief has asked for a seal in the name of ca-d")
	}
	if health.Builds["ca-d"].Name == "thief" {
		t.Error("the thief has set the build of ca-d")
	}
	if !c.Node("ca-a").LastSeen("ca-d").Equal(seen) {
		t.Error("the thief makes ca-d count towards a reachable quorum")
	}

	// The handover is final, so each block that is not final comes after it.
	block := fmt.Sprintf("block/%x", ledger.Hash{})
	if status := send(http.MethodGet, "/peer/1/"+block, nil); status != http.StatusForbidden {
		t.Errorf("the previous key gets status %d for a block that is not final", status)
	}

	// A node stores a block a moment before it updates its roster. The thief asks for the block's entry in that moment.
	next := fmt.Sprintf("http://ca-a/peer/1/tile/entries/000.p/%d", testkit.Must(c.Node("ca-a").Head(c.ctx)).Size+1)
	beforeUpdate := c.Node("ca-a").SaveRoster()
	c.publish("ca-a", 1)
	testkit.Check(t, beforeUpdate(c.ctx, func() {
		ctx, cancel := context.WithTimeout(c.ctx, time.Second) // The node may wait for the update.
		defer cancel()
		response, err := thief.Do(testkit.Must(http.NewRequestWithContext(ctx, http.MethodGet, next, nil)))
		if err != nil {
			return
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusForbidden {
			t.Errorf("the previous key gets status %d for the first entry after the handover", response.StatusCode)
		}
	}))
	for _, path := range []string{"checkpoint", "tile/entries/000.p/1", block} {
		if status := send(http.MethodGet, "/peer/1/"+path, nil); status != http.StatusForbidden {
			t.Errorf("the previous key gets status %d for %s after a later block", status, path)
		}
	}

	// The member itself still learns of the change with that key.
	c.Start("ca-d")
	c.publish("ca-a", 1)
	c.awaitCosignature("ca-a", "ca-d")
}

// TestMissedRotations checks that ca-d cosigns again by itself, if its node was stopped or the network had failed
// while keys were replaced. The peers may then refuse its TLS key, and it may know none of theirs.
func TestMissedRotations(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	sample := map[string]string{"cut off": "own keys and a block", "stopped": "own keys, then another's"}
	all := []uint64{ledger.KeyTLS, ledger.KeyCosigning, ledger.KeyBlock, ledger.KeyLog}
	for name, tt := range map[string]struct {
		members  []string // They replace their keys in this order.
		purposes []uint64
		later    int // This many blocks follow.
	}{
		"own TLS key":                  {[]string{"ca-d"}, all[:1], 0},
		"own TLS key and a block":      {[]string{"ca-d"}, all[:1], 1},
		"own keys":                     {[]string{"ca-d"}, all, 0},
		"own keys and a block":         {[]string{"ca-d"}, all, 1},
		"own keys and many blocks":     {[]string{"ca-d"}, all, 3 * ledger.MaxPending},
		"own keys, then another's":     {[]string{"ca-d", "ca-a"}, all, 1},
		"another's keys, then own":     {[]string{"ca-a", "ca-d"}, all, 1},
		"the keys of two others":       {[]string{"ca-a", "ca-b"}, all, 1},
		"the keys of all others":       {[]string{"ca-a", "ca-b", "ca-c"}, all, 1},
		"the cosigning keys of others": {[]string{"ca-a", "ca-b", "ca-c"}, all[1:2], 1},
	} {
		for _, away := range []string{"cut off", "unreachable", "stopped"} {
			if !testtier.Long() && sample[away] != name {
				continue
			}
			t.Run(away+"/"+name, func(t *testing.T) {
				t.Parallel()
				c := newGovernedCluster(t, 48)
				ctx, cancel := context.WithTimeout(t.Context(), nodetest.Stretch(150*time.Second))
				defer cancel()
				c.ctx = ctx
				blockOutgoing := c.Uplink("ca-d")
				c.Start(c.Names()...)
				c.publish("ca-d", 1)
				c.awaitCosignature("ca-a", "ca-d") // A node that is still starting looks for member sets anyway.

				c.BlockIncoming("ca-d", true)
				blockOutgoing(away == "cut off") // Otherwise, connections from before the rotations stay open.
				if away == "stopped" {
					c.Stop("ca-d")
				}
				for _, member := range tt.members {
					c.changeMembers("ca-b", c.C.Rotates(member, 2, tt.purposes...))
				}
				for range tt.later {
					c.publish("ca-a", 1)
				}
				c.BlockIncoming("ca-d", false)
				blockOutgoing(false)
				if away == "stopped" {
					c.Start("ca-d")
				}

				c.WaitForSameHeight(c.ctx)
				c.Stop("ca-c") // The quorum now needs ca-d.
				c.publish("ca-d", 1)
			})
		}
	}
}

// TestThiefFillsNoRoomForEvidence checks that a node stores the proof against a member's new key, although it has no
// more room for proofs against the previous one. Only a stored proof reaches the other members and outlasts a restart.
func TestThiefFillsNoRoomForEvidence(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := startGovernedCluster(t, 47)
	c.changeMembers("ca-b", c.C.Rotates("ca-d", 2, ledger.KeyBlock))
	c.WaitForSameHeight(c.ctx)
	prove := func(key string, height uint64) {
		var headers [2][]byte
		for i := range headers {
			header := &ledger.Header{Version: ledger.HeaderVersion, Channel: c.C.Channel, Height: height, View: 1,
				Previous: ledger.Hash{1}, Payload: ledger.Hash{byte(i + 1)}, Time: ledger.MillisOf(c.Now()),
				Proposer: ledger.Sum(c.C.SPKI(key))}
			headers[i] = ledger.Encode(testkit.Must(header.Sign(c.C.Key(key))))
		}
		proof := ledger.Contradict(ledger.TwoHeaders, headers[0], headers[1])
		testkit.Check(t, c.Node("ca-a").KeepContradiction(c.ctx, proof))
	}
	for height := range uint64(257) {
		prove("ca-d/block", height+1)
	}
	prove("ca-d/block-2", 1)
	files := testkit.Must(filepath.Glob(filepath.Join(c.Dir("ca-a"), layout.Evidence, "two-headers-4-*")))
	if len(files) != 256+1 {
		t.Errorf("ca-a has %d proofs, want 256 against the previous key and one against the new key", len(files))
	}
}
