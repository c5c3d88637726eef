package oidc

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/identity/numbers"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// copiesAll makes an operator copy all notices, as it does when it starts.
func (o *operator) copiesAll() {
	o.t.Helper()
	o.skip(time.Millisecond)
	expect(o.t, o.verifier.copyNotices(o.t.Context(), map[string]*numbers.Copier{}), reason.Accepted)
}

// copiesFrom makes an operator copy the notices that a dishonest recipient lists.
func (o *operator) copiesFrom(recipient string, notices ...numbers.Notice) {
	o.t.Helper()
	o.skip(time.Millisecond)
	expect(o.t, o.numbers.Copy(o.t.Context(), &numbers.Copier{Recipient: recipient,
		Fetch: func(context.Context, numbers.Cursor) (numbers.Page, error) {
			return numbers.Page{Notices: notices}, nil
		}}), reason.Accepted)
}

func TestHolderAssertsAPortedNumber(t *testing.T) {
	t.Parallel()
	t.Run("SQLite", func(t *testing.T) {
		w := newWorld(t)
		testNotices(t, w.operator("op-two"), w.operator("op-three"))
	})
	t.Run("PostgreSQL", func(t *testing.T) {
		testtier.Soak(t)
		w := newWorld(t)
		testNotices(t, w.operatorOn("op-two", storetest.Postgres(t)), w.operatorOn("op-three", storetest.Postgres(t)))
	})
}

func testNotices(t *testing.T, two, three *operator) {
	ctx, one, copiers := t.Context(), two.operator("op-one"), map[string]*numbers.Copier{}
	alice := one.enrol(aliceNumber, "Alice")
	expect(t, three.verifier.copyNotices(ctx, copiers), reason.Accepted)
	testkit.Must(two.PortIn(ctx, alice.porting(two, nil)))
	expect(t, one.cfg.Persons.Maintain(ctx), reason.Accepted)
	mallory := one.enrol(aliceNumber, "Mallory")
	believes := func(want bool, when string) {
		t.Helper()
		if three.asserts("op-one", mallory.did, nil) != want ||
			(three.numbers.CheckUnshown(ctx, "op-one", aliceNumber) == nil) != want {
			t.Errorf("%s, op-three believes the holder: %t", when, !want)
		}
	}
	believes(true, "before it has a notice")
	expect(t, three.verifier.copyNotices(ctx, copiers), reason.Accepted)
	believes(false, "with a notice")
	if got := fmt.Sprint(three.Quotas(ctx)); !strings.Contains(got, "op-two 1 ") {
		t.Errorf("the quotas are %s", got)
	}
	page := testkit.Must(json.Marshal(testkit.Must(two.numbers.Notices(ctx, numbers.Cursor{}))))
	if strings.Contains(string(page), alice.did) ||
		strings.Contains(string(page), one.hasher.numberSalt(aliceNumber, alice.did)) {
		t.Errorf("the notices reveal the person: %s", page)
	}

	expect(t, one.numbers.ReplaceKey(ctx), reason.Accepted)
	three.copiesAll()
	believes(false, "after the holder has replaced its key")
	server := two.current.Swap(one.Provider) // It refuses all requests that are meant for op-two.
	three.copiesAll()
	believes(false, "while the recipient does not answer")
	two.current.Store(server)

	expect(t, two.cfg.Persons.Erase(ctx, alice.did), reason.Accepted)
	two.skip(24 * time.Hour)
	expect(t, three.verifier.copyNotices(ctx, copiers), reason.Accepted)
	believes(true, "a day after the person's erasure")
}

func TestRecipientListsFalseNotices(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	one, two, three := w.operator("op-one"), w.operator("op-two"), w.operator("op-three")
	alice := one.enrol(aliceNumber, "Alice")
	testkit.Must(two.PortIn(ctx, alice.porting(two, nil)))
	expect(t, one.cfg.Persons.Maintain(ctx), reason.Accepted)
	genuine := testkit.Must(two.numbers.Notices(ctx, numbers.Cursor{})).Notices[0]
	otherNumber, otherPerson, later := genuine, genuine, genuine
	otherNumber.Number, otherPerson.Person, later.Expires = "+8613800000002", digest("Mallory"), genuine.Expires+1
	three.copiesFrom("op-two", otherNumber, otherPerson, later)
	three.copiesFrom("op-four", genuine)
	own, key := genuine, ed25519.NewKeyFromSeed(testkit.Must(one.cfg.Secrets.Key(ctx, "number-statements")))
	own.Recipient, own.Person = "op-one", digest("Mallory")
	own.Signature = ed25519.Sign(key, append([]byte("quorate/number/statement/1\n"),
		ledger.Encode([]any{own.Number, own.Person, own.Holder, own.Recipient, own.Expires})...))
	three.copiesFrom("op-one", own) // The holder addresses a notice to itself.
	if n := three.count("number_notices"); n != "0" {
		t.Errorf("%s false notices were stored", n)
	}

	// The former recipient keeps listing its notice after the person has returned.
	testkit.Must(one.PortIn(ctx, two.phoneWith(alice.did, alice.card).porting(one, nil)))
	three.copiesFrom("op-two", genuine)
	three.register(Registration{}).expectNumber(one, alice, aliceNumber, true)
	if three.asserts("op-one", "did:another", nil) {
		t.Error("the notice was not stored")
	}
	w.skip(numbers.Lifetime)
	if three.expectRenewal(0, 0); three.count("number_notices") != "0" {
		t.Error("an expired notice was kept")
	}
}

func TestNoticesComeInPages(t *testing.T) {
	t.Parallel()
	two, ctx := newWorld(t).operator("op-two"), t.Context()
	// This is not a number of its subscribers.
	two.report(person.Change{Person: bobNumber, Event: person.Ported, To: "op-one"})
	const all = 1500
	expect(t, store.Transact(ctx, two.cfg.DB, func(tx *store.Tx) error {
		for n := range all {
			number := fmt.Sprint("+86138", 10_000_000+n)
			tx.Change(`INSERT INTO persons (did, phone) VALUES ($1, $1)`, number)
			tx.Change(`INSERT INTO ported_numbers (phone, did, recipient, expires, received)
				VALUES ($1, $1, 'op-two', $2, $3)`,
				number, two.now().Unix()+3600, n%2)
		}
		return tx.Err()
	}), reason.Accepted)
	first := testkit.Must(two.numbers.Notices(ctx, numbers.Cursor{}))
	second := testkit.Must(two.numbers.Notices(ctx, first.Next))
	seen := map[string]bool{}
	for _, n := range append(first.Notices, second.Notices...) {
		seen[n.Number] = true
	}
	rest := testkit.Must(two.numbers.Notices(ctx, second.Next))
	if len(seen) != all || !first.More || second.More || rest.Notices != nil {
		t.Errorf("the pages have %d, %d and %d notices about %d numbers",
			len(first.Notices), len(second.Notices), len(rest.Notices), len(seen))
	}
}

// A former recipient keeps listing its notice, although the ledger shows that it no longer serves the person.
func TestFormerRecipientKeepsANotice(t *testing.T) {
	t.Parallel()
	t.Run("SQLite", func(t *testing.T) {
		w := newWorld(t)
		testFormerRecipient(t, w.operator("op-one"), w.operator("op-three"))
	})
	t.Run("PostgreSQL", func(t *testing.T) {
		testtier.Soak(t)
		w := newWorld(t)
		testFormerRecipient(t, w.operatorOn("op-one", storetest.Postgres(t)),
			w.operatorOn("op-three", storetest.Postgres(t)))
	})
}

func testFormerRecipient(t *testing.T, one, three *operator) {
	ctx, two, four := t.Context(), one.operator("op-two"), one.operator("op-four")
	shop, alice := four.register(Registration{}), one.enrol(aliceNumber, "Alice")
	testkit.Must(two.PortIn(ctx, alice.porting(two, nil)))
	expect(t, one.cfg.Persons.Maintain(ctx), reason.Accepted)
	four.copiesFrom("op-two", testkit.Must(two.numbers.Notices(ctx, numbers.Cursor{})).Notices...)

	// The holder's statement does not end the notice while op-two serves Alice.
	one.report(person.Change{Person: aliceNumber, Event: person.Recycled})
	nina := one.enrol(aliceNumber, "Nina")
	shop.expectNumber(one, nina, aliceNumber, false)

	expect(t, two.cfg.Persons.Erase(ctx, alice.did), reason.Accepted)
	one.expectRenewal(0, 0)
	shop.expectNumber(one, nina, aliceNumber, true)

	// The evidence follows the number to its next recipient, and does not end that one's notice.
	testkit.Must(three.PortIn(ctx, nina.porting(three, nil)))
	expect(t, one.cfg.Persons.Maintain(ctx), reason.Accepted)
	four.copiesFrom("op-three", testkit.Must(three.numbers.Notices(ctx, numbers.Cursor{})).Notices...)
	shop.expectNumber(one, one.enrol(aliceNumber, "Mallory"), aliceNumber, false)
	shop.expectNumber(three, three.phoneWith(nina.did, nina.card), aliceNumber, true)

	one.skip(numbers.Lifetime)
	for _, o := range []*operator{one, three} {
		expect(t, o.Maintain(ctx), reason.Accepted)
	}
	for _, o := range []*operator{one, three} {
		testkit.Must(o.RenewStatements(ctx))
		if o.count("number_owners WHERE did = '"+alice.did+"'") != "0" {
			t.Errorf("%s keeps Alice's DID after her statement has expired", o.cfg.Ledger.Operator())
		}
	}
}

// A laggingMirror has no list of operators when it is first asked, and then an empty one until it is refreshed.
type laggingMirror struct {
	registry.Ledger
	Directory
	asked, refreshed bool
}

func (m *laggingMirror) Refresh(context.Context) error {
	m.refreshed = true
	return nil
}

func (m *laggingMirror) Operators() ([]Operator, error) {
	if !m.asked {
		m.asked = true
		return nil, reason.New(reason.RegistryStale, "")
	}
	if !m.refreshed {
		return nil, nil
	}
	return m.Directory.Operators()
}

// TestNoticesForANewOperator has an operator request the notices before the other's mirror has its keys.
func TestNoticesForANewOperator(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	one, two := w.operator("op-one"), w.operator("op-two")
	mirror := &laggingMirror{Ledger: two.cfg.Ledger, Directory: w}
	two.verifier.cfg.Ledger = mirror
	two.peers.cfg.Directory = mirror
	close(two.verifier.maintained)
	request := testkit.Must(one.peers.seal(typeNoticeRequest, "op-two", numbers.Cursor{}))
	_, err := two.verifier.listNotices(t.Context(), envelope{request})
	expect(t, err, reason.Accepted)
}

// An unreachableLedger counts the refreshes, which all fail.
type unreachableLedger struct {
	registry.Ledger
	refreshes int
}

func (l *unreachableLedger) Refresh(context.Context) error {
	l.refreshes++
	return context.DeadlineExceeded
}

func TestStrangersShareOneRefresh(t *testing.T) {
	t.Parallel()
	earlier := time.Now()
	w := newWorld(t)
	one, two := w.operator("op-one"), w.operator("op-two")
	counter := &unreachableLedger{Ledger: two.cfg.Ledger}
	two.verifier.cfg.Ledger = counter
	misdirected := testkit.Must(one.peers.seal(typeNoticeRequest, "op-three", numbers.Cursor{}))
	for _, request := range []string{"malformed", misdirected} {
		_, err := two.verifier.listNotices(t.Context(), envelope{request})
		expect(t, err, reason.UntrustedOperator)
	}
	two.verifier.refreshSince(t.Context(), earlier)
	if counter.refreshes != 1 {
		t.Errorf("got %d refreshes, want 1", counter.refreshes)
	}
}
