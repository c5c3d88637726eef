package state

import (
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// allCommands is the encoded record of the usual right, [true, []]. Every call reads a right, and decoding it would add
// several per cent to the time of a small call.
const allCommands = "\x82\xf5\x80"

// callRight returns a service key's right to call a contract. It is the zero record if the key never had one.
func (l *layer) callRight(key ledger.Hash, name string) (r record.CallRight, err error) {
	raw, err := l.raw(record.KindCallRight, record.CallRightKey(key, name))
	if err != nil {
		return r, err
	}
	if raw == nil {
		return r, nil
	}
	if string(raw) == allCommands {
		return record.CallRight{Granted: true}, nil
	}
	if err := ledger.Decode(raw, &r); err != nil {
		return r, fmt.Errorf("reading a call right: %w: %w", record.ErrBadRecord, err)
	}
	return r, nil
}

// checkCallRight checks that a service key may submit or cosign a call.
func (h *host) checkCallRight(key ledger.Hash, c *ledger.Call) *reason.Error {
	right, err := h.st.records.callRight(key, c.Contract)
	if h.failed(err) || !right.Allows(c.Command) {
		return reason.New(reason.CallNotAllowed, "key %x has no right to %s:%s", key, c.Contract, c.Command)
	}
	return nil
}

// validateCallRight validates a change of a service key's right to call a contract.
func validateCallRight(val *validator, op *operation, c *ledger.CallRightChange) (*outcome, error) {
	s := val.fold.st
	e := &op.Effects
	k := s.registry.keys[c.Key]
	switch {
	case k == nil || k.Line == nil || k.Line.Rights&ledger.RightCall == 0:
		return refuse(reason.New(reason.NotACaller, "")), nil
	case !s.registry.enoughAdmins(k.Owner, op.tx.Tx.Signers):
		return refuse(reason.New(reason.NotAuthorised, "")), nil
	case !c.Remove && !s.registry.mayGrant(k.Owner):
		return refuse(reason.New(reason.OrganisationState, "")), nil
	}
	e.Owner = new(k.Owner)
	e.Authority = ledger.ByOwner
	old, err := s.records.callRight(c.Key, c.Right.Contract)
	if err != nil {
		return nil, err
	}
	if _, code := changedRight(old, c); !code.OK() {
		return refuse(reason.New(code, "")), nil
	}
	if c.Remove {
		return nil, nil
	}
	return checkAppointmentWork(s.records, k.Owner, val.header.Time)
}

// changedRight returns a right after a change, or the code that refuses the change. A right without commands allows all
// of them. So adding a command leaves it as it is, and a right ends with the removal of its last command.
func changedRight(old record.CallRight, c *ledger.CallRightChange) (record.CallRight, reason.Code) {
	named := c.Right.Commands
	if !c.Remove {
		next := record.CallRight{Granted: true}
		if hadAll := old.Granted && len(old.Commands) == 0; len(named) > 0 && !hadAll {
			next.Commands = slices.Compact(slices.Sorted(slices.Values(slices.Concat(old.Commands, named))))
		}
		if len(next.Commands) > ledger.MaxRightCommands {
			return old, reason.BadRightChange
		}
		return next, reason.Accepted
	}
	if !old.Granted {
		return old, reason.CallNotAllowed
	}
	if slices.ContainsFunc(named, func(name string) bool { return !slices.Contains(old.Commands, name) }) {
		return old, reason.BadRightChange
	}
	left := slices.DeleteFunc(slices.Clone(old.Commands), func(name string) bool {
		return len(named) == 0 || slices.Contains(named, name)
	})
	return record.CallRight{Granted: len(left) > 0, Commands: left}, reason.Accepted
}

// applyCallRight applies a change of a service key's right to call a contract.
func applyCallRight(f *applier, _ *operation, c *ledger.CallRightChange) error {
	old, err := f.st.records.callRight(c.Key, c.Right.Contract)
	if err != nil {
		return err
	}
	k := f.st.registry.keys[c.Key]
	next, code := changedRight(old, c)
	if k == nil || !code.OK() {
		return fmt.Errorf("%w: an impossible change of a call right", ErrBadEntries)
	}
	right := ledger.CallRight{Contract: c.Right.Contract, Commands: next.Commands}
	f.st.records.putCallRight(c.Key, right, next.Granted)
	if c.Remove {
		return nil
	}
	return f.addWork(k.Owner[:], ledger.AppointmentWork)
}

func (l *layer) putCallRight(key ledger.Hash, r ledger.CallRight, granted bool) {
	l.put(record.KindCallRight, record.CallRightKey(key, r.Contract),
		record.CallRight{Granted: granted, Commands: append([]string{}, r.Commands...)})
}

// addInitialRights writes the call rights and roles in a key's registration. They are not charged, because an
// organisation can register only ledger.MaxOrganisationKeys keys. A role replaces those that the owner gave the key
// while it was a bare key, which no longer count.
func addInitialRights(l *layer, line *ledger.LineKey) {
	id := ledger.Sum(line.SPKI)
	for _, r := range line.Calls {
		l.putCallRight(id, r, true)
	}
	for _, r := range line.Roles {
		l.put(record.KindRoles, record.RolesKey(r.Contract, id, line.Owner), []record.Appointment{{Role: r.Role}})
	}
}
