package state_test

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// identifiedBy registers a CA of acme-cells with an identifier, or changes its registration.
func identifiedBy(x *chain, ca string, id ledger.Identifier) ledger.Verdict {
	orgs, namespaces := x.ids()
	a := x.registration(orgs["acme-cells"], x.caOf(ca, 1, nil), ca, namespaces["ACME-"], namespaces[dns])
	a.Identifier = id
	return x.one(caBody(a), adminOne, adminTwo)
}

// publishPlug publishes a certificate for device/KEY. Every plug has the same serialNumber attribute. It returns the
// verdict and the device serial in the effects.
func publishPlug(x *chain, ca, key string, number int64, units ...string) (reason.Code, string) {
	der := x.caOf(ca, 1, nil)
	v := x.one(byCA(x.issueBy(der, ca, key, dns, func(c *x509.Certificate) {
		c.SerialNumber, c.Subject = big.NewInt(number), pkix.Name{SerialNumber: "ACME-Plug", OrganizationalUnit: units}
	}), der), "device/"+key)
	if v.Code != reason.Accepted {
		return v.Code, ""
	}
	e, _ := ledger.ParseEntry(x.all[v.LogIndex])
	serial := e.Op.Effects.Serial
	if serial != "" && ledger.Device(x.org("acme-cells"), ledger.DeviceSerial, serial) != *e.Op.Effects.Device {
		x.t.Errorf("the device hash is not that of %s", serial)
	}
	return v.Code, e.Op.Effects.Serial
}

func TestIdentifierSeparatesDevices(t *testing.T) {
	for _, id := range []ledger.Identifier{
		{Source: ledger.FromKey, Prefix: "ACME-"},
		{Source: ledger.FromSerialNumber, Prefix: "ACME-"},
		{Source: ledger.FromAttribute, Attribute: "OU", Prefix: "ACME-"},
		{Source: ledger.FromAttribute, Attribute: "2.5.4.11", Prefix: "ACME-U"},
	} {
		x := &operatorChain{chain: start(t, 4, plenty, nil)}
		for _, ca := range []string{"first", "second"} { // Both CAs use the same serial numbers and attributes.
			expect(t, identifiedBy(x.chain, ca, id), reason.Accepted)
			for n := range int64(2) {
				code, serial := publishPlug(x.chain, ca, fmt.Sprint(ca, n), n+1, fmt.Sprint(n))
				if !code.OK() || !strings.HasPrefix(serial, id.Prefix) {
					t.Errorf("%s, CA %s: %s, serial %q", id, ca, code, serial)
				}
			}
		}
		x.replays()
	}
}

func TestIdentifierRefusals(t *testing.T) {
	x := start(t, 4, plenty, nil)
	for id, want := range map[ledger.Identifier]reason.Code{
		{Source: ledger.FromKey}:                                          reason.SerialNotOwned,
		{Source: ledger.FromKey, Prefix: "ACME"}:                          reason.SerialNotOwned,
		{Source: ledger.FromAttribute, Attribute: "OU", Prefix: "OTHER-"}: reason.SerialNotOwned,
		{Source: ledger.FromAttribute}:                                    reason.BadBody,
		{Source: 4}:                                                       reason.BadBody,
		{Prefix: "ACME-"}:                                                 reason.BadBody,
	} {
		expect(t, identifiedBy(x, "ca", id), want)
	}
	try := func(key string, number int64, want reason.Code, units ...string) {
		t.Helper()
		if code, _ := publishPlug(x, "ca", key, number, units...); code != want {
			t.Errorf("%s with %q: %s, want %s", key, units, code, want)
		}
	}
	expect(t, identifiedBy(x, "ca", ledger.Identifier{}), reason.Accepted)
	try("a", 1, reason.Accepted)
	try("b", 2, reason.DeviceHasAnotherKey)

	// A new identifier gives no other key the existing device, and does not rename that device.
	unit := ledger.Identifier{Source: ledger.FromAttribute, Attribute: "OU"}
	expect(t, identifiedBy(x, "ca", unit), reason.Accepted)
	expect(t, identifiedBy(x, "ca", unit), reason.CARegistered)
	x.reload()
	try("b", 2, reason.DeviceHasAnotherKey, "ACME-Plug")
	try("a", 3, reason.KeyOfAnotherDevice, "ACME-1")
	try("b", 2, reason.DeviceSerialMissing)
	try("b", 2, reason.DeviceSerialTwice, "ACME-1", "ACME-2")
	try("b", 2, reason.DeviceSerialForm, "ACME-"+strings.Repeat("1", 124))
	try("b", 2, reason.SerialNotOwned, "OTHER-1")
	try("b", 2, reason.Accepted, "ACME-1")
}

func TestAndroidCertificatesShareSerialNumber(t *testing.T) {
	x := start(t, 4, plenty, nil)
	expect(t, identifiedBy(x, "ca", ledger.Identifier{Source: ledger.FromKey, Prefix: "ACME-"}), reason.Accepted)
	ca := x.caOf("ca", 1, nil)
	for _, phone := range []string{"a", "b"} {
		expect(t, x.one(byCA(x.issueBy(ca, "ca", phone, dns, func(c *x509.Certificate) {
			c.SerialNumber, c.Subject = big.NewInt(1), pkix.Name{CommonName: "Android Keystore Key"}
			c.ExtraExtensions = []pkix.Extension{{Id: []int{1, 3, 6, 1, 4, 1, 11129, 2, 1, 17}, Value: []byte{0x30, 0}}}
		}), ca), "device/"+phone), reason.Accepted)
	}
	for range x.store.Records(record.KindCertID, nil) {
		t.Error("OCSP would answer for one of the phones")
	}
}

// TestRetiredCAsAreBounded checks that retired CAs have a limit of their own, because they stay in every member's
// memory.
func TestRetiredCAsAreBounded(t *testing.T) {
	testtier.Soak(t)
	x := start(t, 4, plenty, nil)
	acme := x.org("acme-cells")
	for n := range ledger.MaxCARecords + 1 {
		key, want := fmt.Sprint("ca-", n), reason.Accepted
		if n == ledger.MaxCARecords {
			want = reason.TooManyCAs
		}
		expect(t, x.one(caBody(x.registration(acme, x.caOf(key, 1, nil), key)), adminOne, adminTwo), want)
	}
}
