package state

import (
	"bytes"
	"fmt"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// channelKind delays a new channel, because clients that trust the main channel may also trust the new one.
func channelKind(*State, *ledger.Channel) kind { return kind{quorum, grantsPrivileges} }

// enactChannel records an additional channel in the main channel, with its name, its genesis and its members' consent.
func enactChannel(e *enactment, c *ledger.Channel) (*reason.Error, error) {
	s := e.st
	if s.channel.Main != nil {
		return reason.New(reason.NotTheMainChannel, "%s was created by %x", s.channel.Name, *s.channel.Main), nil
	}
	if c.Name == s.channel.Name || s.registry.channels[c.Name] != nil {
		return reason.New(reason.ChannelNameTaken, "%q", c.Name), nil
	}
	for _, other := range s.registry.channels {
		if other.ID == c.ID || other.Genesis == c.Genesis {
			return reason.New(reason.ChannelKnown, "%x is %q", c.ID, other.Name), nil
		}
	}
	if len(s.registry.channels) >= ledger.MaxChannels {
		return reason.New(reason.TooManyChannels, "%d", ledger.MaxChannels), nil
	}
	if refusal := checkConsent(s, c); refusal != nil {
		return refusal, nil
	}
	e.keepChannel(&ledger.FurtherChannel{Channel: *c, LogIndex: e.by.logIndex, Decision: e.by.decision})
	return nil, nil
}

// checkConsent checks that every member of an additional channel is an active organisation that has consented.
func checkConsent(s *State, c *ledger.Channel) *reason.Error {
	for _, name := range c.Members {
		if id, _ := s.registry.organisationNamed(name); !s.registry.active(id) {
			return reason.New(reason.ChannelMemberUnknown, "%q", name)
		}
	}
	var signers []ledger.Hash
	for _, consent := range c.Consents {
		k := s.registry.signer(consent.Key)
		if k == nil || !profile.VerifySPKI(k.SPKI, c.ConsentMessage(s.channel.Channel), consent.Signature) {
			return reason.New(reason.ChannelConsent, "key %x is not registered, or its signature does not verify",
				consent.Key)
		}
		signers = append(signers, consent.Key)
	}
	for _, name := range c.Members {
		id, _ := s.registry.organisationNamed(name)
		if !s.registry.enoughAdmins(id, signers) {
			return reason.New(reason.ChannelConsent, "%q", name)
		}
	}
	return nil
}

// validateChannel validates an operation in which a member restates a channel's definition. It is accepted only if it
// matches the recorded definition exactly, so its receipt proves that a vote created the channel.
func validateChannel(val *validator, op *operation, c *ledger.Channel) (*outcome, error) {
	by, _, ok := val.fold.st.registry.voters(op.tx.Tx.Signers)
	if !ok || len(by) != 1 {
		return refuse(reason.New(reason.NotAMember, "")), nil
	}
	if val.fold.st.registry.findChannel(c) == nil {
		return refuse(reason.New(reason.ChannelNotCreated, "%q", c.Name)), nil
	}
	op.Effects.Members = by
	return nil, nil
}

// findChannel returns the recorded channel that equals c in every field, or nil.
func (r *registry) findChannel(c *ledger.Channel) *ledger.FurtherChannel {
	rec := r.channels[c.Name]
	if rec == nil || !bytes.Equal(ledger.Encode(rec.Channel), ledger.Encode(c)) {
		return nil
	}
	return rec
}

// applyChannel applies an operation that validateChannel accepted.
func applyChannel(f *applier, op *operation, c *ledger.Channel) error {
	rec := f.st.registry.findChannel(c)
	if rec == nil {
		return fmt.Errorf("%w: the restated channel does not match any created channel", ErrBadEntries)
	}
	f.cloneRegistry()
	next := *rec
	next.Restated = op.at
	f.keepChannel(&next)
	return nil
}

// keepChannel writes the record of an additional channel. The caller must have called cloneRegistry.
func (f *applier) keepChannel(rec *ledger.FurtherChannel) {
	f.st.registry.channels[rec.Name] = rec
	f.st.records.put(record.KindFurther, rec.ID[:], rec)
}
