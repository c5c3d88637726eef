package commit_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// startOne returns a simulation of four members in which only ca-a runs. It has cosigned genesis, and receives only
// what the test feeds it.
func startOne(t *testing.T) (*recoverySim, *recoveryMember) {
	t.Helper()
	return startOneOf(t, 4)
}

func startOneOf(t *testing.T, members int) (*recoverySim, *recoveryMember) {
	t.Helper()
	g, err := fixtures[members]()
	if err != nil {
		t.Fatal(err)
	}
	w := newRecoverySim(g, rand.New(rand.NewPCG(1, 3)), stats{})
	a := w.members[0]
	a.want.None = true
	a.restart()
	a.drain(t)
	return w, a
}

// drain performs all pending outputs, and returns them.
func (c *recoveryMember) drain(t *testing.T) (out []commit.Output) {
	t.Helper()
	for c.busy() {
		if len(c.outputs) > 0 {
			out = append(out, c.outputs[0])
			c.perform(noCrash)
		} else {
			c.deliverFeedback()
		}
	}
	if c.t.oracle.err != nil {
		t.Fatal(c.t.oracle.err)
	}
	return out
}

func (c *recoveryMember) feed(t *testing.T, in commit.Input) []commit.Output {
	t.Helper()
	c.step(in)
	return c.drain(t)
}

// voteOf returns a member's vote for a block.
func (t *recoverySim) voteOf(member int, b *ledger.Block) commit.Input {
	v := &ledger.LogVote{
		Version: 1, Channel: t.c.Channel, Log: b.Header.Log, Height: b.Header.Height, Header: b.Hash,
		Key: t.keys[member][0],
	}
	return commit.Vote{
		Message: &ledger.VoteMessage{
			Vote: ledger.SignVote(v, t.c.Key(name(member)+"/block")), Header: &b.Signed, Decoded: v,
		},
	}
}

// first returns the first output of type T, and the number of such outputs.
func first[T commit.Output](out []commit.Output) (one T, n int) {
	for _, o := range out {
		if x, ok := o.(T); ok {
			if n == 0 {
				one = x
			}
			n++
		}
	}
	return one, n
}

func votesIn(out []commit.Output) (votes []*ledger.LogVote, cosigned []uint64, seal *ledger.Seal) {
	for _, o := range out {
		if s, ok := o.(commit.Sign); ok {
			votes = append(votes, s.Votes...)
			if s.Statement.Size > 0 {
				cosigned = append(cosigned, s.Statement.Height)
			}
			if s.Seal != nil {
				seal = s.Seal
			}
		}
	}
	return votes, cosigned, seal
}

// TestCosignsWhatAQuorumVotedFor checks that a member votes for a block when it arrives, and executes and cosigns it
// once a quorum has voted.
func TestCosignsWhatAQuorumVotedFor(t *testing.T) {
	w, a := startOne(t)
	b := w.newBlock(a, nil, a.m.Head().Channel(), 1)
	w.now = b.Header.Time
	votes, cosigned, _ := votesIn(a.feed(t, commit.Deliver{Block: b, Index: 1}))
	if len(votes) != 1 || votes[0].Header != b.Hash || len(cosigned) > 0 {
		t.Fatalf("delivered: votes %v, cosigned %v", votes, cosigned)
	}
	for i, want := range map[int]int{1: 0} {
		if _, cosigned, _ := votesIn(a.feed(t, w.voteOf(i, b))); len(cosigned) != want {
			t.Fatalf("after two of three votes, the member cosigned %v", cosigned)
		}
	}
	a.feed(t, w.voteOf(1, b)) // a repeated vote
	if _, cosigned, _ = votesIn(a.drain(t)); len(cosigned) > 0 {
		t.Fatal("a repeated vote was counted")
	}
	if len(a.m.Executed()) > 0 || !a.m.Ordered() {
		t.Fatal("the block was executed after two of three votes")
	}
	out := a.feed(t, w.voteOf(2, b))
	if _, cosigned, _ = votesIn(out); len(cosigned) != 1 || cosigned[0] != 1 {
		t.Fatalf("after three votes, the member cosigned %v", cosigned)
	}
	s, _ := first[commit.Sign](out)
	if s.Promises == nil || s.Promises.Certificate == nil || s.Promises.Certificate.Header != b.Hash {
		t.Error("the signer memory lacks the certificate")
	}
	if len(a.m.Executed()) != 1 || a.m.Ordered() {
		t.Error("the block was not executed after three votes")
	}
}

// TestExecutesWhatOthersHaveCosigned checks that a lagging member executes a block once more than f members have
// cosigned a larger tree, because they no longer send their votes. It cosigns the block only with a certificate.
func TestExecutesWhatOthersHaveCosigned(t *testing.T) {
	w, a := startOne(t)
	b := w.newBlock(a, nil, a.m.Head().Channel(), 1)
	w.now = b.Header.Time
	a.feed(t, commit.Deliver{Block: b, Index: 1})
	cp := tlog.Checkpoint{Origin: w.c.Set.Origin(0), Size: a.m.Head().Size() + 100, Root: ledger.Hash{1}}
	for _, i := range []int{1, 2} {
		if len(a.m.Executed()) > 0 {
			t.Fatalf("the block was executed after %d members cosigned a larger tree", i-1)
		}
		out := a.feed(t, commit.Cosigned{
			Checkpoint: cp,
			Signature:  tlog.Cosign(cp, w.names[i], uint64(w.now/1000), w.c.Key(name(i)+"/cosigning")),
		})
		if _, cosigned, _ := votesIn(out); len(cosigned) > 0 {
			t.Fatal("the member cosigned without a certificate")
		}
	}
	if len(a.m.Executed()) != 1 {
		t.Error("the block was not executed after two of four members cosigned a larger tree")
	}
}

// TestNoVoteForUnknownProposer checks that a block gets no vote unless an active member has signed it. The orderer may
// have stored it without knowing the members at its height.
func TestNoVoteForUnknownProposer(t *testing.T) {
	w, a := startOne(t)
	b := w.newBlock(a, nil, a.m.Head().Channel(), 1)
	w.now = b.Header.Time
	b.Signed.Signature = slices.Clone(b.Signed.Signature)
	b.Signed.Signature[0] ^= 1
	out := a.feed(t, commit.Deliver{Block: b, Index: 1})
	votes, _, _ := votesIn(out)
	if _, n := first[commit.Discarded](out); n != 1 || len(votes) > 0 || a.m.Ordered() {
		t.Errorf("%d blocks were rejected, with %d votes", n, len(votes))
	}
}

// TestInvalidBlockBetweenValidOnes delivers a valid block, one that cannot follow it, and a valid one from the next
// leader. The member must reject the second even if it had not yet executed the first.
func TestInvalidBlockBetweenValidOnes(t *testing.T) {
	w, a := startOne(t)
	b := w.newBlock(a, nil, a.m.Head().Channel(), 1)
	on := record.Channel{Channel: w.c.Channel, Height: 1, Header: b.Hash, Time: b.Header.Time, View: 1}
	good := w.newBlock(w.members[1], nil, on, 2)
	w.now = good.Header.Time
	h := *good.Header
	h.Time, h.View = b.Header.Time, 1
	bad, err := ledger.ParseBlock(ledger.EncodeBlock(ledger.SignHeader(&h, w.c.Key(name(1)+"/block")), nil, good.Txs))
	if err != nil {
		t.Fatal(err)
	}
	for i, x := range []*ledger.Block{b, bad, good} {
		a.feed(t, commit.Deliver{Block: x, Index: uint64(i) + 1})
	}
	a.feed(t, w.voteOf(1, b))
	out := a.feed(t, w.voteOf(2, b))
	if back, n := first[commit.Discarded](out); n != 1 || back.Header != bad.Hash {
		t.Errorf("%d blocks were rejected, starting with %x", n, back.Header[:4])
	}
	if votes, _, _ := votesIn(out); len(votes) != 1 || votes[0].Header != good.Hash {
		t.Errorf("got votes %v", votes)
	}
}

// TestNoVoteForOversizedBlock checks that a block with more than 256 transactions gets no vote. It might not be
// executable, and no log could start at a certified block that no member can execute.
func TestNoVoteForOversizedBlock(t *testing.T) {
	w, a := startOne(t)
	on := a.m.Head().Channel()
	b, _, err := w.c.BlockOf(name(1)+"/block", nil, on, on.Time.Time().Add(time.Second), 1,
		slices.Repeat(w.txs[:1], ledger.MaxUnlogged+1)...)
	if err != nil {
		t.Fatal(err)
	}
	w.now = b.Header.Time
	out := a.feed(t, commit.Deliver{Block: b, Index: 1})
	votes, _, _ := votesIn(out)
	if back, n := first[commit.Discarded](out); n != 1 || back.Header != b.Hash || len(votes) > 0 || a.m.Ordered() {
		t.Errorf("%d blocks were rejected, with %d votes", n, len(votes))
	}
}

// TestQueuedBlocksAreBounded has a dishonest leader order many blocks behind one that waits for votes. The machine must
// reject at once those that no honest leader could propose, or they would stay in every snapshot of the orderer.
func TestQueuedBlocksAreBounded(t *testing.T) {
	w, a := startOne(t)
	good := w.newBlock(a, nil, a.m.Head().Channel(), 1)
	w.now = good.Header.Time
	a.feed(t, commit.Deliver{Block: good, Index: 1})
	junk := func(view, height uint64) *ledger.Block {
		on := record.Channel{Channel: w.c.Channel, Height: height - 1, Header: ledger.Hash{1}, Time: good.Header.Time}
		return w.newBlock(w.members[1], nil, on, view)
	}
	far := junk(1, 1<<60)
	back, n := first[commit.Discarded](a.feed(t, commit.Deliver{Block: far, Index: 2}))
	if n != 1 || back.Header != far.Hash {
		t.Errorf("%d blocks far above the head were rejected, want 1", n)
	}
	for i := range uint64(100) {
		a.feed(t, commit.Deliver{Block: junk(2+i, 2), Index: 3 + i})
	}
	if n := a.m.Pending(); n != 4*ledger.MaxPending {
		t.Errorf("%d blocks are queued", n)
	}
	a.feed(t, w.voteOf(1, good))
	a.feed(t, w.voteOf(2, good))
	if len(a.m.Executed()) != 1 || a.m.Ordered() {
		t.Errorf("%d blocks are executed; more are queued: %v", len(a.m.Executed()), a.m.Ordered())
	}
}

// TestVotesOnce checks that a member votes once per height and log, even if its orderer delivers a different block
// after a crash.
func TestVotesOnce(t *testing.T) {
	for _, crash := range []bool{false, true} {
		w, a := startOne(t)
		on := a.m.Head().Channel()
		b, other := w.newBlock(a, nil, on, 1), w.newBlock(a, nil, on, 2)
		w.now = other.Header.Time
		a.feed(t, commit.Deliver{Block: b, Index: 1})
		if crash {
			a.crash()
			a.restart()
			a.drain(t)
		}
		if votes, _, _ := votesIn(a.feed(t, commit.Deliver{Block: other, Index: 1})); len(votes) > 0 {
			t.Errorf("crash %v: the member voted for a second block at height 1", crash)
		}
		if crash {
			on.Height, on.Header, on.Time, on.View = 1, other.Hash, other.Header.Time, 2
			above := w.newBlock(a, nil, on, 2)
			w.now = above.Header.Time
			if votes, _, _ := votesIn(a.feed(t, commit.Deliver{Block: above, Index: 2})); len(votes) > 0 {
				t.Error("the member voted on a different branch")
			}
			// A quorum voted for the block that the member no longer has, so it must fetch and cosign that block.
			out := append(a.feed(t, w.voteOf(1, b)), a.feed(t, w.voteOf(2, b))...)
			out = append(out, a.feed(t, w.voteOf(3, b))...)
			request, n := first[commit.FetchBlock](out)
			if n == 0 || request.Header != b.Hash {
				t.Fatalf("the member did not request the certified block")
			}
			if _, cosigned, _ := votesIn(a.feed(t, commit.Fetched{Block: b})); len(cosigned) != 1 {
				t.Errorf("the member cosigned %v", cosigned)
			}
			if a.m.Head().Channel().Header != b.Hash {
				t.Error("the member kept its own branch")
			}
		}
	}
}

// wantFrom has the given members ask for a log to be sealed.
func (c *recoveryMember) wantFrom(t *testing.T, log uint64, members ...int) (out []commit.Output) {
	t.Helper()
	for _, i := range members {
		out = append(out, c.feed(t, commit.Wanted{Member: c.t.names[i], Log: log})...)
	}
	return out
}

// TestSealAndTimeouts checks that a member seals a log at its highest certified position once a quorum asks for that,
// and then signs nothing more in it. The timeout doubles with each log that fails to open.
func TestSealAndTimeouts(t *testing.T) {
	w, a := startOne(t)
	b := w.newBlock(a, nil, a.m.Head().Channel(), 1)
	w.now = b.Header.Time
	a.feed(t, commit.Deliver{Block: b, Index: 1})
	a.feed(t, w.voteOf(1, b))
	a.feed(t, w.voteOf(2, b))
	if out := a.wantFrom(t, 0, 1); a.want.None == false {
		t.Fatalf("the member followed a single request for a seal: %v", out)
	}
	_, _, seal := votesIn(a.wantFrom(t, 0, 2))
	if a.want.None || seal == nil || seal.Log != 0 || seal.Position != (ledger.Position{Height: 1, Header: b.Hash}) {
		t.Fatalf("with f+1 requests and its own, the member sealed %+v", seal)
	}
	next := w.newBlock(a, nil, a.m.Head().Channel(), 1)
	w.now += 31_000
	out := a.feed(t, commit.Deliver{Block: next, Index: 2})
	for _, i := range []int{1, 2, 3} {
		out = append(out, a.feed(t, w.voteOf(i, next))...)
	}
	out = append(out, a.feed(t, commit.Tick{Heard: 2})...)
	if votes, cosigned, _ := votesIn(out); len(votes)+len(cosigned) > 0 {
		t.Fatalf("after sealing, the member voted %v and cosigned %v", votes, cosigned)
	}
	// No log opens, so the member asks to seal each one after a timeout. Its position is now the block that the others
	// certified after it sealed.
	for log := uint64(1); log <= 4; log++ {
		for range 3 { // time without a reachable quorum does not count
			w.now += 20_000
			a.feed(t, commit.Tick{Heard: 2})
		}
		passed := ledger.Millis(0)
		for a.want.Log < log {
			if passed += 1000; passed > 1_000_000 {
				t.Fatalf("the member never asked to seal log %d", log)
			}
			w.now += 1000
			a.feed(t, commit.Tick{Heard: 3})
		}
		if want := ledger.Millis(5000) << (log - 1); passed != want {
			t.Errorf("the member asked to seal log %d after %d ms, want %d", log, passed, want)
		}
		_, _, seal := votesIn(a.wantFrom(t, log, 1, 2))
		if seal == nil || seal.Log != log || seal.Position.Header != next.Hash {
			t.Fatalf("log %d: %+v", log, seal)
		}
	}
}

// TestTimeoutAfterManyLogs starts a member that waits for a log far above its last final block, as after a
// recovery plan.
func TestTimeoutAfterManyLogs(t *testing.T) {
	const last = 13
	w, a := startOne(t)
	for log := range uint64(last) {
		a.wantFrom(t, log, 1, 2)
	}
	a.crash()
	a.restart()
	a.drain(t)
	var passed ledger.Millis
	for ; a.want.Log < last && passed < 3_600_000; passed += 10_000 {
		w.now += 10_000
		a.feed(t, commit.Tick{Heard: 3})
	}
	if passed < 600_000 || passed > 700_000 {
		t.Errorf("the member asked to seal log %d after %d ms, want about ten minutes", last, passed)
	}
}

// TestStoredHeadersAreBounded has a dishonest member vote for many headers at one height. The machine needs only the
// second vote as evidence. An honest member's vote can still bring a header that proves equivocation.
func TestStoredHeadersAreBounded(t *testing.T) {
	w, a := startOne(t)
	on := a.m.Head().Channel()
	liar := w.members[2]
	liar.dishonest = true
	b := w.newBlock(liar, nil, on, 1)
	a.feed(t, w.voteOf(2, b))
	accused := 0
	for view := range uint64(100) {
		_, n := first[commit.DoubleVote](a.feed(t, w.voteOf(2, w.newBlock(liar, nil, on, 2+view))))
		accused += n
	}
	if n := a.m.Headers(); n > 2 || accused != 1 {
		t.Errorf("%d headers are kept from one member's votes at one height, and it was accused %d times", n, accused)
	}
	if _, n := first[commit.Equivocation](a.feed(t, w.voteOf(1, w.newBlock(liar, nil, on, 1)))); n != 1 {
		t.Error("two headers of one view were not reported")
	}
}

// TestStallTimeouts checks that a log counts as stalled after ten seconds with two headers at one height, and otherwise
// after ten minutes. Only time with a reachable quorum counts.
func TestStallTimeouts(t *testing.T) {
	for name, tc := range map[string]struct {
		contested bool
		heard     int
		after     ledger.Millis // 0 means never
	}{
		"contested": {true, 3, 10_000}, "not contested": {false, 3, 600_000}, "no reachable quorum": {true, 2, 0},
	} {
		t.Run(name, func(t *testing.T) {
			w, a := startOne(t)
			on := a.m.Head().Channel()
			leader := w.members[1]
			leader.dishonest = true
			b, other := w.newBlock(leader, nil, on, 1), w.newBlock(leader, nil, on, 1)
			w.now = other.Header.Time
			a.feed(t, commit.Deliver{Block: b, Index: 1})
			if tc.contested {
				if _, n := first[commit.Equivocation](a.feed(t, w.voteOf(1, other))); n != 1 {
					t.Error("two headers of one view were not reported")
				}
			}
			a.feed(t, commit.Tick{Heard: tc.heard})
			from := w.now
			for a.want.None && w.now < from+2_000_000 {
				w.now += 2000
				a.feed(t, commit.Tick{Heard: tc.heard})
			}
			if got := w.now - from; a.want.None != (tc.after == 0) || tc.after > 0 && got != tc.after {
				t.Errorf("the member asked for a seal after %d ms; no request: %v", got, a.want.None)
			}
		})
	}
}

// TestEveryMemberIsNeeded checks that a member follows the seal of another, but not its requests, if the quorum needs
// every member. A member whose slow clock keeps it from voting does not ask for a seal, because the next log would
// stall too.
func TestEveryMemberIsNeeded(t *testing.T) {
	w, a := startOneOf(t, 3)
	on := a.m.Head().Channel()
	b := w.newBlock(w.members[1], nil, on, 1)
	w.now = b.Header.Time - 3_600_000
	if votes, _, _ := votesIn(a.feed(t, commit.Deliver{Block: b, Index: 1})); len(votes) > 0 {
		t.Fatal("the member voted for a block that is an hour ahead")
	}
	a.wantFrom(t, 0, 1, 2)
	for range 1000 {
		w.now += 2000
		a.feed(t, commit.Tick{Heard: 3})
	}
	if !a.want.None {
		t.Fatal("the member asked for a seal")
	}
	s := &ledger.Seal{
		Version: 1, Channel: w.c.Channel, Position: ledger.Position{Height: on.Height, Header: on.Header},
		Key: w.keys[1][0],
	}
	_, _, seal := votesIn(a.feed(t, commit.Sealed{
		Message: &ledger.SealMessage{Seal: ledger.SignSeal(s, w.private[s.Key]), Decoded: s},
	}))
	if a.want.None || seal == nil || seal.Log != 0 {
		t.Errorf("the member did not follow another member's seal: %+v", seal)
	}
}

// TestOpensAndSigns checks that a quorum's votes open the next log at the sealed position. The member drops the blocks
// above it, cosigns the start under the new origin, and has its position in the new log.
func TestOpensAndSigns(t *testing.T) {
	w, a := startOne(t)
	genesis := tlog.Checkpoint{Origin: w.c.Set.Origin(0), Size: a.m.Head().Size(), Root: a.m.Head().Root()}
	last := uint64(w.now / 1000)
	a.feed(t, commit.Cosigned{
		Checkpoint: genesis,
		Signature:  tlog.Cosign(genesis, w.names[3], last, w.c.Key(name(3)+"/cosigning")),
	})
	b := w.newBlock(a, nil, a.m.Head().Channel(), 1)
	w.now = b.Header.Time
	a.feed(t, commit.Deliver{Block: b, Index: 1})
	a.feed(t, w.voteOf(1, b))
	a.feed(t, w.voteOf(2, b))
	above := w.newBlock(a, nil, a.m.Head().Channel(), 1)
	w.now = above.Header.Time
	a.feed(t, commit.Deliver{Block: above, Index: 2})
	on := record.Channel{Channel: w.c.Channel, Height: 1, Header: b.Hash}
	o := w.c.Opening(on, 1)
	d, err := o.Decode()
	if err != nil {
		t.Fatal(err)
	}
	votes, _, _ := votesIn(a.feed(t, commit.Opening{Message: &ledger.OpeningMessage{Opening: *o, Decoded: d}}))
	if len(votes) != 1 || votes[0].Log != 1 || votes[0].Opening == nil || *votes[0].Opening != o.Hash() {
		t.Fatalf("votes %v", votes)
	}
	hash := o.Hash()
	var out []commit.Output
	for _, i := range []int{1, 2} {
		v := &ledger.LogVote{
			Version: 1, Channel: w.c.Channel, Log: 1, Height: 1, Header: b.Hash, Key: w.keys[i][0], Opening: &hash,
		}
		out = a.feed(t, commit.Vote{
			Message: &ledger.VoteMessage{Vote: ledger.SignVote(v, w.c.Key(name(i)+"/block")), Decoded: v},
		})
		if _, n := first[commit.Opened](out); n != i-1 {
			t.Fatalf("%d votes: %d opened", i+1, n)
		}
	}
	opened, _ := first[commit.Opened](out)
	if len(opened.Blocks) != 1 || opened.Blocks[0].Block.Hash != b.Hash || a.m.Log() != 1 ||
		a.m.Head().Channel().Height != 1 {
		t.Errorf("%d blocks, log %d, height %d", len(opened.Blocks), a.m.Log(), a.m.Head().Channel().Height)
	}
	s, _ := first[commit.Sign](out)
	if s.Statement.Log != 1 || s.Statement.Height != 1 {
		t.Errorf("the member signed %+v", s.Statement)
	}
	late := w.newBlock(a, nil, on, 1)
	if _, n := first[commit.Discarded](a.feed(t, commit.Deliver{Block: late, Index: 3})); n != 1 {
		t.Error("a block of the old log was not rejected")
	}
	cp := tlog.Checkpoint{Origin: w.c.Set.Origin(1), Size: w.nodes[b.Hash].size, Root: w.nodes[b.Hash].root}
	for _, i := range []int{1, 2} {
		a.feed(t, commit.Cosigned{
			Checkpoint: cp,
			Signature:  tlog.Cosign(cp, w.names[i], uint64(w.now/1000), w.c.Key(name(i)+"/cosigning")),
		})
	}
	if a.m.Final().Channel().Height != 1 || a.disk.finalLog != 1 {
		t.Errorf("final: height %d of log %d", a.m.Final().Channel().Height, a.disk.finalLog)
	}
	if at := a.m.Cosigned(); at[w.names[3]] != last || at[w.names[1]] != uint64(w.now/1000) || at[w.names[0]] == 0 {
		t.Errorf("want a last cosignature at %d for the member that was silent since log 0, got %v", last, at)
	}
	_, _, seal := votesIn(a.wantFrom(t, 1, 1, 2))
	if seal == nil || seal.Position != (ledger.Position{Log: 1, Height: 1, Header: b.Hash}) {
		t.Errorf("the next seal is at %+v", seal)
	}
}

// TestOpeningAtMissingBlock checks that a member fetches the start block of an opening before it votes for the opening.
// The log then opens at that block.
func TestOpeningAtMissingBlock(t *testing.T) {
	w, a := startOne(t)
	mine := w.newBlock(a, nil, a.m.Head().Channel(), 1)
	theirs := w.newBlock(a, nil, a.m.Head().Channel(), 2)
	w.now = theirs.Header.Time
	a.feed(t, commit.Deliver{Block: mine, Index: 1})
	o := w.c.Opening(record.Channel{Channel: w.c.Channel, Height: 1, Header: theirs.Hash}, 1)
	d, err := o.Decode()
	if err != nil {
		t.Fatal(err)
	}
	a.step(commit.Opening{Message: &ledger.OpeningMessage{Opening: *o, Decoded: d}})
	out := slices.Clone(a.outputs)
	votes, _, _ := votesIn(out)
	s, n := first[commit.FetchBlock](out)
	if n != 1 || s.Header != theirs.Hash || s.Height != 1 || len(votes) > 0 {
		t.Fatalf("%d requests, for block %x at height %d, and %d votes", n, s.Header[:4], s.Height, len(votes))
	}
	a.drain(t)
	out = a.feed(t, commit.Fetched{Block: theirs})
	votes, _, _ = votesIn(out)
	if len(votes) != 1 || votes[0].Opening == nil || a.m.Head().Channel().Header != theirs.Hash {
		t.Fatalf("with the block: votes %v, height %d", votes, a.m.Head().Channel().Height)
	}
	hash := o.Hash()
	for _, i := range []int{1, 2} {
		v := &ledger.LogVote{
			Version: 1, Channel: w.c.Channel, Log: 1, Height: 1, Header: theirs.Hash, Key: w.keys[i][0], Opening: &hash,
		}
		out = a.feed(t, commit.Vote{
			Message: &ledger.VoteMessage{Vote: ledger.SignVote(v, w.c.Key(name(i)+"/block")), Decoded: v},
		})
	}
	opened, n := first[commit.Opened](out)
	if n != 1 || len(opened.Blocks) != 1 || opened.Blocks[0].Block.Hash != theirs.Hash ||
		a.m.Final().Channel().Height != 0 {
		t.Errorf("%d opened, %d blocks, final at height %d", n, len(opened.Blocks), a.m.Final().Channel().Height)
	}
}

// TestLeavesSkippedLog puts a member in log 1, which the other members skipped. Their log 2 starts at a block of log 0,
// which the member must fetch in order to join them.
func TestLeavesSkippedLog(t *testing.T) {
	w, a := startOne(t)
	genesis := a.m.Head().Channel()
	b := w.newBlock(a, nil, genesis, 1)
	w.now = b.Header.Time
	opens := func(on record.Channel, log uint64) commit.Opening {
		o := w.c.Opening(on, log)
		d, err := o.Decode()
		if err != nil {
			t.Fatal(err)
		}
		var votes []ledger.SignedLogVote
		for _, i := range []int{1, 2, 3} {
			votes = append(votes, w.openingVote(i, o, on).Message.Vote)
		}
		c, err := ledger.Certify(votes)
		if err != nil {
			t.Fatal(err)
		}
		return commit.Opening{Message: &ledger.OpeningMessage{Opening: *o, Certificate: c, Decoded: d}}
	}
	a.feed(t, opens(genesis, 1))
	if a.m.Log() != 1 {
		t.Fatalf("log %d", a.m.Log())
	}
	out := a.feed(t, opens(record.Channel{Channel: w.c.Channel, Height: 1, Header: b.Hash}, 2))
	if s, n := first[commit.FetchBlock](out); n == 0 || s.Header != b.Hash {
		t.Fatal("the member did not request the start block")
	}
	a.feed(t, commit.Fetched{Block: b})
	if a.m.Log() != 2 || a.m.Head().Channel().Header != b.Hash {
		t.Errorf("log %d, height %d", a.m.Log(), a.m.Head().Channel().Height)
	}
	// Many logs were opened and sealed while the member was down. It receives only the newest opening.
	far := opens(a.m.Head().Channel(), 200)
	bare := *far.Message
	bare.Certificate = nil
	if a.feed(t, commit.Opening{Message: &bare}); a.m.Log() != 2 {
		t.Errorf("the member is in log %d, for which no member voted", a.m.Log())
	}
	if a.feed(t, far); a.m.Log() != 200 {
		t.Errorf("the member is in log %d, want 200", a.m.Log())
	}
}

// TestVotesForMissingBlockDoNotCertify checks that a quorum's votes certify nothing until the block arrives. The member
// set may have changed below it, so no peer could verify a seal with that position.
func TestVotesForMissingBlockDoNotCertify(t *testing.T) {
	w, a := startOne(t)
	genesis := a.m.Head().Channel()
	b := w.newBlock(a, nil, genesis, 1)
	above := w.newBlock(a, nil, record.Channel{
		Channel: w.c.Channel, Height: 1, Header: b.Hash, Time: b.Header.Time, View: 1,
	}, 1)
	w.now = above.Header.Time
	for _, i := range []int{1, 2, 3} {
		a.feed(t, w.voteOf(i, above))
	}
	if _, _, seal := votesIn(a.wantFrom(t, 0, 1, 2)); seal == nil || seal.Position.Height != 0 {
		t.Errorf("the member sealed %+v", seal)
	}
}

// invalidOpening returns a signed opening of log 1 with a forged certificate for its start. If voted is set, the
// opening itself has a forged certificate too.
func (t *recoverySim) invalidOpening(
	tb testing.TB, member int, start ledger.Position, voted bool, voter byte,
) commit.Input {
	tb.Helper()
	key := t.c.Key(name(member) + "/block")
	seal := ledger.SignSeal(&ledger.Seal{
		Version: 1, Channel: t.c.Channel, Position: start, Key: t.keys[member][0],
	}, key)
	o := &ledger.Opening{
		Version: 1, Channel: t.c.Channel, Log: 1, Start: start, Seals: []ledger.SignedSeal{seal},
		Key: t.keys[member][0],
	}
	none := ledger.QuorumCertificate{
		Version: 1, Channel: t.c.Channel, Height: start.Height, Header: start.Header,
		Votes: []ledger.CertifiedBy{{Key: ledger.Hash{voter}, Signature: make([]byte, 64)}},
	}
	o.Certificate = &none
	m := &ledger.OpeningMessage{Opening: ledger.SignOpening(o, key)}
	if voted {
		c, hash := none, m.Opening.Hash()
		c.Log, c.Opening, m.Certificate = 1, &hash, &c
	}
	m, err := ledger.ParseOpeningMessage(m.Encode())
	if err != nil {
		tb.Fatal(err)
	}
	return commit.Opening{Message: m}
}

// TestUnverifiableOpeningIsIgnored sends an unverifiable opening before or after the valid one. The member must vote
// for the valid one and open the log. It must also follow a quorum's opening if the unverifiable one came from the
// designated proposer.
func TestUnverifiableOpeningIsIgnored(t *testing.T) {
	nowhere := ledger.Position{Height: 3, Header: ledger.Hash{9}}
	for _, voted := range []bool{false, true} {
		for _, after := range []bool{false, true} {
			w, a := startOne(t)
			on := a.m.Head().Channel()
			o := w.c.Opening(on, 1)
			d, err := o.Decode()
			if err != nil {
				t.Fatal(err)
			}
			in := []commit.Input{
				w.invalidOpening(t, 3, nowhere, voted, 0),
				commit.Opening{Message: &ledger.OpeningMessage{Opening: *o, Decoded: d}},
			}
			if after {
				slices.Reverse(in)
			}
			out := append(a.feed(t, in[0]), a.feed(t, in[1])...)
			if votes, _, _ := votesIn(out); len(votes) != 1 || *votes[0].Opening != o.Hash() {
				t.Errorf("voted %v, after the valid one %v: got votes %v", voted, after, votes)
			}
			for _, i := range []int{1, 2} {
				out = append(out, a.feed(t, w.openingVote(i, o, on))...)
			}
			if _, n := first[commit.Opened](out); n != 1 {
				t.Errorf("voted %v, after the valid one %v: %d logs opened", voted, after, n)
			}
		}
		w, a := startOne(t)
		o := w.c.Opening(a.m.Head().Channel(), 1)
		d, err := o.Decode()
		if err != nil {
			t.Fatal(err)
		}
		a.feed(t, w.invalidOpening(t, 1, nowhere, voted, 0))
		var votes []ledger.SignedLogVote
		for _, i := range []int{0, 1, 2} {
			votes = append(votes, w.openingVote(i, o, a.m.Head().Channel()).Message.Vote)
		}
		c, err := ledger.Certify(votes)
		if err != nil {
			t.Fatal(err)
		}
		_, n := first[commit.Opened](a.feed(t, commit.Opening{
			Message: &ledger.OpeningMessage{Opening: *o, Certificate: c, Decoded: d},
		}))
		if n != 1 {
			t.Errorf("voted %v: a quorum's opening opened %d logs", voted, n)
		}
	}
}

// openingVote returns a member's vote for an opening that starts at on.
func (t *recoverySim) openingVote(member int, o *ledger.SignedOpening, on record.Channel) commit.Vote {
	hash := o.Hash()
	d, err := o.Decode()
	if err != nil {
		panic(err)
	}
	v := &ledger.LogVote{
		Version: 1, Channel: t.c.Channel, Log: d.Log, Height: on.Height, Header: on.Header, Key: t.keys[member][0],
		Opening: &hash,
	}
	return commit.Vote{
		Message: &ledger.VoteMessage{Vote: ledger.SignVote(v, t.c.Key(name(member)+"/block")), Decoded: v},
	}
}

// TestInvalidOpeningsAreNotCached checks that a dishonest member cannot fill the verification cache with invalid
// openings.
func TestInvalidOpeningsAreNotCached(t *testing.T) {
	w, a := startOne(t)
	on := a.m.Head().Channel()
	for i := range byte(9) {
		a.feed(t, w.invalidOpening(t, 3, ledger.Position{Height: on.Height, Header: on.Header}, i%2 == 0, i))
	}
	if n := a.m.Verified(); n > 2 {
		t.Errorf("%d openings are cached", n)
	}
}
