package state_test

import (
	"crypto"
	"crypto/rand"
	"testing"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
)

// granted lets both vendors publish every profile, and gives acme-cells hardware types and a PLMN.
func granted(f *ledger.GenesisConfig) {
	var ids []uint64
	for _, p := range profile.All() {
		ids = append(ids, uint64(p.ID))
	}
	for i := range f.Organisations {
		if f.Organisations[i].Roles == ledger.RoleVendor {
			f.Organisations[i].Profiles = ids
		}
	}
	for i := range f.LineKeys {
		f.LineKeys[i].Profiles = ids
	}
	f.Namespaces = append(f.Namespaces,
		ledger.GenesisNamespace{Owner: "acme-cells", Type: ledger.NamespaceHardware, Value: "1.3.6.1.4.1.32473.1"},
		ledger.GenesisNamespace{Owner: "acme-cells", Type: ledger.NamespacePLMN, Value: "234015"})
}

// issued returns a new self-signed certificate in the named profile.
func (x *chain) issued(name string, key crypto.Signer, cfg ca.SelfIssueConfig) []byte {
	x.t.Helper()
	p, ok := profile.ByName(name)
	if !ok {
		x.t.Fatalf("no profile %s", name)
	}
	cfg.Profile, cfg.Key, cfg.NotBefore, cfg.Rand = p, key, x.now, rand.Reader
	der, err := ca.SelfIssue(cfg)
	if err != nil {
		x.t.Fatal(err)
	}
	return der
}

// publishAs returns the body of a publication in the named profile.
func publishAs(name string, der []byte) []byte {
	p, _ := profile.ByName(name)
	return ledger.EncodeBody(ledger.OpPublish, ledger.Publish{Profile: uint64(p.ID), Certificate: der})
}

func TestProfilesNeedAGrant(t *testing.T) {
	serial := ca.SelfIssueConfig{Serial: "ACME-1", DNSNames: []string{"x." + dns}}
	x := start(t, 1, plenty, nil)
	for _, name := range []string{"iot", "gateway", "server"} {
		der := x.issued(name, newKey(t), serial)
		expect(t, x.one(publishAs(name, der), "acme-cells/line"), reason.ProfileNotGranted)
	}
	expect(t, x.one(publishAs("nf", x.function(newKey(t), dns, amf1, "amf1."+dns)), "acme-cells/line"),
		reason.ProfileNotGranted)
	expect(t, x.one(ledgertest.Publish(x.c.Device("ACME-1", dns, 0)), "acme-cells/line"), reason.Accepted)
	x = start(t, 1, plenty, granted)
	for i, name := range []string{"iot", "gateway", "server"} {
		cfg := serial
		cfg.Serial += string(rune('0' + i))
		expect(t, x.one(publishAs(name, x.issued(name, newKey(t), cfg)), "acme-cells/line"), reason.Accepted)
	}
}

// TestProfilesShareDevices checks that a device has one key, whatever the profiles of its certificates.
func TestProfilesShareDevices(t *testing.T) {
	x := start(t, 1, plenty, granted)
	key := newKey(t)
	cfg := ca.SelfIssueConfig{Serial: "ACME-1", DNSNames: []string{"x." + dns}}
	for _, step := range []struct {
		name string
		key  crypto.Signer
		cfg  ca.SelfIssueConfig
		want reason.Code
	}{
		{"small-cell", key, cfg, reason.Accepted},
		{"server", key, cfg, reason.Accepted},
		{"iot", newKey(t), cfg, reason.DeviceHasAnotherKey},
		{"gateway", key, ca.SelfIssueConfig{Serial: "ACME-2", DNSNames: cfg.DNSNames}, reason.KeyOfAnotherDevice},
	} {
		t.Run(step.name, func(t *testing.T) {
			x.t = t
			expect(t, x.one(publishAs(step.name, x.issued(step.name, step.key, step.cfg)), "acme-cells/line"),
				step.want)
		})
	}
}

func TestHardwareTypes(t *testing.T) {
	for hwType, want := range map[string]reason.Code{
		"1.3.6.1.4.1.32473.1": reason.Accepted, "1.3.6.1.4.1.32473.1.5": reason.Accepted,
		"1.3.6.1.4.1.32473": reason.HardwareTypeNotOwned, "1.3.6.1.4.1.32473.10": reason.HardwareTypeNotOwned,
		"1.3.6.1.4.1.32473.2": reason.HardwareTypeNotOwned,
	} {
		x := start(t, 1, plenty, granted)
		der := x.issued("iot", newKey(t), ca.SelfIssueConfig{Serial: "ACME-1", HardwareType: hwType})
		t.Run(hwType, func(t *testing.T) {
			x.t = t
			expect(t, x.one(publishAs("iot", der), "acme-cells/line"), want)
		})
		if want != reason.Accepted {
			continue
		}
		// The hardware type belongs to acme-cells, so the other vendor cannot use it.
		der = x.issued("iot", newKey(t), ca.SelfIssueConfig{Serial: "OTHER-1", HardwareType: hwType})
		expect(t, x.one(publishAs("iot", der), "other-cells/line"), reason.HardwareTypeNotOwned)
	}
}

// TestSerialLikeAHost checks that a commonName may not repeat a device serial that clients could take for a host.
func TestSerialLikeAHost(t *testing.T) {
	x := start(t, 4, plenty, granted)
	made := func(serial string) []byte {
		template := deviceCert(serial, dns)
		template.Subject.CommonName = serial
		key := x.c.Key("device/" + serial)
		return publishAs("iot", createCertificate(t, template, template, key.Public(), key))
	}
	expect(t, x.one(made("ACME-2.bank.example."), "acme-cells/line"), reason.CommonName)
	expect(t, x.one(made("ACME-3"), "acme-cells/line"), reason.Accepted)
}

// TestSharedSerialPrefix checks that two vendors with the same prefix cannot publish each other's devices, because a
// certificate that could belong to both is refused.
func TestSharedSerialPrefix(t *testing.T) {
	const typed = "1.3.6.1.4.1.32473.1"
	x := start(t, 4, plenty, func(f *ledger.GenesisConfig) { granted(f); f.Namespaces[2].Value = "ACME-" })
	key := newKey(t)
	plain := publishAs("iot", x.issued("iot", key, ca.SelfIssueConfig{Serial: "ACME-1"}))
	expect(t, x.one(plain, "other-cells/line"), reason.SerialNotOwned)
	expect(t, x.one(plain, "acme-cells/line"), reason.SerialNotOwned)
	for i, cfg := range []ca.SelfIssueConfig{
		{Serial: "ACME-2", DNSNames: []string{"x." + dns}},
		{Serial: "ACME-3", HardwareType: typed},
	} {
		key := newKey(t)
		body := publishAs("iot", x.issued("iot", key, cfg))
		expect(t, x.one(body, "other-cells/line"), []reason.Code{reason.NameNotOwned, reason.HardwareTypeNotOwned}[i])
		expect(t, x.one(body, "acme-cells/line"), reason.Accepted)
		// The key now belongs to its owner, whatever its next certificate contains.
		cfg.DNSNames, cfg.HardwareType = nil, ""
		expect(t, x.one(publishAs("iot", x.issued("iot", key, cfg)), "acme-cells/line"), reason.Accepted)
	}
	// Each vendor has a device with this serial and its own key.
	for _, org := range []string{"acme-cells", "other-cells"} {
		expect(t, x.one(ledgertest.Publish(x.c.DeviceKey("ACME-5", "x."+org+".example", "device/"+org, 0)),
			org+"/line"), reason.Accepted)
	}
	theirs := x.namespaces("other-cells")
	x.wantState(x.decide(x.proposal(1, end(theirs[0]), end(theirs[1]))), ledger.ProposalInForce)
	expect(t, x.one(publishAs("iot", x.issued("iot", newKey(t), ca.SelfIssueConfig{Serial: "ACME-4"})),
		"acme-cells/line"), reason.Accepted)
}

func newKey(t testing.TB) crypto.Signer {
	t.Helper()
	key, err := ca.GenerateKey(profile.P256, rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}
