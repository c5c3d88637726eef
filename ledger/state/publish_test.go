package state_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"encoding/asn1"
	"fmt"
	"math/big"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// covered records the reason codes that the tests of this package produced. TestMain checks it at the end.
var covered = map[reason.Code]bool{}

func expect(t testing.TB, got ledger.Verdict, want reason.Code) {
	t.Helper()
	covered[got.Code] = true
	if got.Code != want {
		t.Errorf("%s, want %s", got.Code, want)
	}
}

// line edits the n-th line key of the genesis: acme-cells/line, acme-cells/line-2 or other-cells/line.
func line(n int, change func(*ledger.LineKey)) func(*ledger.GenesisConfig) {
	return func(f *ledger.GenesisConfig) { change(&f.LineKeys[n].LineKey) }
}

func vendor(change func(*ledger.Organisation)) func(*ledger.GenesisConfig) {
	return func(f *ledger.GenesisConfig) {
		for i := range f.Organisations {
			if f.Organisations[i].Name == "acme-cells" {
				change(&f.Organisations[i])
			}
		}
	}
}

func TestPublishRefusals(t *testing.T) {
	rsa2048, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	small := ledgertest.Quotas{Day: 2, Total: 4}
	const me = "acme-cells/line"
	acme := func(x *chain, n int) []byte { return x.c.Device(fmt.Sprintf("ACME-%d", n), dns, 0) }
	names := func(serial string, names ...string) func(*chain) []byte {
		return func(x *chain) []byte { return issue(x.t, x.c.Key("device/"+serial), serial, names, time.Time{}) }
	}
	first := func(x *chain) []byte { return acme(x, 1) }
	for _, tc := range []struct {
		name    string
		q       ledgertest.Quotas
		mutate  func(*ledger.GenesisConfig)
		before  func(*chain)
		der     func(*chain) []byte
		signers []string
		want    reason.Code
	}{
		{"accepted", plenty, nil, nil, first, nil, reason.Accepted},
		{"signed by an admin", plenty, nil, nil, first, []string{"acme-cells/admin-1"}, reason.NotAPublisher},
		{"signed by a member", plenty, nil, nil, first, []string{"ca-a/governance"}, reason.NotAPublisher},
		{"line key without the right", plenty, line(0, func(l *ledger.LineKey) { l.Rights = ledger.RightSuspend }), nil,
			first, nil, reason.NotAPublisher},
		{"two signers", plenty, nil, nil, first, []string{me, "acme-cells/line-2"}, reason.WrongSigners},
		{"before its first moment", plenty, line(0, func(l *ledger.LineKey) { l.NotBefore = timeOfBlock(1) + 1 }), nil,
			first, nil, reason.LineKeyNotActive},
		{"at its first moment", plenty, line(0, func(l *ledger.LineKey) { l.NotBefore = timeOfBlock(1) }), nil, first,
			nil, reason.Accepted},
		{"before its end", plenty, line(0, func(l *ledger.LineKey) { l.Expires = timeOfBlock(2) }), nil, first, nil,
			reason.Accepted},
		{"at its end", plenty, line(0, func(l *ledger.LineKey) { l.Expires = timeOfBlock(2) }),
			func(x *chain) { x.publish(acme(x, 9)) }, first, nil, reason.LineKeyNotActive},
		{"organisation gone", plenty, nil, func(x *chain) {
			// after the consortium and the one member
			id := ledger.RecordID(ledger.GenesisSeed([16]byte{0, 0, 0, 0, 0, 0, 0, 7}), 2)
			x.store.Delete(record.KindOrg, id[:])
			x.reload()
		}, first, nil, reason.OrganisationState},
		{"profile not the organisation's", plenty, vendor(func(o *ledger.Organisation) { o.Profiles = []uint64{} }),
			nil, first, nil, reason.ProfileNotGranted},
		{"foreign serial", plenty, nil, nil, names("OTHER-1", "x."+dns), nil, reason.SerialNotOwned},
		{"serial prefix in lower case", plenty, nil, nil, names("acme-1", "x."+dns), nil, reason.SerialNotOwned},
		{"below the range", plenty,
			line(0, func(l *ledger.LineKey) { l.Ranges = []ledger.Range{{Prefix: "ACME-", Low: 2, High: 3}} }), nil,
			first, nil, reason.SerialOutOfRange},
		{"the range's low end", plenty,
			line(0, func(l *ledger.LineKey) { l.Ranges = []ledger.Range{{Prefix: "ACME-", Low: 1, High: 3}} }), nil,
			first, nil, reason.Accepted},
		{"the range's high end", plenty,
			line(0, func(l *ledger.LineKey) { l.Ranges = []ledger.Range{{Prefix: "ACME-", High: 1}} }), nil, first, nil,
			reason.Accepted},
		{"above the range", plenty, line(0, func(l *ledger.LineKey) {
			l.Ranges = []ledger.Range{{Prefix: "ACME-", High: 0}, {Prefix: "ACME-", Low: 2, High: 9}}
		}), nil, first, nil, reason.SerialOutOfRange},
		{"leading zeros", plenty,
			line(0, func(l *ledger.LineKey) { l.Ranges = []ledger.Range{{Prefix: "ACME-", Low: 7, High: 7}} }), nil,
			names("ACME-0007", "x."+dns), nil, reason.Accepted},
		{"no number after the prefix", plenty,
			line(0, func(l *ledger.LineKey) { l.Ranges = []ledger.Range{{Prefix: "ACME-", High: 9}} }), nil,
			names("ACME-1a", "x."+dns), nil, reason.SerialOutOfRange},
		{"number too long", plenty,
			line(0, func(l *ledger.LineKey) { l.Ranges = []ledger.Range{{Prefix: "ACME-", High: 1<<64 - 1}} }), nil,
			names("ACME-1234567890123456789", "x."+dns), nil, reason.SerialOutOfRange},
		{"foreign name", plenty, nil, nil, names("ACME-1", "x.other-cells.example"), nil, reason.NameNotOwned},
		{"one foreign name of two", plenty, nil, nil, names("ACME-1", "x."+dns, "x.other-cells.example"), nil,
			reason.NameNotOwned},
		{"not at a label boundary", plenty, nil, nil, names("ACME-1", "not-"+dns), nil, reason.NameNotOwned},
		{"parent of the suffix", plenty, nil, nil, names("ACME-1", "other.example"), nil, reason.NameNotOwned},
		{"the suffix itself", plenty, nil, nil, names("ACME-1", dns), nil, reason.Accepted},
		{"namespace not the line key's", plenty, nil, nil, names("ACME-1", "x."+dns), []string{"other-cells/line"},
			reason.SerialNotOwned},
		{"day quota used up", small, nil, func(x *chain) { x.publish(acme(x, 8)); x.publish(acme(x, 9)) }, first, nil,
			reason.QuotaDay},
		{"day quota of the organisation", ledgertest.Quotas{Day: 2, Total: 9}, nil, func(x *chain) {
			x.publish(acme(x, 8))
			expect(t, x.one(ledgertest.Publish(acme(x, 9)), "acme-cells/line-2"), reason.Accepted)
		}, first, nil, reason.QuotaDay},
		{"the last millisecond of the day", small, nil, func(x *chain) {
			x.publish(acme(x, 8))
			x.publish(acme(x, 9))
			x.now = x.now.Truncate(24 * time.Hour).Add(24*time.Hour - time.Second - time.Millisecond)
		}, first, nil, reason.QuotaDay},
		{"the next day", small, nil, func(x *chain) {
			x.publish(acme(x, 8))
			x.publish(acme(x, 9))
			x.now = x.now.Truncate(24 * time.Hour).Add(24*time.Hour - time.Second)
		}, first, nil, reason.Accepted},
		{"total quota used up", small, nil, func(x *chain) {
			for n := range 4 {
				x.publish(acme(x, 6+n))
				x.now = x.now.Add(24 * time.Hour)
			}
		}, first, nil, reason.QuotaTotal},
		{"total quota of the organisation", ledgertest.Quotas{Day: 9, Total: 9},
			vendor(func(o *ledger.Organisation) { o.QuotaTotal = 1 }),
			func(x *chain) { x.publish(acme(x, 9)) }, first, nil, reason.QuotaTotal},
		{"RSA 2048", plenty, nil, nil, func(x *chain) []byte {
			return issue(x.t, rsa2048, "ACME-1", []string{"x." + dns}, time.Time{})
		}, nil, reason.LegacyKeyNotGranted},
		{"RSA 2048 with the grant", plenty, vendor(func(o *ledger.Organisation) { o.LegacyRSA = true }), nil,
			func(x *chain) []byte { return issue(x.t, rsa2048, "ACME-1", []string{"x." + dns}, time.Time{}) }, nil,
			reason.Accepted},
		{"key of another owner", plenty, nil, func(x *chain) { x.publish(first(x)) },
			func(x *chain) []byte { return x.c.DeviceKey("OTHER-1", "other-cells.example", "device/ACME-1", 0) },
			[]string{"other-cells/line"}, reason.KeyOfAnotherOwner},
		{"key of another device", plenty, nil, func(x *chain) { x.publish(first(x)) },
			func(x *chain) []byte { return x.c.DeviceKey("ACME-2", dns, "device/ACME-1", 0) }, nil,
			reason.KeyOfAnotherDevice},
		{"device with another key", plenty, nil, func(x *chain) { x.publish(first(x)) },
			func(x *chain) []byte { return x.c.DeviceKey("ACME-1", dns, "device/ACME-2", 0) }, nil,
			reason.DeviceHasAnotherKey},
		{"the same serial of another vendor", plenty, func(f *ledger.GenesisConfig) { f.Namespaces[2].Value = "ACME-" },
			func(x *chain) { x.publish(first(x)) },
			func(x *chain) []byte { return x.c.DeviceKey("ACME-1", "other-cells.example", "device/OTHER", 0) },
			[]string{"other-cells/line"}, reason.Accepted},
		{"another certificate of the same key and device", plenty, nil, func(x *chain) { x.publish(first(x)) },
			func(x *chain) []byte { return x.c.Device("ACME-1", dns, 1) }, nil, reason.Accepted},
		{"after the key was revoked", plenty, nil, func(x *chain) {
			x.publish(first(x))
			expect(t, x.one(x.change("ACME-1", onKey(ledger.Revoke, 4)), "acme-cells/admin-1", "acme-cells/admin-2"),
				reason.Accepted)
		}, func(x *chain) []byte { return x.c.Device("ACME-1", dns, 1) }, nil, reason.KeyBlocklisted},
		{"after a certificate was revoked for keyCompromise", plenty, nil, func(x *chain) {
			index := x.publish(first(x))
			expect(t, x.one(x.change("ACME-1", on(index, ledger.Revoke, 1)), "acme-cells/admin-1",
				"acme-cells/admin-2"), reason.Accepted)
		}, func(x *chain) []byte { return x.c.Device("ACME-1", dns, 1) }, nil, reason.KeyBlocklisted},
		{"after a certificate was superseded", plenty, nil, func(x *chain) {
			index := x.publish(first(x))
			expect(t, x.one(x.change("ACME-1", on(index, ledger.Revoke, 4)), "acme-cells/admin-1",
				"acme-cells/admin-2"), reason.Accepted)
		}, func(x *chain) []byte { return x.c.Device("ACME-1", dns, 1) }, nil, reason.KeyStopped},
		{"while a certificate is suspended", plenty, nil, func(x *chain) {
			index := x.publish(first(x))
			expect(t, x.one(x.change("ACME-1", on(index, ledger.Suspend, 6)), me), reason.Accepted)
		}, func(x *chain) []byte { return x.c.Device("ACME-1", dns, 1) }, nil, reason.KeySuspended},
		{"the 64th certificate", plenty, nil, func(x *chain) { x.publish(first(x)); fill(x, 63) },
			func(x *chain) []byte { return x.c.Device("ACME-1", dns, 1) }, nil, reason.Accepted},
		{"the 65th certificate", plenty, nil, func(x *chain) { x.publish(first(x)); fill(x, 64) },
			func(x *chain) []byte { return x.c.Device("ACME-1", dns, 1) }, nil, reason.TooManyCertificates},
		{"not a certificate", plenty, nil, nil, func(*chain) []byte { return []byte{0x30, 0} }, nil,
			reason.DERTruncated},
		{"bad self-signature", plenty, nil, nil, func(x *chain) []byte { return withBadSignature(first(x)) }, nil,
			reason.SelfSignature},
	} {
		t.Run(tc.name, func(t *testing.T) {
			x := start(t, 1, tc.q, tc.mutate)
			if tc.before != nil {
				tc.before(x)
			}
			if tc.signers == nil {
				tc.signers = []string{me}
			}
			expect(t, x.one(ledgertest.Publish(tc.der(x)), tc.signers...), tc.want)
		})
	}
}

// withBadSignature returns a certificate with a corrupted signature.
func withBadSignature(der []byte) []byte {
	der = bytes.Clone(der)
	der[len(der)-40] ^= 1
	return der
}

// fill gives ACME-1 n certificates.
func fill(x *chain, n int) {
	editKeyRecord(x, x.c.SPKI("device/ACME-1"), func(k *record.Key) {
		for len(k.Certificates) < n {
			k.Certificates = append(k.Certificates, k.Certificates[0])
		}
	})
}

func TestMalformedPublishBodies(t *testing.T) {
	x := start(t, 1, plenty, nil)
	der := x.c.Device("ACME-1", dns, 0)
	h := ledger.Sum(der)
	for _, tc := range []struct {
		name string
		body []byte
		want reason.Code
	}{
		{"commitment", ledger.EncodeBody(ledger.OpPublish, ledger.Publish{Profile: 1, Commitment: &h}),
			reason.Reserved},
		{"certificate and commitment", ledger.EncodeBody(ledger.OpPublish,
			ledger.Publish{Profile: 1, Certificate: der, Commitment: &h}), reason.BadBody},
		{"neither", ledger.EncodeBody(ledger.OpPublish, ledger.Publish{Profile: 1}), reason.BadBody},
		{"unknown profile", ledger.EncodeBody(ledger.OpPublish, ledger.Publish{Profile: 2, Certificate: der}),
			reason.ProfileNotGranted},
		{"profile that is 1 in 16 bits", ledger.EncodeBody(ledger.OpPublish,
			ledger.Publish{Profile: 0x10001, Certificate: der}), reason.ProfileNotGranted},
		{"unknown operation", ledger.EncodeBody(99, ledger.Publish{Profile: 1, Certificate: der}),
			reason.UnknownOperation},
		{"not CBOR", []byte{0xff}, reason.BadBody},
		{"registration", ledger.EncodeBody(ledger.OpNamespace, ledger.Namespace{Type: 1, Value: "X"}),
			reason.NotGenesis},
	} {
		t.Run(tc.name, func(t *testing.T) { x.t = t; expect(t, x.one(tc.body, "acme-cells/line"), tc.want) })
	}
}

// TestAlreadyPublished checks that resubmitting the same certificate for the same owner returns the old log index and
// changes nothing, whatever happened since.
func TestAlreadyPublished(t *testing.T) {
	x := start(t, 1, ledgertest.Quotas{Day: 1, Total: 1}, nil)
	der := issue(t, x.c.Key("device/ACME-1"), "ACME-1", []string{"x." + dns}, ledgertest.Start.Add(48*time.Hour))
	index := x.publish(der)
	again := func(name string, want reason.Code, signers ...string) {
		t.Run(name, func(t *testing.T) {
			x.t = t
			v := x.one(ledgertest.Publish(der), signers...)
			expect(t, v, want)
			if want == reason.AlreadyPublished && v.LogIndex != index {
				t.Errorf("entry %d, want %d", v.LogIndex, index)
			}
		})
	}
	again("quota used up", reason.AlreadyPublished, "acme-cells/line")
	again("by another line key", reason.AlreadyPublished, "acme-cells/line-2")
	again("by another owner", reason.KeyOfAnotherOwner, "other-cells/line")
	expect(t, x.one(x.change("ACME-1", on(index, ledger.Suspend, 6)), "acme-cells/line"), reason.Accepted)
	again("suspended", reason.AlreadyPublished, "acme-cells/line")
	expect(t, x.one(x.change("ACME-1", onKey(ledger.Revoke, 1)), "acme-cells/admin-1", "acme-cells/admin-3"),
		reason.Accepted)
	again("revoked", reason.AlreadyPublished, "acme-cells/line")
	x.now = x.now.Add(72 * time.Hour)
	again("expired", reason.AlreadyPublished, "acme-cells/line")
	k, err := x.head.Key(ledger.Sum(x.c.SPKI("device/ACME-1")))
	if err != nil || len(k.Certificates) != 1 || k.Certificates[0].Status != ledger.Revoked {
		t.Errorf("%+v, %v", k, err)
	}
	// An expired certificate that was never published is refused.
	t.Run("expired and new", func(t *testing.T) {
		x := start(t, 1, plenty, nil)
		x.now = x.now.Add(72 * time.Hour)
		expect(t, x.one(ledgertest.Publish(der), "acme-cells/line"), reason.CertificateExpired)
	})
}

// TestMalleatedSignatureIsRefused checks that the variant (r, n-s) of a published ECDSA signature (r, s) is refused.
// Anybody can compute it, and the original's receipt would not verify for it.
func TestMalleatedSignatureIsRefused(t *testing.T) {
	x := start(t, 1, plenty, nil)
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der := issue(t, key, "ACME-1", []string{"x." + dns}, time.Time{})
	var cert struct {
		TBS, Alg  asn1.RawValue
		Signature asn1.BitString
	}
	var sig struct{ R, S *big.Int }
	if _, err := asn1.Unmarshal(der, &cert); err != nil {
		t.Fatal(err)
	}
	if _, err := asn1.Unmarshal(cert.Signature.Bytes, &sig); err != nil {
		t.Fatal(err)
	}
	sig.S.Sub(elliptic.P256().Params().N, sig.S)
	raw, err := asn1.Marshal(sig)
	if err != nil {
		t.Fatal(err)
	}
	cert.Signature = asn1.BitString{Bytes: raw, BitLength: 8 * len(raw)}
	twin, err := asn1.Marshal(cert)
	if err != nil {
		t.Fatal(err)
	}
	p, err := profile.Parse(twin)
	if err != nil || p.CheckSelfSignature() != nil {
		t.Fatal("the variant is not valid by itself", err)
	}
	index := x.publish(der)
	expect(t, x.one(ledgertest.Publish(twin), "acme-cells/line"), reason.SignatureDiffers)
	v := x.one(ledgertest.Publish(der), "acme-cells/line")
	expect(t, v, reason.AlreadyPublished)
	if v.LogIndex != index {
		t.Error(v.LogIndex)
	}
	// It is also refused after the original has been revoked.
	c := on(index, ledger.Revoke, 4)
	c.Target = ledger.Sum(p.SPKI)
	expect(t, x.one(ledgertest.Change(c), "acme-cells/admin-1", "acme-cells/admin-2"), reason.Accepted)
	expect(t, x.one(ledgertest.Publish(twin), "acme-cells/line"), reason.SignatureDiffers)
}

// timeOfBlock returns the time of a test chain's block. Blocks follow the genesis block one second apart.
func timeOfBlock(height uint64) ledger.Millis {
	return ledger.MillisOf(ledgertest.Start) + ledger.Millis(1000*height)
}

// TestOrderOfPublishChecks checks which fault decides the verdict when a publication has two. The order is part of the
// protocol.
func TestOrderOfPublishChecks(t *testing.T) {
	x := start(t, 1, ledgertest.Quotas{Day: 1, Total: 1}, func(f *ledger.GenesisConfig) {
		f.LineKeys[1].Expires = timeOfBlock(2)
		for i := range f.Organisations {
			f.Organisations[i].QuotaTotal *= 100
		}
	})
	x.publish(x.c.Device("ACME-1", dns, 0))
	cert := func(serial, name string) []byte {
		return issue(t, x.c.Key("device/"+serial), serial, []string{name}, time.Time{})
	}
	const me, late = "acme-cells/line", "acme-cells/line-2"
	garbage := []byte{0x30, 0}
	h := ledger.Hash{}
	for _, tc := range []struct {
		name    string
		body    []byte
		signers []string
		want    reason.Code
	}{
		{"reserved before signers", ledger.EncodeBody(ledger.OpPublish, ledger.Publish{Profile: 9, Commitment: &h}),
			[]string{me, late}, reason.Reserved},
		{"signers before publisher", ledgertest.Publish(garbage), []string{"acme-cells/admin-1", "acme-cells/admin-2"},
			reason.WrongSigners},
		{"validity before profile", ledger.EncodeBody(ledger.OpPublish,
			ledger.Publish{Profile: 9, Certificate: garbage}), []string{late}, reason.LineKeyNotActive},
		{"profile before form", ledger.EncodeBody(ledger.OpPublish, ledger.Publish{Profile: 9, Certificate: garbage}),
			[]string{me}, reason.ProfileNotGranted},
		{"form before quota", ledgertest.Publish(garbage), []string{me}, reason.DERTruncated},
		{"published before quota", ledgertest.Publish(x.c.Device("ACME-1", dns, 0)), []string{me},
			reason.AlreadyPublished},
		{"owner before names", ledgertest.Publish(x.c.DeviceKey("ACME-2", dns, "device/ACME-1", 0)),
			[]string{"other-cells/line"}, reason.KeyOfAnotherOwner},
		{"serial before name", ledgertest.Publish(cert("OTHER-2", "x.other-cells.example")), []string{me},
			reason.SerialNotOwned},
		{"name before uniqueness", ledgertest.Publish(x.c.DeviceKey("ACME-2", "other-cells.example", "device/ACME-1",
			0)), []string{me}, reason.NameNotOwned},
		{"uniqueness before quota", ledgertest.Publish(x.c.DeviceKey("ACME-2", dns, "device/ACME-1", 0)), []string{me},
			reason.KeyOfAnotherDevice},
		{"day before total, quota before signature", ledgertest.Publish(withBadSignature(cert("ACME-2", "x."+dns))),
			[]string{me}, reason.QuotaDay},
	} {
		t.Run(tc.name, func(t *testing.T) { x.t = t; expect(t, x.one(tc.body, tc.signers...), tc.want) })
	}
}

func TestStatusRefusals(t *testing.T) {
	x := start(t, 1, ledgertest.Quotas{Day: 3, Total: 100}, nil)
	one, two := x.publish(x.c.Device("ACME-1", dns, 0)), x.publish(x.c.Device("ACME-2", dns, 0))
	second := x.publish(x.c.Device("ACME-3", dns, 0))
	owner := []string{"acme-cells/admin-1", "acme-cells/admin-2"}
	line := []string{"acme-cells/line"}
	since := func(c ledger.StatusChange, index uint64) ledger.StatusChange { c.Previous = &index; return c }
	var suspended uint64
	step := func(name string, body []byte, signers []string, want reason.Code) {
		t.Helper()
		t.Run(name, func(t *testing.T) {
			x.t = t
			v := x.one(body, signers...)
			expect(t, v, want)
			suspended = v.LogIndex
		})
	}
	step("unknown key", x.change("ACME-9", onKey(ledger.Revoke, 0)), owner, reason.UnknownTarget)
	step("entry of another key", x.change("ACME-1", on(two, ledger.Revoke, 0)), owner, reason.TargetMismatch)
	step("entry is not a publication", x.change("ACME-1", on(0, ledger.Revoke, 0)), owner, reason.TargetMismatch)
	step("reserved scope", x.change("ACME-1", ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeBatch}),
		owner, reason.ScopeUnavailable)
	step("suspend without certificateHold", x.change("ACME-1", on(one, ledger.Suspend, 0)), owner, reason.BadReason)
	step("nobody", x.change("ACME-1", on(one, ledger.Suspend, 6)), []string{"other-cells/line"}, reason.NotAuthorised)
	step("not suspended", x.change("ACME-1", on(one, ledger.Resume, 8)), owner, reason.NotSuspended)
	step("changed since", x.change("ACME-1", since(on(one, ledger.Suspend, 6), two)), owner, reason.StateChanged)
	step("suspend", x.change("ACME-1", since(on(one, ledger.Suspend, 6), one)), line, reason.Accepted)
	by := suspended
	step("stale expected state", x.change("ACME-1", since(on(one, ledger.Revoke, 4), one)), owner, reason.StateChanged)
	step("again", x.change("ACME-1", on(one, ledger.Suspend, 6)), line, reason.AlreadySuspended)
	step("a higher authority takes it over", x.change("ACME-1", since(on(one, ledger.Suspend, 6), by)), owner,
		reason.Accepted)
	step("the higher authority again", x.change("ACME-1", on(one, ledger.Suspend, 6)), owner, reason.AlreadySuspended)
	editKeyRecord(x, x.c.SPKI("device/ACME-1"), func(k *record.Key) { k.Certificates[0].Authority = ledger.ByQuorum })
	step("suspended by the quorum", x.change("ACME-1", on(one, ledger.Resume, 8)), owner, reason.HigherAuthority)
	step("revoke what the quorum suspended", x.change("ACME-1", on(one, ledger.Revoke, 4)), owner,
		reason.HigherAuthority)
	step("revoked by the quorum", x.change("ACME-1", on(one, ledger.Revoke, 4)), []string{govA}, reason.Accepted)
	step("revocation is permanent", x.change("ACME-1", on(one, ledger.Resume, 8)), owner, reason.NotSuspended)
	step("suspend a revoked certificate", x.change("ACME-1", on(one, ledger.Suspend, 6)), owner, reason.AlreadyRevoked)
	step("no weaker reason", x.change("ACME-1", on(one, ledger.Revoke, 0)), owner, reason.AlreadyRevoked)
	step("keyCompromise replaces", x.change("ACME-1", on(one, ledger.Revoke, 1)), owner, reason.Accepted)
	step("once", x.change("ACME-1", on(one, ledger.Revoke, 1)), owner, reason.AlreadyRevoked)
	// The line key has suspended once today, and its daily limit is three.
	step("second suspension", x.change("ACME-3", on(second, ledger.Suspend, 6)), line, reason.Accepted)
	step("third suspension", x.change("ACME-2", on(two, ledger.Suspend, 6)), line, reason.Accepted)
	step("resume", x.change("ACME-2", on(two, ledger.Resume, 8)), owner, reason.Accepted)
	step("a fourth", x.change("ACME-2", on(two, ledger.Suspend, 6)), line, reason.SuspendQuota)
	x.now = x.now.Add(24 * time.Hour)
	step("the next day", x.change("ACME-2", on(two, ledger.Suspend, 6)), line, reason.Accepted)
	step("resume it", x.change("ACME-2", on(two, ledger.Resume, 8)), owner, reason.Accepted)
	k, err := x.head.Key(ledger.Sum(x.c.SPKI("device/ACME-2")))
	if err != nil {
		t.Fatal(err)
	}
	published := k.Certificates[0].Published.Time()
	x.now = published.Add(7*24*time.Hour - time.Second) // next() adds a second
	step("exactly seven days after publishing", x.change("ACME-2", on(two, ledger.Suspend, 6)), line, reason.Accepted)
	step("resume it again", x.change("ACME-2", on(two, ledger.Resume, 8)), owner, reason.Accepted)
	step("later than seven days", x.change("ACME-2", on(two, ledger.Suspend, 6)), line, reason.NotRecent)
	// A key can be blocklisted even if it has nothing left to revoke, but only once.
	step("revoke the last", x.change("ACME-2", on(two, ledger.Revoke, 4)), owner, reason.Accepted)
	step("blocklist the key", x.change("ACME-2", onKey(ledger.Revoke, 4)), owner, reason.Accepted)
	step("blocklist it again", x.change("ACME-2", onKey(ledger.Revoke, 4)), owner, reason.AlreadyRevoked)
	k, err = x.head.Key(ledger.Sum(x.c.SPKI("device/ACME-2")))
	if err != nil || !k.Blocklisted || k.Certificates[0].Reason != 4 {
		t.Errorf("%+v, %v", k, err)
	}
}

func TestInactiveLineKeyCannotSuspend(t *testing.T) {
	x := start(t, 1, plenty, line(0, func(l *ledger.LineKey) { l.Expires = timeOfBlock(2) }))
	index := x.publish(x.c.Device("ACME-1", dns, 0))
	expect(t, x.one(x.change("ACME-1", on(index, ledger.Suspend, 6)), "acme-cells/line"), reason.LineKeyNotActive)
}

func TestDryRunMatchesExecution(t *testing.T) {
	x := start(t, 1, plenty, nil)
	bodies := [][]byte{
		ledgertest.Publish(x.c.Device("ACME-1", dns, 0)),
		ledgertest.Publish(x.c.Device("OTHER-1", dns, 0)),
	}
	for _, mode := range []ledger.Mode{ledger.EachAlone, ledger.AllOrNothing} {
		x.nonce++
		dry := x.c.Tx(x.now, ledgertest.TxOptions{Nonce: x.nonce, Mode: mode, Purpose: ledger.ForDryRun}, bodies,
			"acme-cells/line")
		p, err := ledger.ParseSubmission(dry, ledger.ForDryRun)
		if err != nil {
			t.Fatal(err)
		}
		before := x.store.Sum()
		tried, err := state.Try(x.head, p, ledger.MillisOf(x.now), state.Direct{})
		if err != nil || x.store.Sum() != before {
			t.Fatal(err)
		}
		e, err := state.Execute(x.head, x.next(x.c.Tx(x.now, ledgertest.TxOptions{Nonce: x.nonce, Mode: mode}, bodies,
			"acme-cells/line")), state.Direct{})
		if err != nil {
			t.Fatal(err)
		}
		if got := e.Results[0].Verdicts; fmt.Sprint(got) != fmt.Sprint(tried) {
			t.Errorf("tried %v, executed %v", tried, got)
		}
		// A dry run's signature is not valid for a real transaction.
		x.apply(x.next(dryAsReal(t, p)))
		if n := len(x.all); !isEpoch(x.all[n-1]) || !isEpoch(x.all[n-2]) {
			t.Error("a dry run left an entry")
		}
	}
}

// dryAsReal returns the transaction that an observer of a dry run could submit.
func dryAsReal(t *testing.T, p *ledger.Parsed) []byte {
	t.Helper()
	return (&ledger.Submission{Envelope: p.Raw, Bodies: p.Bodies}).Encode()
}

func isEpoch(entry []byte) bool {
	e, err := ledger.ParseEntry(entry)
	return err == nil && e.Epoch != nil
}

func TestLineKeyWithoutTheRightCannotSuspend(t *testing.T) {
	x := start(t, 1, plenty, line(0, func(l *ledger.LineKey) { l.Rights = ledger.RightPublish }))
	index := x.publish(x.c.Device("ACME-1", dns, 0))
	expect(t, x.one(x.change("ACME-1", on(index, ledger.Suspend, 6)), "acme-cells/line"), reason.NotAuthorised)
}
