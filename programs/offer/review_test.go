package offer

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

var acme, opOne, opTwo = ledger.OrgID{1}, ledger.OrgID{2}, ledger.OrgID{3}

func deviceKey(n int) (key ledger.Hash) {
	binary.BigEndian.PutUint64(key[:], uint64(n))
	return key
}

// fleet returns a directory with the devices ACME-0000001 and so on, which acme holds.
func fleet(devices int) *Directory {
	d := &Directory{devices: map[ledger.Hash]*client.Device{}, records: map[string]string{}}
	for id, name := range map[ledger.OrgID]string{acme: "acme", opOne: "op-one", opTwo: "op-two"} {
		o := client.Organisation{ID: id}
		o.Name, d.records[id.String()] = name, name
		d.orgs = append(d.orgs, o)
	}
	for n := 1; n <= devices; n++ {
		d.devices[deviceKey(n)] = &client.Device{Serial: fmt.Sprintf("ACME-%07d", n), Owner: acme, Holder: acme}
	}
	return d
}

// repeat returns the operations that body makes of the numbers from 1 to count.
func repeat(count int, body func(n int) []byte) (bodies [][]byte) {
	for n := 1; n <= count; n++ {
		bodies = append(bodies, body(n))
	}
	return bodies
}

func transfer(n int) []byte {
	return ledger.EncodeBody(ledger.OpTransfer, ledger.Transfer{Target: deviceKey(n), To: opOne})
}

func revocation(n int) []byte {
	return ledger.EncodeBody(ledger.OpStatus,
		ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeKey, Target: deviceKey(n)})
}

func appointment(key int, role string) []byte {
	return ledger.EncodeBody(ledger.OpAppoint,
		ledger.Appoint{Contract: "parking", Organisation: acme, Key: deviceKey(key), Role: role})
}

func review(t *testing.T, d *Directory, bodies [][]byte) string {
	var lines []string
	for _, x := range newFile(t, Terms{Channel: id(9), Expires: expiry, Signers: ids(1, 2)}, bodies...).Review(d) {
		lines = append(lines, x.Line())
	}
	return strings.Join(lines, "\n")
}

func TestReviewOfAFleetIsOneSummary(t *testing.T) {
	devices, count := 6_500, "6,500"
	if testtier.Long() {
		devices, count = 1_000_000, "1,000,000"
	}
	want := fmt.Sprintf("transfer %s devices from acme to op-one; "+
		"devices: %[1]s of acme, held by acme: ACME-0000001..ACME-%07d", count, devices)
	if got := review(t, fleet(devices), repeat(devices, transfer)); got != want {
		t.Errorf("the review is\n%s\nwant\n%s", got, want)
	}
}

func TestReviewOfStatusesInAdvanceStaysShort(t *testing.T) {
	got := review(t, fleet(0), repeat(2000, func(n int) []byte {
		return ledger.EncodeBody(ledger.OpAdvanceStatus, ledger.AdvanceStatus{
			Owner: acme, Action: ledger.Revoke, Scope: ledger.ScopeKey, Target: deviceKey(n), Reason: ledger.Superseded,
		})
	}))
	const want = "revoke 2,000 unpublished keys in advance; organisation: acme; reason: superseded; " +
		"effect: the key never returns, but its serial stays free for another key; hashes: 2,000 of"
	if !strings.HasPrefix(got, want) || len(got) > 1000 {
		t.Errorf("the review is\n%s", got)
	}
}

func TestReviewSetsStrangersApart(t *testing.T) {
	d := fleet(300)
	d.devices[deviceKey(100)].Holder = opTwo
	d.devices[deviceKey(200)].LastEvent = 7
	delete(d.devices, deviceKey(250))
	bodies := repeat(300, transfer)
	slices.Reverse(bodies)
	got := review(t, d, bodies)
	for _, want := range []string{
		"transfer 300 devices from acme, op-two to op-one;",
		"298 of acme, held by acme: ACME-0000001..ACME-0000099, ACME-0000101..ACME-0000249, " +
			"ACME-0000251..ACME-0000300;",
		"1 of acme, held by op-two: ACME-0000100;",
		fmt.Sprintf("1 of no known device: key %x;", deviceKey(250)),
		"warning: 1 × changed since the offer was written: ACME-0000200",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the review lacks %q:\n%s", want, got)
		}
	}
}

func TestReviewOfScatteredSerialsStaysShort(t *testing.T) {
	everyOther := repeat(1000, func(n int) []byte { return revocation(2 * n) })
	for _, d := range []*Directory{fleet(2000), {}} {
		got := review(t, d, everyOther)
		if len(got) > 500 || !strings.HasPrefix(got, "revoke all certificates of 1,000 devices") ||
			!strings.HasSuffix(got, " more") {
			t.Errorf("the review is %q", got)
		}
	}
}

func TestReviewCountsDNSNamesByNamespace(t *testing.T) {
	p, _ := profile.ByID(1)
	key := testkit.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	further := map[int][]string{20: {"login.acme.example"}, 30: {"acme-30.bank.example"}, 35: {"a.b.other.example"}}
	bodies := repeat(40, func(n int) []byte {
		der := testkit.Must(ca.SelfIssue(ca.SelfIssueConfig{
			Profile: p, Key: key, Serial: fmt.Sprint("ACME-", n), NotBefore: expiry, Rand: rand.Reader,
			DNSNames: append([]string{fmt.Sprintf("acme-%d.acme.example", n)}, further[n]...),
		}))
		return ledger.EncodeBody(ledger.OpPublish, ledger.Publish{Certificate: der, Profile: 1})
	})
	got := review(t, &Directory{domains: map[string]bool{"acme.example": true, "bank.example": true}}, bodies)
	for _, want := range []string{
		"41 in acme.example: login.acme.example, SERIAL.acme.example;",
		"1 in bank.example: SERIAL.bank.example;",
		"1 in no known DNS namespace: a.b.other.example;",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the review lacks %q:\n%s", want, got)
		}
	}
}

func TestReviewShowsAnOddSubjectOrValidity(t *testing.T) {
	key := testkit.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	p, _ := profile.ByID(1)
	got := review(t, &Directory{}, repeat(40, func(n int) []byte {
		cfg := ca.SelfIssueConfig{
			Profile: p, Key: key, Serial: fmt.Sprint("ACME-", n), Rand: rand.Reader, Organisation: "Acme",
			NotBefore: time.Date(2030, 1, 1+n/2, 0, 0, 0, 0, time.UTC),
			NotAfter:  time.Date(2031, 1, 1, 0, 0, n, 0, time.UTC),
			DNSNames:  []string{fmt.Sprintf("acme-%d.acme.example", n)},
		}
		if n == 20 {
			cfg.Organisation = "Bank, Ltd"
		} else if n == 30 {
			cfg.NotAfter = cfg.NotAfter.AddDate(9, 0, 0)
		}
		der := testkit.Must(ca.SelfIssue(cfg))
		return ledger.EncodeBody(ledger.OpPublish, ledger.Publish{Certificate: der, Profile: 1})
	}))
	for _, want := range []string{
		`40 × O: Acme, Bank\, Ltd;`, "39 × 2030-01 to 2031-01", "1 × 2030-01 to 2040-01: ACME-30",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the review lacks %q:\n%s", want, got)
		}
	}
}

func TestReviewShowsEveryChangeOfRights(t *testing.T) {
	got := review(t, fleet(0), [][]byte{appointment(1, "sensor"), appointment(1, "owner")})
	if !strings.Contains(got, "grant role sensor") || !strings.Contains(got, "grant role owner") {
		t.Errorf("the review is %q", got)
	}
}

func TestMixedOffersAreRefused(t *testing.T) {
	hide := func(body []byte, among func(int) []byte) [][]byte {
		return slices.Insert(repeat(150, among), 56, body)
	}
	contract := func(stored, deployed string) [][]byte {
		bodies, _ := ledger.SplitSource([]byte(stored))
		deploy := ledger.Deploy{Name: "parking", Version: 1}
		_, deploy.Parts = ledger.SplitSource([]byte(deployed))
		return append(bodies, ledger.EncodeBody(ledger.OpPropose, ledger.Propose{
			Title: "Deploy", Expires: ledger.MillisOf(expiry),
			Bodies: [][]byte{ledger.EncodeBody(ledger.OpDeploy, deploy)},
		}))
	}
	roles := func(count int) [][]byte {
		return repeat(count, func(n int) []byte { return appointment(1, fmt.Sprint("role", n)) })
	}
	sensors, long := func(n int) []byte { return appointment(n, "sensor") }, strings.Repeat("#\n", ledger.MaxSourcePart)
	_, spki := testKey(9)
	serviceKey := func(calls int) [][]byte {
		key := ledger.LineKey{Owner: acme, SPKI: spki, Alg: -8, Possession: make([]byte, 64), Rights: ledger.RightCall,
			QuotaDay: 1, QuotaTotal: 1}
		for n := range calls {
			key.Calls = append(key.Calls, ledger.CallRight{Contract: fmt.Sprint("report", 10+n)})
		}
		return [][]byte{ledger.EncodeBody(ledger.OpLineKey, key)}
	}
	for name, test := range map[string]struct {
		bodies [][]byte
		want   reason.Code
	}{
		"admins among revocations": {hide(ledger.EncodeBody(ledger.OpOrganisationChange, ledger.OrganisationChange{
			Organisation: acme, AdminM: 1, Admins: []ledger.Admin{{SPKI: spki}},
		}), revocation), reason.OfferMixed},
		"a retirement among transfers": {hide(retirement(1), transfer), reason.OfferMixed},
		"another recipient": {hide(ledger.EncodeBody(ledger.OpTransfer, ledger.Transfer{To: opTwo}), transfer),
			reason.OfferMixed},
		"another reason": {hide(ledger.EncodeBody(ledger.OpStatus, ledger.StatusChange{
			Action: ledger.Revoke, Scope: ledger.ScopeKey, Reason: ledger.KeyCompromise,
		}), revocation), reason.OfferMixed},
		"another role":             {hide(appointment(999, "owner"), sensors), reason.OfferMixed},
		"one role for many keys":   {repeat(150, sensors), reason.Accepted},
		"a few rights of one key":  {roles(maxRights), reason.Accepted},
		"many rights of one key":   {roles(maxRights + 1), reason.OfferMixed},
		"a key with a few rights":  {serviceKey(maxRights), reason.Accepted},
		"a key with many rights":   {serviceKey(maxRights + 1), reason.OfferMixed},
		"the rights of two keys":   {append(roles(2), appointment(2, "owner")), reason.OfferMixed},
		"a contract":               {contract(long, long), reason.Accepted},
		"another contract's parts": {contract("harmless = 1\n", "harmful = 1\n"), reason.OfferMixed},
		"a contract and more":      {append(roles(1), contract(long, long)...), reason.OfferMixed},
	} {
		terms := Terms{Channel: id(9), Expires: expiry, Signers: ids(1)}
		_, err := New(terms, slices.Collect(slices.Chunk(test.bodies, 1))...)
		wantCode(t, name+", in several transactions", err, test.want)
		if ledger.ProposalWork(test.bodies) == 0 { // A contract does not fit into one.
			_, err = New(terms, test.bodies)
			wantCode(t, name+", in one transaction", err, test.want)
		}
	}
}
