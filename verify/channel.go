package verify

import (
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// Further is an additional channel of a consortium, verified against the main channel's trust policy.
type Further struct {
	ledger.Channel
	Set *ledger.MemberSet // the channel's initial member set
	// Policy is the trust policy for Set. It expires with the main channel's policy. Use [Trust] to follow later member
	// sets.
	Policy   *tlog.Policy
	Private  bool   // its nodes serve only authenticated readers
	LogIndex uint64 // log index of the main channel's statement about this channel
}

// Channel verifies an encoded [ledger.ChannelProof], which shows that the main channel's members created an additional
// channel. p must be the trust anchor of the main channel.
//
// The result includes the trust policy for the additional channel's receipts and status proofs. That policy comes from
// the channel's genesis transaction, whose hash the main channel approved. It needs only a quorum of the additional
// channel's members.
func Channel(p *Trust, proof []byte) (*Further, error) {
	x, err := ledger.ParseChannelProof(proof)
	if err != nil {
		return nil, reason.New(reason.ChannelProof, "%v", err)
	}
	at, _, raw, err := Entry(p, x.Statement, nil)
	if err != nil {
		return nil, err
	}
	entry, err := ledger.ParseEntry(raw)
	if err != nil || entry.Op == nil {
		return nil, reason.New(reason.ChannelProof, "entry %d is not an operation", at.Index)
	}
	// A proposal to create the channel is a *ledger.Propose, so a channel that was only proposed fails here.
	c, ok := arguments(entry.Op).(*ledger.Channel)
	if !ok {
		return nil, reason.New(reason.ChannelProof, "entry %d is a different kind of operation", at.Index)
	}
	id, genesisOp, err := x.Genesis()
	if err != nil {
		return nil, reason.New(reason.ChannelProof, "%v", err)
	}
	if id != c.ID {
		return nil, reason.New(reason.ChannelNotCreated,
			"the main channel created channel %x, but this genesis is for %x", c.ID, id)
	}
	set, err := ledger.ParseMemberSet(genesisOp.MemberSet)
	if err != nil {
		return nil, reason.New(reason.ChannelProof, "%v", err)
	}
	consortium, _, _ := strings.Cut(p.Policy().Origin, "/")
	switch {
	case set.Consortium != consortium || genesisOp.Name != consortium:
		return nil, reason.New(reason.ChannelProof, "the channel belongs to consortium %q, but the policy is for %q",
			set.Consortium, consortium)
	case set.Channel != c.Name || genesisOp.Channel != c.Name:
		return nil, reason.New(reason.ChannelProof, "the genesis is for channel %q, but the main channel created %q",
			set.Channel, c.Name)
	case set.Number != 1 || !slices.Equal(set.Names(), c.Members):
		return nil, reason.New(reason.ChannelProof, "the genesis has the members %v, but the main channel lists %v",
			set.Names(), c.Members)
	}
	return &Further{
		Channel:  *c,
		Set:      set,
		Policy:   set.PolicyOfKind(p.Policy().PostQuantum(), 0, p.Policy().Expires),
		Private:  genesisOp.Private,
		LogIndex: at.Index,
	}, nil
}
