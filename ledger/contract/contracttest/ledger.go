// Package contracttest runs contracts on a ledger in memory, with a clock that the caller sets.
//
// It applies the limits and charges that package contract documents. It verifies no signatures: a call simply lists
// the keys that signed it. Every service key may call every contract.
package contracttest

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger/contract"
)

// ErrBadSigner reports a call whose signers the real ledger would not accept.
var ErrBadSigner = errors.New("the call's signers are not valid")

// maxSigners counts the submitting service key and four detached signatures.
const maxSigners = 5

// A Ledger holds contracts, their state and the parts of the PKI that they can read. It is not safe for concurrent use.
type Ledger struct {
	Time   time.Time // the time of the next call or query
	Events []Event   // of all successful calls, in order

	contracts     map[string]*deployment
	organisations map[string]*contract.Organisation
	devices       map[Key]*contract.Device
	certificates  map[string]Key
	keys          map[Key]contract.Signer
	roles         map[appointee][]contract.Role
	names         map[ownedName]bool
	memberSets    []memberSet // oldest first
	serial        int
}

// A memberSet is the channel's members from a time on.
type memberSet struct {
	since int64 // seconds since 1970
	names []string
}

// A Key is the id of a key.
type Key = [32]byte

type deployment struct {
	code       contract.Contract
	parameters []byte
	state      map[string][]byte
}

type appointee struct {
	contract string
	key      Key
}

type ownedName struct{ organisation, kind, name string }

// An Event is an event that a command emitted.
type Event struct {
	Contract, Business, Name string
	Value                    any
}

// New returns an empty ledger whose clock shows 2030-01-01 00:00 UTC.
func New() *Ledger {
	return &Ledger{
		Time:          time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC),
		contracts:     map[string]*deployment{},
		organisations: map[string]*contract.Organisation{},
		devices:       map[Key]*contract.Device{},
		certificates:  map[string]Key{},
		keys:          map[Key]contract.Signer{},
		roles:         map[appointee][]contract.Role{},
		names:         map[ownedName]bool{},
	}
}

// Deploy installs or upgrades a contract. An upgrade keeps the state.
func (l *Ledger) Deploy(name string, code contract.Contract, parameters map[string]any) error {
	data, err := contract.EncodeValue(parameters)
	if err != nil {
		return err
	}
	if _, err := contract.DecodeFields(data, code.Declaration().Parameters); err != nil {
		return fmt.Errorf("parameters: %w", err)
	}
	d := l.deployment(name)
	d.code, d.parameters = code, data
	return nil
}

func (l *Ledger) deployment(name string) *deployment {
	if l.contracts[name] == nil {
		l.contracts[name] = &deployment{state: map[string][]byte{}}
	}
	return l.contracts[name]
}

// SetMembers makes these organisations the channel's members from now on, with the smallest quorum. Until the first
// call, no organisation is a member.
func (l *Ledger) SetMembers(names ...string) {
	l.memberSets = append(l.memberSets, memberSet{l.Time.Unix(), slices.Clone(names)})
}

// Organisation returns an organisation, which it registers if it is new, and adds kinds to it. The caller may change
// it.
func (l *Ledger) Organisation(name string, kinds ...string) *contract.Organisation {
	o := l.organisations[name]
	if o == nil {
		o = &contract.Organisation{Name: name, Active: true}
		l.organisations[name] = o
	}
	for _, kind := range kinds {
		if !slices.Contains(o.Kinds, kind) {
			o.Kinds = append(o.Kinds, kind)
		}
	}
	return o
}

// Own gives an organisation exactly this name of the kind "serial", "dns", "plmn" or "e164".
func (l *Ledger) Own(organisation, kind, name string) {
	l.Organisation(organisation)
	l.names[ownedName{organisation, kind, name}] = true
}

func (l *Ledger) newKey(kind, organisation string) Key {
	l.serial++
	key := sha256.Sum256(fmt.Appendf(nil, "key %d", l.serial))
	l.AddKey(key, kind, organisation)
	return key
}

// AddKey registers a key whose id the caller has chosen, unless it is known already. The kind is contract.ServiceKey,
// or contract.BareKey with an empty organisation.
func (l *Ledger) AddKey(key Key, kind, organisation string) {
	if _, ok := l.keys[key]; !ok {
		l.keys[key] = contract.Signer{Kind: kind, KeyID: key, Organisation: organisation}
	}
}

// NewServiceKey returns a new service key of an organisation.
func (l *Ledger) NewServiceKey(organisation string) Key {
	l.Organisation(organisation)
	return l.newKey(contract.ServiceKey, organisation)
}

// NewBareKey returns a new key that belongs to no organisation.
func (l *Ledger) NewBareKey() Key { return l.newKey(contract.BareKey, "") }

// NewDevice returns a new device whose status is good. The caller may change its Holder, User and Good at any time. The
// device signs with its KeyID.
func (l *Ledger) NewDevice(vendor, holder string) *contract.Device {
	return l.AddDevice(l.newKey(contract.DeviceKey, holder), vendor, holder)
}

// AddDevice is like NewDevice, for a key whose id the caller has chosen.
func (l *Ledger) AddDevice(key Key, vendor, holder string) *contract.Device {
	l.Organisation(vendor)
	l.Organisation(holder)
	l.AddKey(key, contract.DeviceKey, holder)
	d := &contract.Device{ID: sha256.Sum256(key[:]), KeyID: key, Vendor: vendor, Holder: holder, Good: true}
	l.devices[key] = d
	return d
}

// Publish makes der a published certificate of a device. The bytes are not parsed.
func (l *Ledger) Publish(d *contract.Device, der []byte) { l.certificates[string(der)] = d.KeyID }

// Appoint gives a key a role in a contract.
func (l *Ledger) Appoint(contractName string, key Key, role contract.Role) {
	l.Organisation(role.Organisation)
	a := appointee{contractName, key}
	l.roles[a] = append(l.roles[a], role)
}

// Dismiss takes the roles with this name in a contract away from a key.
func (l *Ledger) Dismiss(contractName string, key Key, role string) {
	a := appointee{contractName, key}
	l.roles[a] = slices.DeleteFunc(l.roles[a], func(r contract.Role) bool { return r.Name == role })
}

// Revoke ends a key: it can no longer sign, and its device, if any, is no longer good.
func (l *Ledger) Revoke(key Key) {
	if d := l.devices[key]; d != nil {
		d.Good = false
		return
	}
	delete(l.keys, key)
	maps.DeleteFunc(l.roles, func(a appointee, _ []contract.Role) bool { return a.key == key })
}

// Get returns the decoded value of a contract's key, or nil.
func (l *Ledger) Get(contractName, key string) any {
	v, _ := contract.DecodeValue(l.deployment(contractName).state[key])
	return v
}

// Set writes a key of a contract directly, even of one that is not deployed. A nil value deletes the key.
func (l *Ledger) Set(contractName, key string, value any) error {
	data, err := contract.EncodeValue(value)
	if err != nil {
		return err
	}
	if state := l.deployment(contractName).state; value == nil {
		delete(state, key)
	} else {
		state[key] = data
	}
	return nil
}

// A Call is a call of a command.
type Call struct {
	Contract, Command, Business string
	Arguments                   map[string]any
	Signers                     []Key // the submitting service key first
}

// An Outcome is what a call or query returned and cost.
type Outcome struct {
	Result any
	Next   string // the cursor of a paged query's next page
	Work   uint64 // also set if the call or query failed
}

// Call runs a command. Its writes and events take effect only if it succeeds.
func (l *Ledger) Call(c Call) (Outcome, error) {
	h, args, err := l.newHost(c.Contract, c.Arguments, contract.MaxCallWork)
	if err != nil {
		return Outcome{}, err
	}
	if len(c.Business) > contract.MaxBusiness {
		return Outcome{}, fmt.Errorf("the business id is longer than %d bytes", contract.MaxBusiness)
	}
	h.business = c.Business
	if h.signers, err = l.signers(c); err != nil {
		return Outcome{}, err
	}
	h.Charge(uint64(len(h.signers)-1) * contract.SignatureWork)
	result, err := h.deployment.code.Call(h, c.Command, args)
	if err == nil && len(result) > contract.MaxResult {
		err = fmt.Errorf("%w: the result is larger than %d bytes", contract.ErrFailed, contract.MaxResult)
	}
	out, err := h.outcome(result, err)
	if err == nil {
		h.commit()
	}
	return out, err
}

// Query runs a query.
func (l *Ledger) Query(contractName, query string, arguments map[string]any, page contract.Page) (Outcome, error) {
	h, args, err := l.newHost(contractName, arguments, contract.MaxQueryWork)
	if err != nil {
		return Outcome{}, err
	}
	result, next, err := h.deployment.code.Query(h, query, args, page)
	out, err := h.outcome(result, err)
	out.Next = next
	return out, err
}

func (l *Ledger) signers(c Call) ([]contract.Signer, error) {
	if len(c.Signers) == 0 || len(c.Signers) > maxSigners {
		return nil, fmt.Errorf("%w: a call has 1 to %d signers", ErrBadSigner, maxSigners)
	}
	var signers []contract.Signer
	for i, key := range c.Signers {
		s, ok := l.keys[key]
		if s.Device = l.device(key); s.Device != nil {
			s.Organisation = s.Device.Holder
		}
		switch {
		case !ok, s.Device != nil && !s.Device.Good:
			return nil, fmt.Errorf("%w: signer %d is unknown or revoked", ErrBadSigner, i+1)
		case i == 0 && s.Kind != contract.ServiceKey:
			return nil, fmt.Errorf("%w: the first signer must be a service key", ErrBadSigner)
		case s.Kind == contract.ServiceKey && !l.organisations[s.Organisation].Active:
			return nil, fmt.Errorf("%w: %s is not active", ErrBadSigner, s.Organisation)
		case slices.Contains(c.Signers[:i], key):
			return nil, fmt.Errorf("%w: signer %d has signed twice", ErrBadSigner, i+1)
		}
		signers = append(signers, s)
	}
	return signers, nil
}

// device returns a copy of a device, or nil.
func (l *Ledger) device(key Key) *contract.Device {
	if d := l.devices[key]; d != nil {
		return new(*d)
	}
	return nil
}
