package person_test

import (
	"crypto"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/esim"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/identity/registry/registrytest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

const alicePhone, bobPhone = "+8613800000001", "+8613800000002"

func errOf[T any](_ T, err error) error { return err }

// expect checks an error's reason code. reason.Accepted stands for no error.
func expect(t *testing.T, what string, err error, want reason.Code) {
	t.Helper()
	if code, ok := reason.CodeOf(err); code != want || err != nil && !ok {
		t.Fatalf("%s: got %v, want %v", what, err, want)
	}
}

func newCard() crypto.Signer {
	return testkit.Must(esim.NewSoftKey())
}

func keyOf(card crypto.Signer) login.Key { return testkit.Must(login.CardKey(card)) }

func enrolment(phone string, card crypto.Signer) person.Enrolment {
	return person.Enrolment{
		Phone:      phone,
		Claims:     map[string]any{"name": "Name of " + phone},
		Possession: testkit.Must(person.ProvePossession(card, phone)),
	}
}

// A world is an operator's service with Alice enrolled.
type world struct {
	*person.Service
	t      *testing.T
	db     *store.DB
	ledger *registrytest.Consortium
	now    time.Time
	alice  string
	card   crypto.Signer
}

func newWorld(t *testing.T) *world { return newWorldOn(t, storetest.SQLite(t)) }

func newWorldOn(t *testing.T, db *store.DB) *world {
	w := &world{
		t: t, db: db, ledger: registrytest.New(t), now: time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC), card: newCard(),
	}
	w.Service = testkit.Must(person.New(person.Config{DB: db, Ledger: w.ledger.Operator("op-one"), Consortium: "test",
		Now: func() time.Time { return w.now }}))
	w.alice = w.enrol(alicePhone, w.card)
	return w
}

func (w *world) enrol(phone string, card crypto.Signer) string {
	w.t.Helper()
	result := testkit.Must(w.Enrol(w.t.Context(), enrolment(phone, card)))[0]
	expect(w.t, "enrolling", result.Err, reason.Accepted)
	return result.DID
}

func (w *world) approve(card crypto.Signer, consent []byte) login.SignedApproval {
	a := login.Approval{
		Issuer: "https://op-one.example", ClientID: "shop", RequestID: "1", Nonce: "n", Scopes: []string{"openid"},
		Expires: w.now.Add(time.Minute).Unix(), Consent: consent,
	}
	return login.SignedApproval{Approval: a, Key: keyOf(card), Signature: testkit.Must(login.Sign(card, a.Message()))}
}

// login authenticates Alice with a card.
func (w *world) login(card crypto.Signer) (*person.Authentication, error) {
	return w.Authenticate(w.t.Context(), w.alice, w.approve(card, nil))
}

// addKey adds a card's key for Alice. The endorser may be nil.
func (w *world) addKey(card, endorser crypto.Signer) error {
	key := person.NewKey{Card: new(testkit.Must(person.ProvePossession(card, alicePhone)))}
	if endorser != nil {
		key.Endorsement = testkit.Must(login.Endorse(endorser, w.alice,
			testkit.Must(w.Get(w.t.Context(), w.alice)).Version, keyOf(card)))
	}
	return errOf(w.AddKey(w.t.Context(), w.alice, key))
}

// consent records a consent of Alice that lasts an hour.
func (w *world) consent() login.Consent {
	w.t.Helper()
	c := login.Consent{
		ID: login.NewID(), Salt: login.NewSalt(), ClientID: "shop", Scopes: []string{"openid"},
		Expires: w.now.Add(time.Hour).Unix(),
	}
	a := testkit.Must(w.Authenticate(w.t.Context(), w.alice, w.approve(w.card, c.Commitment())))
	expect(w.t, "giving consent", w.GiveConsent(w.t.Context(), a, c), reason.Accepted)
	return c
}

func (w *world) pseudonym(contract string, key crypto.Signer) error {
	return w.pseudonymFor(contract, "", key)
}

func (w *world) pseudonymFor(contract, provider string, key crypto.Signer) error {
	return errOf(w.AddPseudonym(w.t.Context(), w.alice, contract, provider,
		testkit.Must(person.ProvePossession(key, alicePhone))))
}

func (w *world) hasRole(contract string, key crypto.Signer) bool {
	return w.ledger.HasRole(contract, [32]byte(login.Challenge(keyOf(key).SPKI)))
}

func (w *world) count(table string) (n int) {
	if err := w.db.QueryRow(`SELECT count(*) FROM ` + table).Scan(&n); err != nil {
		w.t.Fatal(err)
	}
	return n
}
