package state_test

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// draftedChannel returns the genesis block of a further channel for the consortium's first members, and the operation
// that creates it on the main channel.
func draftedChannel(x *chain, name string, nonce byte, members int) ([]byte, *ledger.Channel) {
	x.t.Helper()
	d := draftChannel(x, name, nonce, members)
	var sigs []*ledger.DraftSignature
	for _, who := range []string{govA, govB, govC, govD}[:members] {
		s, err := d.Sign(x.c.Signer(who), x.c.Signer(path.Dir(who)+"/admin-1"))
		if err != nil {
			x.t.Fatal(err)
		}
		sigs = append(sigs, s)
	}
	raw, c, err := d.Complete(sigs, x.c.Key("ca-a/block"))
	if err != nil {
		x.t.Fatal(err)
	}
	return raw, c
}

func draftChannel(x *chain, name string, nonce byte, members int) *ledger.ChannelDraft {
	x.t.Helper()
	f, _ := x.c.GenesisConfig(members, plenty)
	f.Channel, f.ProtocolVersion, f.Main, f.Nonce = name, ledger.NewestProtocolVersion, x.head.Channel().Channel,
		[16]byte{nonce}
	d, err := f.Draft()
	if err != nil {
		x.t.Fatal(err)
	}
	return d
}

func channelBody(c *ledger.Channel) []byte { return ledger.EncodeBody(ledger.OpChannel, c) }

// furtherChannel returns a channel's record, or nil if there is none.
func furtherChannel(x *chain, id ledger.Hash) *ledger.FurtherChannel {
	x.t.Helper()
	raw, err := x.store.Get(state.Key(record.KindFurther, id[:]))
	if err != nil || raw == nil {
		return nil
	}
	var c ledger.FurtherChannel
	if err := ledger.Decode(raw, &c); err != nil {
		x.t.Fatal(err)
	}
	return &c
}

// TestChannelIDIsSalted checks that a channel's id and genesis hash depend on the random nonce, so that guessing all
// its names does not identify it.
func TestChannelIDIsSalted(t *testing.T) {
	x := start(t, 4, plenty, nil)
	_, one := draftedChannel(x, "b2b", 1, 3)
	_, other := draftedChannel(x, "b2b", 2, 3)
	if one.ID == other.ID || one.Genesis == other.Genesis {
		t.Errorf("ids %x, %x; genesis blocks %x, %x", one.ID, other.ID, one.Genesis, other.Genesis)
	}
}

// TestCreateFurtherChannel creates a channel by vote, restates it and starts it.
func TestCreateFurtherChannel(t *testing.T) {
	x := start(t, 4, plenty, nil)
	raw, c := draftedChannel(x, "b2b", 1, 3)
	expect(t, x.one(channelBody(c), govA), reason.ChannelNotCreated)
	index := x.decide(x.proposal(1, channelBody(c)))
	p := x.wantState(index, ledger.ProposalInForce)
	rec := furtherChannel(x, c.ID)
	if rec == nil || rec.Name != "b2b" || len(rec.Members) != 3 || rec.LogIndex != index ||
		rec.Decision != p.LogIndex || rec.Restated != 0 {
		t.Fatalf("the record says %+v", rec)
	}
	x.reload()
	v := x.one(channelBody(c), govD)
	expect(t, v, reason.Accepted)
	if rec = furtherChannel(x, c.ID); rec.Restated != v.LogIndex {
		t.Errorf("restated in entry %d, the record says %d", v.LogIndex, rec.Restated)
	}
	for name, mutate := range map[string]func(*ledger.Channel){
		"name":    func(c *ledger.Channel) { c.Name = "b2c" },
		"id":      func(c *ledger.Channel) { c.ID[0] ^= 1 },
		"genesis": func(c *ledger.Channel) { c.Genesis[0] ^= 1 },
		"members": func(c *ledger.Channel) { c.Members = []string{"ca-a", "ca-b", "ca-d"} },
		"fewer":   func(c *ledger.Channel) { c.Members, c.Consents = c.Members[:2], c.Consents[:2] },
	} {
		other := *c
		mutate(&other)
		if v := x.one(channelBody(&other), govA); v.Code != reason.ChannelNotCreated {
			t.Errorf("restated with another %s: %s", name, v.Code)
		}
	}
	expect(t, x.one(channelBody(c), "acme-cells/admin-1"), reason.NotAMember)
	expect(t, x.one(channelBody(c), govA, govB), reason.NotAMember)

	// The genesis block is valid, names the main channel and keeps the members' numbers.
	b, err := ledger.ParseBlock(raw)
	if err != nil {
		t.Fatal(err)
	}
	e, err := state.Execute(state.Empty(x.store), b, state.Direct{})
	if err != nil {
		t.Fatal(err)
	}
	ch := e.State.Channel()
	if ch.Channel != c.ID || ch.Main == nil || *ch.Main != x.head.Channel().Channel || ledger.Sum(raw) != c.Genesis {
		t.Errorf("genesis starts %+v", ch)
	}
}

// TestFurtherChannelRefusals checks that invalid channels cannot be proposed.
func TestFurtherChannelRefusals(t *testing.T) {
	x := start(t, 4, plenty, nil)
	_, taken := draftedChannel(x, "taken", 1, 3)
	x.decide(x.proposal(1, channelBody(taken)))
	_, good := draftedChannel(x, "b2b", 2, 3)
	_, own := draftedChannel(x, "main", 3, 3)
	_, named := draftedChannel(x, "taken", 4, 3)
	for name, row := range map[string]struct {
		from   *ledger.Channel
		mutate func(*ledger.Channel)
		want   reason.Code
	}{
		"the main channel's name": {own, nil, reason.ChannelNameTaken},
		"a name that is taken":    {named, nil, reason.ChannelNameTaken},
		"a channel that exists":   {good, func(c *ledger.Channel) { c.ID = taken.ID }, reason.ChannelKnown},
		"a block that exists": {good, func(c *ledger.Channel) { c.Genesis = taken.Genesis },
			reason.ChannelKnown},
		"an unknown member": {good,
			func(c *ledger.Channel) { c.Members = []string{"ca-a", "ca-b", "nobody"} }, reason.ChannelMemberUnknown},
		"a member that did not consent": {good,
			func(c *ledger.Channel) { c.Members = []string{"ca-a", "ca-b", "ca-d"} }, reason.ChannelConsent},
		"consent to another id":   {good, func(c *ledger.Channel) { c.ID[31] ^= 1 }, reason.ChannelConsent},
		"consent to another name": {good, func(c *ledger.Channel) { c.Name = "b2c" }, reason.ChannelConsent},
		"consent to a larger member set": {good,
			func(c *ledger.Channel) { c.Members, c.Consents = c.Members[:2], c.Consents[:2] }, reason.ChannelConsent},
		"a consent signed by another member": {good,
			func(c *ledger.Channel) { c.Consents[1].Signature = c.Consents[0].Signature }, reason.ChannelConsent},
		"no members": {good, func(c *ledger.Channel) { c.Members, c.Consents = nil, nil },
			reason.BadBody},
		"a missing consent": {good, func(c *ledger.Channel) { c.Consents = c.Consents[:2] },
			reason.ChannelConsent},
		"consents out of order": {good, func(c *ledger.Channel) { slices.Reverse(c.Consents) },
			reason.BadBody},
		"a member twice": {good,
			func(c *ledger.Channel) { c.Members = []string{"ca-a", "ca-a", "ca-c"} }, reason.BadBody},
		"no name": {good, func(c *ledger.Channel) { c.Name = "B2B" }, reason.BadBody},
		"no genesis": {good, func(c *ledger.Channel) { c.Genesis = ledger.Hash{} },
			reason.BadBody},
		"valid": {good, nil, reason.Accepted},
	} {
		t.Run(name, func(t *testing.T) {
			c := *row.from
			c.Members, c.Consents = slices.Clone(c.Members), slices.Clone(c.Consents)
			if row.mutate != nil {
				row.mutate(&c)
			}
			expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, x.proposal(9, channelBody(&c))), govA), row.want)
		})
	}
}

// TestFurtherChannelsWithOneName checks that if two approved proposals have the same channel name, the second fails
// when it would take effect.
func TestFurtherChannelsWithOneName(t *testing.T) {
	x := start(t, 4, plenty, nil)
	_, a := draftedChannel(x, "b2b", 1, 3)
	_, b := draftedChannel(x, "b2b", 2, 2)
	first, d1 := x.propose(x.proposal(1, channelBody(a)), govA)
	second, d2 := x.propose(x.proposal(2, channelBody(b)), govB)
	for _, who := range []string{govA, govB, govC} {
		expect(t, x.one(vote(second, d2, ledger.Approve), who), reason.Accepted)
	}
	for _, who := range []string{govA, govB, govC} {
		expect(t, x.one(vote(first, d1, ledger.Approve), who), reason.Accepted)
	}
	x.wantState(second, ledger.ProposalInForce)
	if p := x.wantState(first, ledger.ProposalFailed); p.Code != reason.ChannelNameTaken {
		t.Errorf("it failed because of %s", p.Code)
	}
	// A channel that was approved but not created cannot be restated.
	expect(t, x.one(channelBody(a), govA), reason.ChannelNotCreated)
	expect(t, x.one(channelBody(b), govA), reason.Accepted)
}

func TestOnlyTheMainChannelCreatesChannels(t *testing.T) {
	x := start(t, 4, plenty, func(f *ledger.GenesisConfig) { f.Main = ledger.Hash{5} })
	_, c := draftedChannel(x, "b2b", 1, 3)
	expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, x.proposal(1, channelBody(c))), govA), reason.NotTheMainChannel)
}

func TestChannelDraftRejectsTampering(t *testing.T) {
	x := start(t, 4, plenty, nil)
	d := draftChannel(x, "b2b", 1, 3)
	if _, err := d.Sign(x.c.Signer(govD)); err == nil {
		t.Error("a non-member signed the draft")
	}
	other := draftChannel(x, "b2b", 2, 3)
	var sigs []*ledger.DraftSignature
	for _, who := range []string{govA, govB, govC} {
		s, err := d.Sign(x.c.Signer(who), x.c.Signer(path.Dir(who)+"/admin-1"))
		if err != nil {
			t.Fatal(err)
		}
		again, err := ledger.ParseDraftSignature(ledger.Encode(s))
		if err != nil {
			t.Fatal(err)
		}
		sigs = append(sigs, again)
	}
	if _, _, err := other.Complete(sigs, x.c.Key("ca-a/block")); err == nil {
		t.Error("signatures of another draft completed this one")
	}
	if _, _, err := d.Complete(sigs[:2], x.c.Key("ca-a/block")); err == nil || !strings.Contains(err.Error(), "ca-c") {
		t.Errorf("completed with two of three: %v", err)
	}
	raw := d.Encode()
	for i := range raw {
		bad := append([]byte{}, raw...)
		bad[i] ^= 1
		if p, err := ledger.ParseChannelDraft(bad); err == nil && p.ID() == d.ID() {
			t.Fatalf("byte %d changed, the id did not", i)
		}
	}
}

func TestChannelLimit(t *testing.T) {
	x := start(t, 4, plenty, nil)
	for i := range ledger.MaxChannels {
		_, c := draftedChannel(x, fmt.Sprint("channel-", i), 1, 1)
		x.decide(x.proposal(1, channelBody(c)))
	}
	_, c := draftedChannel(x, "one-more", 1, 1)
	expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, x.proposal(2, channelBody(c))), govA), reason.TooManyChannels)
}

func TestDeploymentOfAnUnknownSource(t *testing.T) {
	x := start(t, 4, plenty, nil)
	deploy := ledger.EncodeBody(ledger.OpDeploy, ledger.Deploy{Name: "absent", Version: 1, Parts: []ledger.Hash{{1}}})
	expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, x.proposal(1, deploy)), govA), reason.UnknownSource)
}
