package state_test

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"net"
	"net/url"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
)

// named returns an operator's request for DNS names and addresses. The first of them is also the common name.
func (x *operatorChain) named(operator, names string) []byte {
	return x.request(operator, "", operator+"/server", func(c *x509.Certificate) {
		c.DNSNames, c.Subject.CommonName = nil, strings.Fields(names)[0]
		for name := range strings.FieldsSeq(names) {
			if ip := net.ParseIP(name); ip != nil {
				c.IPAddresses = append(c.IPAddresses, ip)
			} else {
				c.DNSNames = append(c.DNSNames, name)
			}
		}
	})
}

func (x *operatorChain) effectsAt(index uint64) ledger.Effects {
	return testkit.Must(ledger.ParseEntry(x.all[index])).Op.Effects
}

func TestPrivateNames(t *testing.T) {
	x := startOperators(t, nil)
	for names, private := range map[string]string{
		"nas":                          "nas",
		"localhost 127.0.0.1 ::1":      "localhost",
		"10.0.0.7":                     "",
		"fd00::7":                      "",
		"db.internal printer.local":    "db.internal printer.local",
		"*.home.arpa home.arpa":        "*.home.arpa home.arpa",
		"a.op-one.example db.internal": "db.internal",
	} {
		e := x.effectsAt(x.wantAccepted(x.named("op-one", names), serviceOne))
		if got := strings.Join(e.PrivateNames, " "); got != private || e.ChallengeOnly {
			t.Errorf("%s: the private names are %q, want %q", names, got, private)
		}
	}
	x.wantAccepted(x.named("op-two", "nas db.internal"), serviceTwo)

	many := "nas"
	for i := range ledger.MaxPrivateNames {
		many += fmt.Sprint(" n", i)
	}
	for names, want := range map[string]reason.Code{
		"nas *.internal":       reason.DNSName,
		"nas *.local":          reason.DNSName,
		"nas *":                reason.DNSName,
		"nas 1234":             reason.DNSName,
		"nas a.xinternal":      reason.NameNotOwned,
		"nas a.xhome.arpa":     reason.NameNotOwned,
		"nas internal.example": reason.NameNotOwned,
		"nas a.op-two.example": reason.NameNotOwned,
		"192.0.2.1":            reason.SANKind,
		"nas 169.254.169.254":  reason.SANKind,
		many:                   reason.NameNotOwned,
	} {
		if v := x.one(x.named("op-one", names), serviceOne); v.Code != want {
			t.Errorf("%.40s: %s, want %s", names, v.Code, want)
		}
	}
	x.wantResult(reason.CommonName, x.request("op-one", "", "server", func(c *x509.Certificate) {
		c.Subject.CommonName, c.IPAddresses = "10.0.0.1", []net.IP{{10, 0, 0, 2}}
	}), serviceOne)
	x.wantResult(reason.NameNotOwned, x.request("op-one", "", "server", func(c *x509.Certificate) {
		c.DNSNames, c.URIs = []string{"db.internal"}, []*url.URL{{Scheme: "spiffe", Host: "db.internal"}}
	}), serviceOne)
}

func TestIdentitiesHaveNoPrivateNames(t *testing.T) {
	x := startOperators(t, nil)
	x.wantResult(reason.NameNotOwned, ledgertest.Publish(x.c.Device("ACME-2", "internal", 0)), "acme-cells/line")

	_, args, _ := ledger.ParseBody(x.named("op-one", "nas"))
	der := args.(*ledger.Issue).Certificate
	_, parseErr := profile.ParseIssued(der)
	iot, _ := profile.ByID(profile.IoT)
	checkErr := iot.Check(testkit.Must(profile.Read(der)), uint64(x.now.UnixMilli()), profile.Grant{})
	for _, err := range []error{parseErr, checkErr} {
		if code, _ := reason.CodeOf(err); code != reason.DNSName {
			t.Errorf("a vendor's certificate with a name of one label: got %v", err)
		}
	}
}

func TestNamespaceInPrivateSuffix(t *testing.T) {
	x := startOperators(t, nil)
	for value, want := range map[string]reason.Code{
		"internal": reason.RegistrationForm, "local": reason.RegistrationForm, "home.arpa": reason.NamespaceReserved,
	} {
		x.wantResult(want, ledger.EncodeBody(ledger.OpPropose, x.proposal(7, newDNS(x.org("op-one"), value))), govA)
	}
	earlier := x.wantAccepted(x.named("op-two", "db.corp.lab.home.arpa"), serviceTwo)

	p := x.proposal(8, newDNS(x.org("op-one"), "corp.lab.home.arpa"))
	x.wantState(x.decide(p), ledger.ProposalInForce)
	id := ledger.RecordID(ledger.ProposalSeed(p.Nonce, 1), 0)
	x.reload()
	taken := []string{
		"corp.lab.home.arpa", "db.corp.lab.home.arpa", "*.corp.lab.home.arpa", "*.lab.home.arpa", "*.home.arpa",
	}
	for _, name := range taken {
		x.wantResult(reason.NameNotOwned, x.named("op-two", name), serviceTwo)
		x.wantResult(reason.NameNotOwned, x.named("op-one", name), serviceOne) // Its CA does not cover them yet.
	}
	x.wantAccepted(x.named("op-two", "lab.home.arpa other.lab.home.arpa *.other.home.arpa"), serviceTwo)
	if x.status(earlier) != ledger.Good || len(x.effectsAt(earlier).PrivateNames) != 1 {
		t.Error("the earlier certificate must stay good, and its name must stay private")
	}

	x.wantAccepted(x.c.Register(x.cas["op-one"], "op-one/ca", x.org("op-one"), id), "op-one/admin-1")
	e := x.effectsAt(x.wantAccepted(x.named("op-one", strings.Join(taken, " ")), serviceOne))
	if got := strings.Join(e.PrivateNames, " "); got != "*.lab.home.arpa *.home.arpa" || len(e.Namespaces) != 1 {
		t.Errorf("the owner's certificate has the private names %q and the namespaces %v", got, e.Namespaces)
	}

	x.wantState(x.decide(x.proposal(9, end(id))), ledger.ProposalInForce)
	x.wantAccepted(x.named("op-two", strings.Join(taken, " ")), serviceTwo)
}

func TestChallengeOnlyMark(t *testing.T) {
	extension := func(arc int, value string) pkix.Extension {
		return pkix.Extension{Id: asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 32473, 1, arc}, Value: []byte(value)}
	}
	with := func(list ...pkix.Extension) func(*x509.Certificate) {
		return func(c *x509.Certificate) { c.ExtraExtensions = list }
	}
	x, mark := startOperators(t, nil), extension(3, profile.ChallengeOnlyValue)
	if !x.effectsAt(x.wantAccepted(x.request("op-one", "", "server", with(mark)), serviceOne)).ChallengeOnly {
		t.Error("the effects lack the mark")
	}
	zone := extension(2, string(profile.EncodeZone("cn")))
	x.wantResult(reason.DeviceSerialNotAllowed, x.request("op-one", "ACME-1", "new", with(mark)), serviceOne)
	x.wantResult(reason.ExtensionNotAllowed, x.request("op-one", "", "server", with(mark, zone)), serviceOne)
	notNull := extension(3, "\x01\x01\x00")
	x.wantResult(reason.ExtensionForm, x.request("op-one", "", "server", with(notNull)), serviceOne)
}
