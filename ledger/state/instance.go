package state

import (
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// A network function's instance id is random, so it cannot lie in a namespace. Instead, the first publication binds the
// id to its owner and to one of the owner's DNS names. The binding is permanent, so an id can never come to identify
// another organisation's function.

// device returns the device hash of a certificate. It uses the instance id if the profile has one, and otherwise the
// device serial.
func device(owner ledger.OrgID, prof *profile.Profile, cert *profile.Certificate) ledger.Hash {
	if id, ok := cert.Instance(); ok && prof.Instance {
		return ledger.Device(owner, ledger.DeviceInstance, id.String())
	}
	return ledger.Device(owner, ledger.DeviceSerial, cert.DeviceSerial)
}

// instance checks that a certificate's instance id is unbound, or bound to the same owner and DNS name.
func (val *validator) instance(owner ledger.OrgID, prof *profile.Profile, cert *profile.Certificate) (*outcome, error) {
	id, ok := cert.Instance()
	if !prof.Instance || !ok {
		return nil, nil
	}
	bound, err := val.fold.st.Instance(id)
	if err != nil {
		return nil, err
	}
	switch {
	case bound == nil:
		return nil, nil
	case bound.Owner != owner:
		return refuse(reason.New(reason.InstanceOfAnother, "%s", id)), nil
	case !keepsName(bound, uint64(prof.ID), cert):
		return refuse(reason.New(reason.InstanceHasAnotherName, "%s is bound to %s", id, bound.Name)), nil
	}
	return nil, nil
}

// keepsName reports whether a certificate has the DNS name that its instance id is bound to. Operator certificates
// neither bind a name nor need the bound one.
func keepsName(bound *record.Instance, id uint64, cert *profile.Certificate) bool {
	return bound.Name == "" || id == ledger.OperatorProfile || slices.Contains(cert.DNSNames, bound.Name)
}

// Instance returns the binding of an instance id, or nil if the id is unbound.
func (s *State) Instance(id profile.Instance) (*record.Instance, error) {
	var r record.Instance
	ok, err := s.records.get(record.KindInstance, id[:], &r)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, nil
	}
	return &r, nil
}

// bind binds the instance id of a publication if it is unbound, and otherwise checks that the binding matches.
func (f *applier) bind(l *ledger.OpEntry, p *ledger.Publish, cert *profile.Certificate, at uint64) error {
	if l.Effects.Profile != p.Profile {
		return fmt.Errorf("%w: the effects name a different profile from the publication", ErrBadEntries)
	}
	id, ok := cert.Instance()
	if p.Profile != uint64(profile.NF) && !(ok && p.Profile == ledger.OperatorProfile) {
		return nil
	}
	name := "" // an operator certificate binds the id only to its owner
	if p.Profile != ledger.OperatorProfile {
		if !ok || len(cert.DNSNames) == 0 {
			return fmt.Errorf("%w: a network function without instance id or DNS name", ErrBadEntries)
		}
		name = cert.DNSNames[0]
	}
	bound, err := f.st.Instance(id)
	switch {
	case err != nil:
		return err
	case bound == nil:
		f.st.records.put(record.KindInstance, id[:], record.Instance{Owner: *l.Effects.Owner, Name: name, LogIndex: at})
	case bound.Owner != *l.Effects.Owner || !keepsName(bound, p.Profile, cert):
		return fmt.Errorf("%w: instance id %s is bound to another owner or name", ErrBadEntries, id)
	}
	return nil
}
