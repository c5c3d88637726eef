package devnettest

import (
	"crypto"
	"crypto/rand"
	"path/filepath"
	"testing"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
)

// keys returns the keys in the files below orgs/ that match a pattern.
func (n *Net) keys(t testing.TB, org, pattern string) []ledger.Signer {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(n.Dir, "orgs", org, pattern))
	testkit.Check(t, err)
	keys, err := input.ReadSigners(files)
	testkit.Check(t, err)
	if len(keys) == 0 {
		t.Fatalf("no key matches orgs/%s/%s", org, pattern)
	}
	return keys
}

// Governors returns the governance keys of all members.
func (n *Net) Governors(t testing.TB) []ledger.Signer {
	t.Helper()
	return n.keys(t, "*", "governance.key")
}

// AdminKeys returns all admin keys of an organisation.
func (n *Net) AdminKeys(t testing.TB, org string) []ledger.Signer {
	t.Helper()
	return n.keys(t, org, "admin-*.key")
}

// ServiceKey returns an organisation's service key, for detached signatures and appointments.
func (n *Net) ServiceKey(t testing.TB, org string) crypto.Signer {
	t.Helper()
	key, err := ca.ReadSigner(filepath.Join(n.Dir, "orgs", org, "service.key"))
	testkit.Check(t, err)
	return key
}

// NewKey returns a new P-256 key, which can be appointed as a bare key.
func NewKey(t testing.TB) crypto.Signer {
	t.Helper()
	key, err := ca.GenerateKey(profile.P256, rand.Reader)
	testkit.Check(t, err)
	return key
}

// KeyID returns the id by which the ledger knows a key.
func KeyID(t testing.TB, key crypto.Signer) ledger.Hash {
	t.Helper()
	spki, err := ca.SPKI(key.Public())
	testkit.Check(t, err)
	return ledger.Sum(spki)
}

// Deploy installs or upgrades a contract by the vote of all members, and lets every service.key call it.
func (n *Net) Deploy(t testing.TB, name, source string, parameters map[string]any) {
	t.Helper()
	_, err := n.Client.Contracts().Deploy(t.Context(), name, []byte(source), parameters, n.Governors(t)...)
	testkit.Check(t, err)
	files, err := filepath.Glob(filepath.Join(n.Dir, "orgs", "*", "service.key"))
	testkit.Check(t, err)
	for _, file := range files {
		org := filepath.Base(filepath.Dir(file))
		key := n.Signer(t, org, "service.key").KeyID()
		testkit.Check(t, n.Client.Contracts().AllowCalls(t.Context(), key, ledger.CallRight{Contract: name},
			n.AdminKeys(t, org)...))
	}
}

// Appoint has an organisation's admins give a key a role in a contract. The scope may be empty.
func (n *Net) Appoint(t testing.TB, org, contract string, key crypto.Signer, role, scope string) {
	t.Helper()
	appointment := ledger.Appoint{Contract: contract, Key: KeyID(t, key), Role: role, Scope: scope}
	testkit.Check(t, n.Client.Contracts().Appoint(t.Context(), []ledger.Appoint{appointment}, n.AdminKeys(t, org)...))
}

// Caller returns a caller that submits with an organisation's service key.
func (n *Net) Caller(t testing.TB, org string) *client.Caller {
	t.Helper()
	return &client.Caller{Client: n.Client, Signer: n.Signer(t, org, "service.key")}
}

// Call has an organisation call a command, with a detached signature of each cosigner. It returns the result, or the
// refusal as a *reason.Error. Any other error fails the test.
func (n *Net) Call(
	t testing.TB, org, contract, command string, arguments map[string]any, cosigners ...crypto.Signer,
) (any, error) {
	t.Helper()
	call, err := client.NewCall(contract, command, "", arguments)
	testkit.Check(t, err)
	outcome, err := n.Caller(t, org).Call(t.Context(), call, cosigners...)
	if outcome == nil {
		t.Fatal(err)
	}
	return outcome.Result, err
}
