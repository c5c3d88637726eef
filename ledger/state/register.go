package state

import (
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// cloneRegistry gives this layer its own copy of the registry, so that changes do not affect other states.
func (f *applier) cloneRegistry() *registry {
	f.st.registry = f.st.registry.clone()
	return f.st.registry
}

// applyOrganisation applies an organisation in genesis.
func applyOrganisation(f *applier, op *operation, o *ledger.Organisation) error {
	if op.Effects.Owner == nil {
		return fmt.Errorf("%w: an organisation without an id", ErrBadEntries)
	}
	f.cloneRegistry()
	f.addOrganisation(*op.Effects.Owner, o, provenance{logIndex: op.at})
	return nil
}

// organisationKind lets a majority admit an observer, which receives no privileges that others rely on.
func organisationKind(_ *State, o *ledger.Organisation) kind {
	if o.Observer() && o.AllowanceMiB == 0 {
		return kind{majority, neutral}
	}
	return kind{quorum, grantsPrivileges}
}

func enactOrganisation(e *enactment, o *ledger.Organisation) (*reason.Error, error) {
	if refusal := e.st.registry.organisation(e.id, o); refusal != nil {
		return refusal, nil
	}
	if refusal, err := e.st.checkUnpublished(e.id, o.AdminKeys...); refusal != nil || err != nil {
		return refusal, err
	}
	e.addOrganisation(e.id, o, e.by)
	return nil, nil
}

// validateLineKey validates the registration of a line key by an organisation's admins. It needs no vote, because the
// key cannot exceed the organisation's own privileges.
func validateLineKey(val *validator, op *operation, l *ledger.LineKey) (*outcome, error) {
	s := val.fold.st
	e := &op.Effects
	if !s.registry.enoughAdmins(l.Owner, op.tx.Tx.Signers) {
		return refuse(reason.New(reason.NotAuthorised, "")), nil
	}
	if refusal := s.registry.lineKey(l); refusal != nil {
		return refuse(refusal), nil
	}
	if refusal := s.registry.checkKeyLimit(l.Owner, 1); refusal != nil {
		return refuse(refusal), nil
	}
	if refusal, err := s.checkUnpublished(l.Owner, l.SPKI); refusal != nil || err != nil {
		return orRefuse(refusal, err)
	}
	owner := l.Owner
	e.Owner = &owner
	e.Authority = ledger.ByOwner
	return nil, nil
}

func applyLineKey(f *applier, op *operation, l *ledger.LineKey) error {
	f.cloneRegistry()
	f.addKey(&record.RegisteredKey{Role: record.KeyRoleLine, Owner: l.Owner, SPKI: l.SPKI, Line: l, LogIndex: op.at})
	f.proveAdmins(l.Owner)
	addInitialRights(f.st.records, l)
	return nil
}

func applyConsortium(f *applier, op *operation, c *ledger.Consortium) error {
	at := op.at
	m, err := newMemberSet(record.StoredMemberSet{
		Document:   c.MemberSet,
		Signatures: []ledger.MemberSignature{},
		LogIndex:   at,
	})
	if err != nil {
		return fmt.Errorf("%w: %w", ErrBadEntries, err)
	}
	ch := &f.st.channel
	ch.Consortium = c.Name
	ch.Name = c.Channel
	ch.ProtocolVersion = c.RuleVersion
	ch.MemberSet = c.MemberSet
	ch.Main = c.Main
	ch.MainSet = c.MainSet
	f.cloneRegistry().addMemberSet(m)
	f.addGovernance(m)
	return nil
}

// A provenance identifies the log entries that caused a registration.
type provenance struct {
	logIndex uint64 // log index of the operation, or of its proposal
	decision uint64 // log index of the deciding vote, if there was a proposal
}

// addOrganisation writes an organisation and its admin keys. Like addKey, it requires that the caller
// has called cloneRegistry.
func (f *applier) addOrganisation(id ledger.OrgID, o *ledger.Organisation, by provenance) {
	f.putOrganisation(id, &record.Org{Organisation: *o, LogIndex: by.logIndex, Decision: by.decision})
	for _, spki := range o.AdminKeys {
		f.addKey(&record.RegisteredKey{
			Role:     record.KeyRoleAdmin,
			Owner:    id,
			SPKI:     spki,
			LogIndex: by.logIndex,
			Decision: by.decision,
			Unproven: f.head.Height > 0,
		})
	}
}

func (f *applier) addKey(k *record.RegisteredKey) {
	id := ledger.Sum(k.SPKI)
	f.st.registry.keys[id] = k
	f.st.records.put(record.KindRegistry, id[:], k)
}
