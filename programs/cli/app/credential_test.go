//go:build e2e

package app_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"encoding/json"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/quorate-pki/quorate/identity/credential"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/tree"
	"github.com/quorate-pki/quorate/programs/devnet/operators/operatorstest"
	"github.com/quorate-pki/quorate/programs/devnet/subscriber"
	"github.com/quorate-pki/quorate/programs/operator/persons"
)

// A gate is a verifier named gate-7, together with one subscriber of op-one who has a batch of credentials.
type gate struct {
	*operatorstest.Net
	t          *testing.T
	dir, phone string
}

func newGate(t *testing.T, net *operatorstest.Net, phone string) *gate {
	g := &gate{Net: net, t: t, dir: t.TempDir(), phone: phone}
	testkit.Must(subscriber.Enrol(t.Context(), net.OpOne.Admin, net.OpOne.Issuer(), phone,
		map[string]any{"name": "Alice Wang", "birthdate": "1990-05-01"}))
	g.run(0, "Claims: age_over_18, birthdate, name", "person", "credential", "issue", phone,
		"--wallet", g.file("wallet"))
	g.run(0, "op-one    ok", "app", "credential", "fetch", "--issuers", g.file("issuers"))
	return g
}

func (g *gate) file(name string) string { return filepath.Join(g.dir, name) }

func (g *gate) write(name, content string) {
	if err := os.WriteFile(g.file(name), []byte(content), 0o600); err != nil {
		g.t.Fatal(err)
	}
}

// run runs a command and checks its exit code and a part of its output.
func (g *gate) run(code int, want string, args ...string) string {
	g.t.Helper()
	got, output := cli.Execute(g.t.Context(), tree.New(), args...)
	if got != code || !strings.Contains(output, want) {
		g.t.Fatalf("%q: exit code %d, want %d and %q in:\n%s", args, got, code, want, output)
	}
	return strings.TrimSpace(output)
}

func (g *gate) challenge() string {
	return g.run(0, "", "app", "credential", "challenge", "--nonces", g.file("nonces"))
}

func (g *gate) present(nonce string, flags ...string) string {
	g.t.Helper()
	return g.run(0, "~",
		append([]string{"phone", "present", "--wallet", g.file("wallet"), "--audience", "gate-7", "--nonce", nonce,
			"--claim", "age_over_18"}, flags...)...)
}

func (g *gate) verify(presentation string, code int, want string, flags ...string) string {
	g.t.Helper()
	g.write("shown", presentation)
	return g.run(code, want, append([]string{
		"app", "credential", "verify", g.file("shown"), "--issuers", g.file("issuers"), "--nonces", g.file("nonces"),
		"--audience", "gate-7",
	}, flags...)...)
}

func (g *gate) person(route string) {
	err := g.OpOne.Admin.Call(g.t.Context(), http.MethodPost, persons.Path+route, persons.Request{Person: g.phone}, nil)
	if err != nil {
		g.t.Fatal(err)
	}
}

func TestCredentials(t *testing.T) {
	net := operatorstest.Start(t, 1)
	t.Setenv("QUORATE_NODE", net.Nodes[0])
	t.Setenv("QUORATE_POLICY", net.Policy)
	t.Setenv("QUORATE_ALLOW_NETWORK", "127.0.0.0/8")
	t.Setenv("QUORATE_SERVICE", net.OpOne.AdminFile())
	t.Run("npm", func(t *testing.T) { testPeer(newGate(t, net, "+8613800000001")) })
	t.Run("presentation", func(t *testing.T) { testPresentation(newGate(t, net, "+8613800000002")) })
	t.Run("revocation", func(t *testing.T) { testRevocation(newGate(t, net, "+8613800000003")) })
	t.Run("number", func(t *testing.T) { testNumber(newGate(t, net, "+8613800000050")) })
	t.Run("outage", func(t *testing.T) { testOutage(newGate(t, net, "+8613800000004")) })
}

func testNumber(g *gate) {
	const rivals = "+8613900000050"
	testkit.Must(subscriber.Enrol(g.t.Context(), g.OpOne.Admin, g.OpOne.Issuer(), rivals, nil))
	g.run(1, "number-not-held", "person", "credential", "issue", rivals, "--wallet", g.file("rival"),
		"--claim", "phone_number")

	os.Remove(g.file("wallet"))
	g.run(0, "phone_number", "person", "credential", "issue", g.phone, "--wallet", g.file("wallet"),
		"--claim", "phone_number", "--claim", "age_over_18")
	show := func() string { return g.present(g.challenge(), "--claim", "phone_number") }
	g.verify(show(), 0, `"phone_number_verified": true`, "--require", "phone_number="+g.phone, "--json")

	// To the verifier, an issuer without the proof of the range is like one that has signed a rival's number.
	g.write("issuers", strings.ReplaceAll(string(testkit.Must(os.ReadFile(g.file("issuers")))), `"+86138"`, `"+8613"`))
	g.verify(show(), 0, `"phone_number_verified": false`, "--json")
	g.verify(show(), 1, "number-not-held", "--require", "phone_number="+g.phone)

	change := person.Change{Person: g.phone, Event: person.Update, Date: time.Now(), NewPhone: "+8613800000051"}
	err := g.OpOne.Admin.Call(g.t.Context(), http.MethodPost, persons.Path+"update",
		persons.UpdateRequest{Changes: []person.Change{change}}, nil)
	if err != nil {
		g.t.Fatal(err)
	}
	g.run(0, "op-one    ok", "app", "credential", "fetch", "--issuers", g.file("issuers"))
	g.verify(show(), 1, "revoked")
}

func testPresentation(g *gate) {
	shown := g.present(g.challenge())
	g.verify(shown, 1, "claim-not-shown", "--require", "age_over_18=false")
	g.verify(shown, 1, "claim-not-shown", "--require", "name=Alice Wang")
	g.verify(shown, 1, "bad-key-binding", "--audience", "gate-8")
	out := g.verify(shown, 0, `"age_over_18": true`, "--require", "age_over_18=true", "--json")
	if strings.Contains(out, "Alice") {
		g.t.Errorf("the verifier sees a claim that was not disclosed: %s", out)
	}
	g.verify(shown, 1, `"reason": "nonce-not-pending"`, "--json")
	g.verify(g.present("chosen-by-the-holder"), 1, "nonce-not-pending")

	// A failure does not use up a credential.
	flags := []string{"phone", "present", "--wallet", g.file("wallet"), "--audience", "gate-7", "--nonce", "n"}
	g.run(1, "no-credential", append(flags, "--claim", "email")...)
	g.run(1, "no such file", append(flags, "--qr", g.file("missing/qr.png"))...)
	if left := len(testkit.Must(os.ReadDir(g.file("wallet")))); left != 8 {
		g.t.Errorf("the wallet has %d of 10 credentials after two presentations", left)
	}
}

func (g *gate) issuers() (proofs map[string]*credential.IssuerProof) {
	if err := json.Unmarshal(testkit.Must(os.ReadFile(g.file("issuers"))), &proofs); err != nil {
		g.t.Fatal(err)
	}
	return proofs
}

func testRevocation(g *gate) {
	before := g.issuers()
	g.person("suspend")
	g.run(1, "person-suspended", "person", "credential", "issue", g.phone, "--wallet", g.file("wallet"))
	g.person("resume")
	g.run(0, "", "app", "credential", "fetch", "--issuers", g.file("issuers"))
	shown := g.present(g.challenge())
	g.verify(shown, 1, "credential-revoked")

	// Neither an older list nor another operator's proof can replace the current ones.
	forged := g.issuers()
	forged["op-one"].StatusList = before["op-one"].StatusList
	g.write("issuers", string(testkit.Must(json.Marshal(forged))))
	g.verify(shown, 1, "bad-status-list")
	g.write("issuers", "{}")
	g.verify(shown, 1, "unknown-issuer")
	testkit.Must(subscriber.Enrol(g.t.Context(), g.OpTwo.Admin, g.OpTwo.Issuer(), "+8613900000001", nil))
	g.run(0, "", "person", "credential", "issue", "+8613900000001", "--wallet", g.file("other"),
		"--service", g.OpTwo.AdminFile())
	g.run(0, "op-two    ok", "app", "credential", "fetch", "--issuers", g.file("issuers"))
	forged["op-one"] = g.issuers()["op-two"]
	g.write("issuers", string(testkit.Must(json.Marshal(forged))))
	g.verify(shown, 1, "not-a-value")

	for _, revoke := range []func(){
		func() { g.run(0, "Revoked 1 credential.", "person", "credential", "revoke", g.phone) },
		func() { g.person("erase") },
	} {
		g.run(0, `"issued": 1`, "person", "credential", "issue", g.phone,
			"--wallet", g.file("wallet"), "--count", "1", "--json")
		shown = g.present(g.challenge())
		revoke()
		g.run(0, "", "app", "credential", "fetch", "--issuers", g.file("issuers"))
		g.verify(shown, 1, "credential-revoked")
	}
}

func testOutage(g *gate) {
	if err := g.OpOne.Stop(); err != nil {
		g.t.Fatal(err)
	}
	g.run(3, "op-one    failed", "app", "credential", "fetch", "--issuers", g.file("issuers"))
	shown := g.present(g.challenge())
	g.verify(shown, 0, "The presentation is valid.")

	v := credential.Verifier{
		Trust: g.Client.Trust(), Issuers: g.issuers(), Audience: "gate-7", Nonces: credential.NonceDir(g.dir),
	}
	if _, err := v.Verify(shown, time.Now().Add(25*time.Hour)); err == nil || !strings.Contains(err.Error(), "stale") {
		g.t.Errorf("with a proof that is too old: %v", err)
	}
}

// testPeer checks both directions with npm's @sd-jwt/sd-jwt-vc, and issuance with two wallet libraries.
// It needs a status list without revocations.
func testPeer(g *gate) {
	node := testtier.Peer(g.t, "node")
	if _, err := os.Stat("testdata/peer/node_modules/@sphereon/oid4vci-client"); err != nil {
		testtier.Missing(g.t, "npm's @sphereon/oid4vci-client")
	}
	type object = map[string]any
	peer := func(ok bool, want, command string, arguments object) string {
		g.t.Helper()
		out, err := exec.Command(node, "testdata/peer/peer.js", command,
			string(testkit.Must(json.Marshal(arguments)))).CombinedOutput()
		if (err == nil) != ok || !strings.Contains(string(out), want) {
			g.t.Fatalf("%s: %v, want %q in:\n%s", command, err, want, out)
		}
		return string(out)
	}
	var scalar []byte
	if err := g.OpOne.Env.DB.QueryRow(`SELECT private_key FROM credential_keys`).Scan(&scalar); err != nil {
		g.t.Fatal(err)
	}
	scalar = testkit.Must(g.OpOne.Env.Secrets.Decrypt("credential_keys.private_key", 1, scalar))
	key := jose.JSONWebKey{Key: testkit.Must(ecdsa.ParseRawPrivateKey(elliptic.P256(), scalar))}

	g.present("n-1", "--qr", g.file("qr.png"))
	scan := object{"image": g.file("qr.png"), "nonce": "n-1"}
	if out := peer(true, `"age_over_18":true`, "scan", scan); strings.Contains(out, "Alice") ||
		!strings.Contains(out, `"audience":"gate-7"`) {
		g.t.Errorf("the library sees %s", out)
	}

	present := func(held []byte, frame object) string {
		return peer(true, "~", "present", object{
			"held": json.RawMessage(held), "frame": frame, "aud": "gate-7", "nonce": g.challenge(),
		})
	}
	ours := testkit.Must(os.ReadFile(testkit.Must(filepath.Glob(g.file("wallet/*")))[0]))
	g.verify(present(ours, object{"name": true}), 0, "Alice Wang")
	theirs := peer(true, "", "issue", object{"issuerKey": key, "vct": credential.Type,
		"iss": g.OpOne.Issuer()})
	g.verify(present([]byte(theirs), object{"name": true, "address": object{"city": true}, "zones": object{"1": true}}),
		0, "",
		"--require", "name=Zoë", "--require", `address={"city":"Wuhan"}`, "--require", `zones=["B"]`)

	// A wallet accepts an offer, and renews its credentials with the refresh token.
	offer := object{"offer": g.run(0, "openid-credential-offer://", "person", "credential", "offer", g.phone)}
	var batch []json.RawMessage
	if err := json.Unmarshal([]byte(peer(true, "", "accept", offer)), &batch); err != nil || len(batch) != 4 {
		g.t.Fatalf("the wallet has %d credentials: %v", len(batch), err)
	}
	g.verify(present(batch[3], object{"age_over_18": true}), 0, "", "--require", "age_over_18=true")
	peer(false, "invalid_grant", "accept", offer)

	// Sphereon's client finds the authorization server in another way.
	link := g.run(0, "openid-credential-offer://", "person", "credential", "offer", g.phone)
	out, err := exec.Command(node, "testdata/peer/sphereon.js", link).CombinedOutput()
	if err != nil {
		g.t.Fatalf("Sphereon's client: %v\n%s", err, out)
	}
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	g.verify(present([]byte(lines[len(lines)-1]), object{"name": true}), 0, "Alice Wang")

	g.run(0, "Revoked 15", "person", "credential", "revoke", g.phone)
	peer(false, "Status is not valid", "scan", scan)
}
