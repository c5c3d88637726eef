package state_test

import (
	"crypto/x509"
	"errors"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

const acmeLine = "acme-cells/line"

// inAdvance returns a suspension in advance if the reason is certificateHold, and otherwise a revocation.
func inAdvance(owner ledger.OrgID, scope ledger.Scope, target ledger.Hash, why uint64) []byte {
	a := ledger.AdvanceStatus{Owner: owner, Action: ledger.Revoke, Scope: scope, Target: target, Reason: why}
	if why == onHold {
		a.Action = ledger.Suspend
	}
	return ledger.EncodeBody(ledger.OpAdvanceStatus, a)
}

func tbsOf(der []byte) ledger.Hash {
	return ledger.Sum(testkit.Must(x509.ParseCertificate(der)).RawTBSCertificate)
}

func keyInAdvance(x *operatorChain, org, key string, why uint64) []byte {
	return inAdvance(x.org(org), ledger.ScopeKey, ledger.Sum(x.c.SPKI(key)), why)
}

func certificateInAdvance(x *operatorChain, org string, der []byte, why uint64) []byte {
	return inAdvance(x.org(org), ledger.ScopeCertificate, tbsOf(der), why)
}

// wantStart publishes a certificate, and checks its first status in the status bits and in its log entry.
func wantStart(x *operatorChain, want ledger.Status, der []byte) uint64 {
	x.t.Helper()
	index := x.wantAccepted(ledgertest.Publish(der), acmeLine)
	if e := x.effectsAt(index); x.status(index) != want || e.FirstStatus() != want {
		x.t.Fatalf("the certificate is %s, and its entry says %s, want %s", x.status(index), e.FirstStatus(), want)
	}
	return index
}

func TestAdvanceRevocation(t *testing.T) {
	x := startOperators(t, nil)
	der := x.c.Device("ACME-2", dns, 0)
	revoke := certificateInAdvance(x, "acme-cells", der, ledger.Superseded)
	for _, signers := range []string{adminOne, acmeLine, one, quorum} {
		x.wantResult(reason.NotAuthorised, revoke, signers)
	}
	x.wantResult(reason.BadReason, certificateInAdvance(x, "acme-cells", der, ledger.CACompromise), acme)
	suspend := certificateInAdvance(x, "acme-cells", der, onHold)
	x.wantAccepted(suspend, acme)
	x.wantResult(reason.AlreadySuspended, suspend, acme)
	cause := x.wantAccepted(revoke, acme)
	x.wantResult(reason.AlreadyRevoked, revoke, acme)
	x.wantResult(reason.AlreadyRevoked, suspend, acme)

	index := wantStart(x, ledger.Revoked, der)
	want := record.EntryStatus{Status: ledger.Revoked, Cause: cause, Since: x.effectsAt(cause).Time,
		Reason: ledger.Superseded, Authority: ledger.ByOwner}
	if k := x.keyRecord("ACME-2"); k.Certificates[0].EntryStatus != want || k.Blocklisted {
		t.Errorf("the key's record is %+v", k)
	}
	x.wantResult(reason.AlreadyRevoked, revoke, acme)
	x.wantResult(reason.NotSuspended, x.change("ACME-2", on(index, ledger.Resume, offHold)), acme)
	wantStart(x, ledger.Good, x.c.Device("ACME-2", dns, 1))
}

func TestAdvanceStatusOfAPublishedTarget(t *testing.T) {
	x := startOperators(t, nil)
	issue := x.request("op-one", "", "server", nil)
	x.wantAccepted(issue, serviceOne)
	for _, c := range []struct {
		body    []byte
		signers string
	}{
		{certificateInAdvance(x, "acme-cells", ledger.PublishedIn(x.all[x.identity]), ledger.Superseded), acme},
		{keyInAdvance(x, "acme-cells", "device/ACME-1", ledger.KeyCompromise), acme},
		{keyInAdvance(x, "acme-cells", acmeLine, ledger.KeyCompromise), acme},
		{keyInAdvance(x, "op-one", "device/ACME-1", onHold), one}, // It holds the device.
		{keyInAdvance(x, "op-one", "device/server", ledger.KeyCompromise), one},
		{certificateInAdvance(x, "op-one", certificateIn(issue), onHold), one},
	} {
		x.wantResult(reason.TargetPublished, c.body, c.signers)
	}
}

func certificateIn(body []byte) []byte {
	_, args, _ := ledger.ParseBody(body)
	return ledger.PublicationOf(args).Certificate
}

func TestAdvanceStatusBindsOnlyItsOrganisation(t *testing.T) {
	x := startOperators(t, nil)
	der, issue := x.c.Device("ACME-2", dns, 0), x.request("op-one", "", "server", nil)
	for _, body := range [][]byte{
		certificateInAdvance(x, "op-two", der, ledger.Superseded),
		certificateInAdvance(x, "op-two", certificateIn(issue), ledger.Superseded),
		keyInAdvance(x, "op-two", "device/ACME-1", ledger.KeyCompromise),
		keyInAdvance(x, "op-two", "device/ACME-1b", ledger.KeyCompromise),
		keyInAdvance(x, "op-two", "device/ACME-2", ledger.KeyCompromise),
		keyInAdvance(x, "op-two", "device/server", ledger.KeyCompromise),
	} {
		x.wantAccepted(body, two)
	}
	if x.status(x.identity) != ledger.Good {
		t.Error("another organisation's certificate has changed")
	}
	wantStart(x, ledger.Good, der)
	x.issued = append(x.issued, x.wantAccepted(issue, serviceOne))
	x.expect("good")
	x.mustStep(x.rekey("ACME-1", "ACME-1b"), "ACME-1", "acme-cells/line device/ACME-1")
}

// TestAdvanceRevocationClaimsNoSerial moves a device that has had three keys, and lets the thief of an old one try to
// take the device back.
func TestAdvanceRevocationClaimsNoSerial(t *testing.T) {
	x := startOperators(t, nil)
	of := func(key string, variant int) []byte { return x.c.DeviceKey("ACME-2", dns, "device/"+key, variant) }
	x.wantAccepted(keyInAdvance(x, "acme-cells", "device/first", ledger.KeyCompromise), acme)
	x.wantAccepted(certificateInAdvance(x, "acme-cells", of("second", 0), ledger.Superseded), acme)
	wantStart(x, ledger.Revoked, of("first", 0))
	current := wantStart(x, ledger.Good, of("third", 0))
	wantStart(x, ledger.Revoked, of("second", 0))
	wantStart(x, ledger.Revoked, of("first", 1))
	if !x.keyRecord("first").Blocklisted {
		t.Error("the revoked key is not blocklisted")
	}
	x.wantResult(reason.DeviceHasAnotherKey, ledgertest.Publish(of("second", 1)), acmeLine)
	rekey := x.rekey("second", "fourth")
	rekey.Certificate = of("fourth", 0)
	x.wantResult(reason.NoValidCertificate, x.body(byOwnerAlone(rekey), "second"), acme)
	x.wantResult(reason.NoValidCertificate, x.body(&ledger.Retire{}, "second"), acme)
	if x.status(current) != ledger.Good {
		t.Error("the device's certificate has changed")
	}
	checkOneKeyPerDevice(t, x.store, x.head)
}

func TestAdvanceSuspension(t *testing.T) {
	x := startOperators(t, nil)
	suspend := keyInAdvance(x, "acme-cells", "device/ACME-2", onHold)
	x.wantAccepted(suspend, acme)
	first := wantStart(x, ledger.Suspended, x.c.Device("ACME-2", dns, 0))
	wantStart(x, ledger.Suspended, x.c.Device("ACME-2", dns, 1))
	x.wantResult(reason.DeviceHasAnotherKey, ledgertest.Publish(x.c.DeviceKey("ACME-2", dns, "other", 0)), acmeLine)
	x.wantResult(reason.KeySuspended, x.body(&ledger.Transfer{To: x.org("op-one")}, "ACME-2"), acme+" "+one)
	x.wantResult(reason.HigherAuthority, x.compromise("ACME-2", on(first, ledger.Resume, offHold)), "device/ACME-2")
	x.wantAccepted(x.change("ACME-2", onKey(ledger.Resume, offHold)), acme)
	if x.status(first) != ledger.Good {
		t.Error("the certificate is not resumed")
	}
	x.wantResult(reason.TargetPublished, suspend, acme)
	wantStart(x, ledger.Good, x.c.Device("ACME-2", dns, 2))

	// The owner must not get a certificate that it could resume while a quorum has suspended the key.
	x.wantAccepted(x.change("ACME-2", onKey(ledger.Suspend, onHold)), quorum)
	der := x.c.Device("ACME-2", dns, 3)
	x.wantAccepted(certificateInAdvance(x, "acme-cells", der, onHold), acme)
	x.wantResult(reason.KeySuspended, ledgertest.Publish(der), acmeLine)
}

func TestAdvanceStatusOfOperatorCertificates(t *testing.T) {
	x := startOperators(t, nil)
	revoked := x.request("op-one", "ACME-1", "a", nil)
	x.wantAccepted(certificateInAdvance(x, "op-one", certificateIn(revoked), ledger.Cessation), one)
	x.wantAccepted(keyInAdvance(x, "op-one", "device/b", ledger.KeyCompromise), one)
	x.wantAccepted(keyInAdvance(x, "op-one", "device/c", onHold), one)
	x.issued = append(x.issued, x.wantAccepted(revoked, serviceOne))
	x.mustIssue("", "b")
	suspended := x.mustIssue("ACME-1", "c")
	x.expect("revoked revoked suspended")
	x.wantAccepted(x.onActivation("ACME-1", ledger.Suspend, onHold), one)
	x.wantAccepted(x.onActivation("ACME-1", ledger.Resume, offHold), one)
	x.expect("revoked revoked suspended")
	x.wantAccepted(x.change("c", on(suspended, ledger.Resume, offHold)), one)
	x.mustIssue("ACME-1", "c")
	x.expect("revoked revoked good good")

	identity := x.c.Device("ACME-1", dns, 1)
	x.wantAccepted(certificateInAdvance(x, "acme-cells", identity, onHold), acme)
	x.wantResult(reason.StatusInAdvance, ledgertest.Publish(identity), acmeLine)
}

func TestAdvanceStatusRefusesOtherUses(t *testing.T) {
	for _, why := range []uint64{ledger.KeyCompromise, onHold} {
		x := startOperators(t, nil)
		vendor := x.org("acme-cells")
		for _, key := range []string{"device/stolen", "stolen-line", "stolen-ca"} {
			x.wantAccepted(keyInAdvance(x, "acme-cells", key, why), acme)
		}
		other := x.rekey("ACME-1", "other")
		x.wantAccepted(certificateInAdvance(x, "acme-cells", other.Certificate, why), acme)
		for _, rekey := range []*ledger.Rekey{x.rekey("ACME-1", "stolen"), other} {
			x.wantResult(reason.StatusInAdvance, x.body(rekey, "ACME-1"), "acme-cells/line device/ACME-1")
		}
		line := lineOf(x.chain, vendor, "stolen-line", x.namespaces("acme-cells")...)
		x.wantResult(reason.StatusInAdvance, ledger.EncodeBody(ledger.OpLineKey, line), acme)
		x.wantResult(reason.StatusInAdvance, x.c.Register(x.c.Authority("stolen-ca"), "stolen-ca", vendor), acme)

		x.wantAccepted(keyInAdvance(x, "op-one", "device/ACME-2", why), one)
		x.wantResult(reason.StatusInAdvance, ledger.EncodeBody(ledger.OpForeign, ledger.Foreign{
			Operator: x.org("op-one"), Vendor: "foreign-x", Serial: "X-1", Profile: 1, SPKI: x.c.SPKI("device/ACME-2"),
		}), serviceOne)
		wantStart(x, ledger.Good, x.c.Device("ACME-2", dns, 0))
		x.mustStep(&ledger.Transfer{To: x.org("op-one")}, "ACME-2", acme, one)
		x.wantResult(reason.StatusInAdvance, x.body(x.attested("ACME-2"), "ACME-2"), one)
	}
}

func TestAdvanceStatusUsesTheQuota(t *testing.T) {
	x := &operatorChain{chain: start(t, 4, plenty, nil)}
	quota := orgChange(x.chain, "acme-cells", func(c *ledger.OrganisationChange) { c.QuotaTotal = new(uint64(2)) })
	x.wantState(x.decide(x.proposal(1, quota)), ledger.ProposalInForce)
	der := x.c.Device("ACME-1", dns, 0)
	x.wantAccepted(certificateInAdvance(x, "acme-cells", der, onHold), acme)
	x.wantAccepted(keyInAdvance(x, "acme-cells", "device/ACME-2", ledger.KeyCompromise), acme)
	beyond := keyInAdvance(x, "acme-cells", "device/ACME-3", ledger.KeyCompromise)
	x.wantResult(reason.QuotaTotal, beyond, acme)
	x.wantAccepted(certificateInAdvance(x, "acme-cells", der, ledger.Cessation), acme)
	wantStart(x, ledger.Revoked, der)
	wantStart(x, ledger.Revoked, x.c.Device("ACME-2", dns, 0))
	x.wantResult(reason.QuotaTotal, ledgertest.Publish(x.c.Device("ACME-2", dns, 1)), acmeLine)
	owner := x.org("acme-cells")
	var u record.Usage
	testkit.Check(t, ledger.Decode(testkit.Must(x.store.Get(state.Key(record.KindUsage, owner[:]))), &u))
	if u.Total != 2 {
		t.Errorf("the organisation has used %d publications, want 2", u.Total)
	}
	if ledger.IsRevocation(beyond) {
		t.Error("a revocation in advance is exempt from limits")
	}
}

// TestFoldChecksTheFirstStatus gives Fold a publication that hides or changes its status in advance.
func TestFoldChecksTheFirstStatus(t *testing.T) {
	x := &operatorChain{chain: start(t, 4, plenty, nil)}
	der := x.c.Device("ACME-1", dns, 0)
	expect(t, x.one(certificateInAdvance(x, "acme-cells", der, ledger.Cessation), adminOne, adminTwo), reason.Accepted)
	honest := testkit.Must(state.Execute(x.head, x.next(x.tx([][]byte{ledgertest.Publish(der)}, acmeLine)), facts))
	for name, edit := range map[string]func(*ledger.Effects){
		"good":           func(e *ledger.Effects) { e.Advance, e.Runs[0].Status = nil, ledger.Good },
		"another reason": func(e *ledger.Effects) { e.Advance.Reason = ledger.Superseded },
	} {
		entries := slices.Clone(honest.Entries)
		op := testkit.Must(ledger.ParseEntry(entries[1])).Op
		edit(&op.Effects)
		entries[1] = op.Encode()
		if _, err := state.Fold(x.head, entries); !errors.Is(err, state.ErrBadEntries) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// An advanceModel has the statuses in advance of a history, by their ledger.AdvanceID.
type advanceModel map[ledger.Hash]ledger.Status

// check reads a block whose first entry has a log index. Each publication must start with its owner's strongest status
// in advance. Only a key's suspension may have ended, by a resumption.
func (m advanceModel) check(t *testing.T, first uint64, entries [][]byte) {
	t.Helper()
	for i, raw := range entries {
		args := ledger.OperationIn(raw)
		if a, ok := args.(*ledger.AdvanceStatus); ok {
			m[ledger.AdvanceID(a.Owner, a.Scope, a.Target)] = a.Action.Status()
		}
		p := ledger.PublicationOf(args)
		if p == nil {
			continue
		}
		e, cert := testkit.Must(ledger.ParseEntry(raw)).Op.Effects, testkit.Must(profile.Read(p.Certificate))
		own := max(ledger.Good, m[ledger.AdvanceID(*e.Owner, ledger.ScopeCertificate, cert.TBSHash)])
		key, at := m[ledger.AdvanceID(*e.Owner, ledger.ScopeKey, ledger.Sum(cert.SPKI))], first+uint64(i)
		starts := func(s ledger.Status) bool {
			return slices.Contains(e.Runs, ledger.Run{First: at, Count: 1, Status: s})
		}
		if !starts(max(own, key)) && (key != ledger.Suspended || !starts(own)) {
			t.Fatalf("entry %d has the runs %v, but it is %s and its key is %s in advance", at, e.Runs, own, key)
		}
	}
}

// checkOneKeyPerDevice checks that no device has two keys with a certificate that is not revoked.
func checkOneKeyPerDevice(t *testing.T, store *ledgertest.MemStore, s *state.State) {
	t.Helper()
	keys := map[ledger.Hash]ledger.Hash{}
	live := func(c record.CertificateInfo) bool { return c.Status != ledger.Revoked }
	for rec := range store.Records(record.KindKey, nil) {
		k := testkit.Must(s.Key(ledger.Hash(rec.Key)))
		if !slices.ContainsFunc(k.Certificates, live) {
			continue
		}
		if other, taken := keys[k.Device]; taken || k.Unclaimed {
			t.Fatalf("key %x does not have its device to itself; the other key is %x", k.ID, other)
		}
		keys[k.Device] = k.ID
	}
}
