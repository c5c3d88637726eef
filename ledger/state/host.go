package state

import (
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// host is the state as one call or query sees it. It buffers a call's writes and events.
type host struct {
	st          *State
	context     contract.Context
	signers     []contract.Signer
	work, limit uint64
	exhausted   bool
	failure     error // the first store error; if it is set, the call has no result
	writes      map[string][]byte
	events      []ledger.CallEvent
}

var _ contract.CommandHost = (*host)(nil)

// failed records the first store error, and reports whether err is non-nil.
func (h *host) failed(err error) bool {
	if h.failure == nil {
		h.failure = err
	}
	return err != nil
}

// open reads the record of the contract and puts its parameters in the context.
func (h *host) open() (*record.Contract, *reason.Error) {
	rec, err := record.ReadContract(h.st.records.raw, h.context.Contract)
	if h.failed(err) || rec == nil {
		return nil, reason.New(reason.UnknownContract, "%s", h.context.Contract)
	}
	h.context.Parameters = rec.Parameters
	return rec, nil
}

// load compiles a deployed contract. Only a contract from genesis can fail to compile.
func (h *host) load(rec *record.Contract, facts Facts) (contract.Contract, *reason.Error) {
	code, err := facts.Contract(rec.Name, rec.Code, func() ([]byte, error) {
		source, err := record.ReadSource(h.st.records.raw, rec.Parts)
		if err != nil {
			return nil, err
		}
		if source == nil {
			return nil, fmt.Errorf("%w: the source of contract %s is missing", record.ErrBadRecord, rec.Name)
		}
		return source, nil
	})
	if errors.Is(err, contract.ErrCompile) || h.failed(err) {
		return nil, reason.New(reason.BadContract, "%v", err)
	}
	return code, nil
}

// Context implements contract.Host.
func (h *host) Context() contract.Context  { return h.context }
func (h *host) Signers() []contract.Signer { return h.signers }

// Charge implements contract.Host.
func (h *host) Charge(units uint64) bool {
	if h.exhausted || h.failure != nil || units > h.limit-h.work {
		h.work = h.limit
		h.exhausted = true
		return false
	}
	h.work += units
	return true
}

// Get implements contract.Host. It sees the call's own buffered writes.
func (h *host) Get(name, key string) []byte {
	if !h.Charge(contract.ReadWork) || !ledger.ValidName(name) || len(key) > contract.MaxKey {
		return nil
	}
	if value, ok := h.writes[key]; ok && name == h.context.Contract {
		return value
	}
	v, err := h.st.records.value(name, key)
	if h.failed(err) || len(v.Value) == 0 {
		return nil
	}
	return v.Value
}

func (h *host) Put(key string, value []byte) error {
	_, again := h.writes[key]
	switch {
	case key == "" || len(key) > contract.MaxKey:
		return fmt.Errorf("%w: a key has 1 to %d bytes", contract.ErrFailed, contract.MaxKey)
	case len(value) > contract.MaxValue:
		return fmt.Errorf("%w: a value has at most %d bytes", contract.ErrFailed, contract.MaxValue)
	case !again && len(h.writes) == contract.MaxWrites:
		return fmt.Errorf("%w: a call writes at most %d keys", contract.ErrFailed, contract.MaxWrites)
	}
	h.Charge(contract.WriteWork + contract.WriteByteWork*uint64(len(key)+len(value)))
	if h.writes == nil {
		h.writes = map[string][]byte{}
	}
	h.writes[key] = slices.Clone(value)
	return nil
}

func (h *host) Emit(name string, value []byte) error {
	switch {
	case name == "" || len(name) > contract.MaxName || !utf8.ValidString(name):
		return fmt.Errorf("%w: an event's name has 1 to %d bytes of UTF-8", contract.ErrFailed, contract.MaxName)
	case len(value) > contract.MaxEvent:
		return fmt.Errorf("%w: an event has at most %d bytes", contract.ErrFailed, contract.MaxEvent)
	case len(h.events) == contract.MaxEvents:
		return fmt.Errorf("%w: a call emits at most %d events", contract.ErrFailed, contract.MaxEvents)
	}
	h.Charge(contract.WriteWork + contract.WriteByteWork*uint64(len(name)+len(value)))
	h.events = append(h.events, ledger.CallEvent{Name: name, Value: slices.Clone(value)})
	return nil
}

func (h *host) Organisation(name string) *contract.Organisation {
	if !h.Charge(contract.ReadWork) {
		return nil
	}
	id, o := h.st.registry.organisationNamed(name)
	if o == nil {
		return nil
	}
	return &contract.Organisation{Name: name, Kinds: ledger.RoleNames(o.Roles), Active: h.st.registry.active(id)}
}

func (r *registry) organisationNamed(name string) (ledger.OrgID, *record.Org) {
	for id, o := range r.orgs {
		if o.Name == name { // names are unique, so the order of the map does not matter
			return id, o
		}
	}
	return ledger.OrgID{}, nil
}

func (r *registry) organisationName(id ledger.OrgID) string {
	if o := r.orgs[id]; o != nil {
		return o.Name
	}
	return ""
}

func (h *host) Device(id [32]byte) *contract.Device {
	if !h.Charge(contract.ReadWork) {
		return nil
	}
	if d := h.imported(id, nil); d != nil {
		return d
	}
	return contractDevice(h.st.registry, id, h.identity(id), h.now())
}

// identity returns the record of a device's identity key, or nil. A key with many certificates costs more to read.
func (h *host) identity(id ledger.Hash) *record.Key {
	k, err := h.st.Key(id)
	if h.failed(err) || k == nil {
		return nil
	}
	h.Charge(contract.ReadWork * uint64(len(k.Certificates)-1))
	return k
}

// now returns the time of the call or query.
func (h *host) now() ledger.Millis { return ledger.MillisOf(h.context.Time) }

// notAfter returns the end of a certificate's validity, which includes its last second (RFC 5280 section 4.1.2.5).
func notAfter(cert *profile.Certificate) ledger.Millis {
	return ledger.Millis(max(cert.NotAfter, 0)*1000 + 999)
}

// hasCurrentCertificate reports whether a key has a certificate that is good and has not expired.
func hasCurrentCertificate(k *record.Key, now ledger.Millis) bool {
	return slices.ContainsFunc(k.Certificates, func(c record.CertificateInfo) bool {
		return c.Status == ledger.Good && now <= c.NotAfter
	})
}

// contractDevice describes the device of a key record at a time. It returns nil for a nil record.
func contractDevice(r *registry, id ledger.Hash, k *record.Key, now ledger.Millis) *contract.Device {
	if k == nil || k.Foreign != "" { // A contract would take the operator of a foreign device for its vendor.
		return nil
	}
	d := &contract.Device{
		ID:     k.Device,
		KeyID:  id,
		Vendor: r.organisationName(k.Owner),
		Holder: r.organisationName(k.Holder()),
		Good: checkIdentityValid(k) == nil && hasCurrentCertificate(k, now) && !k.Retired && !k.Blocklisted &&
			k.Successor == nil,
	}
	if k.Activation != nil && k.Activation.Status == ledger.Good {
		d.User = r.organisationName(k.Activation.By)
	}
	return d
}

func (h *host) Certificate(der []byte) *contract.Device {
	if len(der) > ledger.MaxCertificate || !h.Charge(contract.ReadWork+uint64(len(der))/4) {
		return nil
	}
	cert, err := profile.Read(der)
	if err != nil {
		return nil
	}
	id := ledger.Sum(cert.SPKI)
	hash := ledger.Sum(der)
	if d := h.imported(id, &hash); d != nil {
		d.Good = d.Good && cert.NotBefore <= h.context.Time.Unix()
		return d
	}
	if _, err := h.st.records.get(record.KindUnprovenDER, hash[:], &id); h.failed(err) {
		return nil
	}
	k := h.identity(id)
	if k == nil {
		return nil
	}
	i := slices.IndexFunc(k.Certificates, func(c record.CertificateInfo) bool { return c.DER == hash })
	if i < 0 {
		return nil
	}
	d := contractDevice(h.st.registry, id, k, h.now())
	now := h.context.Time.Unix()
	d.Good = d.Good && k.Certificates[i].Status == ledger.Good && cert.NotBefore <= now && now <= cert.NotAfter
	return d
}

func (h *host) Owns(organisation, kind, name string) bool {
	r := h.st.registry
	owner, o := h.st.registry.organisationNamed(organisation)
	if !h.Charge(contract.ReadWork) || o == nil || len(name) > 253 {
		return false
	}
	isOwner := func(id ledger.OrgID) bool { return id == owner }
	switch kind {
	case "serial":
		return r.anySerialOwner(name, isOwner)
	case "dns":
		_, n := r.dnsNamespace(name)
		return n != nil && n.Owner == owner
	case "plmn":
		return r.anyOwner(nameKey{kind: ledger.NamespacePLMN, value: plmnDigits(name)}, isOwner)
	case "e164":
		return r.anyOwner(nameKey{kind: ledger.NamespaceE164, value: name}, isOwner)
	}
	return false
}

// plmnDigits converts a PLMN such as "001-01" or "00101" to the six digits of its namespace.
func plmnDigits(name string) string {
	if len(name) > 3 && name[3] == '-' {
		name = name[:3] + name[4:]
	}
	if len(name) == 5 {
		return name[:3] + "0" + name[3:]
	}
	return name
}
