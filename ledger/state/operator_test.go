package state_test

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// An operatorChain has the device ACME-1, which op-one holds and has activated, and a registered CA of each operator.
type operatorChain struct {
	*chain
	cas      map[string]*ledgertest.Authority
	identity uint64   // log index of ACME-1's identity certificate
	issued   []uint64 // log indexes of the operator certificates that mustIssue published
	serial   int64
}

func startOperators(t *testing.T, key func(*ledger.LineKey), contracts ...ledger.GenesisContract) *operatorChain {
	x := &operatorChain{cas: map[string]*ledgertest.Authority{}}
	x.chain = start(t, 4, plenty, func(f *ledger.GenesisConfig) {
		services(key)(f)
		f.Contracts = append(f.Contracts, contracts...)
	})
	_, namespaces := x.ids()
	for _, name := range []string{"op-one", "op-two"} {
		x.cas[name] = x.c.Authority(name + "/ca")
		x.wantAccepted(x.c.Register(x.cas[name], name+"/ca", x.org(name), namespaces[name+".example"]), name+"/admin-1")
	}
	x.identity = x.publish(x.c.Device("ACME-1", dns, 0))
	x.mustStep(&ledger.Transfer{To: x.org("op-one")}, "ACME-1", acme, one)
	x.mustStep(x.attested("ACME-1"), "ACME-1", one)
	t.Cleanup(x.replays)
	return x
}

func (x *operatorChain) wantAccepted(body []byte, signers string) uint64 {
	x.t.Helper()
	return x.wantResult(reason.Accepted, body, signers)
}

func (x *operatorChain) wantResult(want reason.Code, body []byte, signers string) uint64 {
	x.t.Helper()
	v := x.one(body, strings.Fields(signers)...)
	covered[v.Code] = true
	if v.Code != want {
		x.t.Fatalf("signed by %s: %s, want %s", signers, v.Code, want)
	}
	return v.LogIndex
}

// request is an operator certificate over device/KEY. It is for the device whose key is device/DEVICE, with the serial
// ACME-1, or for the operator's own name if device is empty.
func (x *operatorChain) request(operator, device, key string, edit func(*x509.Certificate)) []byte {
	x.serial++
	c := &x509.Certificate{
		SerialNumber: big.NewInt(x.serial),
		Subject:      pkix.Name{Organization: []string{operator}},
		NotBefore:    x.now,
		NotAfter:     x.now.AddDate(0, 0, 7),
		DNSNames:     []string{"a." + operator + ".example"},
		KeyUsage:     x509.KeyUsageDigitalSignature,
	}
	a := ledger.Issue{CA: ledger.Sum(x.cas[operator].DER), Evidence: ledger.Hash{7}}
	if device != "" {
		c.Subject.SerialNumber, a.Device = "ACME-1", new(ledger.Sum(x.c.SPKI("device/"+device)))
	}
	if edit != nil {
		edit(c)
	}
	a.Certificate = x.cas[operator].Sign(c, x.c.Key("device/"+key).Public())
	return ledger.EncodeBody(ledger.OpIssue, a)
}

func (x *operatorChain) mustIssue(device, key string) uint64 {
	x.t.Helper()
	x.issued = append(x.issued, x.wantAccepted(x.request("op-one", device, key, nil), serviceOne))
	return x.issued[len(x.issued)-1]
}

// expect compares the statuses of the issued certificates, in the status bits and in the records.
func (x *operatorChain) expect(want string) {
	x.t.Helper()
	var got []string
	for _, index := range x.issued {
		c, err := x.head.OperatorCertificate(index)
		if err != nil || c.Status != x.status(index) {
			x.t.Fatalf("entry %d is %s, and its record is %+v (%v)", index, x.status(index), c, err)
		}
		got = append(got, c.Status.String())
	}
	if strings.Join(got, " ") != want {
		x.t.Errorf("the operator certificates are %q, want %q", got, want)
	}
}

// replays checks that folding the log gives the same records as executing it did.
func (x *operatorChain) replays() {
	store := &ledgertest.MemStore{}
	s, from := state.Empty(store), 0
	for i, entry := range x.all {
		if !ledger.IsEpoch(entry) {
			continue
		}
		var err error
		if s, err = state.Fold(s, x.all[from:i+1]); err != nil {
			x.t.Fatal(err)
		}
		store.Put(s.Writes())
		s.Detach()
		from = i + 1
	}
	records := func(m *ledgertest.MemStore) map[string][]byte {
		out := map[string][]byte{}
		for kind := range record.Kind(128) {
			for r := range m.Records(kind, nil) {
				out[string(state.Key(kind, r.Key))] = r.Value
			}
		}
		return out
	}
	if !maps.EqualFunc(records(store), records(x.store), bytes.Equal) {
		x.t.Error("folding the log gives other records than executing it")
	}
}

func (x *operatorChain) onActivation(key string, a ledger.Action, why uint64) []byte {
	return x.change(key, ledger.StatusChange{Action: a, Scope: ledger.ScopeCustody, Reason: why})
}

// compromise is a revocation that device/KEY signs itself.
func (x *operatorChain) compromise(key string, c ledger.StatusChange) []byte {
	c.SPKI = x.c.SPKI("device/" + key)
	return x.change(key, c)
}

const (
	onHold  = ledger.CertificateHold
	offHold = ledger.RemoveFromCRL
)

func TestOperatorProfileID(t *testing.T) {
	if _, taken := profile.ByID(profile.Operator); taken || profile.Operator != ledger.OperatorProfile {
		t.Error("the operator profile's id is ambiguous")
	}
}

func TestIssueChecksTheCertificate(t *testing.T) {
	names := func(n ...string) func(*x509.Certificate) { return func(c *x509.Certificate) { c.DNSNames = n } }
	address := func(a string) func(*x509.Certificate) {
		return func(c *x509.Certificate) { c.IPAddresses = []net.IP{net.ParseIP(a)} }
	}
	uri := func(u string) func(*x509.Certificate) {
		return func(c *x509.Certificate) { c.URIs = []*url.URL{{Opaque: u}} }
	}
	x := startOperators(t, nil)
	x.publish(x.c.Device("ACME-2", dns, 0))
	for _, c := range []struct {
		name, device, key string
		edit              func(*x509.Certificate)
		want              reason.Code
	}{
		{"the device's key", "ACME-1", "ACME-1", nil, reason.Accepted},
		{"a new key", "ACME-1", "new", nil, reason.Accepted},
		{"own name", "", "server", nil, reason.Accepted},
		{"wildcard", "", "server", names("*.op-one.example"), reason.Accepted},
		{"wildcard above the namespace", "", "server", names("*.example.com"), reason.NameNotOwned},
		{"wildcard for a device", "ACME-1", "new", names("*.op-one.example"), reason.DNSName},
		{"another operator's name", "", "server", names("a.op-one.example", "a.op-two.example"), reason.NameNotOwned},
		{"private address", "ACME-1", "new", address("10.1.2.3"), reason.Accepted},
		{"unique local address", "", "server", address("fd00::1"), reason.Accepted},
		{"public address", "", "server", address("192.0.2.1"), reason.SANKind},
		{"loopback address", "", "server", address("127.0.0.1"), reason.Accepted},
		{"only an address", "", "server", func(c *x509.Certificate) { address("10.1.2.3")(c); c.DNSNames = nil },
			reason.Accepted},
		{"a device with only an address", "ACME-1", "new",
			func(c *x509.Certificate) { address("10.1.2.3")(c); c.DNSNames = nil }, reason.DNSNameMissing},
		{"own URI", "ACME-1", "new", uri("spiffe://op-one.example/cell/1"), reason.Accepted},
		{"another operator's URI", "", "server", uri("spiffe://op-two.example/cell/1"), reason.NameNotOwned},
		{"URI with a user", "", "server", uri("https://op-two.example@op-one.example/"), reason.SANKind},
		{"an instance id outside an NF", "", "server", uri("urn:uuid:4947a69a-f61b-4bc1-b9da-47c9c5d14b64"),
			reason.SANKind},
		{"a DID", "", "server", uri("did:quorate:main:op-two"), reason.SANKind},
		{"no name", "", "server", names(), reason.SANMissing},
		{"foreign commonName", "", "server", func(c *x509.Certificate) { c.Subject.CommonName = "bank.example" },
			reason.CommonName},
		{"another serial", "ACME-1", "new", func(c *x509.Certificate) { c.Subject.SerialNumber = "ACME-2" },
			reason.NotTheDevice},
		{"a serial without a device", "", "new", func(c *x509.Certificate) { c.Subject.SerialNumber = "ACME-1" },
			reason.NotTheDevice},
		{"CA", "", "server", func(c *x509.Certificate) { c.IsCA, c.BasicConstraintsValid = true, true },
			reason.BasicConstraintsForm},
		{"certificate signer", "", "server", func(c *x509.Certificate) { c.KeyUsage |= x509.KeyUsageCertSign },
			reason.KeyUsageForm},
		{"OCSP signer", "", "server", func(c *x509.Certificate) {
			c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageOCSPSigning}
		}, reason.ExtendedKeyUsageForm},
		{"a serial number twice", "", "server", func(c *x509.Certificate) { c.SerialNumber.SetInt64(1) },
			reason.CertIDTaken},
		{"another device's key", "ACME-1", "ACME-2", nil, reason.KeyOfAnotherDevice},
		{"a device's key for an own name", "", "ACME-1", nil, reason.KeyOfAnotherDevice},
		{"a device that the vendor holds", "ACME-2", "new", nil, reason.NotTheHolder},
		{"an unpublished device", "ACME-3", "new", nil, reason.UnknownTarget},
	} {
		if v := x.one(x.request("op-one", c.device, c.key, c.edit), serviceOne); v.Code != c.want {
			t.Errorf("%s: %s, want %s", c.name, v.Code, c.want)
		}
	}
	x.wantResult(reason.NotTheHolder, x.request("op-two", "ACME-1", "new", nil), serviceTwo)
	x.wantResult(reason.NotTheIssuer, x.request("op-one", "", "new", nil), serviceTwo)
	x.wantResult(reason.NotTheIssuer, x.request("op-one", "", "new", nil), one)

	_, args, _ := ledger.ParseBody(x.request("op-one", "", "new", nil))
	forged := args.(*ledger.Issue)
	forged.Certificate[len(forged.Certificate)-1] ^= 1
	x.wantResult(reason.IssuerSignature, ledger.EncodeBody(ledger.OpIssue, forged), serviceOne)
}

func TestIssueRightQuotaAndRepeat(t *testing.T) {
	x := startOperators(t, func(l *ledger.LineKey) { l.Rights = ledger.RightActivate })
	x.wantResult(reason.RightMissing, x.request("op-one", "", "a", nil), serviceOne)

	x = startOperators(t, func(l *ledger.LineKey) { l.QuotaDay = 1 })
	body := x.request("op-one", "ACME-1", "a", nil)
	index := x.wantAccepted(body, serviceOne)
	x.wantResult(reason.QuotaDay, x.request("op-one", "", "b", nil), serviceOne)
	x.mustStep(&ledger.Return{}, "ACME-1", one)
	x.reload()
	if again := x.wantResult(reason.AlreadyPublished, body, serviceOne); again != index {
		t.Errorf("published again in entry %d, first in entry %d", again, index)
	}
}

// TestOperatorCertificatesFollowDevice starts each case with three certificates: for the device's key, for a new key,
// and for the operator's own name.
func TestOperatorCertificatesFollowDevice(t *testing.T) {
	for _, c := range []struct {
		name string
		do   func(x *operatorChain)
		want string
		next reason.Code // the result of requesting another certificate for the device
	}{
		{"identity revoked", func(x *operatorChain) {
			x.wantAccepted(x.change("ACME-1", on(x.identity, ledger.Revoke, 0)), acme)
		},
			"revoked revoked good", reason.NoValidCertificate},
		{"one of two identity certificates revoked", func(x *operatorChain) {
			x.publish(x.c.Device("ACME-1", dns, 1))
			x.wantAccepted(x.change("ACME-1", on(x.identity, ledger.Revoke, ledger.Superseded)), acme)
		}, "good good good", reason.Accepted},
		{"identity suspended", func(x *operatorChain) {
			x.wantAccepted(x.change("ACME-1", on(x.identity, ledger.Suspend, onHold)), acme)
		},
			"suspended suspended good", reason.KeySuspended},
		{"activation suspended", func(x *operatorChain) {
			x.wantAccepted(x.onActivation("ACME-1", ledger.Suspend, onHold), one)
		},
			"suspended suspended good", reason.ActivationSuspended},
		{"activation revoked by a quorum", func(x *operatorChain) {
			x.wantAccepted(x.onActivation("ACME-1", ledger.Revoke, ledger.PrivilegeWithdrawn), quorum)
			x.mustStep(&ledger.Return{}, "ACME-1", one)
			x.mustStep(&ledger.Transfer{To: x.org("op-one")}, "ACME-1", acme, serviceOne)
			x.wantResult(reason.ActivationRevoked, x.body(x.attested("ACME-1"), "ACME-1"), serviceOne)
		}, "revoked revoked good", reason.ActivationRevoked},
		{"resume restores only what the suspension took", func(x *operatorChain) {
			x.wantAccepted(x.change("new", on(x.issued[1], ledger.Suspend, onHold)), one)
			x.wantAccepted(x.change("ACME-1", onKey(ledger.Suspend, onHold)), acme)
			x.wantResult(reason.IdentitySuspended, x.change("ACME-1", on(x.issued[0], ledger.Resume, offHold)), one)
			x.wantAccepted(x.change("ACME-1", onKey(ledger.Resume, offHold)), acme)
		}, "good suspended good", reason.Accepted},
		{"one of two suspensions resumed", func(x *operatorChain) {
			x.wantAccepted(x.onActivation("ACME-1", ledger.Suspend, onHold), one)
			x.wantAccepted(x.change("ACME-1", onKey(ledger.Suspend, onHold)), acme)
			x.wantAccepted(x.onActivation("ACME-1", ledger.Resume, offHold), one)
		}, "suspended suspended good", reason.KeySuspended},
		{"resume revives nothing that was bulk-revoked", func(x *operatorChain) {
			x.wantAccepted(x.onActivation("ACME-1", ledger.Suspend, onHold), one)
			x.wantAccepted(revokeLineKey(x.chain, serviceOne, x.issued[1], ledger.PrivilegeWithdrawn), one)
			x.wantAccepted(x.onActivation("ACME-1", ledger.Resume, offHold), one)
		}, "good revoked revoked", reason.ServiceKeyRevoked},
		{"transferred", func(x *operatorChain) {
			x.mustStep(&ledger.Transfer{To: x.org("op-two")}, "ACME-1", one, serviceTwo)
		},
			"revoked revoked good", reason.NotTheHolder},
		{"returned and transferred back", func(x *operatorChain) {
			x.mustStep(&ledger.Return{}, "ACME-1", one)
			x.mustStep(&ledger.Transfer{To: x.org("op-one")}, "ACME-1", acme, serviceOne)
		}, "revoked revoked good", reason.NotActivated},
		{"retired", func(x *operatorChain) { x.mustStep(&ledger.Retire{}, "ACME-1", acme, one) },
			"revoked revoked good", reason.DeviceRetired},
		{"routine rekey", func(x *operatorChain) {
			x.mustStep(x.rekey("ACME-1", "next"), "ACME-1", "device/ACME-1 acme-cells/line")
			x.expect("revoked good good")
			x.mustIssue("next", "next")
			x.wantAccepted(x.change("next", onKey(ledger.Suspend, onHold)), acme)
		}, "revoked suspended good suspended", reason.KeySuperseded},
		{"rekey by the vendor alone", func(x *operatorChain) {
			x.mustStep(byOwnerAlone(x.rekey("ACME-1", "next")), "ACME-1", acme)
		},
			"revoked revoked good", reason.KeySuperseded},
		{"the identity key reports its compromise by an operator certificate", func(x *operatorChain) {
			x.wantAccepted(x.compromise("ACME-1", on(x.issued[0], ledger.Revoke, ledger.KeyCompromise)),
				"device/ACME-1")
			x.expectAt("ACME-1", "op-one, in use revoked: revoked")
		}, "revoked revoked good", reason.NoValidCertificate},
		{"the operator cannot blocklist the identity", func(x *operatorChain) {
			x.wantAccepted(x.change("ACME-1", on(x.issued[0], ledger.Revoke, ledger.KeyCompromise)), serviceOne)
			x.expectAt("ACME-1", "op-one, in use good: good")
		}, "revoked good good", reason.Accepted},
		{"the service follows a bulk revocation of the identity", func(x *operatorChain) {
			x.wantAccepted(revokeLineKey(x.chain, "acme-cells/line", 0, ledger.PrivilegeWithdrawn), acme)
			x.wantAccepted(x.change("new", on(x.issued[1], ledger.Revoke, ledger.PrivilegeWithdrawn)), serviceOne)
		}, "good revoked good", reason.NoValidCertificate},
		{"CA bulk-revoked", func(x *operatorChain) { x.wantAccepted(revokeCA(x.chain, "op-one/ca", x.issued[2]), one) },
			"good good revoked", reason.Countersignature},
		{"operator bulk-revoked", func(x *operatorChain) {
			e, _ := ledger.ParseEntry(x.all[x.wantAccepted(revokeOrganisation(x.chain, "op-one", 0, ledger.Cessation),
				quorum)])
			if n := e.Op.Effects.BulkRevocations[0].Entries; n != 3 {
				x.t.Errorf("the bulk revocation counts %d entries", n)
			}
		}, "revoked revoked revoked", reason.OrganisationState},
	} {
		t.Run(c.name, func(t *testing.T) {
			x := startOperators(t, nil)
			x.mustIssue("ACME-1", "ACME-1")
			x.mustIssue("ACME-1", "new")
			x.mustIssue("", "server")
			c.do(x)
			x.expect(c.want)
			x.wantResult(c.next, x.request("op-one", "ACME-1", "newer", nil), serviceOne)
		})
	}
}

func TestOperatorCertificateAuthority(t *testing.T) {
	x := startOperators(t, nil)
	second := &ledger.LineKey{
		Owner: x.org("op-one"), SPKI: x.c.SPKI("op-one/second"), Alg: ledger.AlgEdDSA, Rights: ledger.RightIssue,
	}
	second.Possession, _ = x.c.Signer("op-one/second").SignCOSE(ledger.PossessionMessage(second.Owner, second.SPKI))
	x.wantAccepted(ledger.EncodeBody(ledger.OpLineKey, second), one)
	for signers, want := range map[string]reason.Code{
		serviceOne:      reason.Accepted,
		one:             reason.Accepted,
		quorum:          reason.Accepted,
		"device/new":    reason.Accepted,
		acme:            reason.NotAuthorised,
		two:             reason.NotAuthorised,
		serviceTwo:      reason.NotAuthorised,
		"op-one/second": reason.NotAuthorised,
	} {
		x.wantResult(want, x.compromise("new", on(x.mustIssue("ACME-1", "new"), ledger.Revoke, ledger.Cessation)),
			signers)
	}
	index := x.mustIssue("ACME-1", "new")
	x.wantResult(reason.TargetMismatch, x.change("ACME-1", on(index, ledger.Revoke, 0)), one)
	x.wantResult(reason.NotAuthorised, x.change("new", on(index, ledger.Suspend, onHold)), serviceOne)
	x.wantAccepted(x.change("new", on(index, ledger.Suspend, onHold)), quorum)
	x.wantResult(reason.HigherAuthority, x.change("new", on(index, ledger.Resume, offHold)), one)
	x.wantAccepted(revokeLineKey(x.chain, serviceOne, index+1, ledger.Superseded), one)
	x.wantResult(reason.ServiceKeyRevoked, x.change("new", on(index, ledger.Revoke, 0)), serviceOne)
	x.wantAccepted(x.change("new", on(index, ledger.Revoke, 0)), "op-one/second")
	x.wantResult(reason.AlreadyRevoked, x.change("new", on(index, ledger.Revoke, 0)), one)
}

func TestAttestedKey(t *testing.T) {
	x := startOperators(t, nil)
	x.mustIssue("ACME-1", "ACME-2")
	x.publish(x.c.Device("ACME-2", dns, 0)) // the attestation does not block it

	x.mustIssue("ACME-1", "ACME-3")
	x.issued = append(x.issued, x.wantAccepted(x.request("op-two", "", "ACME-3", nil), serviceTwo))
	x.wantResult(reason.NotAuthorised, x.change("ACME-3", onKey(ledger.Revoke, ledger.KeyCompromise)), one)
	asDevice := on(x.identity, ledger.Revoke, 0)
	asDevice.SPKI = x.c.SPKI("device/ACME-3")
	x.wantResult(reason.NotAuthorised, x.change("ACME-1", asDevice), "device/ACME-3")
	x.reload()
	x.wantAccepted(x.compromise("ACME-3", onKey(ledger.Revoke, ledger.KeyCompromise)), "device/ACME-3")
	x.expect("good revoked revoked")
	x.expectAt("ACME-1", "op-one, in use good: good")
	again := x.compromise("ACME-3", onKey(ledger.Revoke, ledger.KeyCompromise))
	if ordered(x.chain, x.tx([][]byte{again}, "device/ACME-3"))[0] {
		t.Error("the key can repeat its report")
	}
	x.wantResult(reason.KeyBlocklisted, x.request("op-one", "", "ACME-3", nil), serviceOne)
	x.wantResult(reason.KeyBlocklisted, ledgertest.Publish(x.c.Device("ACME-3", dns, 0)), "acme-cells/line")
}

func TestRenewalIsAlwaysPossible(t *testing.T) {
	x := startOperators(t, nil)
	for range ledger.MaxOperatorCertificates + 2 {
		x.mustIssue("ACME-1", "new")
	}
	live := strings.Repeat(" good", ledger.MaxOperatorCertificates)
	x.expect("revoked revoked" + live)
	x.now = x.now.Add(8 * 24 * time.Hour)
	index := x.mustIssue("ACME-1", "new")
	x.expect("revoked revoked" + live + " good")
	if got := x.keyRecord("ACME-1").Issued; !slices.Equal(got, []uint64{index}) {
		t.Errorf("the device still lists expired certificates: %v", got)
	}
}

func TestFoldChecksOperatorRuns(t *testing.T) {
	x := startOperators(t, nil)
	x.mustIssue("ACME-1", "new")
	e, err := state.Execute(x.head, x.next(x.tx([][]byte{x.onActivation("ACME-1", ledger.Revoke, 0)}, one)), facts)
	if err != nil {
		t.Fatal(err)
	}
	entry, _ := ledger.ParseEntry(e.Entries[1])
	entry.Op.Effects.Runs = entry.Op.Effects.Runs[:1]
	e.Entries[1] = entry.Op.Encode()
	if _, err := state.Fold(x.head, e.Entries); !errors.Is(err, state.ErrBadEntries) {
		t.Errorf("an entry that leaves out an operator certificate: %v", err)
	}
}

// TestOperatorHistories runs random histories. No operator certificate may ever be better than its device, and folding
// the log must give the same state.
func TestOperatorHistories(t *testing.T) {
	testtier.Slow(t)
	for seed := range uint64(6) {
		x, rng, key := startOperators(t, nil), rand.New(rand.NewPCG(seed, 2)), "ACME-1"
		for i := range 120 {
			key = x.randomStep(rng, key, fmt.Sprint("key-", i))
			k := x.keyRecord(key)
			good := k.Activation != nil && k.Activation.Status == ledger.Good && k.Certificates[0].Status == ledger.Good
			for _, index := range x.issued {
				c, err := x.head.OperatorCertificate(index)
				switch {
				case err != nil || c.Status != x.status(index):
					t.Fatalf("seed %d: entry %d is %s, and its record is %+v (%v)",
						seed, index, x.status(index), c, err)
				case c.Status != ledger.Revoked &&
					(c.Owner != k.Holder() || (c.Status == ledger.Good) != (good && c.SuspendedBy == 0)):
					t.Fatalf("seed %d: entry %d is %s, and the device is %s",
						seed, index, c.Status, x.describeDevice(key))
				}
			}
		}
		if len(x.issued) < 3 {
			t.Errorf("seed %d: only %d certificates", seed, len(x.issued))
		}
	}
}

// randomStep tries one operation on the device that has a key, and returns the key that it has afterwards.
func (x *operatorChain) randomStep(rng *rand.Rand, key, fresh string) string {
	holder, other := "op-one", "op-two"
	if x.keyRecord(key).Holder() != x.org(holder) {
		holder, other = other, holder
	}
	action, why := ledger.Resume, uint64(offHold)
	if rng.IntN(4) == 0 {
		action, why = ledger.Suspend, onHold
	}
	switch n := rng.IntN(16); {
	case n < 6:
		x.step(x.attested(key), key, holder+"/service")
		v := x.one(x.request(holder, key, []string{key, fresh}[n%2], nil), holder+"/service")
		if v.Code == reason.Accepted {
			x.issued = append(x.issued, v.LogIndex)
		}
	case n < 9:
		x.one(x.change(key, onKey(action, why)), strings.Fields(acme)...)
	case n < 12:
		x.one(x.onActivation(key, action, why), holder+"/admin-1")
	case n < 14 && len(x.issued) > 0:
		c, _ := x.head.OperatorCertificate(x.issued[len(x.issued)-1])
		change := on(c.LogIndex, action, why)
		change.Target = c.Key
		x.one(ledgertest.Change(change), holder+"/admin-1")
	case n == 14:
		x.step(&ledger.Transfer{To: x.org(other)}, key, holder+"/admin-1", other+"/service")
	case x.step(x.rekey(key, fresh), key, "device/"+key, "acme-cells/line").Code == reason.Accepted:
		return fresh
	}
	return key
}

// TestVendorCannotBlocklistAttestedKey checks that a vendor cannot revoke an operator certificate by publishing its
// public key as a device and blocklisting that.
func TestVendorCannotBlocklistAttestedKey(t *testing.T) {
	x := startRivals(t)
	x.mustIssue("", "7")
	x.unproven(rival(), "7")
	x.wantResult(reason.NotAuthorised, x.change("7", onKey(ledger.Revoke, ledger.KeyCompromise)), reseller)
	x.wantAccepted(blocklist(x.unprovenID(rival(), "7"), nil), reseller)
	x.mustIssue("", "7")
	x.expect("good good")
}
