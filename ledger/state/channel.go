package state

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// createChannel records an additional channel in the main channel, with its name, its genesis and its members' consent.
func (e *enactment) createChannel(c *ledger.Channel) *reason.Error {
	s := e.st
	if s.channel.Main != nil {
		return reason.New(reason.NotTheMainChannel, "%s was created by %x", s.channel.Name, *s.channel.Main)
	}
	if c.Name == s.channel.Name || s.registry.channels[c.Name] != nil {
		return reason.New(reason.ChannelNameTaken, "%q", c.Name)
	}
	for _, other := range s.registry.channels {
		if other.ID == c.ID || other.Genesis == c.Genesis {
			return reason.New(reason.ChannelKnown, "%x is %q", c.ID, other.Name)
		}
	}
	if len(s.registry.channels) >= ledger.MaxChannels {
		return reason.New(reason.TooManyChannels, "%d", ledger.MaxChannels)
	}
	m, err := s.Members()
	if err != nil {
		return reason.New(reason.ChannelMemberUnknown, "%v", err)
	}
	if no := CheckConsent(s.channel.Channel, m, c); no != nil {
		return no
	}
	e.keepChannel(&ledger.FurtherChannel{Channel: *c, Leaf: e.by.leaf, Decision: e.by.decision})
	return nil
}

// CheckConsent checks that every member of an additional channel is a member of the main channel and has signed its
// consent with its governance key.
func CheckConsent(main ledger.Hash, set *ledger.MemberSet, c *ledger.Channel) *reason.Error {
	members := make([]*ledger.Member, len(c.Members))
	for i, n := range c.Members {
		at := slices.IndexFunc(set.Members, func(m ledger.Member) bool { return m.Number == n })
		if at < 0 {
			return reason.New(reason.ChannelMemberUnknown, "member %d", n)
		}
		members[i] = &set.Members[at]
	}
	msg := c.ConsentMessage(main)
	for i, m := range members {
		key, err := profile.ParseSPKI(m.Keys[ledger.KeyGovernance])
		if err != nil || !key.VerifyCOSE(c.Consents[i].Alg, msg, c.Consents[i].Signature) {
			return reason.New(reason.ChannelConsent, "member %d (%s)", m.Number, m.Name)
		}
	}
	return nil
}

// restateChannel validates an operation in which a member restates a channel's definition. It is accepted only if it
// matches the recorded definition exactly, so its receipt proves that a vote created the channel.
func (val *validator) restateChannel(tx *ledger.Parsed, c *ledger.Channel, e *ledger.Effects) *outcome {
	by, _, ok := val.fold.st.voters(tx.Tx.Signers)
	if !ok || len(by) != 1 {
		return refuse(reason.New(reason.NotAMember, ""))
	}
	if val.fold.st.findChannel(c) == nil {
		return refuse(reason.New(reason.ChannelNotCreated, "%q", c.Name))
	}
	e.Members = by
	return nil
}

// findChannel returns the recorded channel that equals c in every field, or nil.
func (s *State) findChannel(c *ledger.Channel) *ledger.FurtherChannel {
	rec := s.registry.channels[c.Name]
	if rec == nil || !bytes.Equal(ledger.Encode(rec.Channel), ledger.Encode(c)) {
		return nil
	}
	return rec
}

// channelRestated applies an operation that restateChannel accepted.
func (f *folder) channelRestated(c *ledger.Channel, at uint64) error {
	rec := f.st.findChannel(c)
	if rec == nil {
		return fmt.Errorf("%w: the restated channel does not match any created channel", ErrBadLeaves)
	}
	f.cloneRegistry()
	next := *rec
	next.Restated = at
	f.keepChannel(&next)
	return nil
}

// keepChannel writes the record of an additional channel. The caller must have called cloneRegistry.
func (f *folder) keepChannel(rec *ledger.FurtherChannel) {
	f.st.registry.channels[rec.Name] = rec
	f.st.put(ledger.RecordFurther, rec.ID[:], rec)
}
