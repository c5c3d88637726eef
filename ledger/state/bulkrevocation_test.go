package state_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

const (
	adminOne, adminTwo = "acme-cells/admin-1", "acme-cells/admin-2"
	withdrawn          = ledger.PrivilegeWithdrawn
)

func revokeLineKey(x *chain, key string, from, why uint64) []byte {
	id := ledger.Sum(x.c.SPKI(key))
	return ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeLineKey, Target: id[:], From: from, Reason: why,
	})
}

func revokeOrganisation(x *chain, name string, from, why uint64) []byte {
	id := organisation(x.t, x, name)
	return ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeOrganisation, Target: id[:], From: from, Reason: why,
	})
}

// device publishes device/<serial>, signed by a line key and any further signers.
func (x *chain) device(serial string, signers ...string) ledger.Verdict {
	x.t.Helper()
	suffix := dns
	if serial[0] == 'O' {
		suffix = other
	}
	return x.one(ledgertest.Publish(x.c.Device(serial, suffix, 0)), signers...)
}

// certificateStatus returns the status of a device's first certificate, and compares it with the status bits.
func (x *chain) certificateStatus(serial string) record.CertificateInfo {
	x.t.Helper()
	k, err := x.head.Key(ledger.Sum(x.c.SPKI("device/" + serial)))
	if err != nil || k == nil {
		x.t.Fatal(k, err)
	}
	return k.Certificates[0]
}

// checkStatusBits checks that the status bits of every publication match its record and the bulk revocations.
func checkStatusBits(t testing.TB, store *ledgertest.MemStore, s *state.State) (cut int) {
	t.Helper()
	for rec, err := range store.Records(record.KindKey, nil) {
		if err != nil {
			t.Fatal(err)
		}
		raw, err := record.ReadKey(func(kind record.Kind, key []byte) ([]byte, error) {
			return store.Get(state.Key(kind, key))
		}, ledger.Hash(rec.Key))
		if err != nil {
			t.Fatal(err)
		}
		k, err := s.Key(ledger.Hash(rec.Key))
		if err != nil {
			t.Fatal(err)
		}
		for i, c := range k.Certificates {
			b, err := store.Get(state.Key(record.KindChunk, state.Uint64Key(c.LogIndex/ledger.ChunkEntries)))
			if err != nil {
				t.Fatal(err)
			}
			if got := (*ledger.Chunk)(b).Get(c.LogIndex); got != c.Status {
				t.Errorf("entry %d is %s, its bits say %s", c.LogIndex, c.Status, got)
			}
			if raw.Certificates[i].Status != c.Status {
				cut++
			}
		}
	}
	return cut
}

// TestBulkRevocationOfLineKey checks that a bulk revocation affects exactly the certificates that the line key
// published from the given index on.
func TestBulkRevocationOfLineKey(t *testing.T) {
	x := start(t, 4, plenty, nil)
	x.device("ACME-1", "acme-cells/line")
	second := x.device("ACME-2", "acme-cells/line").LogIndex
	third := x.device("ACME-3", "acme-cells/line").LogIndex
	x.device("ACME-4", "acme-cells/line-2")
	fifth := x.device("ACME-5", "acme-cells/line").LogIndex
	expect(t, x.one(x.change("ACME-3", on(third, ledger.Revoke, ledger.Cessation)), adminOne, adminTwo),
		reason.Accepted)
	expect(t, x.one(x.change("ACME-5", on(fifth, ledger.Suspend, 6)), "acme-cells/line"), reason.Accepted)
	revoked, at := x.certificateStatus("ACME-3"), ledger.MillisOf(x.now.Add(time.Second))
	revocation := x.one(revokeLineKey(x, "acme-cells/line", second, withdrawn), adminOne, adminTwo)
	expect(t, revocation, reason.Accepted)
	for range 2 {
		for serial, want := range map[string]ledger.Status{
			"ACME-1": 1,
			"ACME-2": 3,
			"ACME-3": 3,
			"ACME-4": 1,
			"ACME-5": 3,
		} {
			if got := x.certificateStatus(serial).Status; got != want {
				t.Errorf("%s is %s", serial, got)
			}
		}
		for _, serial := range []string{"ACME-2", "ACME-5"} {
			s := x.certificateStatus(serial)
			if s.Cause != revocation.LogIndex || s.Since != at || s.Reason != withdrawn ||
				s.Authority != ledger.ByOwner {
				t.Errorf("%s: %+v", serial, s)
			}
		}
		if s := x.certificateStatus("ACME-3"); s != revoked {
			t.Errorf("an earlier revocation changed to %+v from %+v", s, revoked)
		}
		if n := checkStatusBits(t, x.store, x.head); n != 2 {
			t.Errorf("%d certificates are bulk-revoked", n)
		}
		x.reload()
	}
	// The revocation is permanent. Only keyCompromise can replace its reason, and the date stays.
	expect(t, x.one(x.change("ACME-5", on(fifth, ledger.Resume, 8)), adminOne, adminTwo), reason.NotSuspended)
	expect(t, x.one(x.change("ACME-2", on(second, ledger.Suspend, 6)), adminOne, adminTwo), reason.AlreadyRevoked)
	expect(t, x.one(x.change("ACME-2", on(second, ledger.Revoke, ledger.Cessation)), adminOne, adminTwo),
		reason.AlreadyRevoked)
	expect(t, x.one(x.change("ACME-2", on(second, ledger.Revoke, ledger.KeyCompromise)), adminOne, adminTwo),
		reason.Accepted)
	s := x.certificateStatus("ACME-2")
	if s.Since != at || s.Reason != ledger.KeyCompromise || s.Authority != ledger.ByOwner {
		t.Errorf("after keyCompromise: %+v", s)
	}
	// The line key can no longer suspend anything, not even older certificates.
	first := x.certificateStatus("ACME-1").LogIndex
	expect(t, x.one(x.change("ACME-1", on(first, ledger.Suspend, 6)), "acme-cells/line"), reason.NotAuthorised)

	// A further bulk revocation is accepted only if it revokes something new.
	expect(t, x.one(revokeLineKey(x, "acme-cells/line", third, withdrawn), adminOne, adminTwo),
		reason.AlreadyBulkRevoked)
	expect(t, x.one(revokeLineKey(x, "acme-cells/line", first, ledger.Unspecified), adminOne, adminTwo),
		reason.Accepted)
	if s := x.certificateStatus("ACME-1"); s.Status != ledger.Revoked || s.Reason != ledger.Unspecified {
		t.Errorf("bulk-revoked from an earlier index: %+v", s)
	}
	if s := x.certificateStatus("ACME-5"); s.Cause != revocation.LogIndex {
		t.Errorf("a later bulk revocation changed the date: %+v", s)
	}
	checkStatusBits(t, x.store, x.head)
}

// TestRevokedLineKeyNeedsCountersignature checks that a bulk-revoked line key can publish valid certificates only
// together with its owner's admins.
func TestRevokedLineKeyNeedsCountersignature(t *testing.T) {
	x := start(t, 4, plenty, nil)
	line := "acme-cells/line"
	expect(t, x.device("ACME-1", line), reason.Accepted)
	expect(t, x.one(revokeLineKey(x, line, 0, withdrawn), adminOne, adminTwo), reason.Accepted)
	for _, c := range []struct {
		signers []string
		want    reason.Code
	}{
		{[]string{line}, reason.Countersignature},
		{[]string{line, adminOne}, reason.Countersignature},
		{[]string{line, "other-cells/admin-1"}, reason.WrongSigners},
		{[]string{line, adminOne, adminTwo, "other-cells/admin-1"}, reason.WrongSigners},
		{[]string{line, adminOne, adminTwo, "acme-cells/line-2"}, reason.WrongSigners},
		{[]string{adminOne, adminTwo}, reason.WrongSigners},
		{[]string{line, "ca-a/governance", "ca-b/governance", "ca-c/governance"}, reason.WrongSigners},
		{[]string{line, adminOne, adminTwo}, reason.Accepted},
	} {
		expect(t, x.device("ACME-2", c.signers...), c.want)
	}
	k := x.certificateStatus("ACME-2")
	if k.Status != ledger.Good || k.Endorser != ledger.Sum(x.c.SPKI(line)) {
		t.Fatalf("countersigned: %+v", k)
	}
	x.reload()
	expect(t, x.device("ACME-3", "acme-cells/line-2"), reason.Accepted)
	checkStatusBits(t, x.store, x.head)
	// The next bulk revocation also covers the countersigned certificates.
	expect(t, x.one(revokeLineKey(x, line, 0, withdrawn), adminOne, adminTwo), reason.Accepted)
	if s := x.certificateStatus("ACME-2"); s.Status != ledger.Revoked {
		t.Errorf("bulk-revoked again: %+v", s)
	}
	expect(t, x.one(revokeLineKey(x, line, 0, withdrawn), adminOne, adminTwo), reason.AlreadyBulkRevoked)
	checkStatusBits(t, x.store, x.head)
}

// TestBulkRevocationAuthority checks which signers may bulk-revoke which targets, and for which reasons.
func TestBulkRevocationAuthority(t *testing.T) {
	x := start(t, 4, plenty, nil)
	index := x.device("ACME-1", "acme-cells/line").LogIndex
	lineKey := ledger.Sum(x.c.SPKI("acme-cells/line"))
	nobody := ledger.Hash{9}
	acme, noOrg := organisation(t, x, "acme-cells"), ledger.OrgID{9}
	body := func(scope ledger.Scope, target []byte, why uint64) []byte {
		return ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{
			Scope: scope, Target: target, From: index, Reason: why,
		})
	}
	owner, quorum := []string{adminOne, adminTwo}, []string{govA, govB, govD}
	try := func(raw []byte, signers []string) reason.Code {
		t.Helper()
		head, now, store, all := x.head, x.now, x.store, x.all
		x.store = store.Clone()
		v := x.one(raw, signers...)
		x.head, x.now, x.store, x.all = head, now, store, all
		return v.Code
	}
	for name, c := range map[string]struct {
		raw     []byte
		signers []string
		want    reason.Code
	}{
		"line key by its owner":    {body(ledger.ScopeLineKey, lineKey[:], withdrawn), owner, 0},
		"line key by a quorum":     {body(ledger.ScopeLineKey, lineKey[:], withdrawn), quorum, 0},
		"organisation by itself":   {body(ledger.ScopeOrganisation, acme[:], withdrawn), owner, 0},
		"organisation by a quorum": {body(ledger.ScopeOrganisation, acme[:], withdrawn), quorum, 0},
		"line key by one admin of two": {body(ledger.ScopeLineKey, lineKey[:], withdrawn), owner[:1],
			reason.NotAuthorised},
		"line key by two members": {body(ledger.ScopeLineKey, lineKey[:], withdrawn), quorum[:2],
			reason.NotAuthorised},
		"line key by itself": {body(ledger.ScopeLineKey, lineKey[:], withdrawn),
			[]string{"acme-cells/line"}, reason.NotAuthorised},
		"line key by another vendor": {body(ledger.ScopeLineKey, lineKey[:], withdrawn),
			[]string{"other-cells/admin-1"}, reason.NotAuthorised},
		"organisation by another": {body(ledger.ScopeOrganisation, acme[:], withdrawn),
			[]string{"other-cells/admin-1"}, reason.NotAuthorised},
		"organisation by its line key": {body(ledger.ScopeOrganisation, acme[:], withdrawn),
			[]string{"acme-cells/line"}, reason.NotAuthorised},
		"no line key": {body(ledger.ScopeLineKey, nobody[:], withdrawn), owner,
			reason.UnknownLineKey},
		"an admin key": {body(ledger.ScopeLineKey, sum(x.c.SPKI(adminOne)), withdrawn), owner,
			reason.UnknownLineKey},
		"no organisation": {body(ledger.ScopeOrganisation, noOrg[:], withdrawn), quorum,
			reason.UnknownOrganisation},
		"no CA":                            {body(ledger.ScopeCA, nobody[:], withdrawn), quorum, reason.UnknownCA},
		"a line key as a CA":               {body(ledger.ScopeCA, lineKey[:], withdrawn), owner, reason.UnknownCA},
		"a device's key":                   {body(ledger.ScopeKey, nobody[:], withdrawn), owner, reason.BadBody},
		"a line key by an organisation id": {body(ledger.ScopeLineKey, acme[:], withdrawn), owner, reason.BadBody},
		"an organisation by a key id": {body(ledger.ScopeOrganisation, lineKey[:], withdrawn), owner,
			reason.BadBody},
	} {
		t.Run(name, func(t *testing.T) { expect(t, ledger.Verdict{Code: try(c.raw, c.signers)}, c.want) })
	}
	for why := range uint64(12) {
		want := reason.BadReason
		switch why {
		case 0, 3, 4, 5, 9:
			want = reason.Accepted
		}
		for _, raw := range [][]byte{
			body(ledger.ScopeLineKey, lineKey[:], why),
			body(ledger.ScopeOrganisation, acme[:], why),
		} {
			if got := try(raw, owner); got != want {
				t.Errorf("for reason %d: %s", why, got)
			}
		}
	}
}

func sum(spki []byte) []byte {
	h := ledger.Sum(spki)
	return h[:]
}

// TestBulkRevocationOfOrganisation checks that it covers all line keys of the organisation and stops further
// publications. The organisation can still revoke.
func TestBulkRevocationOfOrganisation(t *testing.T) {
	x := start(t, 4, plenty, nil)
	first := x.device("ACME-1", "acme-cells/line").LogIndex
	x.device("ACME-2", "acme-cells/line-2")
	x.device("OTHER-1", "other-cells/line")
	x.device("ACME-3", "acme-cells/line")
	revocation := x.one(revokeOrganisation(x, "acme-cells", first+1, ledger.Cessation), govA, govB, govC)
	expect(t, revocation, reason.Accepted)
	for range 2 {
		for serial, want := range map[string]ledger.Status{"ACME-1": 1, "ACME-2": 3, "ACME-3": 3, "OTHER-1": 1} {
			s := x.certificateStatus(serial)
			if s.Status != want ||
				want == 3 &&
					(s.Cause != revocation.LogIndex || s.Authority != ledger.ByQuorum || s.Reason != ledger.Cessation) {
				t.Errorf("%s: %+v", serial, s)
			}
		}
		checkStatusBits(t, x.store, x.head)
		x.reload()
	}
	expect(t, x.device("ACME-4", "acme-cells/line"), reason.OrganisationState)
	expect(t, x.device("OTHER-2", "other-cells/line"), reason.Accepted)
	key := ledger.EncodeBody(ledger.OpLineKey,
		lineOf(x, organisation(t, x, "acme-cells"), "acme-cells/line-9", x.namespaces("acme-cells")...))
	expect(t, x.one(key, adminOne, adminTwo), reason.OrganisationState)
	expect(t, x.one(x.change("ACME-1", on(first, ledger.Revoke, 0)), adminOne, adminTwo), reason.Accepted)
	expect(t, x.one(revokeOrganisation(x, "acme-cells", first+1, ledger.Cessation), adminOne, adminTwo),
		reason.AlreadyBulkRevoked)
	// After a vote the organisation can publish again. Its revoked certificates stay revoked.
	x.wantState(x.decide(x.proposal(1, orgChange(x, "acme-cells",
		func(c *ledger.OrganisationChange) { c.State = ptr(ledger.OrgActive) }))), ledger.ProposalInForce)
	expect(t, x.device("ACME-4", "acme-cells/line", adminOne, adminTwo), reason.Accepted)
	if s := x.certificateStatus("ACME-3"); s.Status != ledger.Revoked {
		t.Errorf("after the organisation was restored: %+v", s)
	}
	checkStatusBits(t, x.store, x.head)
}

// TestBulkRevocationByVote checks that it takes effect without delay, and that the entry of the deciding vote is the
// cause and lists the effects.
func TestBulkRevocationByVote(t *testing.T) {
	x := start(t, 4, plenty, nil)
	// proposals that grant privileges are now delayed
	x.wantState(x.decide(x.proposal(9, rulesBody(ledger.NewestProtocolVersion, 2*day))), ledger.ProposalInForce)
	index := x.device("ACME-1", "acme-cells/line").LogIndex
	x.device("OTHER-1", "other-cells/line")
	held := x.proposal(1, revokeLineKey(x, "acme-cells/line", index, withdrawn))
	held.Delay = 1
	expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, held), govA), reason.DelayNotAllowed)
	both := x.proposal(2, revokeLineKey(x, "acme-cells/line", index, withdrawn),
		revokeOrganisation(x, "other-cells", 0, ledger.Superseded))
	rec := x.wantState(x.decide(both), ledger.ProposalInForce)
	for serial, why := range map[string]uint64{"ACME-1": withdrawn, "OTHER-1": ledger.Superseded} {
		s := x.certificateStatus(serial)
		if s.Status != ledger.Revoked || s.Cause != rec.LogIndex || s.Reason != why || s.Authority != ledger.ByQuorum {
			t.Errorf("%s: %+v", serial, s)
		}
	}
	e, err := ledger.ParseEntry(x.all[rec.LogIndex])
	if err != nil || len(e.Op.Effects.BulkRevocations) != 2 || e.Op.Effects.Authority != ledger.ByQuorum {
		t.Fatalf("the vote says %+v (%v)", e, err)
	}
	c := e.Op.Effects.BulkRevocations[0]
	if c.Entries != 1 || c.Runs != 1 ||
		!c.Covers(index, rec.LogIndex, &ledger.Effects{Endorser: &ledger.Hash{}}) != true {
		t.Errorf("bulk revocation %+v", c)
	}
	checkStatusBits(t, x.store, x.head)
	// A proposal is atomic. If it also names an unknown namespace, nothing is revoked.
	more := x.proposal(3, revokeLineKey(x, "acme-cells/line-2", 0, withdrawn),
		ledger.EncodeBody(ledger.OpNamespaceChange,
			ledger.NamespaceChange{Namespace: ledger.OrgID{7}, Action: ledger.EndNamespace}))
	expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, more), govA), reason.UnknownNamespace)
	expect(t, x.device("ACME-2", "acme-cells/line-2"), reason.Accepted)
}

// TestBulkRevocationOfTenThousand checks that the entry's size does not depend on the number of revoked certificates,
// and that executing, folding and loading give the same state.
func TestBulkRevocationOfTenThousand(t *testing.T) {
	testtier.Slow(t)
	n, each := 10_000, 250
	if !testtier.Long() {
		n = 2_500
	}
	x := start(t, 4, plenty, nil)
	for i := 0; i < n; i += each {
		var bodies [][]byte
		for k := range each {
			bodies = append(bodies, ledgertest.Publish(x.c.Device(fmt.Sprintf("ACME-%d", i+k), dns, 0)))
		}
		x.block(x.tx(bodies, "acme-cells/line"))
	}
	before := load(t, x.store.Clone(), x.all)
	e := x.block(x.tx([][]byte{revokeLineKey(x, "acme-cells/line", 0, withdrawn)}, adminOne, adminTwo))
	if v := e.Results[0].Verdicts[0].Code; v != 0 {
		t.Fatal(v)
	}
	op, err := ledger.ParseEntry(e.Entries[1])
	if err != nil || len(e.Entries[1]) > 400 {
		t.Fatalf("the bulk revocation's entry has %d bytes (%v)", len(e.Entries[1]), err)
	}
	if c := op.Op.Effects.BulkRevocations[0]; c.Entries != uint64(n) || c.Runs != uint64(n/each) {
		t.Errorf("%d entries in %d runs", c.Entries, c.Runs)
	}
	// The block writes only status chunks, the line key and the records that every block writes.
	if w := len(e.State.Writes()); w > n/int(ledger.ChunkEntries)+20 {
		t.Errorf("%d records written", w)
	}
	folded, err := state.Fold(before, e.Entries)
	if err != nil {
		t.Fatal(err)
	}
	for k, v := range e.State.Writes() {
		if !bytes.Equal(folded.Writes()[k], v) {
			t.Errorf("folding writes a different record %q", k)
		}
	}
	if len(folded.Writes()) != len(e.State.Writes()) || folded.Root() != e.State.Root() {
		t.Error("folding gives a different state")
	}
	x.reload()
	if cut := checkStatusBits(t, x.store, x.head); cut != n {
		t.Errorf("%d of %d are bulk-revoked", cut, n)
	}
	runs := 0
	for range x.store.Records(record.KindRun, nil) {
		runs++
	}
	if runs != n/each-1 { // the last run is in the usage record
		t.Errorf("%d records of runs for %d transactions", runs, n/each)
	}
}

func TestFoldRejectsTamperedBulkRevocation(t *testing.T) {
	x := start(t, 4, plenty, nil)
	x.device("ACME-1", "acme-cells/line")
	direct := x.tx([][]byte{revokeLineKey(x, "acme-cells/line", 0, withdrawn)}, adminOne, adminTwo)
	index, digest := x.propose(x.proposal(1, revokeLineKey(x, "acme-cells/line", 0, withdrawn)), govA)
	approve := vote(index, digest, ledger.Approve)
	x.one(approve, govA)
	x.one(approve, govB)
	decisive := x.tx([][]byte{approve}, govC)
	plain := x.tx([][]byte{ledgertest.Publish(x.c.Device("ACME-2", dns, 0))}, "acme-cells/line")
	other := organisation(t, x, "other-cells")
	mutations := map[string]func(*ledger.Effects){
		"no bulk revocation": func(e *ledger.Effects) { e.BulkRevocations = nil },
		"two": func(e *ledger.Effects) {
			e.BulkRevocations = append(e.BulkRevocations, e.BulkRevocations...)
		},
		"another start index": func(e *ledger.Effects) { e.BulkRevocations[0].From++ },
		"another reason":      func(e *ledger.Effects) { e.BulkRevocations[0].Reason = 0 },
		"another target":      func(e *ledger.Effects) { e.BulkRevocations[0].Target[3] ^= 1 },
		"more entries":        func(e *ledger.Effects) { e.BulkRevocations[0].Entries++ },
		"more runs":           func(e *ledger.Effects) { e.BulkRevocations[0].Runs++ },
		"other runs":          func(e *ledger.Effects) { e.BulkRevocations[0].Hash[0] ^= 1 },
		"another scope":       func(e *ledger.Effects) { e.BulkRevocations[0].Scope = ledger.ScopeCA },
		"by the key":          func(e *ledger.Effects) { e.Authority = ledger.BySelf },
		"by nobody":           func(e *ledger.Effects) { e.Authority = 0 },
		"another owner":       func(e *ledger.Effects) { e.Owner = &other },
		"a status as well":    func(e *ledger.Effects) { e.Runs = []ledger.Run{{First: 0, Count: 1, Status: 3}} },
	}
	for _, raw := range [][]byte{direct, decisive} {
		e, err := state.Execute(x.head, x.next(raw), state.Direct{})
		if err != nil || len(e.Entries) != 3 {
			t.Fatal(e, err)
		}
		if _, err := state.Fold(x.head, e.Entries); err != nil {
			t.Fatal(err)
		}
		for name, mutate := range mutations {
			if bytes.Equal(raw, decisive) && (name == "another owner" || name == "a status as well") {
				continue // a vote has neither
			}
			l := append([][]byte{}, e.Entries...)
			entry, err := ledger.ParseEntry(l[1])
			if err != nil {
				t.Fatal(err)
			}
			mutate(&entry.Op.Effects)
			l[1] = entry.Op.Encode()
			if _, err := state.Fold(x.head, l); !errors.Is(err, state.ErrBadEntries) {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
	// The entry of a publication claims a bulk revocation.
	e, err := state.Execute(x.head, x.next(plain), state.Direct{})
	if err != nil {
		t.Fatal(err)
	}
	entry, err := ledger.ParseEntry(e.Entries[1])
	if err != nil {
		t.Fatal(err)
	}
	entry.Op.Effects.BulkRevocations = []ledger.BulkRevocationEffect{
		{Scope: ledger.ScopeOrganisation, Target: other[:]},
	}
	e.Entries[1] = entry.Op.Encode()
	if _, err := state.Fold(x.head, e.Entries); !errors.Is(err, state.ErrBadEntries) {
		t.Errorf("a publication with a bulk revocation: %v", err)
	}
}

// TestBulkRevocationLimit checks that an owner cannot countersign and bulk-revoke indefinitely.
func TestBulkRevocationLimit(t *testing.T) {
	x := start(t, 4, plenty, nil)
	revocation := revokeLineKey(x, "acme-cells/line", 0, withdrawn)
	for i := range ledger.MaxBulkRevocationsPerTarget {
		expect(t, x.one(revocation, adminOne, adminTwo), reason.Accepted)
		expect(t, x.device(fmt.Sprintf("ACME-%d", i), "acme-cells/line", adminOne, adminTwo), reason.Accepted)
	}
	expect(t, x.one(revocation, adminOne, adminTwo), reason.TooManyBulkRevocations)
}

// TestQuorumBulkRevokesAfterLimit checks that a thief of the admin keys cannot protect old certificates by using up the
// limit on the newest ones. A quorum can still revoke them.
func TestQuorumBulkRevokesAfterLimit(t *testing.T) {
	x := start(t, 4, plenty, nil)
	var indexes []uint64
	for i := range ledger.MaxBulkRevocationsPerTarget + 2 {
		indexes = append(indexes, x.device(fmt.Sprintf("ACME-%d", i), "acme-cells/line").LogIndex)
	}
	slices.Reverse(indexes)
	for _, from := range indexes[:ledger.MaxBulkRevocationsPerTarget] {
		expect(t, x.one(revokeLineKey(x, "acme-cells/line", from, withdrawn), adminOne, adminTwo), reason.Accepted)
	}
	all := revokeLineKey(x, "acme-cells/line", 0, withdrawn)
	expect(t, x.one(all, adminOne, adminTwo), reason.TooManyBulkRevocations)
	expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, x.proposal(7, all)), govA), reason.Accepted)
	expect(t, x.one(all, strings.Fields(quorum)...), reason.Accepted)
	x.reload()
	if got := x.keyRecord("ACME-0").Certificates[0].Status; got != ledger.Revoked {
		t.Errorf("the oldest certificate is %s", got)
	}
}

// TestOccupiedSerialCanBeRecovered checks that after a thief has published a serial that the factory had not made yet,
// the admins can bulk-revoke the line key and rekey the serial to the real device.
func TestOccupiedSerialCanBeRecovered(t *testing.T) {
	x := start(t, 4, plenty, nil)
	index := x.device("ACME-1", "acme-cells/line").LogIndex // with the thief's key
	expect(t, x.one(revokeLineKey(x, "acme-cells/line", index, withdrawn), adminOne, adminTwo), reason.Accepted)
	expect(t,
		x.one(ledger.EncodeBody(ledger.OpLineKey, lineOf(x, x.org("acme-cells"), "acme-cells/line-9",
			x.namespaces("acme-cells")...)), adminOne, adminTwo), reason.Accepted)
	expect(t, x.one(ledgertest.Publish(x.c.DeviceKey("ACME-1", dns, "device/ACME-1b", 0)), "acme-cells/line-9"),
		reason.DeviceHasAnotherKey)
	x.mustStep(byOwnerAlone(x.rekey("ACME-1", "ACME-1b")), "ACME-1", adminOne, adminTwo)
	if got := x.keyRecord("ACME-1b").Certificates[0].Status; got != ledger.Good {
		t.Errorf("the device's certificate is %s", got)
	}
}

func ptr[T any](v T) *T { return &v }

// TestRestoredOrganisationNeedsCountersignature checks that restoring a bulk-revoked organisation does not restore its
// line keys. Its admins must countersign each publication, or register new keys.
func TestRestoredOrganisationNeedsCountersignature(t *testing.T) {
	x := start(t, 4, plenty, nil)
	expect(t, x.device("ACME-1", "acme-cells/line"), reason.Accepted)
	expect(t, x.one(revokeOrganisation(x, "acme-cells", 0, withdrawn), adminOne, adminTwo), reason.Accepted)
	x.wantState(x.decide(x.proposal(1, stateOf(x, "acme-cells", ledger.OrgActive))), ledger.ProposalInForce)
	expect(t, x.device("ACME-2", "acme-cells/line"), reason.Countersignature)
	expect(t, x.device("ACME-2", "acme-cells/line", adminOne, adminTwo), reason.Accepted)
	x.reload()
	expect(t, x.device("ACME-3", "acme-cells/line"), reason.Countersignature)
	acme := x.org("acme-cells")
	expect(t,
		x.one(ledger.EncodeBody(ledger.OpLineKey, lineOf(x, acme, "acme-cells/line-9", x.namespaces("acme-cells")...)),
			adminOne, adminTwo), reason.Accepted)
	expect(t, x.device("ACME-3", "acme-cells/line-9"), reason.Accepted)
}

func TestLineKeyOfRestoredOrganisationCannotSuspend(t *testing.T) {
	x := start(t, 4, plenty, nil)
	index := x.device("ACME-1", "acme-cells/line").LogIndex
	expect(t, x.one(revokeOrganisation(x, "acme-cells", index+1, withdrawn), adminOne, adminTwo), reason.Accepted)
	x.wantState(x.decide(x.proposal(1, stateOf(x, "acme-cells", ledger.OrgActive))), ledger.ProposalInForce)
	expect(t, x.one(x.change("ACME-1", on(index, ledger.Suspend, 6)), "acme-cells/line"), reason.NotAuthorised)
}

func TestBulkRevokedLineKeyCannotSuspend(t *testing.T) {
	x := start(t, 4, plenty, nil)
	index := x.device("ACME-1", "acme-cells/line").LogIndex
	expect(t, x.one(revokeLineKey(x, "acme-cells/line", index+1, withdrawn), adminOne, adminTwo), reason.Accepted)
	expect(t, x.one(x.change("ACME-1", on(index, ledger.Suspend, 6)), "acme-cells/line"), reason.NotAuthorised)
}
