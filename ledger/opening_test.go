package ledger_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// A sealedLog is a sealed log of four members, with the opening of the next log.
type sealedLog struct {
	c       *ledgertest.Consortium
	set     *ledger.MemberSet
	start   ledger.Position
	tree    tlog.Checkpoint
	opening ledger.Opening
	by      string // the member that signs the opening
}

func newSealedLog(t testing.TB) *sealedLog {
	t.Helper()
	c := ledgertest.Bootstrap(41, 4)
	s := &sealedLog{
		c: c, set: c.Set, start: ledger.Position{Log: 0, Height: 7, Header: ledger.Hash{7}},
		tree: tlog.Checkpoint{Size: 30, Root: ledger.Hash{30}}, by: "ca-b",
	}
	s.opening = ledger.Opening{
		Version: 1, Channel: c.Channel, Log: 1, Start: s.start,
		Certificate: s.certificate(t, s.start, "ca-a", "ca-b", "ca-c"), Key: s.key("ca-b"),
	}
	for i, m := range []string{"ca-a", "ca-b", "ca-d"} {
		p := s.start
		p.Height -= uint64(i)
		s.opening.Seals = append(s.opening.Seals, s.seal(m, 0, p))
	}
	return s
}

func (s *sealedLog) key(member string) ledger.Hash { return ledger.Sum(s.c.SPKI(blockKey(member))) }

// blockKey returns the name of a member's block key. The member "ca-c+2" stands for the second block key of ca-c.
func blockKey(member string) string {
	if name, second := strings.CutSuffix(member, "+2"); second {
		return ledgertest.KeyName(name, ledger.KeyBlock, 2)
	}
	return member + "/block"
}

func (s *sealedLog) vote(member string, p ledger.Position) ledger.SignedLogVote {
	v := &ledger.LogVote{
		Version: 1, Channel: s.c.Channel, Log: p.Log, Height: p.Height, Header: p.Header, Key: s.key(member),
	}
	return ledger.SignVote(v, s.c.Key(blockKey(member)))
}

func (s *sealedLog) certificate(t testing.TB, p ledger.Position, members ...string) *ledger.QuorumCertificate {
	t.Helper()
	var votes []ledger.SignedLogVote
	for _, m := range members {
		votes = append(votes, s.vote(m, p))
	}
	c, err := ledger.Certify(votes)
	testkit.Check(t, err)
	return c
}

func (s *sealedLog) seal(member string, log uint64, p ledger.Position) ledger.SignedSeal {
	return ledger.SignSeal(&ledger.Seal{Version: 1, Channel: s.c.Channel, Log: log, Position: p, Key: s.key(member)},
		s.c.Key(blockKey(member)))
}

// check verifies the opening as a node that has the start block does.
func (s *sealedLog) check() error {
	o := ledger.SignOpening(&s.opening, s.c.Key(s.by+"/block"))
	_, d, err := ledger.ParseOpening(o.Encode())
	if err != nil {
		return err
	}
	return o.Check(d, s.c.Channel, s.start.Header, s.start.Height, s.tree, s.set, s.set)
}

// final replaces the start's certificate with cosignatures of the given members.
func (s *sealedLog) final(log uint64, members ...string) {
	s.opening.Certificate, s.opening.Final = nil, &ledger.Finality{Log: s.start.Log}
	for _, m := range members {
		cp := s.tree
		cp.Origin = s.set.Origin(log)
		sig := tlog.Cosign(cp, s.set.CosignerName(m), 1_800_000_000, s.c.Key(m+"/cosigning"))
		s.opening.Final.Cosigners = append(s.opening.Final.Cosigners,
			ledger.Cosignature{ID: uint64(sig.ID), Bytes: sig.Bytes})
	}
}

// TestOpening checks that an opening needs a quorum's seals of the previous log, and must start at the certified or
// final position that they name.
func TestOpening(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(t *testing.T, s *sealedLog)
		code   reason.Code // 0 if the opening is valid
	}{
		"certified": {func(*testing.T, *sealedLog) {}, 0},
		"final":     {func(_ *testing.T, s *sealedLog) { s.final(0, "ca-b", "ca-c", "ca-d") }, 0},
		"two cosigned it": {func(_ *testing.T, s *sealedLog) { s.final(0, "ca-b", "ca-c") },
			reason.BadOpening},
		"one cosigned it three times": {func(_ *testing.T, s *sealedLog) { s.final(0, "ca-b", "ca-b", "ca-b") },
			reason.BadOpening},
		"cosigned in another log": {func(_ *testing.T, s *sealedLog) { s.final(1, "ca-b", "ca-c", "ca-d") },
			reason.BadOpening},
		"neither": {func(_ *testing.T, s *sealedLog) { s.opening.Certificate = nil },
			reason.BadOpening},
		"both": {func(_ *testing.T, s *sealedLog) {
			c := s.opening.Certificate
			s.final(0, "ca-b", "ca-c", "ca-d")
			s.opening.Certificate = c
		}, reason.BadOpening},
		"two voted for it": {func(t *testing.T, s *sealedLog) {
			s.opening.Certificate = s.certificate(t, s.start, "ca-a", "ca-b")
		}, reason.BadVote},
		"one voted twice": {func(t *testing.T, s *sealedLog) {
			s.opening.Certificate = s.certificate(t, s.start, "ca-a", "ca-b", "ca-b")
		}, reason.BadVote},
		"a vote by an unknown key": {func(t *testing.T, s *sealedLog) {
			s.opening.Certificate = s.certificate(t, s.start, "ca-a", "ca-b", "ca-x")
		}, reason.BadVote},
		"a corrupted vote": {func(_ *testing.T, s *sealedLog) { s.opening.Certificate.Votes[1].Signature[5] ^= 1 },
			reason.BadVote},
		"a certificate of another header": {func(t *testing.T, s *sealedLog) {
			p := s.start
			p.Header[1] = 1
			s.opening.Certificate = s.certificate(t, p, "ca-a", "ca-b", "ca-c")
		}, reason.BadOpening},
		"a certificate of an earlier log": {func(_ *testing.T, s *sealedLog) {
			s.opening.Start.Log, s.opening.Log = 1, 2
		}, reason.BadOpening},
		"two seals": {func(_ *testing.T, s *sealedLog) { s.opening.Seals = s.opening.Seals[:2] },
			reason.BadSeal},
		"one seals twice": {func(_ *testing.T, s *sealedLog) {
			s.opening.Seals[2] = s.opening.Seals[1]
		}, reason.BadSeal},
		"a seal by an unknown key": {func(_ *testing.T, s *sealedLog) {
			s.opening.Seals[2] = s.seal("ca-x", 0, s.start)
		}, reason.BadSeal},
		"a corrupted seal": {func(_ *testing.T, s *sealedLog) { s.opening.Seals[0].Signature[5] ^= 1 },
			reason.BadSeal},
		"a seal of another log": {func(_ *testing.T, s *sealedLog) {
			s.opening.Seals[2] = s.seal("ca-d", 1, s.start)
		}, reason.BadOpening},
		"a seal above the start": {func(_ *testing.T, s *sealedLog) {
			p := s.start
			p.Height++
			s.opening.Seals[2] = s.seal("ca-d", 0, p)
		}, reason.BadOpening},
		"a seal beside the start": {func(_ *testing.T, s *sealedLog) {
			p := s.start
			p.Header[1] = 1
			s.opening.Seals[2] = s.seal("ca-d", 0, p)
		}, reason.BadOpening},
		"all seals below the start": {func(_ *testing.T, s *sealedLog) {
			p := s.start
			p.Height--
			s.opening.Seals[0] = s.seal("ca-a", 0, p)
		}, reason.BadOpening},
		"another member's turn": {func(_ *testing.T, s *sealedLog) { s.opening.Key, s.by = s.key("ca-c"), "ca-c" },
			reason.BadOpening},
		"signed by another": {func(_ *testing.T, s *sealedLog) { s.by = "ca-c" }, reason.BadOpening},
		"another channel":   {func(_ *testing.T, s *sealedLog) { s.opening.Channel[0] ^= 1 }, reason.BadOpening},
		"another start":     {func(_ *testing.T, s *sealedLog) { s.start.Header[0] ^= 1 }, reason.BadOpening},
		"another version":   {func(_ *testing.T, s *sealedLog) { s.opening.Version = 2 }, reason.BadOpening},
		"log 0 again":       {func(_ *testing.T, s *sealedLog) { s.opening.Log = 0 }, reason.BadOpening},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSealedLog(t)
			tc.change(t, s)
			err := s.check()
			if code, _ := reason.CodeOf(err); (err == nil) != (tc.code == 0) || code != tc.code {
				t.Errorf("%v", err)
			}
		})
	}
}

// TestOpeningWhereMembersChange checks that if the start block changes the members and is not shown to be final, the
// opening needs seals and votes from a quorum of both sets.
func TestOpeningWhereMembersChange(t *testing.T) {
	c := ledgertest.BootstrapGoverned(42, 4, 1)
	before := c.Set
	after, err := ledger.ParseMemberSet(c.After(before, func(m *ledger.MemberSet) {
		c.Joins("ca-e")(m)
		ledgertest.Leaves("ca-a")(m)
	}))
	testkit.Check(t, err)
	s := &sealedLog{
		c:     c,
		start: ledger.Position{Height: 7, Header: ledger.Hash{7}},
		tree:  tlog.Checkpoint{Size: 30, Root: ledger.Hash{30}},
		set:   before,
	}
	try := func(final bool, certifiers, sealers []string) error {
		who, _ := after.ByBlockKey(after.Proposer(1))
		s.opening = ledger.Opening{Version: 1, Channel: c.Channel, Log: 1, Start: s.start, Key: after.Proposer(1)}
		if final {
			s.final(0, certifiers...)
		} else {
			s.opening.Certificate = s.certificate(t, s.start, certifiers...)
		}
		for _, m := range sealers {
			s.opening.Seals = append(s.opening.Seals, s.seal(m, 0, s.start))
		}
		o := ledger.SignOpening(&s.opening, c.Key(who.Name+"/block"))
		_, d, err := ledger.ParseOpening(o.Encode())
		testkit.Check(t, err)
		return o.Check(d, c.Channel, s.start.Header, s.start.Height, s.tree, before, after)
	}
	old := []string{"ca-a", "ca-b", "ca-c"}
	staying := []string{"ca-b", "ca-c", "ca-d"}
	coming := []string{"ca-c", "ca-d", "ca-e"}
	if err := try(false, old, staying); err != nil {
		t.Errorf("certified, and sealed by a quorum of both: %v", err)
	}
	for name, err := range map[string]error{
		"certified, sealed by the new set":            try(false, old, coming),
		"certified, sealed by the old set":            try(false, old, old),
		"certified by the new set":                    try(false, coming, staying),
		"final, sealed by the old set's quorum alone": try(true, old, old),
	} {
		if err == nil {
			t.Errorf("accepted: %s", name)
		}
	}
	if err := try(true, old, coming); err != nil {
		t.Errorf("final, and sealed by a quorum of the new set: %v", err)
	}

	// A member whose block key changes may seal with either key, and counts in both sets. Sealing with both counts
	// once.
	after, err = ledger.ParseMemberSet(c.After(before, c.Rotates("ca-c", 2, ledger.KeyBlock)))
	testkit.Check(t, err)
	for _, rotated := range []string{"ca-c", "ca-c+2"} {
		if err := try(false, old, []string{"ca-a", "ca-b", rotated}); err != nil {
			t.Errorf("sealed by a quorum in which %s has a different key in each set: %v", rotated, err)
		}
	}
	if err := try(false, old, []string{"ca-a", "ca-c", "ca-c+2"}); err == nil {
		t.Error("one member's two keys counted as two members")
	}
}

// TestOpeningAgainWhereMembersChange covers a log that started at a member change and ended without a block. If its
// opening showed that change as final, the next opening does not need the removed member. Otherwise it needs both sets
// again.
func TestOpeningAgainWhereMembersChange(t *testing.T) {
	c := ledgertest.BootstrapGoverned(42, 4, 1)
	after, err := ledger.ParseMemberSet(c.After(c.Set, func(m *ledger.MemberSet) {
		c.Joins("ca-e")(m)
		ledgertest.Leaves("ca-a")(m)
	}))
	testkit.Check(t, err)
	s := &sealedLog{
		c:     c,
		start: ledger.Position{Log: 1, Height: 7, Header: ledger.Hash{7}},
		tree:  tlog.Checkpoint{Size: 30, Root: ledger.Hash{30}},
		set:   c.Set,
	}
	first := ledger.Hash{1} // the opening of log 1
	for _, final := range []bool{false, true} {
		var votes []ledger.SignedLogVote
		for _, m := range []string{"ca-a", "ca-b", "ca-c", "ca-d", "ca-e"} {
			votes = append(votes,
				ledger.SignVote(&ledger.LogVote{
					Version: 1, Channel: c.Channel, Log: 1, Height: 7, Header: s.start.Header, Key: s.key(m),
					Opening: &first, Final: final,
				}, c.Key(m+"/block")))
		}
		cert, err := ledger.Certify(votes)
		testkit.Check(t, err)
		who, _ := after.ByBlockKey(after.Proposer(2))
		o := ledger.Opening{
			Version: 1, Channel: c.Channel, Log: 2, Start: s.start, Key: after.Proposer(2), Certificate: cert,
		}
		for _, m := range []string{"ca-c", "ca-d", "ca-e"} {
			o.Seals = append(o.Seals, s.seal(m, 1, s.start))
		}
		signed := ledger.SignOpening(&o, c.Key(who.Name+"/block"))
		_, d, err := ledger.ParseOpening(signed.Encode())
		testkit.Check(t, err)
		err = signed.Check(d, c.Channel, s.start.Header, 7, s.tree, c.Set, after)
		if d.ShowsFinal() != final || (err == nil) != final {
			t.Errorf("final is %v, ShowsFinal is %v: %v", final, d.ShowsFinal(), err)
		}
	}
}

// message returns the network message of a vote for a header.
func (s *sealedLog) message(h *ledger.Header) *ledger.VoteMessage {
	signed := ledger.SignHeader(h, s.c.Key("ca-c/block"))
	return &ledger.VoteMessage{Vote: s.vote("ca-a", ledger.Position{Height: 7, Header: signed.Hash()}), Header: &signed}
}

func (s *sealedLog) header() *ledger.Header {
	return &ledger.Header{
		Version: ledger.HeaderVersion, Channel: s.c.Channel, Height: 7, View: 3, Time: 9, Proposer: s.key("ca-c"),
	}
}

// TestCertificateAmong checks that a vote by a replaced key makes a certificate invalid, and that Among removes that
// vote.
func TestCertificateAmong(t *testing.T) {
	s := newSealedLog(t)
	c := s.certificate(t, s.start, "ca-a", "ca-b", "ca-c", "ca-d+2")
	if err := c.Check(s.c.Channel, s.set, s.set); err == nil {
		t.Error("a certificate with a non-member's vote was accepted")
	}
	if err := c.Among(s.set).Check(s.c.Channel, s.set, s.set); err != nil || len(c.Votes) != 4 {
		t.Errorf("%v, and the original has %d votes left", err, len(c.Votes))
	}
}

// TestVoteMessage checks that a vote for a block includes its header, and that a vote for an opening has none.
func TestVoteMessage(t *testing.T) {
	s := newSealedLog(t)
	good := s.message(s.header())
	m, err := ledger.ParseVoteMessage(good.Encode())
	testkit.Check(t, err)
	pub, _ := ledger.Ed25519FromSPKI(s.c.SPKI("ca-a/block"))
	if !m.Vote.VerifiedBy(pub) || m.Decoded.Height != 7 {
		t.Errorf("%+v", m.Decoded)
	}
	other, elsewhere, later := s.header(), s.header(), s.header()
	other.View, elsewhere.Height, later.Log = 4, 8, 1
	for name, bad := range map[string]*ledger.VoteMessage{
		"no header":      {Vote: good.Vote},
		"another header": {Vote: good.Vote, Header: s.message(other).Header},
		"another height": s.message(elsewhere),
		"another log":    s.message(later),
	} {
		if _, err := ledger.ParseVoteMessage(bad.Encode()); err == nil {
			t.Errorf("accepted: %s", name)
		}
	}
	if _, err := ledger.ParseVoteMessage(append(good.Encode(), make([]byte, ledger.MaxVoteMessage)...)); err == nil {
		t.Error("accepted an oversized message")
	}
}

func FuzzParseVoteMessage(f *testing.F) {
	s := newSealedLog(f)
	seed(f, s.message(s.header()).Encode())
	f.Fuzz(func(t *testing.T, raw []byte) {
		m, err := ledger.ParseVoteMessage(raw)
		if err != nil {
			return
		}
		sameBytes(t, m.Encode(), raw)
		sameBytes(t, ledger.Encode(m.Decoded), m.Vote.Statement)
		if m.Header != nil && m.Header.Hash() != m.Decoded.Header {
			t.Error("the header does not match the vote")
		}
	})
}

func FuzzParseSealMessage(f *testing.F) {
	s := newSealedLog(f)
	seed(f, (&ledger.SealMessage{Seal: s.seal("ca-a", 0, s.start), Certificate: s.opening.Certificate}).Encode(),
		(&ledger.SealMessage{Seal: s.seal("ca-b", 3, s.start)}).Encode())
	f.Fuzz(func(t *testing.T, raw []byte) {
		m, err := ledger.ParseSealMessage(raw)
		if err != nil {
			return
		}
		sameBytes(t, m.Encode(), raw)
		sameBytes(t, ledger.Encode(m.Decoded), m.Seal.Statement)
		if m.Certificate != nil {
			_ = m.Certificate.Check(s.c.Channel, s.set, s.set) // it must not panic
		}
	})
}

func FuzzParseOpeningMessage(f *testing.F) {
	s := newSealedLog(f)
	one := ledger.SignOpening(&s.opening, s.c.Key("ca-b/block"))
	s.final(0, "ca-b", "ca-c", "ca-d")
	two := ledger.SignOpening(&s.opening, s.c.Key("ca-b/block"))
	hash := one.Hash()
	cert := s.certificate(f, s.opening.Opened(), "ca-a", "ca-b", "ca-c")
	cert.Opening = &hash
	seed(f, (&ledger.OpeningMessage{Opening: one}).Encode(),
		(&ledger.OpeningMessage{Opening: one, Certificate: cert}).Encode(),
		(&ledger.OpeningMessage{Opening: two}).Encode())
	_, err := ledger.ParseOpeningMessage((&ledger.OpeningMessage{Opening: one, Certificate: cert}).Encode())
	if err != nil {
		f.Fatal(err)
	}
	if _, err := ledger.ParseOpeningMessage(
		(&ledger.OpeningMessage{Opening: two, Certificate: cert}).Encode()); err == nil {
		f.Fatal("accepted the certificate of another opening")
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		m, err := ledger.ParseOpeningMessage(raw)
		if err != nil {
			return
		}
		sameBytes(t, m.Encode(), raw)
		sameBytes(t, ledger.Encode(m.Decoded), m.Opening.Statement)
		// it must not panic
		_ = m.Opening.Check(m.Decoded, s.c.Channel, s.start.Header, s.start.Height, s.tree, s.set, s.set)
		leaf := ledger.OpeningEntry{BlockOpening: ledger.BlockOpening{Raw: m.Opening.Encode()}}
		if e, err := ledger.ParseEntry(leaf.Encode()); err == nil && !bytes.Equal(e.Opening.Raw, leaf.Raw) {
			t.Error("its entry has a different opening")
		}
	})
}
