package acme_test

import (
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store/secrets/secretstest"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/acme"
	"github.com/quorate-pki/quorate/enroll/enrolltest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

func testImportedAccounts(t *testing.T, s *service) {
	const id, name = "Zx9QmT4rLw0aB7cD2eF5gH8iJ1kN3oPq", "imported.op-one.example"
	ctx, cred := t.Context(), s.open("step", name)
	c := s.visitor("step")
	c.kid = "https://old-name.example:9000/acme/step/account/" + id
	account := acme.ImportedAccount{
		ID: id, Key: c.key.Public(), Status: "valid", Credential: cred.ID, Created: time.Now(),
	}
	wantAdded := func(want int) {
		t.Helper()
		if added, err := acme.ImportAccounts(ctx, s.db, []acme.ImportedAccount{account}); added != want || err != nil {
			t.Fatalf("the import added %d accounts, want %d: %v", added, want, err)
		}
	}
	_, err := acme.ImportAccounts(ctx, s.db,
		[]acme.ImportedAccount{account, {ID: "other", Key: c.key.Public(), Credential: "unknown"}})
	if code, _ := reason.CodeOf(err); code != reason.CredentialNotFound {
		t.Errorf("importing into an unknown credential: %v", err)
	}
	wantAdded(1)
	if req := s.ca.Record(c.download(c.finalize(c.prove(name), name))).Request; !req.AccountImported {
		t.Errorf("the request is %+v", req)
	}

	// The client names its certificate from before the move, which no order has produced or which nobody knows.
	old := testkit.Must(s.ca.Issue(ctx, enroll.Request{
		ID: "old", Account: id, Names: enroll.Names{DNS: []string{name}}, PublicKey: enrolltest.NewKey(t).Public(),
	})).Certificate
	s.ca.MarkImported(old)
	for _, replaced := range []*x509.Certificate{old, s.ca.CA, s.ca.CA} {
		payload := identifiers("dns", name)
		payload["replaces"] = encode(replaced.AuthorityKeyId) + "." + encode(replaced.SerialNumber.Bytes())
		c.post(c.url("new-order"), payload).want(t, "pending")
	}
	s.visitor("step").join().revoke(old, 0).wantProblem(t, 403, "unauthorized", reason.NotOwnCertificate)
	if r := c.revoke(old, 1); !s.ca.Record(old).Revoked {
		t.Errorf("revoking: %s", r.http.Body)
	}

	key := enrolltest.NewKey(t)
	c.changeKey(key, c.kid).want(t, "valid")
	c.key = key
	wantAdded(0)
	c.order(name).want(t, "pending")
	for _, account.Status = range []string{"deactivated", "valid"} {
		wantAdded(0)
		c.order(name).wantProblem(t, 403, "unauthorized", reason.ACMEAccountDeactivated)
	}
}

func testImportedBindings(t *testing.T, s *service) {
	ctx := t.Context()
	cred := testkit.Must(s.credentials.Add(ctx, enroll.CredentialSettings{
		Directory: "bound", Policy: enroll.Rules(enroll.Challenge, www), Uses: enroll.Unlimited,
	}))
	secret := func(id string) []byte { return []byte(strings.Repeat(id, 32)) }
	importKeys := func(ids ...string) {
		keys := map[string][]byte{}
		for _, id := range ids {
			keys[id] = secret(id)
		}
		testkit.Check(t, acme.ImportBindings(ctx, s.db, secretstest.Open(t, s.db), cred.ID, keys))
	}
	register := func(directory, id string, key []byte) *reply {
		c := s.visitor(directory)
		return c.register(&enroll.Credential{ID: id, Secret: encode(key)}, c.key)
	}
	importKeys("A", "B", "C", "D")
	register("", "A", secret("A")).wantProblem(t, 403, "unauthorized", reason.ACMECredentialRefused)
	register("bound", "A", secret("B")).wantProblem(t, 403, "unauthorized", reason.CredentialRefused)
	register("bound", "A", secret("A")).want(t, "valid")
	importKeys("A", "C", "D") // The other CA has seen B used.
	for _, id := range []string{"A", "B"} {
		register("bound", id, secret(id)).wantProblem(t, 403, "unauthorized", reason.CredentialRefused)
	}
	register("bound", "C", secret("C")).want(t, "valid")
	testkit.Must(s.credentials.Rotate(ctx, cred.ID))
	register("bound", "D", secret("D")).wantProblem(t, 403, "unauthorized", reason.CredentialRefused)
}
