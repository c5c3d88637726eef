package state

import (
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/reason"
)

// A key's first roles are covered by the work of reading them. Each further role costs roleWork.
const (
	freeRoles = 4
	roleWork  = 40
)

func (s *State) appointments(name string, key ledger.Hash) (list []ledger.Appointment, err error) {
	_, err = s.get(ledger.RecordRoles, ledger.ContractKey(name, key[:]), &list)
	return list, err
}

// Roles implements contract.Host.
func (h *host) Roles(id [32]byte) []contract.Role {
	if !h.Charge(contract.ReadWork) {
		return nil
	}
	return h.roles(id, h.st.registry.keys[id] == nil && h.identity(id) == nil)
}

// roles returns the roles that active organisations have given a key as the kind of key that it is now.
func (h *host) roles(id ledger.Hash, bare bool) (roles []contract.Role) {
	list, err := h.st.appointments(h.context.Contract, id)
	if h.failed(err) {
		return nil
	}
	h.Charge(roleWork * uint64(max(0, len(list)-freeRoles)))
	for _, a := range list {
		if a.Bare == bare && h.st.active(a.Organisation) {
			roles = append(roles, contract.Role{Name: a.Role, Scope: a.Scope, Organisation: h.st.organisationName(a.Organisation)})
		}
	}
	return roles
}

// signer describes the key of a detached signature, and reports whether it may sign now.
func (h *host) signer(id ledger.Hash, now ledger.Millis) (contract.Signer, bool) {
	if k := h.st.registry.keys[id]; k != nil {
		s := contract.Signer{Kind: contract.ServiceKey, KeyID: id, Organisation: h.st.organisationName(k.Owner), Roles: h.roles(id, false)}
		return s, h.st.usableService(id, k.Owner, now) == nil
	}
	if d := h.st.device(id, h.identity(id)); d != nil {
		return contract.Signer{Kind: contract.DeviceKey, KeyID: id, Organisation: d.Holder, Device: d, Roles: h.roles(id, false)}, d.Good
	}
	s := contract.Signer{Kind: contract.BareKey, KeyID: id, Roles: h.roles(id, true)}
	return s, len(s.Roles) > 0
}

// appoint validates an appointment or a withdrawal.
func (val *validator) appoint(tx *ledger.Parsed, a *ledger.Appoint, e *ledger.Effects) (*outcome, error) {
	s := val.fold.st
	e.Authority = ledger.ByOwner
	if !s.enoughAdmins(a.Organisation, tx.Tx.Signers) {
		if _, no := s.serviceKey(tx.Tx.Signers, a.Organisation, ledger.RightAppoint, val.header.Time, reason.NotAuthorised); no != nil {
			return refuse(no), nil
		}
		e.Authority = ledger.ByLineKey
	}
	_, no, err := s.appointed(a, e.Authority)
	if no != nil {
		return refuse(no), nil
	}
	return nil, err
}

// appoint applies an appointment or a withdrawal.
func (f *folder) appoint(l *ledger.OpLeaf, a *ledger.Appoint) error {
	list, no, err := f.st.appointed(a, l.Effects.Authority)
	if no != nil {
		return fmt.Errorf("%w: %w", ErrBadLeaves, no)
	}
	if err == nil {
		f.st.put(ledger.RecordRoles, ledger.ContractKey(a.Contract, a.Key[:]), list)
	}
	return err
}

// appointed returns a key's roles after an appointment or a withdrawal, or why it is refused. Only admins, whose
// authority is ByOwner, can change the roles of devices and service keys.
func (s *State) appointed(a *ledger.Appoint, by ledger.Authority) ([]ledger.Appointment, *reason.Error, error) {
	record, err := ledger.ReadContract(s.raw, a.Contract)
	if err != nil {
		return nil, nil, err
	}
	if record == nil {
		return nil, reason.New(reason.UnknownContract, "%s", a.Contract), nil
	}
	list, err := s.appointments(a.Contract, a.Key)
	if err != nil {
		return nil, nil, err
	}
	if a.Withdraw {
		list, no := withdrawn(list, a, by)
		return list, no, nil
	}
	k, err := s.KeyRecord(a.Key)
	if err != nil {
		return nil, nil, err
	}
	registered := s.registry.keys[a.Key]
	role := ledger.Appointment{Organisation: a.Organisation, Role: a.Role, Scope: a.Scope, Bare: k == nil && registered == nil}
	own := 0
	for _, other := range list {
		if other.Organisation == a.Organisation {
			own++
		}
	}
	switch {
	case !s.active(a.Organisation):
		return nil, reason.New(reason.OrganisationState, ""), nil
	case !role.Bare && by != ledger.ByOwner:
		return nil, reason.New(reason.NotAuthorised, "a service key can appoint only bare keys"), nil
	case registered != nil && (registered.Line == nil || registered.Line.Rights&ledger.RightCall == 0),
		registered == nil && k != nil && !s.device(a.Key, k).Good:
		return nil, reason.New(reason.NotAppointable, ""), nil
	case slices.Contains(list, role):
		return list, nil, nil // repeating an appointment is harmless
	case own >= ledger.MaxOwnRoles || len(list) >= ledger.MaxRoles:
		return nil, reason.New(reason.TooManyRoles, ""), nil
	}
	return append(list, role), nil, nil
}

// withdrawn removes the roles that a withdrawal names.
func withdrawn(list []ledger.Appointment, a *ledger.Appoint, by ledger.Authority) ([]ledger.Appointment, *reason.Error) {
	var kept []ledger.Appointment
	for _, r := range list {
		switch {
		case r.Organisation != a.Organisation, a.Role != "" && r.Role != a.Role, a.Scope != "" && r.Scope != a.Scope:
			kept = append(kept, r)
		case !r.Bare && by != ledger.ByOwner:
			return nil, reason.New(reason.NotAuthorised, "a service key can withdraw only bare keys")
		}
	}
	if len(kept) == len(list) {
		return nil, reason.New(reason.NotAppointed, "")
	}
	return kept, nil
}
