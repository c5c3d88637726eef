package state

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// This file handles changes of the member set. A change applies from the height after the block that enacts it. The old
// set validates that block and makes it final, and the block's epoch announces the new set.

// checkMemberSet checks that a proposed member set can follow the current one. It does not check that a quorum has
// signed it. An error means that the store failed.
func checkMemberSet(s *State, c *ledger.MemberSetChange) (*ledger.MemberSet, *reason.Error, error) {
	r := s.registry
	if r.next != nil {
		return nil, reason.New(reason.MemberSetNotNext, "this block already introduces member set %d",
			r.next.Number), nil
	}
	next, refusal := ledger.ParseMemberSetStrict(c.Document)
	if refusal != nil {
		return nil, refusal, nil
	}
	now := r.newestSet()
	if refusal := now.Step(ledger.Sum(now.Document), next, r.past); refusal != nil {
		return nil, refusal, nil
	}
	signed, refusal := now.Signers(next, ledger.MemberSetLink{Document: c.Document, Signatures: c.Signatures},
		profile.VerifySPKI)
	if refusal != nil {
		return nil, refusal, nil
	}
	if refusal := now.Consented(next, signed); refusal != nil {
		return nil, refusal, nil
	}
	refusal, err := checkMembers(s, next)
	return next, refusal, err
}

// checkMembers checks the organisations and the new keys of the next member set. An error means that the store failed.
func checkMembers(s *State, next *ledger.MemberSet) (*reason.Error, error) {
	r := s.registry
	now := s.registry.newestSet()
	for i := range next.Members {
		old := now.ByNumber(next.Members[i].Number)
		if refusal := r.registered(&next.Members[i], old == nil); refusal != nil {
			return refusal, nil
		}
		if refusal, err := newMemberKeys(s, &next.Members[i], old); refusal != nil || err != nil {
			return refusal, err
		}
		if old != nil && !distinctKeyIDs(next, old, &next.Members[i]) {
			return reason.New(reason.BadMemberSet,
				"the new cosigning key of %q has the same key id as the old one", old.Name), nil
		}
	}
	return nil, nil
}

// registered checks that a member is registered as an organisation with the same name and the member role. If active is
// set, the organisation must also be active.
func (r *registry) registered(m *ledger.Member, active bool) *reason.Error {
	o := r.orgs[m.Org]
	if o == nil || o.Roles&ledger.RoleMember == 0 || o.Name != m.Name || active && o.State != ledger.OrgActive {
		return reason.New(reason.MemberUnregistered, "%q", m.Name)
	}
	return nil
}

// newMemberKeys checks that a member's new keys parse and are not used for any other purpose.
func newMemberKeys(s *State, m, old *ledger.Member) (*reason.Error, error) {
	for p := ledger.KeyLog; p <= ledger.LastKey; p++ {
		if old != nil && bytes.Equal(old.Keys[p], m.Keys[p]) {
			continue
		}
		key, err := profile.ParseSPKI(m.Keys[p])
		if err != nil {
			return reason.New(reason.BadMemberSet, "key %d of %q: %v", p, m.Name, err), nil
		}
		_, ca := s.registry.caKeys[key.ID()]
		if s.registry.keys[key.ID()] != nil || ca {
			return reason.New(reason.MemberKeyReused, "key %d of %q is registered", p, m.Name), nil
		}
		k, err := s.memberKeyRecord(m.Org, key.ID(), old == nil)
		if err != nil {
			return nil, err
		}
		if k != nil {
			return reason.New(reason.MemberKeyReused, "key %d of %q is that of a published certificate", p, m.Name), nil
		}
	}
	return nil, nil
}

// memberKeyRecord returns the device record that keeps a member from using a key, or nil. A rotation looks only at the
// proven record. A thief with the member's line key could otherwise read each new key in the proposal, publish a
// certificate for it, and so fail every rotation.
func (s *State) memberKeyRecord(org ledger.OrgID, key ledger.Hash, joins bool) (*record.Key, error) {
	if joins {
		return s.keyRecordFor(org, key)
	}
	return s.Key(key)
}

// distinctKeyIDs reports whether each cosigning key of a member is unchanged or has a new key id. Both keys sign the
// handover checkpoint under one name, and a note identifies a key by only 32 bits. A member could search for two keys
// with the same id, and then no one could verify that checkpoint.
func distinctKeyIDs(m *ledger.MemberSet, old, now *ledger.Member) bool {
	id := func(x *ledger.Member) uint32 {
		key, _ := ledger.Ed25519FromSPKI(x.Keys[ledger.KeyCosigning])
		return tlog.VKey{Name: m.CosignerName(x.Name), Type: tlog.TypeCosignature, Public: key}.ID()
	}
	same := bytes.Equal(old.Keys[ledger.KeyCosigning], now.Keys[ledger.KeyCosigning])
	before, _ := m.PostQuantumKey(old)
	after, _ := m.PostQuantumKey(now)
	return (same || id(old) != id(now)) && (before.Equal(after) || before.ID() != after.ID())
}

// enactMemberSet schedules a member set for the next height, or admits the member that the set adds. The signatures in
// the change and in the votes must together be sufficient, except in the dry run of a new proposal. An error means that
// the store failed.
func enactMemberSet(e *enactment, c *ledger.MemberSetChange) (*reason.Error, error) {
	if e.changedMembers {
		return reason.New(reason.MemberSetNotNext, "a proposal can have only one member set"), nil
	}
	e.changedMembers = true
	next, refusal, err := checkMemberSet(e.st, c)
	if refusal != nil || err != nil {
		return refusal, err
	}
	current := e.st.registry.newestSet().MemberSet
	if refusal := checkTerms(c, current, next, e.rec.Bodies); refusal != nil {
		return refusal, nil
	}
	link := ledger.MemberSetLink{
		Document:   c.Document,
		Signatures: ledger.JoinSignatures(c.Signatures, e.rec.Signatures),
	}
	if e.rec.State != 0 {
		if refusal := current.SignedNext(next, link, profile.VerifySPKI); refusal != nil {
			return refusal, nil
		}
	}
	if current.Newcomer(next) != nil {
		e.admit(c, next, link.Signatures)
		return nil, nil
	}
	e.endAdmission(record.AdmissionSuperseded)
	return nil, e.scheduleMembers(c.Document, link.Signatures, e.by.decision)
}

// scheduleMembers makes a member set the one for the next height. The caller must have called cloneRegistry.
func (f *applier) scheduleMembers(document []byte, signatures []ledger.MemberSignature, decision uint64) error {
	next, err := newMemberSet(record.StoredMemberSet{
		Document:   document,
		Signatures: signatures,
		LogIndex:   decision,
		From:       f.head.Height + 1,
	})
	if err != nil {
		return err
	}
	f.st.registry.next = next
	f.st.registry.announced = ledger.NewMemberHistory(next.MemberSet)
	return nil
}

// changeIn returns the change of the member set in a proposal, or nil. A valid proposal has at most one.
func changeIn(p *ledger.Propose) *ledger.MemberSetChange {
	for _, raw := range p.Bodies {
		_, args, err := ledger.ParseBody(raw)
		if err != nil {
			continue
		}
		if c, ok := args.(*ledger.MemberSetChange); ok {
			return c
		}
	}
	return nil
}

func memberSetKind(s *State, c *ledger.MemberSetChange) kind {
	return kind{quorum, effectOf(c, s.registry.newestSet().MemberSet)}
}

// effectOf returns how a change of the member set affects privileges. Removing a member removes privileges. Adding a
// member grants privileges, and so does raising the number of members that a quorum may lack. Replacing keys is
// neutral.
func effectOf(c *ledger.MemberSetChange, m *ledger.MemberSet) effect {
	next, err := ledger.ParseMemberSet(c.Document)
	if err != nil {
		return grantsPrivileges // the proposal is refused later
	}
	for _, x := range next.Members {
		if m.ByNumber(x.Number) == nil {
			return grantsPrivileges
		}
	}
	e := neutral
	if len(next.Members) < len(m.Members) {
		e |= removesPrivileges
	}
	if uint64(len(next.Members))-next.Quorum > uint64(len(m.Members))-m.Quorum {
		e |= grantsPrivileges
	}
	return e
}

// signedVote checks the member set signatures in a vote. If the vote approves a change of the member set, each voter
// must sign the new set. Any other vote must carry no signatures.
func signedVote(p *record.Proposal, v *ledger.Vote, signers []ledger.Hash, m *ledger.MemberSet) *reason.Error {
	c := changeIn(&p.Propose)
	if c == nil || v.Choice != ledger.Approve {
		if len(v.Signatures) > 0 {
			return reason.New(reason.MemberSetSignatures, "only a vote that approves a member set may carry signatures")
		}
		return nil
	}
	if len(v.Signatures) != len(signers) {
		return reason.New(reason.MemberSetSignatures, "%d signatures for %d voters", len(v.Signatures), len(signers))
	}
	link := ledger.MemberSetLink{Document: c.Document, Signatures: v.Signatures}
	signed, refusal := m.Signers(m, link, profile.VerifySPKI) // only current members count
	if refusal != nil {
		return refusal
	}
	for _, id := range signers {
		if !signed[id] {
			return reason.New(reason.MemberSetSignatures, "key %x signed the vote and not the member set", id[:8])
		}
	}
	return nil
}

// signVotes replaces the voters' earlier signatures on a proposal's member set with those in the new vote.
func signVotes(rec *record.Proposal, v *ledger.Vote, by []uint64, m *ledger.MemberSet) {
	kept := slices.DeleteFunc(slices.Clone(rec.Signatures), func(s ledger.MemberSignature) bool {
		return slices.ContainsFunc(by, func(n uint64) bool {
			return ledger.Sum(m.ByNumber(n).Keys[ledger.KeyGovernance]) == s.Key
		})
	})
	rec.Signatures = ledger.JoinSignatures(kept, v.Signatures)
	if len(rec.Signatures) == 0 {
		rec.Signatures = nil
	}
}

// signedEnough reports whether a proposal's member set, if it has one, is signed by a quorum of both the old and the
// new set. A quorum of votes may not be enough if one of the voters is leaving.
func signedEnough(rec *record.Proposal, m *ledger.MemberSet) bool {
	c := changeIn(&rec.Propose)
	if c == nil {
		return true
	}
	next, err := ledger.ParseMemberSet(c.Document)
	return err == nil && m.SignedNext(next, ledger.MemberSetLink{
		Document:   c.Document,
		Signatures: ledger.JoinSignatures(c.Signatures, rec.Signatures),
	}, nil) == nil
}

// announced returns the member set document that applies after the current block.
func (s *State) announced() []byte {
	if n := s.registry.next; n != nil {
		return n.Document
	}
	return s.channel.MemberSet
}

// beginMembers makes the scheduled member set current, if there is one. It runs at the end of a block.
func (f *applier) beginMembers() {
	next := f.st.registry.next
	if next == nil {
		return
	}
	r := f.st.registry.clone()
	f.st.registry = r
	if len(r.sets) == 1 {
		f.st.records.put(record.KindMemberSet, Uint64Key(r.sets[0].Number), r.sets[0].StoredMemberSet)
	}
	f.st.records.put(record.KindMemberSet, Uint64Key(next.Number), next.StoredMemberSet)
	f.addGovernance(next)
	r.next = nil
	r.announced = nil
	r.addMemberSet(next)
	f.st.channel.MemberSet = next.Document
}

// addGovernance registers the new governance keys of a member set. The keys of former members stay registered without
// any authority, so that they cannot be reused for another purpose.
func (f *applier) addGovernance(m *memberSet) {
	for _, x := range m.Members {
		if spki := x.Keys[ledger.KeyGovernance]; f.st.registry.keys[ledger.Sum(spki)] == nil {
			f.addKey(&record.RegisteredKey{
				Role:     record.KeyRoleGovernance,
				Owner:    x.Org,
				SPKI:     spki,
				Member:   x.Number,
				LogIndex: m.LogIndex,
			})
		}
	}
}

// loadMemberSets reads all past and current member sets. Until the first change, the only set is in the channel's
// record.
func (s *State) loadMemberSets(store Loader) error {
	records := []record.StoredMemberSet{}
	err := load(store, record.KindMemberSet, 8, func(_ []byte, v *record.StoredMemberSet) {
		records = append(records, *v)
	})
	if err != nil {
		return err
	}
	if len(records) == 0 {
		records = append(records, record.StoredMemberSet{
			Document:   s.channel.MemberSet,
			Signatures: []ledger.MemberSignature{},
			LogIndex:   1,
		})
	}
	for _, r := range records {
		m, err := newMemberSet(r)
		if err != nil {
			return err
		}
		s.registry.addMemberSet(m)
	}
	if last := s.registry.newestSet(); !bytes.Equal(last.Document, s.channel.MemberSet) {
		return fmt.Errorf("the newest stored member set (%d) does not match the channel record", last.Number)
	}
	return nil
}
