package state

import (
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// appointments returns the roles that an organisation has given a key in a contract.
func (l *layer) appointments(name string, key ledger.Hash, by ledger.OrgID) (list []record.Appointment, err error) {
	_, err = l.get(record.KindRoles, record.RolesKey(name, key, by), &list)
	return list, err
}

// Roles implements contract.Host. It reads one record, whatever roles other organisations have given the key.
func (h *host) Roles(id [32]byte, name, by string) (roles []contract.Role) {
	if !h.Charge(contract.ReadWork) {
		return nil
	}
	org, o := h.st.registry.organisationNamed(by)
	// A suspended organisation's roles count only for the key that submits the call; see callsWhileSuspended.
	submits := len(h.signers) > 0 && h.signers[0].KeyID == id && h.signers[0].Organisation == by
	if o == nil || !h.st.registry.active(org) && !submits {
		return nil
	}
	list, err := h.st.records.appointments(h.context.Contract, id, org)
	if h.failed(err) || len(list) == 0 {
		return nil
	}
	// A disabled key has no roles. A contract can thus end what a stolen key has begun, such as a porting.
	if h.st.registry.needsCountersignature(h.st.registry.provenKey(id)) {
		return nil
	}
	bare := h.isBare(id)
	for _, a := range list {
		if a.Role == name && a.Bare == bare {
			roles = append(roles, contract.Role{Name: a.Role, Scope: a.Scope, Organisation: by})
		}
	}
	return roles
}

// isBare reports whether a key is neither registered nor a device's identity key.
func (h *host) isBare(id ledger.Hash) bool {
	for _, s := range h.signers {
		if s.KeyID == id {
			return s.Kind == contract.BareKey
		}
	}
	return h.st.registry.provenKey(id) == nil && h.identity(id) == nil && h.imported(id, nil) == nil
}

// signer describes the key of a detached signature on a call, or returns why it may not sign. Any bare key may sign,
// because only the contract knows whose appointments count.
func (h *host) signer(id ledger.Hash, c *ledger.Call) (contract.Signer, *reason.Error) {
	// It comes first, so that a thief cannot revive a revoked key by registering or publishing it here.
	d := h.imported(id, nil)
	if k := h.st.registry.provenKey(id); k != nil && d == nil {
		if h.st.registry.usableService(id, k.Owner, h.now()) != nil {
			return contract.Signer{}, reason.New(reason.NotASigner,
				"key %x is not a valid service key with the right call", id)
		}
		return contract.Signer{
			Kind:         contract.ServiceKey,
			KeyID:        id,
			Organisation: h.st.registry.organisationName(k.Owner),
		}, h.checkCallRight(id, c)
	}
	if d == nil {
		d = contractDevice(h.st.registry, id, h.identity(id), h.now())
	}
	if d == nil {
		return contract.Signer{Kind: contract.BareKey, KeyID: id}, nil
	}
	if !d.Good {
		return contract.Signer{}, reason.New(reason.NotASigner, "the device with key %x is not valid", id)
	}
	return contract.Signer{Kind: contract.DeviceKey, KeyID: id, Organisation: d.Holder, Device: d}, nil
}

// validateAppoint validates an appointment or a withdrawal.
func validateAppoint(val *validator, op *operation, a *ledger.Appoint) (*outcome, error) {
	tx := op.tx
	e := &op.Effects
	s := val.fold.st
	now := val.header.Time
	e.Authority = ledger.ByOwner
	var service ledger.Hash
	if !s.registry.enoughAdmins(a.Organisation, tx.Tx.Signers) {
		var refusal *reason.Error
		service, refusal = s.registry.serviceKey(tx.Tx.Signers, a.Organisation, ledger.RightAppoint, now,
			reason.NotAuthorised)
		if refusal != nil {
			return refuse(refusal), nil
		}
		e.Authority = ledger.ByLineKey
	}
	if _, refusal, err := appointed(s, a, e.Authority, now); refusal != nil || err != nil {
		return orRefuse(refusal, err)
	}
	if e.Authority == ledger.ByLineKey {
		if refused, err := checkAppointingKey(s.records, service, a); refused != nil || err != nil {
			return refused, err
		}
	}
	if a.Withdraw {
		return nil, nil // Taking a role away needs no work.
	}
	return checkAppointmentWork(s.records, a.Organisation, now)
}

// checkAppointingKey checks that a service key may change roles in a contract. It needs the right to call the contract.
// A right that it has lost is enough for a withdrawal, so that it can still suspend the keys that it appointed.
func checkAppointingKey(l *layer, key ledger.Hash, a *ledger.Appoint) (*outcome, error) {
	right, err := l.callRight(key, a.Contract)
	if err != nil {
		return nil, err
	}
	if right.Granted {
		return nil, nil
	}
	if a.Withdraw {
		lost, err := l.raw(record.KindCallRight, record.CallRightKey(key, a.Contract))
		if err != nil {
			return nil, err
		}
		if lost != nil {
			return nil, nil
		}
	}
	return refuse(reason.New(reason.CallNotAllowed, "")), nil
}

// checkAppointmentWork checks that an organisation has enough work left today to give a role or a call right.
func checkAppointmentWork(l *layer, org ledger.OrgID, now ledger.Millis) (*outcome, error) {
	u, err := l.usage(org[:], now.Day())
	if err != nil {
		return nil, err
	}
	if u.Work+ledger.AppointmentWork > ledger.DailyWork {
		return refuse(reason.New(reason.AppointmentQuota, "")), nil
	}
	return nil, nil
}

// applyAppoint applies an appointment or a withdrawal.
func applyAppoint(f *applier, op *operation, a *ledger.Appoint) error {
	list, refusal, err := appointed(f.st, a, op.Effects.Authority, f.head.Time)
	if refusal != nil {
		return fmt.Errorf("%w: %w", ErrBadEntries, refusal)
	}
	if err != nil {
		return err
	}
	f.st.records.put(record.KindRoles, record.RolesKey(a.Contract, a.Key, a.Organisation), list)
	if a.Withdraw {
		return nil
	}
	return f.addWork(a.Organisation[:], ledger.AppointmentWork)
}

// appointed returns a key's roles from one organisation after an appointment or a withdrawal, or why it is refused.
// Only admins, whose authority is ByOwner, can change the roles of devices and service keys.
func appointed(
	s *State, a *ledger.Appoint, by ledger.Authority, now ledger.Millis,
) ([]record.Appointment, *reason.Error, error) {
	rec, err := record.ReadContract(s.records.raw, a.Contract)
	if err != nil {
		return nil, nil, err
	}
	if rec == nil {
		return nil, reason.New(reason.UnknownContract, "%s", a.Contract), nil
	}
	list, err := s.records.appointments(a.Contract, a.Key, a.Organisation)
	if err != nil {
		return nil, nil, err
	}
	if a.Withdraw {
		list, refusal := withdrawn(list, a, by)
		return list, refusal, nil
	}
	k, err := s.Key(a.Key)
	if err != nil {
		return nil, nil, err
	}
	imported, err := s.records.raw(record.KindImported, a.Key[:])
	if err != nil {
		return nil, nil, err
	}
	registered := s.registry.provenKey(a.Key)
	role := record.Appointment{Role: a.Role, Scope: a.Scope, Bare: k == nil && registered == nil && imported == nil}
	switch {
	case !s.registry.mayGrant(a.Organisation):
		return nil, reason.New(reason.OrganisationState, ""), nil
	case !role.Bare && by != ledger.ByOwner:
		return nil, reason.New(reason.NotAuthorised, "a service key can appoint only bare keys"), nil
	case registered != nil && (registered.Line == nil || registered.Line.Rights&ledger.RightCall == 0),
		registered == nil && k != nil && (k.Foreign != "" || !contractDevice(s.registry, a.Key, k, now).Good):
		return nil, reason.New(reason.NotAppointable, ""), nil
	case slices.Contains(list, role):
		return list, nil, nil // repeating an appointment is harmless
	case len(list) >= ledger.MaxOwnRoles:
		return nil, reason.New(reason.TooManyRoles, ""), nil
	}
	return append(list, role), nil, nil
}

// withdrawn removes the roles that a withdrawal names.
func withdrawn(
	list []record.Appointment, a *ledger.Appoint, by ledger.Authority,
) ([]record.Appointment, *reason.Error) {
	var kept []record.Appointment
	for _, r := range list {
		switch {
		case a.Role != "" && r.Role != a.Role, a.Scope != "" && r.Scope != a.Scope:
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
