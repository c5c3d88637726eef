package did

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/identity/endpoints"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// deriveOrganisation derives an organisation's document. Admin, line and service keys are not in it, because no proof
// shows that such a key has not been withdrawn.
func deriveOrganisation(r *resolution) (*state, error) {
	name := r.Parts[0]
	id, registered, err := r.registration(name)
	if err != nil {
		return nil, err
	}
	s := &state{status: Active, document: newDocument(r.DID), changes: []*entry{registered}}
	sanction, vote, err := r.sanction(name, id)
	if err != nil {
		return nil, err
	}
	if vote != nil {
		s.changes = append(s.changes, vote)
		if r.includes(vote) {
			s.status = sanction
		}
	}
	stored, writes, err := r.value(endpoints.Name, name)
	if err != nil {
		return nil, err
	}
	s.changes = append(s.changes, writes...)
	if s.status != Active || len(stored) == 0 {
		return s, nil
	}
	return s, addEndpoints(s.document, stored)
}

// addEndpoints adds the keys and services in a value of the endpoints contract.
func addEndpoints(doc *Document, stored []byte) error {
	record, err := endpoints.Decode(stored)
	if err != nil {
		return err
	}
	for _, key := range record.Keys {
		jwk, err := json.Marshal(key)
		if err != nil {
			return err
		}
		doc.addKey(key["kid"], jwk)
	}
	for _, s := range record.Services {
		doc.Service = append(doc.Service, Service{ID: doc.ID + "#" + s.ID, Type: s.Type, Endpoint: s.URL})
	}
	return nil
}

// registration returns the id of an organisation and the entry that completed its registration: an operation in
// genesis, or the vote that approved a proposal.
func (r *resolution) registration(name string) (ledger.OrgID, *entry, error) {
	entries, err := r.entries("registration", func(x *index) ([]uint64, error) {
		org, exists, err := x.organisation(name)
		switch {
		case err != nil:
			return nil, err
		case !exists:
			return nil, nil
		case org.Decision == 0:
			return []uint64{org.LogIndex}, nil
		}
		return []uint64{org.LogIndex, org.Decision}, nil
	})
	if err != nil {
		return ledger.OrgID{}, nil, err
	}
	if len(entries) == 0 {
		return ledger.OrgID{}, nil, r.notFound()
	}
	first := entries[0]
	org, ok := first.args.(*ledger.Organisation)
	if ok && len(entries) == 1 && org.Name == name && first.Op.Effects.Owner != nil {
		return *first.Op.Effects.Owner, first, nil
	}
	if p := approved(entries); p != nil && len(first.Op.Effects.Members) > 0 {
		for i, body := range p.Bodies {
			if org, ok := argsOf(body).(*ledger.Organisation); ok && org.Name == name {
				return ledger.RecordID(ledger.ProposalSeed(p.Nonce, first.Op.Effects.Members[0]),
					uint16(i)), entries[1], nil
			}
		}
	}
	return ledger.OrgID{}, nil, unproved("entry %d does not register %s", first.index, name)
}

// sanction returns Suspended or Retired if an organisation is suspended or ended. The entry is the deciding vote, or
// the bulk revocation of the organisation.
func (r *resolution) sanction(name string, id ledger.OrgID) (Status, *entry, error) {
	entries, err := r.entries("sanction", func(x *index) ([]uint64, error) { return x.sanction(name, id) })
	if err != nil {
		return "", nil, err
	}
	if len(entries) == 0 {
		return "", nil, nil
	}
	if len(entries) == 1 && revokesOrganisation(entries[0], id) {
		return Suspended, entries[0], nil
	}
	if p := approved(entries); p != nil {
		switch stateSetBy(p, id) {
		case ledger.OrgSuspended:
			return Suspended, entries[1], nil
		case ledger.OrgEnded:
			return Retired, entries[1], nil
		}
	}
	return "", nil, unproved("entry %d does not suspend or end %s", entries[0].index, name)
}

// revokesOrganisation reports whether an entry revokes all of an organisation's keys in bulk, which also suspends it.
func revokesOrganisation(e *entry, id ledger.OrgID) bool {
	return e.Op != nil && slices.ContainsFunc(e.Op.Effects.BulkRevocations, func(b ledger.BulkRevocationEffect) bool {
		return b.Scope == ledger.ScopeOrganisation && bytes.Equal(b.Target, id[:])
	})
}

// approved returns the proposal if entries are a proposal and the vote that approved it, and otherwise nil.
func approved(entries []*entry) *ledger.Propose {
	if len(entries) != 2 {
		return nil
	}
	proposal, _ := entries[0].args.(*ledger.Propose)
	vote, ok := entries[1].args.(*ledger.Vote)
	if !ok || vote.Proposal != entries[0].index || entries[1].Op.Effects.Decision != ledger.Approved {
		return nil
	}
	return proposal
}

// stateSetBy returns the state that a proposal gives an organisation, or OrgActive if it gives none.
func stateSetBy(p *ledger.Propose, id ledger.OrgID) (s ledger.OrgState) {
	for _, body := range p.Bodies {
		if c, ok := argsOf(body).(*ledger.OrganisationChange); ok && c.Organisation == id && c.State != nil {
			s = *c.State
		}
	}
	return s
}

// argsOf returns the arguments of an operation, or nil if the body is malformed.
func argsOf(body []byte) any {
	_, args, err := ledger.ParseBody(body)
	if err != nil {
		return nil
	}
	return args
}

// organisation returns the record of the organisation with this name, and reports whether there is one.
func (x *index) organisation(name string) (*record.Org, bool, error) {
	for rec, err := range x.ledger.Records(x.ctx, record.KindOrg, nil, nil) {
		if err != nil {
			return nil, false, fmt.Errorf("reading organisations: %w", err)
		}
		var org record.Org
		if err := ledger.Decode(rec.Value, &org); err != nil {
			return nil, false, fmt.Errorf("reading organisations: %w", err)
		}
		if org.Name == name {
			return &org, true, nil
		}
	}
	return nil, false, nil
}

// sanction finds the proposal and the vote that suspended or ended an organisation, or the bulk revocation that
// suspended it, whichever came last. It finds nothing for an active one.
func (x *index) sanction(name string, id ledger.OrgID) (found []uint64, err error) {
	org, exists, err := x.organisation(name)
	if err != nil {
		return nil, err
	}
	if !exists || org.State == ledger.OrgActive {
		return nil, nil
	}
	for rec, err := range x.ledger.Records(x.ctx, record.KindProposal, nil, nil) {
		if err != nil {
			return nil, fmt.Errorf("reading proposals: %w", err)
		}
		var p record.Proposal
		if err := ledger.Decode(rec.Value, &p); err != nil {
			return nil, fmt.Errorf("reading proposals: %w", err)
		}
		if p.State == ledger.ProposalInForce && stateSetBy(&p.Propose, id) == org.State {
			found = []uint64{binary.BigEndian.Uint64(rec.Key), p.LogIndex}
		}
	}
	if n := len(org.BulkRevocations); n > 0 && org.State == ledger.OrgSuspended {
		if at := org.BulkRevocations[n-1].LogIndex; found == nil || at > found[1] {
			return []uint64{at}, nil
		}
	}
	if found == nil {
		return nil, fmt.Errorf("%s is %s, but no proposal made it so", name, org.State)
	}
	return found, nil
}
