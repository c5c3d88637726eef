package state_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

const (
	acme     = "acme-cells/admin-1 acme-cells/admin-2"
	one      = "op-one/admin-1"
	two      = "op-two/admin-1"
	reseller = "other-cells/admin-1"
	quorum   = "ca-a/governance ca-b/governance ca-c/governance"
)

// operators adds a second operator to the genesis.
func operators(f *ledger.GenesisConfig) {
	c := ledgertest.WithoutGenesis(7)
	f.Organisations = append(f.Organisations, ledger.Organisation{
		Name: "op-two", LegalName: "op-two", Roles: ledger.RoleOperator, AdminKeys: [][]byte{c.SPKI(two)}, AdminM: 1,
		Profiles: []uint64{},
	})
}

// org returns the id of an organisation.
func (x *chain) org(name string) ledger.OrgID {
	x.t.Helper()
	for rec := range x.store.Records(record.KindOrg, nil) {
		var o record.Org
		if err := ledger.Decode(rec.Value, &o); err != nil {
			x.t.Fatal(err)
		}
		if o.Name == name {
			return ledger.OrgID(rec.Key)
		}
	}
	x.t.Fatalf("no organisation %s", name)
	return ledger.OrgID{}
}

func (x *chain) keyRecord(key string) *record.Key {
	x.t.Helper()
	k, err := x.head.Key(ledger.Sum(x.c.SPKI("device/" + key)))
	if err != nil {
		x.t.Fatal(err)
	}
	return k
}

// last returns the log index of the last lifecycle event of the device with the given key.
func (x *chain) last(key string) uint64 {
	if k := x.keyRecord(key); k != nil {
		return k.LastEvent()
	}
	return 0
}

// activation returns an activation of a device by an organisation, with the device key's proof of possession.
func (x *chain) activation(key, org string) *ledger.Activate {
	spki := x.c.SPKI("device/" + key)
	c := &ledger.Activate{Target: ledger.Sum(spki), Previous: x.last(key), SPKI: spki}
	c.Alg, c.Proof = x.c.Prove(c, key, x.org(org))
	return c
}

// rekey returns a rekey of ACME-1 from one key to another, which the old key signs.
func (x *chain) rekey(from, to string) *ledger.Rekey {
	spki := x.c.SPKI("device/" + from)
	r := &ledger.Rekey{
		Profile: 1, Certificate: x.c.DeviceKey("ACME-1", dns, "device/"+to, 0), Target: ledger.Sum(spki),
		Previous: x.last(from), SPKI: spki,
	}
	r.Alg, r.Proof = x.c.Prove(r, to, x.org("acme-cells"))
	return r
}

// byOwnerAlone turns a rekey into one that has evidence and that only the owner signs.
func byOwnerAlone(r *ledger.Rekey) *ledger.Rekey {
	evidence := ledger.Sum([]byte("service report 17"))
	r.SPKI, r.Evidence = nil, &evidence
	return r
}

// body encodes a step for the device with the given key. Unless the step says otherwise, it follows the last event.
func (x *chain) body(step ledger.LifecycleStep, key string) []byte {
	target, previous := ledger.Sum(x.c.SPKI("device/"+key)), x.last(key)
	switch a := step.(type) {
	case *ledger.Transfer:
		a.Target, a.Previous = target, orElse(a.Previous, previous)
	case *ledger.Retire:
		a.Target, a.Previous = target, orElse(a.Previous, previous)
	case *ledger.Return:
		a.Target, a.Previous = target, orElse(a.Previous, previous)
	}
	return ledger.EncodeBody(step.Op(), step)
}

func orElse(a, b uint64) uint64 {
	if a != 0 {
		return a
	}
	return b
}

// step submits a lifecycle step. Each of signers is a space-separated list of key names.
func (x *chain) step(step ledger.LifecycleStep, key string, signers ...string) ledger.Verdict {
	x.t.Helper()
	return x.one(x.body(step, key), strings.Fields(strings.Join(signers, " "))...)
}

// mustStep submits a lifecycle step, and ends the test unless it is accepted.
func (x *chain) mustStep(step ledger.LifecycleStep, key string, signers ...string) uint64 {
	x.t.Helper()
	v := x.step(step, key, signers...)
	if v.Code != reason.Accepted {
		x.t.Fatalf("%s of %s: %s", step.Op(), key, v.Code)
	}
	return v.LogIndex
}

// status returns the status bits of a log entry.
func (x *chain) status(index uint64) ledger.Status {
	x.t.Helper()
	raw, err := x.store.Get(state.Key(record.KindChunk, state.Uint64Key(index/ledger.ChunkEntries)))
	if err != nil || len(raw) != ledger.ChunkSize {
		x.t.Fatalf("entry %d: no chunk (%v)", index, err)
	}
	c := ledger.Chunk(raw)
	return c.Get(index)
}

// describeDevice describes a device's holder, activation and certificates in one line.
func (x *chain) describeDevice(key string) string {
	k := x.keyRecord(key)
	if k == nil {
		return "unknown"
	}
	name := "owner"
	for _, n := range []string{"op-one", "op-two", "other-cells"} {
		if k.HolderID == x.org(n) {
			name = n
		}
	}
	if k.Activation != nil {
		name += ", in use " + k.Activation.Status.String()
	}
	if k.Retired {
		name += ", retired"
	}
	if k.Successor != nil {
		name += ", superseded"
	}
	var all []string
	for _, c := range k.Certificates {
		all = append(all, c.Status.String())
		if x.status(c.LogIndex) != c.Status {
			x.t.Errorf("entry %d is %s, its record says %s", c.LogIndex, x.status(c.LogIndex), c.Status)
		}
	}
	if k.Activation != nil && x.status(k.Activation.LogIndex) != k.Activation.Status {
		x.t.Errorf("the activation in entry %d is %s, the record says %s",
			k.Activation.LogIndex, x.status(k.Activation.LogIndex), k.Activation.Status)
	}
	return name + ": " + strings.Join(all, " ")
}

func (x *chain) expectAt(key, want string) {
	x.t.Helper()
	if got := x.describeDevice(key); got != want {
		x.t.Errorf("%s: %s, want %s", key, got, want)
	}
}

// chainWithDevice returns a chain on which ACME-1 has one certificate.
func chainWithDevice(t *testing.T) *chain {
	x := start(t, 4, plenty, operators)
	x.publish(x.c.Device("ACME-1", dns, 0))
	return x
}

// TestDeviceLifecycle follows a device from the factory through a reseller and two operators to retirement. It reloads
// the state after every step.
func TestDeviceLifecycle(t *testing.T) {
	x := chainWithDevice(t)
	step := func(s ledger.LifecycleStep, key, want string, signers ...string) uint64 {
		t.Helper()
		index := x.mustStep(s, key, signers...)
		x.reload()
		x.expectAt(key, want)
		return index
	}
	x.expectAt("ACME-1", "owner: good")
	step(&ledger.Transfer{To: x.org("other-cells")}, "ACME-1", "other-cells: good", acme, reseller)
	step(&ledger.Transfer{To: x.org("op-one")}, "ACME-1", "op-one: good", reseller, one)
	activation := step(x.activation("ACME-1", "op-one"), "ACME-1", "op-one, in use good: good", one)
	if got := x.status(activation); got != ledger.Good {
		t.Errorf("the activation is %s", got)
	}
	// A further certificate has the same holder, and does not change the lifecycle.
	x.publish(x.c.Device("ACME-1", dns, 1))
	x.expectAt("ACME-1", "op-one, in use good: good good")
	step(x.rekey("ACME-1", "ACME-1b"), "ACME-1", "owner, superseded: revoked revoked", "acme-cells/line device/ACME-1")
	x.expectAt("ACME-1b", "op-one, in use good: good")
	step(&ledger.Transfer{To: x.org("op-two")}, "ACME-1b", "op-two: good", one, two)
	if got := x.status(activation); got != ledger.Revoked {
		t.Errorf("the former operator's activation is %s", got)
	}
	second := step(x.activation("ACME-1b", "op-two"), "ACME-1b", "op-two, in use good: good", two)
	step(&ledger.Return{}, "ACME-1b", "owner: good", two)
	if got := x.status(second); got != ledger.Revoked {
		t.Errorf("after the return, the activation is %s", got)
	}
	step(&ledger.Retire{}, "ACME-1b", "owner, retired: revoked", acme)

	// The device's record leads to its whole history, newest first.
	var ops []string
	for rec := range x.store.Records(record.KindLifecycle, x.keyRecord("ACME-1b").Device[:]) {
		var l record.Lifecycle
		if err := ledger.Decode(rec.Value, &l); err != nil {
			t.Fatal(err)
		}
		ops = append(ops, l.Op.String())
	}
	if got := strings.Join(ops, " "); got != "retire return activate transfer rekey activate transfer transfer" {
		t.Errorf("history: %s", got)
	}
	for i, r := range x.keyRecord("ACME-1").Certificates {
		if r.Reason != ledger.Superseded || r.Authority != ledger.BySelf {
			t.Errorf("certificate %d: reason %d by %s", i, r.Reason, r.Authority)
		}
	}
}

// TestLifecycleRefusals checks which steps are refused in which situation. Each case starts with a new device.
func TestLifecycleRefusals(t *testing.T) {
	type x = *chain
	to := func(org string) func(x) ledger.LifecycleStep {
		return func(c x) ledger.LifecycleStep { return &ledger.Transfer{To: c.org(org)} }
	}
	activation := func(org string) func(x) ledger.LifecycleStep {
		return func(c x) ledger.LifecycleStep { return c.activation("ACME-1", org) }
	}
	back := func(x) ledger.LifecycleStep { return &ledger.Return{} }
	retire := func(x) ledger.LifecycleStep { return &ledger.Retire{} }
	rekey := func(c x) ledger.LifecycleStep { return c.rekey("ACME-1", "ACME-1b") }
	byOwner := func(c x) ledger.LifecycleStep { return byOwnerAlone(c.rekey("ACME-1", "ACME-1b")) }
	// These functions set up situations, and can be combined.
	atOne := func(c x) { c.mustStep(to("op-one")(c), "ACME-1", acme, one) }
	inUse := func(c x) { atOne(c); c.mustStep(activation("op-one")(c), "ACME-1", one) }
	retired := func(c x) { c.mustStep(&ledger.Retire{}, "ACME-1", acme) }
	change := func(signers string, s ledger.StatusChange) func(x) {
		return func(c x) {
			if s.Scope == ledger.ScopeCertificate {
				index := c.keyRecord("ACME-1").Certificates[0].LogIndex
				s.LogIndex = &index
			}
			s.SPKI = c.c.SPKI("device/ACME-1")
			expect(c.t, c.one(c.change("ACME-1", s), strings.Fields(signers)...), reason.Accepted)
		}
	}
	suspend := func(signers string) func(x) {
		return change(signers, ledger.StatusChange{Action: ledger.Suspend, Scope: ledger.ScopeCertificate, Reason: 6})
	}
	revoke := func(signers string, scope ledger.Scope, why uint64) func(x) {
		return change(signers, ledger.StatusChange{Action: ledger.Revoke, Scope: scope, Reason: why})
	}
	const cert, key, custody = ledger.ScopeCertificate, ledger.ScopeKey, ledger.ScopeCustody
	both := func(a, b func(x)) func(x) { return func(c x) { a(c); b(c) } }
	all := func(steps ...func(x)) func(x) {
		return func(c x) {
			for _, s := range steps {
				s(c)
			}
		}
	}
	toTwo := func(c x) { c.mustStep(to("op-two")(c), "ACME-1", one, two) }
	toOne := func(c x) { c.mustStep(to("op-one")(c), "ACME-1", two, one) }
	round := all(toTwo, toOne)
	used := all(toTwo, func(c x) { c.mustStep(activation("op-two")(c), "ACME-1", two) }, toOne)
	again := func(c x) { c.mustStep(&ledger.Return{}, "ACME-1", one); atOne(c) }
	nothing := func(x) {}
	const self = "acme-cells/line device/ACME-1"
	for _, tc := range []struct {
		name    string
		before  func(x)
		step    func(x) ledger.LifecycleStep
		signers string
		want    reason.Code
	}{
		// The signers of a transfer.
		{"the sender alone", nothing, to("op-one"), acme, reason.RecipientNotSigned},
		{"the recipient alone", nothing, to("op-one"), one, reason.NotTheHolder},
		{"one admin of two", nothing, to("op-one"), "acme-cells/admin-1 " + one, reason.NotTheHolder},
		{"a line key cannot transfer", nothing, to("op-one"), "acme-cells/line " + one, reason.NotTheHolder},
		{"a quorum cannot transfer", nothing, to("op-one"), quorum + " " + one, reason.NotTheHolder},
		{"a third party", nothing, to("op-one"), reseller + " " + one, reason.NotTheHolder},
		{"the wrong recipient signs", nothing, to("op-one"), acme + " " + two, reason.RecipientNotSigned},
		{"the owner, when another holds it", atOne, to("op-two"), acme + " " + two, reason.NotTheHolder},
		{"the former holder", both(atOne, func(c x) { c.mustStep(to("op-two")(c), "ACME-1", one, two) }),
			to("other-cells"), one + " " + reseller, reason.NotTheHolder},
		{"to an unknown organisation", nothing,
			func(x) ledger.LifecycleStep { return &ledger.Transfer{To: ledger.OrgID{1}} }, acme,
			reason.UnknownOrganisation},
		{"to itself", nothing, to("acme-cells"), acme, reason.AlreadyHolder},
		{"to the holder itself", atOne, to("op-one"), one, reason.AlreadyHolder},
		{"to the owner", atOne, to("acme-cells"), acme + " " + one, reason.TransferToOwner},
		// Only a valid device can be transferred.
		{"suspended by the sender", suspend(acme), to("op-one"), acme + " " + one, reason.KeySuspended},
		{"suspended by the device", suspend("device/ACME-1"), to("op-one"), acme + " " + one, reason.KeySuspended},
		{"suspended by the holder", both(atOne, suspend(one)), to("op-two"), one + " " + two, reason.KeySuspended},
		{"revoked", revoke(acme, cert, 4), to("op-one"), acme + " " + one, reason.NoValidCertificate},
		{"blocklisted", revoke(acme, key, 1), to("op-one"), acme + " " + one, reason.NoValidCertificate},
		// Activations.
		{"another holder's device", atOne, activation("op-two"), two, reason.NotTheHolder},
		{"a device that was not transferred", nothing, activation("op-one"), one, reason.NotTheHolder},
		{"with the owner's signature", nothing, activation("op-one"), acme + " " + one, reason.NotAnOperator},
		{"by the vendor itself", nothing, activation("acme-cells"), acme, reason.NotAnOperator},
		{"by a reseller", func(c x) { c.mustStep(to("other-cells")(c), "ACME-1", acme, reseller) },
			activation("other-cells"), reseller, reason.NotAnOperator},
		{"twice", inUse, activation("op-one"), one, reason.AlreadyActivated},
		{"while the activation is suspended",
			both(inUse, change(one, ledger.StatusChange{Action: ledger.Suspend, Scope: custody, Reason: 6})),
			activation("op-one"), one, reason.AlreadyActivated},
		{"revoked by the quorum", both(inUse, revoke(quorum, custody, 9)), activation("op-one"), one,
			reason.HigherAuthority},
		{"revoked by the quorum, transferred and back", all(inUse, revoke(quorum, custody, 9), round),
			activation("op-one"), one, reason.HigherAuthority},
		{"revoked by the quorum, then activated by another operator", all(inUse, revoke(quorum, custody, 9), used),
			activation("op-one"), one, reason.HigherAuthority},
		{"revoked by the quorum, transferred by the owner again", all(inUse, revoke(quorum, custody, 9), again),
			activation("op-one"), one, reason.HigherAuthority},
		{"revoked by the operator, transferred and back", all(inUse, revoke(one, custody, 5), round),
			activation("op-one"), one, reason.Accepted},
		{"revoked by the operator", both(inUse, revoke(one, custody, 5)), activation("op-one"), one, reason.Accepted},
		{"a suspended device", both(atOne, suspend(acme)), activation("op-one"), one, reason.KeySuspended},
		{"a compromised device", both(atOne, revoke("device/ACME-1", cert, 1)), activation("op-one"), one,
			reason.NoValidCertificate},
		// Returns.
		{"held by the owner", nothing, back, acme, reason.NotInCustody},
		{"held by the owner, returned by the quorum", nothing, back, quorum, reason.NotInCustody},
		{"by the owner", atOne, back, acme, reason.NotTheHolder},
		{"by a stranger", atOne, back, two, reason.NotTheHolder},
		{"by the holder", atOne, back, one, reason.Accepted},
		{"by the quorum", inUse, back, quorum, reason.Accepted},
		{"while suspended", both(atOne, suspend(acme)), back, one, reason.Accepted},
		{"when revoked", both(inUse, revoke(acme, key, 1)), back, one, reason.Accepted},
		// Retirement.
		{"by one admin", nothing, retire, "acme-cells/admin-1", reason.NotTheHolder},
		{"by the holder alone", atOne, retire, one, reason.OwnerNotSigned},
		{"by the owner alone, in custody", atOne, retire, acme, reason.NotTheHolder},
		{"by both", inUse, retire, acme + " " + one, reason.Accepted},
		{"by the quorum alone", inUse, retire, quorum, reason.Accepted},
		{"by two members", nothing, retire, "ca-a/governance ca-b/governance", reason.NotTheHolder},
		{"when blocklisted", revoke(acme, key, 1), retire, acme, reason.Accepted},
		// A retired device.
		{"retired: transfer", retired, to("op-one"), acme + " " + one, reason.DeviceRetired},
		{"retired: activate", both(atOne, func(c x) { c.mustStep(&ledger.Retire{}, "ACME-1", acme, one) }),
			activation("op-one"), one, reason.DeviceRetired},
		{"retired: return", both(atOne, func(c x) { c.mustStep(&ledger.Retire{}, "ACME-1", acme, one) }), back, one,
			reason.DeviceRetired},
		{"retired: rekey", retired, byOwner, acme, reason.DeviceRetired},
		{"retired: again", retired, retire, acme, reason.DeviceRetired},
		// The signers of a rekey.
		{"old key and line", nothing, rekey, self, reason.Accepted},
		{"old key and owner", nothing, rekey, acme + " device/ACME-1", reason.Accepted},
		{"old key alone", nothing, rekey, "device/ACME-1", reason.NotAPublisher},
		{"line key alone", nothing, byOwner, "acme-cells/line", reason.NotAuthorised},
		{"old key and another's line key", nothing, rekey, "device/ACME-1 other-cells/line", reason.NotAPublisher},
		{"owner alone", nothing, byOwner, acme, reason.Accepted},
		{"owner and line key", nothing, byOwner, acme + " acme-cells/line", reason.Accepted},
		{"one admin", nothing, byOwner, "acme-cells/admin-1 acme-cells/line", reason.NotAuthorised},
		{"another vendor", nothing, byOwner, reseller, reason.NotAuthorised},
		{"the holder", atOne, byOwner, one, reason.NotAuthorised},
		{"the quorum", nothing, byOwner, quorum, reason.NotAuthorised},
		{"the old key signs without its SPKI", nothing, byOwner, acme + " device/ACME-1", reason.NotAuthenticated},
		{"the old key does not sign", nothing, rekey, acme, reason.WrongSigners},
		{"without evidence", nothing, func(c x) ledger.LifecycleStep {
			r := byOwnerAlone(c.rekey("ACME-1", "ACME-1b"))
			r.Evidence = nil
			return r
		}, acme, reason.EvidenceMissing},
		// Rekeys of suspended and blocklisted keys.
		{"suspended by the line key", suspend("acme-cells/line"), rekey, self, reason.KeySuspended},
		{"suspended by the owner", suspend(acme), rekey, self, reason.KeySuspended},
		{"suspended by the device itself", suspend("device/ACME-1"), rekey, self, reason.Accepted},
		{"suspended by the owner, by the owner", suspend(acme), byOwner, acme, reason.Accepted},
		{"suspended by the quorum, by the owner", suspend(quorum), byOwner, acme, reason.HigherAuthority},
		{"suspended by the quorum, by the old key", suspend(quorum), rekey, self, reason.KeySuspended},
		{"compromised, by the old key", revoke("device/ACME-1", cert, 1), rekey, self, reason.OwnerAlone},
		{"compromised, by the owner", revoke("device/ACME-1", cert, 1), byOwner, acme, reason.Accepted},
		{"blocklisted, by the owner and the old key", revoke(acme, key, 4), rekey, acme + " device/ACME-1",
			reason.Accepted},
		{"revoked, by the old key", revoke(acme, cert, 4), rekey, self, reason.KeyStopped},
		// The new key and certificate of a rekey.
		{"to its own key", nothing, func(c x) ledger.LifecycleStep { return c.rekey("ACME-1", "ACME-1") }, self,
			reason.KeyPublishedBefore},
		{"to another device's key", func(c x) { c.publish(c.c.Device("ACME-2", dns, 0)) },
			func(c x) ledger.LifecycleStep { return c.rekey("ACME-1", "ACME-2") }, self, reason.KeyPublishedBefore},
		{"to another vendor's key", func(c x) {
			expect(c.t, c.one(ledgertest.Publish(c.c.Device("OTHER-1", other, 0)), "other-cells/line"), reason.Accepted)
		}, func(c x) ledger.LifecycleStep { return c.rekey("ACME-1", "OTHER-1") }, self, reason.KeyPublishedBefore},
		{"to a blocklisted key", func(c x) {
			c.publish(c.c.Device("ACME-2", dns, 0))
			expect(c.t, c.one(c.change("ACME-2", onKey(ledger.Revoke, 1)), strings.Fields(acme)...), reason.Accepted)
		}, func(c x) ledger.LifecycleStep { return c.rekey("ACME-1", "ACME-2") }, self, reason.KeyBlocklisted},
		{"to a key of the consortium", nothing,
			func(c x) ledger.LifecycleStep { return toKey(c, "acme-cells/admin-3") }, self, reason.KeyOfTheConsortium},
		{"to a member's TLS key", nothing, func(c x) ledger.LifecycleStep { return toKey(c, "ca-b/tls") }, self,
			reason.KeyOfTheConsortium},
		{"to another device's certificate", nothing, func(c x) ledger.LifecycleStep {
			r := c.rekey("ACME-1", "ACME-1b")
			r.Certificate = c.c.DeviceKey("ACME-2", dns, "device/ACME-1b", 0)
			return r
		}, self, reason.RekeyOfAnotherDevice},
		{"to another owner's name", nothing, func(c x) ledger.LifecycleStep {
			r := c.rekey("ACME-1", "ACME-1b")
			r.Certificate = c.c.DeviceKey("ACME-1", other, "device/ACME-1b", 0)
			return r
		}, acme + " device/ACME-1", reason.NameNotOwned},
		{"to a broken certificate", nothing, func(c x) ledger.LifecycleStep {
			r := c.rekey("ACME-1", "ACME-1b")
			r.Certificate = withBadSignature(r.Certificate)
			return r
		}, self, reason.SelfSignature},
		{"to garbage", nothing, func(c x) ledger.LifecycleStep {
			r := c.rekey("ACME-1", "ACME-1b")
			r.Certificate = []byte{0x30, 0}
			return r
		}, self, reason.DERTruncated},
		{"by a profile not granted", nothing,
			func(c x) ledger.LifecycleStep { r := c.rekey("ACME-1", "ACME-1b"); r.Profile = 5; return r },
			acme + " device/ACME-1", reason.ProfileNotGranted},
		{"by a profile that is 1 in 16 bits", nothing,
			func(c x) ledger.LifecycleStep { r := c.rekey("ACME-1", "ACME-1b"); r.Profile = 0x10001; return r }, self,
			reason.ProfileNotGranted},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := chainWithDevice(t)
			tc.before(c)
			step := tc.step(c)
			body := c.body(step, "ACME-1")
			e := c.block(c.tx([][]byte{body}, strings.Fields(tc.signers)...))
			if len(e.Results) == 0 {
				if e.Refused[0].Why.Code != tc.want {
					t.Errorf("refused: %s, want %s", e.Refused[0].Why.Code, tc.want)
				}
				return
			}
			expect(t, e.Results[0].Verdicts[0], tc.want)
			c.reload()
			c.describeDevice("ACME-1") // checks that the status bits match the record
		})
	}
}

func TestFoldRejectsTamperedLifecycleSteps(t *testing.T) {
	x := chainWithDevice(t)
	x.mustStep(&ledger.Transfer{To: x.org("op-one")}, "ACME-1", acme, one)
	x.mustStep(x.activation("ACME-1", "op-one"), "ACME-1", one)
	stranger := ledger.OrgID{1}
	published, err := state.Execute(x.head,
		x.next(x.tx([][]byte{ledgertest.Publish(x.c.Device("ACME-1", dns, 1))}, "acme-cells/line")), state.Direct{})
	if err != nil || published.Results[0].Verdicts[0].Code != 0 {
		t.Fatal(err)
	}
	for what, org := range map[string]*ledger.OrgID{"nobody": nil, "a stranger": &stranger} {
		entries := slices.Clone(published.Entries)
		entry, err := ledger.ParseEntry(entries[1])
		if err != nil || *entry.Op.Effects.HolderID != x.org("op-one") {
			t.Fatal(err)
		}
		entry.Op.Effects.HolderID = org
		entries[1] = entry.Op.Encode()
		if _, err := state.Fold(x.head, entries); !errors.Is(err, state.ErrBadEntries) {
			t.Errorf("a publication with %s as holder folds: %v", what, err)
		}
	}
	for name, step := range map[string]struct {
		step    ledger.LifecycleStep
		signers string
	}{
		"transfer": {&ledger.Transfer{To: x.org("op-two")}, one + " " + two},
		"return":   {&ledger.Return{}, one},
		"retire":   {&ledger.Retire{}, acme + " " + one},
		"rekey":    {x.rekey("ACME-1", "ACME-1b"), "acme-cells/line device/ACME-1"},
		"alone":    {byOwnerAlone(x.rekey("ACME-1", "ACME-1b")), acme},
	} {
		e, err := state.Execute(x.head,
			x.next(x.tx([][]byte{x.body(step.step, "ACME-1")}, strings.Fields(step.signers)...)), state.Direct{})
		if err != nil || e.Results[0].Verdicts[0].Code != 0 {
			t.Fatal(name, err, e.Results)
		}
		if _, err := state.Fold(x.head, e.Entries); err != nil {
			t.Fatal(name, err)
		}
		for what, mutate := range map[string]func(*ledger.Effects){
			"no owner":       func(e *ledger.Effects) { e.Owner = nil },
			"another owner":  func(e *ledger.Effects) { e.Owner = &stranger },
			"no device":      func(e *ledger.Effects) { e.Device = nil },
			"another device": func(e *ledger.Effects) { e.Device = &ledger.Hash{1} },
			"another holder": func(e *ledger.Effects) { e.HolderID = &stranger },
			"no runs":        func(e *ledger.Effects) { e.Runs = nil },
			"a missing run":  func(e *ledger.Effects) { e.Runs = e.Runs[1:] },
			"an extra run": func(e *ledger.Effects) {
				e.Runs = append(slices.Clone(e.Runs), ledger.Run{First: 3, Count: 1, Status: ledger.Good})
			},
			"a longer run":   func(e *ledger.Effects) { e.Runs = slices.Clone(e.Runs); e.Runs[0].Count++ },
			"another status": func(e *ledger.Effects) { e.Runs = slices.Clone(e.Runs); e.Runs[0].Status ^= 1 },
		} {
			entries := slices.Clone(e.Entries)
			entry, err := ledger.ParseEntry(entries[1])
			if err != nil {
				t.Fatal(err)
			}
			mutate(&entry.Op.Effects)
			entries[1] = entry.Op.Encode()
			if _, err := state.Fold(x.head, entries); !errors.Is(err, state.ErrBadEntries) {
				t.Errorf("%s, %s: folds: %v", name, what, err)
			}
		}
	}
}

// TestLifecycleAfterBulkRevocation checks that a bulk-revoked organisation cannot receive, transfer, activate or retire
// devices. A rekey by the owner's admins is revoked with the owner, and a bulk-revoked line key cannot rekey alone.
func TestLifecycleAfterBulkRevocation(t *testing.T) {
	x := chainWithDevice(t)
	revocation := func(scope ledger.Scope, target []byte, signers string) {
		t.Helper()
		body := ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{
			Scope: scope, Target: target, Reason: ledger.Cessation,
		})
		expect(t, x.one(body, strings.Fields(signers)...), reason.Accepted)
	}
	opOne, vendor, line := x.org("op-one"), x.org("acme-cells"), ledger.Sum(x.c.SPKI("acme-cells/line-2"))
	x.mustStep(&ledger.Transfer{To: opOne}, "ACME-1", acme, one)
	revocation(ledger.ScopeOrganisation, opOne[:], quorum)
	expect(t, x.step(x.activation("ACME-1", "op-one"), "ACME-1", one), reason.OrganisationState)
	expect(t, x.step(&ledger.Transfer{To: x.org("op-two")}, "ACME-1", one, two), reason.OrganisationState)
	expect(t, x.step(&ledger.Retire{}, "ACME-1", acme, one), reason.OrganisationState)
	x.mustStep(&ledger.Return{}, "ACME-1", one) // it can still return the device
	expect(t, x.step(&ledger.Transfer{To: opOne}, "ACME-1", acme, one), reason.OrganisationState)
	revocation(ledger.ScopeLineKey, line[:], acme)
	expect(t, x.step(x.rekey("ACME-1", "ACME-1b"), "ACME-1", "acme-cells/line-2 device/ACME-1"),
		reason.Countersignature)
	index := x.mustStep(byOwnerAlone(x.rekey("ACME-1", "ACME-1b")), "ACME-1", acme)
	x.reload()
	x.expectAt("ACME-1b", "owner: good")
	revocation(ledger.ScopeOrganisation, vendor[:], quorum)
	x.reload()
	x.expectAt("ACME-1b", "owner: revoked")
	if x.status(index) != ledger.Revoked {
		t.Error("a certificate that the owner's admins endorsed survived the owner's bulk revocation")
	}
	expect(t, x.step(byOwnerAlone(x.rekey("ACME-1b", "ACME-1c")), "ACME-1b", acme), reason.OrganisationState)
	expect(t, x.step(&ledger.Transfer{To: x.org("op-two")}, "ACME-1b", acme, two), reason.OrganisationState)
	expect(t, x.step(&ledger.Retire{}, "ACME-1b", acme), reason.OrganisationState)
	x.mustStep(&ledger.Retire{}, "ACME-1b", quorum)
}
