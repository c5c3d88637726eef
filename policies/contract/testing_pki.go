package contract

import (
	"go.starlark.net/starlark"

	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/contract/contracttest"
)

// testKeyKind is the kind of the objects that stand for keys in a test.
const testKeyKind = "test key"

func (m *machine) newTestKey(kind string, key contracttest.Key, organisation string, more ...attribute) starlark.Value {
	return m.newObject(testKeyKind, append([]attribute{
		{"kind", starlark.String(kind)},
		{"key", starlark.Bytes(key[:])},
		{"organisation", optionalString(organisation)},
	}, more...)...)
}

func (m *machine) testKey(v starlark.Value) contracttest.Key {
	o, ok := v.(*object)
	if !ok || o.kind != testKeyKind {
		m.failf("got %s, want a signer from t.service_key, t.device or t.bare_key", v.Type())
	}
	return contracttest.Key([]byte(o.get("key").(starlark.Bytes)))
}

func (t *tester) organisation(m *machine, a arguments) starlark.Value {
	var name string
	a.shift("name", &name)
	for _, kind := range a.positional {
		t.ledger.Organisation(name, m.str(kind))
	}
	a.positional = nil
	a.unpack("active?", &t.ledger.Organisation(name).Active)
	return starlark.String(name)
}

func (t *tester) members(m *machine, a arguments) starlark.Value {
	var names []string
	for _, name := range a.positional {
		m.allocate(objectSize)
		names = append(names, m.str(name))
	}
	a.positional = nil
	a.unpack()
	t.ledger.SetMembers(names...)
	return starlark.None
}

func (t *tester) own(_ *machine, a arguments) starlark.Value {
	var organisation, kind, name string
	a.unpack("organisation", &organisation, "kind", &kind, "name", &name)
	t.ledger.Own(organisation, kind, name)
	return starlark.None
}

func (t *tester) serviceKey(m *machine, a arguments) starlark.Value {
	var organisation, role, scope string
	a.unpack("organisation", &organisation, "role?", &role, "scope?", &scope)
	key := t.ledger.NewServiceKey(organisation)
	if role != "" {
		t.ledger.Appoint(testedName, key, contract.Role{Name: role, Scope: scope, Organisation: organisation})
	}
	return m.newTestKey(contract.ServiceKey, key, organisation)
}

func (t *tester) bareKey(m *machine, a arguments) starlark.Value {
	var role contract.Role
	a.unpack("by", &role.Organisation, "role", &role.Name, "scope?", &role.Scope)
	key := t.ledger.NewBareKey()
	t.ledger.Appoint(testedName, key, role)
	return m.newTestKey(contract.BareKey, key, "")
}

func (t *tester) device(m *machine, a arguments) starlark.Value {
	var holder, role, scope, user string
	vendor := "vendor"
	a.unpack("holder", &holder, "role?", &role, "scope?", &scope, "vendor?", &vendor, "activated_by?", &user)
	d := t.ledger.NewDevice(vendor, holder)
	d.User = user
	t.devices[d.KeyID] = d
	if role != "" {
		t.ledger.Appoint(testedName, d.KeyID, contract.Role{Name: role, Scope: scope, Organisation: holder})
	}
	certificate := "certificate " + string(d.KeyID[:])
	t.ledger.Publish(d, []byte(certificate))
	return m.newTestKey(contract.DeviceKey, d.KeyID, holder,
		attribute{"id", starlark.Bytes(d.ID[:])}, attribute{"certificate", starlark.Bytes(certificate)})
}

func (t *tester) updateDevice(m *machine, a arguments) starlark.Value {
	var signer starlark.Value
	a.shift("device", &signer)
	d := t.devices[m.testKey(signer)]
	if d == nil {
		m.failf("t.update_device takes a device")
	}
	a.unpack("holder?", &d.Holder, "activated_by?", &d.User, "good?", &d.Good)
	return starlark.None
}

func (t *tester) appoint(m *machine, a arguments) starlark.Value {
	var signer starlark.Value
	var role contract.Role
	a.unpack("signer", &signer, "by", &role.Organisation, "role", &role.Name, "scope?", &role.Scope)
	t.ledger.Appoint(testedName, m.testKey(signer), role)
	return signer
}

func (t *tester) dismiss(m *machine, a arguments) starlark.Value {
	var signer starlark.Value
	var role string
	a.unpack("signer", &signer, "role", &role)
	t.ledger.Dismiss(testedName, m.testKey(signer), role)
	return starlark.None
}

func (t *tester) revoke(m *machine, a arguments) starlark.Value {
	t.ledger.Revoke(m.testKey(a.one()))
	return starlark.None
}
