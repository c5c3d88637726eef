package integration

import (
	"bytes"
	"cmp"
	"crypto"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/quorate-pki/quorate/ca/esim"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/identity/consent"
	"github.com/quorate-pki/quorate/identity/did"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/tree"
	"github.com/quorate-pki/quorate/programs/devnet/operators/operatorstest"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

const phone = "+8613800000001"

func errOf[T any](_ T, err error) error { return err }

// A personTest has a real consortium, op-one's service, and a second instance of that service's person component.
type personTest struct {
	*operatorstest.Net
	t       *testing.T
	files   string // the subscribers' own files
	ledger  *registry.Connection
	mirror  *mirror.Mirror
	service *person.Service
	down    atomic.Bool   // cuts the second instance off from the nodes
	ahead   time.Duration // of the second instance's clock
}

func newPersonTest(t *testing.T, net *operatorstest.Net) *personTest {
	p := &personTest{Net: net, t: t, files: t.TempDir()}
	p.connect()
	t.Cleanup(func() { p.mirror.Close() })
	return p
}

func (p *personTest) RoundTrip(r *http.Request) (*http.Response, error) {
	if p.down.Load() {
		return nil, errors.New("the nodes are down")
	}
	return http.DefaultTransport.RoundTrip(r)
}

func (p *personTest) connect() {
	env := p.OpOne.Env
	client := testkit.Must(operator.LedgerClient(p.Nodes, p.Policy, &http.Client{Transport: p}, time.Now))
	contracts := []string{login.PersonsContract, login.ConsentContract}
	p.mirror = testkit.Must(mirror.Open(mirror.Config{Client: client, Dir: p.file("mirror"), MaxAge: time.Hour,
		Hooks: []mirror.Hook{registry.Hook(contracts)}}))
	p.ledger = registry.New(registry.Config{
		Client: client, Signer: env.ServiceKey, Operator: "op-one", OperatorID: env.Organisation.ID,
		Contracts: contracts, Mirror: p.mirror, Now: func() time.Time { return time.Now().Add(p.ahead) },
	})
	consortium, _, _ := strings.Cut(client.Trust().Policy().Origin, "/")
	p.service = testkit.Must(person.New(person.Config{DB: env.DB, Ledger: p.ledger, Consortium: consortium}))
}

// finishErasures does what an operator's service does a day later.
func (p *personTest) finishErasures(o operatorstest.Operator) {
	env := o.Env
	l := registry.New(registry.Config{
		Client: env.Ledger, Signer: env.ServiceKey, Operator: env.Organisation.Name, OperatorID: env.Organisation.ID,
		Contracts: []string{login.PersonsContract}, Mirror: env.Mirror,
	})
	later := testkit.Must(person.New(person.Config{
		DB: env.DB, Ledger: l, Consortium: "any", Now: func() time.Time { return time.Now().Add(person.ErasureDelay) },
	}))
	p.expect("erasing", cmp.Or(later.Maintain(p.t.Context()), p.ledger.Refresh(p.t.Context())), reason.Accepted)
}

func (p *personTest) file(name string) string { return filepath.Join(p.files, name) }

// run runs "quorate person" and checks its exit code and a part of its output.
func (p *personTest) run(code int, want string, args ...string) string {
	p.t.Helper()
	args = append(append([]string{"person"}, args...), "--service", p.OpOne.AdminFile())
	got, output := cli.Execute(p.t.Context(), tree.New(), args...)
	if got != code || !strings.Contains(output, want) {
		p.t.Fatalf("%q: exit code %d, want %d and %q in:\n%s", args, got, code, want, output)
	}
	p.expect("refreshing", p.ledger.Refresh(p.t.Context()), reason.Accepted)
	return strings.TrimSpace(output)
}

func (p *personTest) expect(what string, err error, want reason.Code) {
	p.t.Helper()
	if code, ok := reason.CodeOf(err); code != want || err != nil && !ok {
		p.t.Fatalf("%s: got %v, want %v", what, err, want)
	}
}

func (p *personTest) card(name string) crypto.Signer {
	return testkit.Must(esim.Open(p.file(name)))
}

func (p *personTest) login(id, card string, consent []byte) (*person.Authentication, error) {
	a := login.Approval{
		Issuer: "issuer", ClientID: "shop", AppOrigin: "https://shop.example", RequestID: "1", Nonce: "nonce",
		Expires: time.Now().Add(time.Hour).Unix(), Consent: consent,
	}
	key := p.card(card)
	return p.service.Authenticate(p.t.Context(), id, login.SignedApproval{
		Approval:  a,
		Key:       testkit.Must(login.CardKey(key)),
		Signature: testkit.Must(login.Sign(key, a.Message())),
	})
}

// prove returns a login proof as an app receives it.
func (p *personTest) prove(id, card string) *login.Proof {
	proof := testkit.Must(p.service.Prove(p.t.Context(), testkit.Must(p.login(id, card, nil))))
	return testkit.Must(login.ParseProof(testkit.Must(json.Marshal(proof))))
}

func (p *personTest) check(proof *login.Proof, pin *login.Pin) (*login.Login, error) {
	return login.Check(p.Client.Trust(), proof, login.Expected{
		Issuer: "issuer", ClientID: "shop", Origin: "https://shop.example", Nonce: "nonce", Pin: pin,
	}, time.Now())
}

func (p *personTest) giveConsent(id, card string) *login.Consent {
	c := login.Consent{
		ID: login.NewID(), Salt: login.NewSalt(), ClientID: "shop", Expires: time.Now().Add(time.Hour).Unix(),
	}
	p.expect("giving consent", p.service.GiveConsent(p.t.Context(), testkit.Must(p.login(id, card, c.Commitment())), c),
		reason.Accepted)
	return &c
}

func (p *personTest) checkConsent(c *login.Consent) error {
	return login.CheckConsent(p.Client.Trust(), c, testkit.Must(consent.Prove(p.t.Context(), p.ledger, c.ID)),
		time.Now(), 0)
}

func (p *personTest) resolve(id string) *did.Result {
	return testkit.Must((&did.Client{Nodes: p.Nodes, Trust: p.Client.Trust(), Now: time.Now}).Resolve(p.t.Context(),
		testkit.Must(did.ParseURL(id))))
}

func TestPersons(t *testing.T) {
	testtier.Slow(t)
	net := operatorstest.Start(t, 1)
	t.Run("erasure", func(t *testing.T) { testErasure(newPersonTest(t, net)) })
	t.Run("login proof", func(t *testing.T) { testLoginProof(newPersonTest(t, net)) })
	t.Run("login", func(t *testing.T) { testLogin(newPersonTest(t, net)) })
	t.Run("disclosure and porting", func(t *testing.T) { testServices(newPersonTest(t, net)) })
	t.Run("outage", func(t *testing.T) { testOutage(newPersonTest(t, net)) })
	t.Run("changes", func(t *testing.T) { testChanges(newPersonTest(t, net)) })
	t.Run("duplicates", func(t *testing.T) { testDuplicates(newPersonTest(t, net)) })
	t.Run("ranges", func(t *testing.T) { testRanges(newPersonTest(t, net)) })
	t.Run("CSV", func(t *testing.T) { testCSV(newPersonTest(t, net)) })
}

// search returns the files of all nodes and services that contain a needle.
func (p *personTest) search(needle []byte) (found []string) {
	err := filepath.WalkDir(p.Dir, func(path string, d fs.DirEntry, err error) error {
		var data []byte
		if err == nil && d.Type().IsRegular() {
			data, err = os.ReadFile(path)
		}
		if bytes.Contains(data, needle) {
			found = append(found, path)
		}
		if errors.Is(err, fs.ErrNotExist) { // The node is running.
			return nil
		}
		return err
	})
	p.expect("searching", err, reason.Accepted)
	return found
}

func testErasure(p *personTest) {
	t, name := p.t, "Alice Wonderland"
	id := p.run(0, ":person:", "enrol", "--phone", phone, "--card", p.file("a.card"), "--name", name,
		"--claim", "age_over_18=true")
	p.run(0, id, "enrol", "--phone", phone, "--card", p.file("a.card"), "--name", name, "--claim", "age_over_18=true")
	p.run(1, "phone-taken", "enrol", "--phone", phone, "--card", p.file("b.card"))
	p.run(0, "name="+name, "add-key", phone, "--card", p.file("b.card"), "--endorse-with", p.file("a.card"))
	given := p.giveConsent(id, "a.card")
	p.expect("the consent", p.checkConsent(given), reason.Accepted)
	if r := p.resolve(id); r.Metadata.Status != did.Active || len(r.Document.Commitment) != 64 ||
		!strings.HasSuffix(r.Document.Controller, ":org:op-one") || r.Document.VerificationMethod != nil {
		t.Errorf("the DID resolves to %+v", r.Document)
	}

	p.run(1, "unknown-contract", "pseudonym", id, "--contract", "nothing", "--key", p.file("p.key"))
	p.run(0, " in consent", "pseudonym", id, "--contract", "consent", "--key", p.file("p.key"))
	grant := func(grantID string) error {
		call := testkit.Must(client.NewCall(consent.Contract, "grant", "", map[string]any{
			"id":         grantID,
			"operator":   "op-one",
			"recipients": []string{"acme-cells"},
			"scope":      "location",
			"purpose":    "credit",
			"start":      0,
			"end":        time.Now().Add(time.Hour).Unix(),
		}))
		return errOf(p.Caller(t, "op-two").Call(t.Context(), call, testkit.Must(keystore.Open(p.file("p.key")))))
	}
	grantID := login.NewID()
	allowed := func() bool {
		var stored struct{ Withdrawn bool }
		return cbor.Unmarshal(testkit.Must(p.ledger.Get(consent.Contract, "grant/"+grantID)), &stored) == nil &&
			!stored.Withdrawn
	}
	p.run(0, "suspended", "suspend", phone)
	p.expect("a grant while suspended", grant(grantID), reason.ContractRefused+250)
	if status := p.resolve(id).Metadata.Status; status != did.Suspended {
		t.Errorf("the DID is %s", status)
	}
	p.run(0, "active", "resume", id)
	p.expect("a grant", grant(grantID), reason.Accepted)
	if p.run(0, `"age_over_18": true`, "show", phone, "--json"); !allowed() {
		t.Error("the grant allows nothing")
	}

	stored := []string{phone[1:], name}
	var raw []string
	for _, card := range []string{"a.card", "b.card"} {
		key := testkit.Must(login.CardKey(p.card(card)))
		stored = append(stored, key.ID(), base64.StdEncoding.EncodeToString(key.SPKI)[40:100])
		raw = append(raw, string(key.SPKI[27:59]), string(login.Challenge(key.SPKI)))
	}
	for _, needle := range stored {
		if len(p.search([]byte(needle))) == 0 {
			t.Errorf("the search does not find %q before the erasure", needle)
		}
	}
	p.run(0, "cancel-erasure", "erase", phone)
	p.run(0, id, "list", "--erasing")
	p.run(1, "erasure-pending", "resume", phone)
	p.run(0, "active", "cancel-erasure", phone)
	p.expect("the consent after a cancelled erasure", p.checkConsent(given), reason.Accepted)
	p.run(0, "cancel-erasure", "erase", phone)
	p.finishErasures(p.OpOne)
	var log []byte // A node's files may be compressed.
	for i := range testkit.Must(p.Client.Head(t.Context())).Size {
		log = append(log, testkit.Must(p.Client.Entry(t.Context(), i))...)
	}
	for _, needle := range append(stored, raw...) {
		if found := p.search([]byte(needle)); len(found) > 0 || bytes.Contains(log, []byte(needle)) {
			t.Errorf("%q is still in the log or in %q", needle, found)
		}
	}
	p.run(1, "unknown-person", "show", id)
	p.expect("the consent", p.checkConsent(given), reason.ConsentNotCurrent)
	p.expect("a grant after erasure", grant(login.NewID()), reason.ContractRefused+250)
	if allowed() || !p.resolve(id).Metadata.Deactivated {
		t.Error("the grant or the DID has outlived the erasure")
	}
}

func testLoginProof(p *personTest) {
	const phone = "+8613800000002"
	t := p.t
	id := p.run(0, "did:", "enrol", "--phone", phone, "--card", p.file("a.card"))
	proof := p.prove(id, "a.card")
	first := testkit.Must(p.check(proof, nil))
	if first.Operator != "op-one" || first.Pin.DID != id || first.KeyChanged || first.CoolingOff {
		t.Errorf("got %+v", first)
	}
	p.expect("a replay",
		errOf(login.Check(p.Client.Trust(), proof, login.Expected{
			Issuer: "issuer", ClientID: "shop", Origin: "https://shop.example", Nonce: "new",
		}, time.Now())), reason.ApprovalMismatch)
	p.expect("an approval that the person gave to another site", errOf(login.Check(p.Client.Trust(), proof,
		login.Expected{Issuer: "issuer", ClientID: "shop", Origin: "https://bank.example", Nonce: "nonce"},
		time.Now())), reason.ApprovalMismatch)
	p.expect("old evidence", errOf(login.Check(p.Client.Trust(), proof, login.Expected{
		Issuer: "issuer", ClientID: "shop", Origin: "https://shop.example", Nonce: "nonce",
	},
		time.Now().Add(10*time.Minute))), reason.Stale)

	other := p.run(0, "did:", "enrol", "--phone", "+8613800000003", "--card", p.file("other.card"))
	forged := *proof
	forged.SignedApproval = p.prove(other, "other.card").SignedApproval
	p.expect("another key", errOf(p.check(&forged, nil)), reason.KeyNotCommitted)
	forged = *p.prove(other, "other.card")
	p.expect("another person", errOf(p.check(&forged, &first.Pin)), reason.NotThePinnedPerson)
	forged.DID = id
	p.expect("another person's evidence", errOf(p.check(&forged, nil)), reason.NotAValue)
	forged = *proof
	forged.Approval.Claims = []string{"name"}
	p.expect("an altered approval", errOf(p.check(&forged, nil)), reason.BadPersonSignature)

	p.run(0, "", "add-key", phone, "--card", p.file("b.card"), "--endorse-with", p.file("a.card"))
	both := testkit.Must(p.check(p.prove(id, "b.card"), &first.Pin))
	p.run(0, "", "remove-key", phone, "--id", first.Pin.Keys[0])
	if len(both.Pin.Keys) != 2 || len(testkit.Must(p.check(p.prove(id, "b.card"), &both.Pin)).Pin.Keys) != 1 {
		t.Errorf("the pin does not follow the person's keys: %+v", both)
	}
	if second := testkit.Must(p.check(p.prove(id, "b.card"), &first.Pin)); !second.KeyChanged {
		t.Errorf("got %+v", second)
	}
	p.run(0, "cooling off until", "add-key", phone, "--card", p.file("c.card"))
	proof = p.prove(id, "c.card")
	p.expect("a key that the operator added", errOf(p.check(proof, &first.Pin)), reason.KeyChangeUnsigned)
	if !testkit.Must(p.check(proof, nil)).CoolingOff {
		t.Error("the key is not cooling off")
	}
	p.run(0, "suspended", "suspend", phone)
	proof.Evidence = *testkit.Must(p.ledger.Prove(t.Context(), login.PersonsContract,
		login.PersonPrefix+testkit.Must(login.PersonID(id))))
	p.expect("a suspended person", errOf(p.check(proof, nil)), reason.PersonSuspended)
}

func testOutage(p *personTest) {
	id := p.run(0, "did:", "enrol", "--phone", "+8613800000004", "--card", p.file("a.card"))
	p.down.Store(true)
	p.mirror.Close()
	p.connect()
	p.expect("a login after a restart", errOf(p.login(id, "a.card", nil)), reason.Accepted)
	p.ahead = registry.DefaultMaxAge + time.Minute
	p.expect("a login after the maximum age", errOf(p.login(id, "a.card", nil)), reason.RegistryStale)
}

func testCSV(p *personTest) {
	const valid = 450 // more than one transaction holds
	text := "phone,name,card,public_key,proof\n+8613900000000,Carol," + p.file("carol.card") + ",,\nnonsense\n"
	for i := 1; i < valid; i++ {
		number := fmt.Sprintf("+86139%08d", i)
		proof := testkit.Must(person.ProvePossession(
			testkit.Must(esim.NewSoftKey()), number))
		text += fmt.Sprintf("%s,,,%s,%s\n", number, base64.StdEncoding.EncodeToString(proof.SPKI),
			base64.StdEncoding.EncodeToString(proof.Proof))
	}
	p.expect("writing", os.WriteFile(p.file("all.csv"), []byte(text), 0o600), reason.Accepted)
	p.run(1, "450 enrolled, 0 existing, 1 refused", "import", p.file("all.csv"))
	output := p.run(1, "0 enrolled, 450 existing, 1 refused", "import", p.file("all.csv"))
	if !strings.Contains(output, "line 3: refused") {
		p.t.Error("the output does not name the bad line")
	}
	p.run(0, "name=Carol", "show", "+8613900000000")
}
