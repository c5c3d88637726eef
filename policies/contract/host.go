package contract

import (
	"bytes"
	"crypto/sha256"
	"math"
	"slices"
	"unicode/utf8"

	"go.starlark.net/starlark"

	"github.com/quorate-pki/quorate/ledger/contract"
)

// certificateWork is charged for parsing a certificate, in addition to one unit for each byte.
const certificateWork = 500

func ledgerFunctions() map[string]builtinFunc {
	return map[string]builtinFunc{
		"business": business, "emit": emit, "now": now, "refuse": refuse, "require": require, "signers": signers,
	}
}

func stateModule() *object {
	return newModule("state", map[string]builtinFunc{
		"get": stateGet, "read": stateGet, "put": statePut, "delete": statePut, "scan": stateScan, "page": statePage,
	})
}

func pkiModule() *object {
	return newModule("pki", map[string]builtinFunc{
		"certificate": pkiCertificate, "device": pkiDevice, "organisation": pkiOrganisation, "owns": pkiOwns,
		"roles": pkiRoles, "can_halt": pkiCanHalt,
	})
}

// ask calls the host, and stops if that has exhausted the work or met a storage error.
func ask[T any](a arguments, f func(contract.Host) T) T {
	m := a.m
	if m.host == nil {
		m.failf("%s is available only while a command or query runs", a.function)
	}
	m.inHost = true
	answer := f(m.host)
	m.inHost = false
	m.charge(0)
	return answer
}

func (m *machine) needCommand(a arguments) {
	if m.command == nil {
		m.failf("%s is available only in a command", a.function)
	}
}

func (m *machine) needQuery(a arguments) {
	if m.query == nil {
		m.failf("%s is available only in a query", a.function)
	}
}

func now(_ *machine, a arguments) starlark.Value {
	a.unpack()
	return starlark.MakeInt64(ask(a, contract.Host.Context).Time.Unix())
}

func business(_ *machine, a arguments) starlark.Value {
	a.unpack()
	return starlark.String(ask(a, contract.Host.Context).Business)
}

// parameter returns a deployment parameter, or None for an optional one that was not given.
func (m *machine) parameter(declared *object, name string) starlark.Value {
	if declared.get(name) == nil {
		m.failf("the contract declares no parameter %s", name)
	}
	if m.parameters == nil {
		data := ask(arguments{m: m, function: "a parameter"}, contract.Host.Context).Parameters
		m.parameters, _ = m.decode(data).(*dict)
		if m.parameters == nil {
			m.parameters = m.newDict()
		}
		m.parameters.Freeze()
	}
	v, _ := m.lookup(m.parameters, starlark.String(name))
	return v
}

func refuse(m *machine, a arguments) starlark.Value {
	var code int
	var message string
	a.unpack("code", &code, "message", &message)
	m.refuseIf(true, code, message)
	return nil
}

func require(m *machine, a arguments) starlark.Value {
	var condition starlark.Value
	var code int
	var message string
	a.unpack("condition", &condition, "code", &code, "message", &message)
	m.refuseIf(!bool(condition.Truth()), code, message)
	return condition
}

func (m *machine) refuseIf(refused bool, code int, message string) {
	if code < 1 || code > math.MaxUint8 {
		m.failf("a refusal's code is between 1 and 255")
	}
	if refused {
		panic(abort{&contract.Refusal{Code: uint8(code), Message: clip(message, contract.MaxMessage)}})
	}
}

// emit implements emit(name, field = value, ...) and emit(name, value).
func emit(m *machine, a arguments) starlark.Value {
	m.needCommand(a)
	var name string
	var value starlark.Value = starlark.None
	if len(a.named) > 0 {
		value = m.updateFrom(m.newDict(), arguments{named: a.named})
		a.named = nil
		a.unpack("name", &name)
	} else {
		a.unpack("name", &name, "value?", &value)
	}
	if !validName(name) {
		m.failf("an event's name has at most %d lower-case letters, digits and underscores", contract.MaxName)
	}
	data := m.encode(value)
	m.check(ask(a, func(contract.Host) error { return m.command.Emit(name, data) }))
	return starlark.None
}

func validKey(key string) bool {
	return key != "" && len(key) <= contract.MaxKey && utf8.ValidString(key)
}

// stateGet implements state.get and state.read. A key that cannot exist is absent.
func stateGet(m *machine, a arguments) starlark.Value {
	var name, key string
	var fallback starlark.Value = starlark.None
	if a.function == "state.read" {
		a.unpack("contract", &name, "key", &key, "default?", &fallback)
	} else {
		a.unpack("key", &key, "default?", &fallback)
		name = ask(a, contract.Host.Context).Contract
	}
	if !validKey(key) || name == "" || len(name) > contract.MaxName {
		return fallback
	}
	if data := ask(a, func(h contract.Host) []byte { return h.Get(name, key) }); len(data) > 0 {
		return m.decode(data)
	}
	return fallback
}

// statePut implements state.put and state.delete.
func statePut(m *machine, a arguments) starlark.Value {
	m.needCommand(a)
	var key string
	var value starlark.Value = starlark.None
	if a.function == "state.put" {
		a.unpack("key", &key, "value", &value)
	} else {
		a.unpack("key", &key)
	}
	if !validKey(key) {
		m.failf("a key is 1 to %d bytes of UTF-8", contract.MaxKey)
	}
	var data []byte
	if value != starlark.None {
		data = m.encode(value)
	}
	m.check(ask(a, func(contract.Host) error { return m.command.Put(key, data) }))
	return starlark.None
}

type storedValue struct {
	key  string
	data []byte
}

// scanBatch is the number of keys that are fetched from the host at once.
const scanBatch = 64

// scan calls visit for at most limit keys until it returns false. No contract code runs inside the host's iterator.
func (m *machine) scan(a arguments, prefix, after string, limit int, visit func(storedValue) bool) {
	if len(prefix) > contract.MaxKey || len(after) > contract.MaxKey {
		m.failf("a key has at most %d bytes", contract.MaxKey)
	}
	for limit > 0 {
		m.charge(contract.ReadWork)
		size := min(limit, scanBatch)
		batch := ask(a, func(contract.Host) (batch []storedValue) {
			for key, data := range m.query.Scan(prefix, after) {
				batch = append(batch, storedValue{key, bytes.Clone(data)})
				if len(batch) == size {
					break
				}
			}
			return batch
		})
		for _, stored := range batch {
			m.read(len(stored.data))
			if !visit(stored) {
				return
			}
		}
		if len(batch) < size {
			return
		}
		after = batch[size-1].key
		limit -= size
	}
}

func stateScan(m *machine, a arguments) starlark.Value {
	m.needQuery(a)
	prefix := ""
	after := ""
	limit := math.MaxInt32
	a.unpack("prefix", &prefix, "after?", &after, "limit?", &limit)
	var pairs []starlark.Value
	m.scan(a, prefix, after, limit, func(stored storedValue) bool {
		pairs = append(pairs, m.pair(m.adopt(stored.key), m.decode(stored.data)))
		return true
	})
	return starlark.NewList(pairs)
}

// pageKind is the kind of the object that state.page returns, and that the runtime turns into a page.
const pageKind = "page"

func statePage(m *machine, a arguments) starlark.Value {
	m.needQuery(a)
	var prefix starlark.String
	var item starlark.Value = starlark.None
	a.unpack("prefix", &prefix, "item?", &item)
	return m.newObject(pageKind, attribute{"prefix", prefix}, attribute{"item", item})
}

func (m *machine) newObject(kind string, attributes ...attribute) *object {
	m.allocate(objectSize + len(attributes)*objectSize)
	return &object{kind, attributes}
}

// optionalString returns None for the empty string.
func optionalString(s string) starlark.Value {
	if s == "" {
		return starlark.None
	}
	return starlark.String(s)
}

func signers(m *machine, a arguments) starlark.Value {
	m.needCommand(a)
	a.unpack()
	var list []starlark.Value
	for _, s := range ask(a, func(contract.Host) []contract.Signer { return m.command.Signers() }) {
		list = append(list, m.newObject("signer",
			attribute{"kind", starlark.String(s.Kind)},
			attribute{"key", starlark.Bytes(s.KeyID[:])},
			attribute{"organisation", optionalString(s.Organisation)},
			attribute{"device", m.deviceValue(s.Device)}))
	}
	return starlark.NewList(list)
}

func (m *machine) rolesValue(roles []contract.Role) starlark.Value {
	var list []starlark.Value
	for _, r := range roles {
		list = append(list, m.newObject("role",
			attribute{"name", starlark.String(r.Name)},
			attribute{"scope", starlark.String(r.Scope)},
			attribute{"organisation", starlark.String(r.Organisation)}))
	}
	return starlark.NewList(list)
}

func (m *machine) deviceValue(d *contract.Device) starlark.Value {
	if d == nil {
		return starlark.None
	}
	return m.newObject("device",
		attribute{"id", starlark.Bytes(d.ID[:])},
		attribute{"key", starlark.Bytes(d.KeyID[:])},
		attribute{"vendor", starlark.String(d.Vendor)},
		attribute{"holder", starlark.String(d.Holder)},
		attribute{"activated_by", optionalString(d.User)},
		attribute{"good", starlark.Bool(d.Good)})
}

// keyID returns the only argument as a key's id. The result is false if it has the wrong length.
func (a arguments) keyID() (id [32]byte, ok bool) {
	var key starlark.Bytes
	a.unpack("key", &key)
	copy(id[:], key)
	return id, len(key) == len(id)
}

func pkiDevice(m *machine, a arguments) starlark.Value {
	id, ok := a.keyID()
	if !ok {
		return starlark.None
	}
	return m.deviceValue(ask(a, func(h contract.Host) *contract.Device { return h.Device(id) }))
}

// pkiRoles implements pki.roles(key, name, by, scope = None).
func pkiRoles(m *machine, a arguments) starlark.Value {
	var key starlark.Bytes
	var name, by string
	var scope starlark.Value = starlark.None
	a.unpack("key", &key, "name", &name, "by", &by, "scope?", &scope)
	if len(key) != sha256.Size || len(name) > contract.MaxName || len(by) > contract.MaxName {
		return m.rolesValue(nil)
	}
	roles := ask(a, func(h contract.Host) []contract.Role { return h.Roles([sha256.Size]byte([]byte(key)), name, by) })
	if scope != starlark.None {
		want := m.str(scope)
		roles = slices.DeleteFunc(roles, func(r contract.Role) bool { return r.Scope != want })
	}
	return m.rolesValue(roles)
}

func pkiCertificate(m *machine, a arguments) starlark.Value {
	var der starlark.Bytes
	a.unpack("der", &der)
	m.charge(certificateWork + len(der))
	return m.deviceValue(ask(a, func(h contract.Host) *contract.Device { return h.Certificate([]byte(der)) }))
}

func pkiOrganisation(m *machine, a arguments) starlark.Value {
	var name string
	a.unpack("name", &name)
	m.charge(len(name))
	o := ask(a, func(h contract.Host) *contract.Organisation { return h.Organisation(name) })
	if o == nil {
		return starlark.None
	}
	var kinds []starlark.Value
	for _, kind := range o.Kinds {
		kinds = append(kinds, m.adopt(kind))
	}
	return m.newObject("organisation",
		attribute{"name", starlark.String(o.Name)},
		attribute{"kinds", starlark.NewList(kinds)},
		attribute{"active", starlark.Bool(o.Active)})
}

func pkiOwns(m *machine, a arguments) starlark.Value {
	var organisation, kind, name string
	a.unpack("organisation", &organisation, "kind", &kind, "name", &name)
	if kind != "serial" && kind != "dns" && kind != "plmn" && kind != "e164" {
		m.failf(`pki.owns: the kind is "serial", "dns", "plmn" or "e164"`)
	}
	if len(organisation) > 255 || len(name) > 255 {
		return starlark.False
	}
	m.charge(len(organisation) + len(name))
	return starlark.Bool(ask(a, func(h contract.Host) bool { return h.Owns(organisation, kind, name) }))
}

func pkiCanHalt(m *machine, a arguments) starlark.Value {
	var organisation string
	var start, end int64
	a.unpack("organisation", &organisation, "start", &start, "end", &end)
	m.charge(len(organisation))
	return starlark.Bool(ask(a, func(h contract.Host) bool { return h.CanHalt(organisation, start, end) }))
}
