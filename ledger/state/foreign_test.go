package state_test

import (
	"crypto/x509"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// foreign returns a foreign device of an operator whose key is device/KEY.
func (x *operatorChain) foreign(operator, serial, key string) *ledger.Foreign {
	return &ledger.Foreign{
		Operator: x.org(operator), Vendor: "foreign-chips", Serial: serial, Profile: 1, SPKI: x.c.SPKI("device/" + key),
	}
}

func (x *operatorChain) publishForeign(want reason.Code, a *ledger.Foreign, signers string) uint64 {
	x.t.Helper()
	return x.wantResult(want, ledger.EncodeBody(ledger.OpForeign, a), signers)
}

// issueForeign publishes an operator certificate for a foreign device, with a new key.
func (x *operatorChain) issueForeign(want reason.Code, operator string, a *ledger.Foreign, serial string) {
	x.t.Helper()
	_, args, _ := ledger.ParseBody(x.request(operator, "", "new", func(c *x509.Certificate) {
		c.Subject.SerialNumber = serial
	}))
	args.(*ledger.Issue).Device = new(a.ID())
	index := x.wantResult(want, ledger.EncodeBody(ledger.OpIssue, args), operator+"/service")
	if want == reason.Accepted {
		x.issued = append(x.issued, index)
	}
}

func changeForeign(a *ledger.Foreign, c ledger.StatusChange) []byte {
	c.Target = a.ID()
	return ledgertest.Change(c)
}

func TestForeignDeviceTakesNothingFromOthers(t *testing.T) {
	x := startOperators(t, nil)
	copied, early := x.foreign("op-two", "ACME-1", "ACME-1"), x.foreign("op-two", "ACME-2", "ACME-2")
	for _, a := range []*ledger.Foreign{copied, early} {
		x.publishForeign(reason.NotAuthorised, a, serviceOne)
		x.publishForeign(reason.Accepted, a, "op-two/service")
		x.issueForeign(reason.NotTheHolder, "op-one", a, a.Serial)
		x.wantAccepted(changeForeign(a, onKey(ledger.Revoke, ledger.KeyCompromise)), "op-two/admin-1")
		x.publishForeign(reason.KeyBlocklisted, a, "op-two/service")
	}
	x.mustIssue("ACME-1", "ACME-1")
	x.publishForeign(reason.Accepted, x.foreign("op-one", "ACME-2", "ACME-2"), serviceOne)
	index := x.publish(x.c.Device("ACME-2", dns, 0))
	if x.status(index) != ledger.Good || x.status(x.identity) != ledger.Good {
		t.Error("a foreign record has affected the vendor's own")
	}
	named := x.foreign("op-two", "ACME-3", "ACME-3")
	named.Vendor = "acme-cells"
	x.publishForeign(reason.BadBody, named, "op-two/service")
}

// TestForeignDeviceCannotBeAppointed names a foreign device's record in an appointment. Contracts do not see such a
// device, so it cannot have a role.
func TestForeignDeviceCannotBeAppointed(t *testing.T) {
	x := &operatorChain{chain: start(t, 4, plenty, func(f *ledger.GenesisConfig) {
		services(nil)(f)
		f.Contracts = []ledger.GenesisContract{{Name: "doors", Source: []byte("def enter():\n    pass\n")}}
	})}
	a := x.foreign("op-one", "OUT-1", "out")
	x.publishForeign(reason.Accepted, a, serviceOne)
	appoint := ledger.Appoint{Contract: "doors", Organisation: x.org("op-one"), Key: a.ID(), Role: "sensor"}
	x.wantResult(reason.NotAppointable, ledger.EncodeBody(ledger.OpAppoint, appoint), one)
}

func TestForeignDeviceLifecycle(t *testing.T) {
	x := startOperators(t, nil)
	a := x.foreign("op-one", "OUT-1", "out")
	index := x.publishForeign(reason.Accepted, a, serviceOne)
	x.publishForeign(reason.AlreadyActivated, a, serviceOne)
	x.publishForeign(reason.KeyOfAnotherDevice, x.foreign("op-one", "OUT-2", "out"), serviceOne)
	x.publishForeign(reason.DeviceHasAnotherKey, x.foreign("op-one", "OUT-1", "clone"), serviceOne)
	x.issueForeign(reason.NotTheDevice, "op-one", a, "OUT-2")
	x.issueForeign(reason.Accepted, "op-one", a, "OUT-1")
	x.wantResult(reason.ForeignDevice, ledger.EncodeBody(ledger.OpActivate, ledger.Activate{
		Target: a.ID(), Previous: index, Attested: &ledger.Hash{1},
	}), one)

	x.wantResult(reason.NotAuthorised, changeForeign(a, on(index, ledger.Suspend, onHold)), serviceOne)
	x.wantAccepted(changeForeign(a, on(index, ledger.Suspend, onHold)), one)
	x.expect("suspended")
	x.wantAccepted(changeForeign(a, on(index, ledger.Resume, offHold)), one)
	x.expect("good")

	// A service key can undo what a service key did, and cannot blocklist the key.
	x.wantResult(reason.NotAuthorised, changeForeign(a, on(index, ledger.Revoke, ledger.KeyCompromise)), serviceOne)
	x.wantResult(reason.NotAuthorised, changeForeign(a, on(index, ledger.Revoke, ledger.PrivilegeWithdrawn)),
		"op-two/service")
	x.wantAccepted(changeForeign(a, on(index, ledger.Revoke, ledger.PrivilegeWithdrawn)), serviceOne)
	x.issueForeign(reason.NoValidCertificate, "op-one", a, "OUT-1")
	index = x.publishForeign(reason.Accepted, a, serviceOne)
	x.issueForeign(reason.Accepted, "op-one", a, "OUT-1")
	x.expect("revoked good")

	// The admins' revocation is final for the key under any name, but a replacement board may take the serial.
	x.wantAccepted(changeForeign(a, on(index, ledger.Revoke, ledger.Cessation)), one)
	x.expect("revoked revoked")
	x.publishForeign(reason.AlreadyRevoked, a, serviceOne)
	x.publishForeign(reason.AlreadyRevoked, x.foreign("op-one", "OUT-2", "out"), serviceOne)
	b := x.foreign("op-one", "OUT-1", "replacement")
	next := x.publishForeign(reason.Accepted, b, serviceOne)
	x.wantResult(reason.KeySuperseded, ledger.EncodeBody(ledger.OpRetire, ledger.Retire{
		Target: a.ID(), Previous: x.foreignRecord(a).LastEvent(),
	}), one)
	x.wantAccepted(ledger.EncodeBody(ledger.OpRetire, ledger.Retire{Target: b.ID(), Previous: next}), one)
	x.publishForeign(reason.DeviceRetired, x.foreign("op-one", "OUT-1", "third"), serviceOne)
}

func (x *operatorChain) foreignRecord(a *ledger.Foreign) *record.Key {
	k, err := x.head.Key(a.ID())
	if err != nil || k == nil {
		x.t.Fatalf("%s has no record (%v)", a.Name(), err)
	}
	return k
}

func TestKeyReportReachesForeignDevices(t *testing.T) {
	x := startOperators(t, nil)
	for _, operator := range []string{"op-one", "op-two"} {
		a := x.foreign(operator, "OUT-1", "out")
		x.publishForeign(reason.Accepted, a, operator+"/service")
		x.issueForeign(reason.Accepted, operator, a, "OUT-1")
	}
	x.wantAccepted(x.compromise("out", onKey(ledger.Revoke, ledger.KeyCompromise)), "device/out")
	x.expect("revoked revoked")
	x.publishForeign(reason.KeyBlocklisted, x.foreign("op-one", "OUT-2", "out"), serviceOne)
}

func TestBulkRevocationOfTheServiceKeyReachesForeignDevices(t *testing.T) {
	x := startOperators(t, nil)
	a := x.foreign("op-one", "OUT-1", "out")
	index := x.publishForeign(reason.Accepted, a, serviceOne)
	key := ledger.Sum(x.c.SPKI(serviceOne))
	x.wantAccepted(ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeLineKey, Target: key[:], Reason: ledger.PrivilegeWithdrawn,
	}), one)
	if x.status(index) != ledger.Revoked || x.foreignRecord(a).Certificates[0].Status != ledger.Revoked {
		t.Error("the foreign device is not revoked")
	}
	x.publishForeign(reason.ServiceKeyRevoked, a, serviceOne)
}

func TestStolenServiceKeyCannotFillAForeignRecord(t *testing.T) {
	x := startOperators(t, nil)
	a := x.foreign("op-one", "OUT-1", "out")
	for range record.MaxCertificatesPerKey / 4 {
		index := x.publishForeign(reason.Accepted, a, serviceOne)
		x.wantAccepted(changeForeign(a, on(index, ledger.Revoke, ledger.PrivilegeWithdrawn)), serviceOne)
	}
	x.publishForeign(reason.TooManyCertificates, a, serviceOne)
}
