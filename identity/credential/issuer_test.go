package credential

import (
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets/secretstest"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/identity/registry/registrytest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/policies/standard"
	"github.com/quorate-pki/quorate/reason"
)

// A world has two instances of an issuer on one database, and the DIDs of two subscribers.
type world struct {
	t          *testing.T
	ledger     *registrytest.Consortium
	persons    *person.Service
	one, two   *Issuer
	alice, bob string
	ahead      time.Duration // of the issuers' clock
}

func (w *world) now() time.Time { return noon().Add(w.ahead) }

func newWorld(t *testing.T, db *store.DB, listSize int64) *world {
	w := &world{t: t, ledger: registrytest.New(t)}
	w.ledger.Deploy(t, Contract, standard.Credentials)
	cfg := Config{DB: db, Secrets: secretstest.Open(t, db),
		Ledger: w.ledger.Operator("op-one"), URL: issuerURL, ListSize: listSize, Now: w.now}
	w.persons = testkit.Must(person.New(person.Config{DB: db, Ledger: cfg.Ledger, Consortium: "test"}))
	cfg.Persons = w.persons
	w.one, w.two = testkit.Must(NewIssuer(cfg)), testkit.Must(NewIssuer(cfg))
	enrol := func(phone string, claims map[string]any) string {
		return testkit.Must(w.persons.Enrol(t.Context(), person.Enrolment{Phone: phone, Claims: claims,
			Possession: testkit.Must(person.ProvePossession(newKey(), phone))}))[0].DID
	}
	w.alice, w.bob = enrol("+8613800000001", map[string]any{"name": "Alice", "age_over_18": true}),
		enrol("+8613800000002", nil)
	return w
}

func holderKeys(n int) (keys []jose.JSONWebKey) {
	for range n {
		keys = append(keys, jose.JSONWebKey{Key: newKey().Public(), KeyID: "the same for all"})
	}
	return keys
}

func (w *world) issue(by *Issuer, did string, n int) (issued []*sdJWT) {
	for _, text := range testkit.Must(by.Issue(w.t.Context(), did, holderKeys(n), nil)).Credentials {
		issued = append(issued, testkit.Must(parseSDJWT(text)))
	}
	return issued
}

// check checks credentials against the list that an instance serves, which must be the one on the ledger.
func (w *world) check(what string, by *Issuer, credentials []*sdJWT, want reason.Code) {
	w.t.Helper()
	server := httptest.NewServer(by)
	defer server.Close()
	compressed := testkit.Must(downloadList(w.t.Context(), server.Client(), server.URL))
	list := testkit.Must(openStatusList(compressed, testkit.Must(by.readAnchor()).Digest))
	for _, c := range credentials {
		expect(w.t, what, list.check(c.Status.List.Index), want)
	}
}

func TestBatchIsUnlinkable(t *testing.T) {
	t.Parallel()
	w := newWorld(t, storetest.SQLite(t), 0)
	batch, other := w.issue(w.one, w.alice, 20), w.issue(w.one, w.bob, 1)[0]
	seen := map[string]bool{}
	var indexes []int64
	for _, c := range batch {
		if c.IssuedAt != noon().Add(-12*time.Hour).Unix() || c.Expires != c.IssuedAt+7*86400 ||
			len(c.Digests) != len(other.Digests) {
			t.Errorf("the times or the number of digests tell the person apart: %+v", c.payload)
		}
		visible := string(c.signed.UnsafePayloadWithoutVerification())
		if strings.Contains(visible, `"kid"`) || strings.Contains(visible, w.alice) ||
			strings.Contains(visible, `"Alice`) {
			t.Errorf("the credential shows %s", visible)
		}
		for _, value := range append(c.Digests, string(testkit.Must(c.Confirmation.Key.MarshalJSON()))) {
			if seen[value] {
				t.Errorf("two credentials share %s", value)
			}
			seen[value] = true
		}
		indexes = append(indexes, c.Status.List.Index)
	}
	if slices.IsSorted(indexes) || slices.Max(indexes)-slices.Min(indexes) < DefaultListSize/8 {
		t.Errorf("the status indexes are not random: %d", indexes)
	}
	keys := holderKeys(1)
	for name, keys := range map[string][]jose.JSONWebKey{
		"no keys":       nil,
		"one key twice": append(keys, keys...),
		"a private key": {{Key: newKey()}},
	} {
		expect(t, name, errOf(w.one.Issue(t.Context(), w.alice, keys, nil)), reason.BadCredentialRequest)
	}
}

func TestRevocation(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	t.Run("SQLite", func(t *testing.T) { testRevocation(t, storetest.SQLite(t)) })
	t.Run("PostgreSQL", func(t *testing.T) {
		db := testkit.Must(servicedb.Open(t.Context(), storetest.Postgres(t)))
		defer db.Close()
		testRevocation(t, db)
	})
}

func testRevocation(t *testing.T, db *store.DB) {
	w, ctx := newWorld(t, db, 64), t.Context()
	expect(t, "too many", errOf(w.one.Issue(ctx, w.alice, holderKeys(65), nil)), reason.StatusListFull)
	alice, bob := w.issue(w.one, w.alice, 10), w.issue(w.two, w.bob, 10)
	w.check("new", w.two, alice, reason.Accepted)

	expect(t, "suspending", w.persons.Suspend(ctx, w.alice), reason.Accepted)
	expect(t, "resuming", w.persons.Resume(ctx, w.alice), reason.Accepted)
	w.check("after a suspension", w.two, alice, reason.CredentialRevoked)
	w.check("of another person", w.one, bob, reason.Accepted)

	alice = w.issue(w.one, w.alice, 2)
	w.check("after resuming", w.one, alice, reason.Accepted)
	w.ledger.SetDown(true)
	expect(t, "revoking during an outage", errOf(w.one.Revoke(ctx, w.alice)), reason.WithdrawalPending)
	w.ledger.SetDown(false)
	w.check("after the outage", w.two, alice, reason.CredentialRevoked)

	expect(t, "erasing", w.persons.Erase(ctx, w.bob), reason.Accepted)
	w.check("after erasure", w.one, bob, reason.CredentialRevoked)
	requests := w.ledger.Requests()
	if w.check("again", w.two, bob, reason.CredentialRevoked); w.ledger.Requests() != requests {
		t.Error("an unchanged list was published again")
	}
}

func TestRestoreEndsAllCredentials(t *testing.T) {
	t.Parallel()
	db := storetest.SQLite(t)
	w, ctx := newWorld(t, db, 0), t.Context()
	restore := func() {
		expect(t, "the restore", store.Transact(ctx, db, func(tx *store.Tx) error {
			return AfterRestore(ctx, tx, w.one.cfg.Secrets, w.now())
		}), 0)
		expect(t, "publishing", w.two.publish(ctx), 0)
	}
	if restore(); testkit.Must(w.one.readAnchor()).Version != 0 {
		t.Error("a service that has issued nothing publishes a key")
	}
	w.issue(w.one, w.alice, 1)
	old := w.one.jwk(testkit.Must(w.one.readKeys(ctx))[0]).KeyID
	// The backup has neither the credential nor its revocation.
	testkit.Must(db.ExecContext(ctx, `DELETE FROM credentials`))
	if restore(); testkit.Must(w.one.readAnchor()).key("op-one", old) != nil {
		t.Error("the ledger still has the key from before the restore")
	}
	w.issue(w.one, w.alice, 1)
}
