package integration

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/identity/disclosure"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/programs/devnet/operators"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// A servicesTest follows Erin, a subscriber of op-two who uses an app of op-one, through disclosure and porting.
type servicesTest struct {
	*loginTest
	did, sub string
}

const erin = "+8613902000001"

func testServices(p *personTest) {
	s, t := &servicesTest{loginTest: &loginTest{personTest: p}}, p.t
	for name, value := range operators.Variables([]*operators.Operator{p.OpOne.Operator, p.OpTwo.Operator}) {
		t.Setenv(name, value)
	}
	t.Setenv("QUORATE_NODE", strings.Join(p.Nodes, ","))
	t.Setenv("QUORATE_POLICY", filepath.Join(p.Dir, "policy"))
	s.did = strings.TrimSpace(s.quorate("", 0, "did:", "person", "enrol", "--phone", erin, "--card", p.file("e.card"),
		"--name", "Erin Okafor", "--service", p.OpTwo.AdminFile()))
	s.decode(s.quorate("", 0, "client_id", "app", "register", "--name", "Bank",
		"--redirect", "http://localhost:3000/cb", "--ciba", "--json"), &s.app)
	tokens := s.post("/token", s.visit(erin, p.file("e.card")))
	first := s.claims(tokens)
	s.sub = first.Subject
	pin := s.checkProof(first, nil).Pin

	s.refuseUnknownSub()
	request := s.discloseAcrossOperators()

	s.quorate("", 0, "/port-in#", "person", "porting-link", erin, "--from", "op-two")
	s.quorate("", 0, "Revoked", "person", "porting-link", erin, "--withdraw")
	s.quorate("n\n", 1, "nothing was signed", "phone", "port", "--card", p.file("e.card"), "--to", "op-one",
		"--out", p.file("e.port"))
	s.quorate("y\n", 0, "Move "+erin+" from op-two to op-one?", "phone", "port", "--card", p.file("e.card"),
		"--to", "op-one",
		"--new-card", p.file("e2.card"), "--out", p.file("e.port"))
	s.quorate("", 1, "porting-elsewhere", "person", "port-in", p.file("e.port"), "--service", p.OpTwo.AdminFile())
	s.quorate("", 0, "name=Erin Okafor", "person", "port-in", p.file("e.port"))
	refreshed := s.post("/token", url.Values{
		"grant_type":    {"refresh_token"},
		"refresh_token": {tokens["refresh_token"].(string)},
	})
	if refreshed["error"] != "invalid_grant" {
		t.Errorf("after porting, a refresh through op-two gives %v", refreshed)
	}
	s.quorate("", 0, "home operator   op-one", "audit", "disclosure", "fetch", request,
		"--allow-network", "127.0.0.0/8", "--key", p.file("regulator.age"))
	s.signInAfterPorting(&pin)
	s.searchNodes()
}

func (s *servicesTest) decode(text string, v any) {
	s.t.Helper()
	s.expect(text, json.Unmarshal([]byte(text), v), reason.Accepted)
}

func (s *servicesTest) claims(tokens map[string]any) (token idToken) {
	s.decode(string(testkit.Must(base64.RawURLEncoding.DecodeString(strings.Split(tokens["id_token"].(string),
		".")[1]))), &token)
	return token
}

func (s *servicesTest) checkProof(token idToken, pin *login.Pin) *login.Login {
	return testkit.Must(login.Check(s.Client.Trust(), token.Proof, login.Expected{
		Issuer: s.app.Issuer, ClientID: s.app.ID, Origin: s.app.Origin, Nonce: "n", Pin: pin,
	}, time.Now()))
}

func (s *servicesTest) key(org, name string) string { return filepath.Join(s.Dir, "orgs", org, name) }

// request files a disclosure request with an organisation's service key, and returns the request file.
func (s *servicesTest) request(code int, want, org, sub, name string) string {
	s.t.Helper()
	s.quorate("", code, want, "audit", "disclosure", "request", "--app", s.app.ID, "--sub", sub,
		"--reference", "Order "+name,
		"--signer", s.key(org, "service.key"), "--key", s.file("regulator.age"), "--out", s.file(name))
	return s.file(name)
}

func (s *servicesTest) approve(code int, want, request, org string, keys ...string) {
	s.t.Helper()
	args := []string{"audit", "disclosure", "approve", request, "--yes"}
	for _, key := range keys {
		args = append(args, "--signer", s.key(org, key))
	}
	s.quorate("", code, want, args...)
}

func (s *servicesTest) fetch(code int, want, request string) string {
	s.t.Helper()
	return s.quorate("", code, want, "audit", "disclosure", "fetch", request, "--allow-network", "127.0.0.0/8",
		"--key", s.file("regulator.age"))
}

// refuseUnknownSub checks that only an approved request shows whether a sub exists.
func (s *servicesTest) refuseUnknownSub() {
	s.request(1, "only a regulator", "op-one", "nobody", "case-1")
	request := s.request(0, "Filed", "regulator", "nobody", "case-1")
	s.fetch(1, "disclosure-not-approved", request)
	s.approve(0, "op-one approved", request, "op-one", "admin-1.key", "admin-2.key")
	s.fetch(1, "unknown-subject", request)

	// The approval does not extend to another sub.
	var opening disclosure.Opening
	s.expect("reading", input.ReadJSON(request, &opening), reason.Accepted)
	opening.Subject = s.sub
	answer := bodyOf(http.Post(s.app.Issuer+disclosure.Path, "application/json",
		bytes.NewReader(testkit.Must(json.Marshal(opening)))))
	if !strings.Contains(answer, "disclosure-mismatch") {
		s.t.Errorf("another sub gives %s", answer)
	}
}

func (s *servicesTest) discloseAcrossOperators() (request string) {
	request = s.request(0, "Filed", "regulator", s.sub, "case-2")
	var shown disclosure.Request
	s.decode(s.quorate("", 0, s.sub, "audit", "disclosure", "show", request, "--json"), &shown)

	out := s.quorate("", 0, "op-two", "audit", "disclosure", "show", request, "--service", s.OpOne.AdminFile())
	if strings.Contains(out, s.did) {
		s.t.Errorf("the admins of the app's operator see a visitor:\n%s", out)
	}
	s.quorate("", 0, "disclosure-mismatch", "audit", "disclosure", "show", request, "--service", s.OpTwo.AdminFile())

	// Neither a service key, nor one admin, nor the admins of the home operator can approve for op-one.
	s.approve(1, "not-authorised", request, "op-one", "service.key")
	s.approve(1, "requires 2 admin signatures", request, "op-one", "admin-1.key")
	s.Operate(s.t, ledger.OpAppoint, ledger.Appoint{
		Contract: disclosure.Contract, Organisation: s.OpTwo.Env.Organisation.ID, Key: ledger.Hash(shown.Key),
		Role: "disclose", Scope: shown.ID,
	}, s.Admins(s.t, "op-two")...)
	s.fetch(1, "the admins of op-one must run", request)
	s.Operate(s.t, ledger.OpAppoint, ledger.Appoint{
		Contract: disclosure.Contract, Organisation: s.OpTwo.Env.Organisation.ID, Key: ledger.Hash(shown.Key),
		Withdraw: true,
	}, s.Admins(s.t, "op-two")...)

	s.approve(0, "op-one approved", request, "op-one", "admin-1.key", "admin-2.key")
	roles, _, err := s.Client.Contracts().Query(s.t.Context(), disclosure.Contract, "spent",
		map[string]any{"key": shown.Key, "operator": "op-one"},
		contract.Page{})
	if err != nil || len(roles.([]any)) > 0 {
		s.t.Errorf("the appointment for the first request is left: %v, %v", roles, err)
	}
	s.fetch(1, "the admins of op-two must run", request)
	s.quorate("", 0, "pending: op-two must approve", "audit", "disclosure", "list")
	s.quorate("", 0, "name=Erin Okafor", "audit", "disclosure", "show", shown.ID, "--service", s.OpTwo.AdminFile())

	offer := s.file("approval.offer")
	approve := []string{
		"audit", "disclosure", "approve", shown.ID, "--signer", s.key("op-two", "admin-1.key"), "--offer", offer,
	}
	s.quorate("", 2, "name=Erin Okafor", append(approve, "--service", s.OpTwo.AdminFile())...)
	s.quorate("", 0, offer, append(approve, "--yes")...)
	s.fetch(1, "the admins of op-two must run", request)
	s.quorate("", 0, shown.ID, "sign", "--signer", s.key("op-two", "admin-2.key"), "--yes", "--submit", offer)
	result := s.fetch(0, "op-two holds this person's consent", request)
	for _, want := range []string{erin, s.did, "name=Erin Okafor"} {
		if !strings.Contains(result, want) {
			s.t.Errorf("%q is not in:\n%s", want, result)
		}
	}
	s.quorate("", 0, "disclosed", "audit", "disclosure", "show", shown.ID)

	// A copy of the request file yields only ciphertext.
	var answer disclosure.Answer
	s.decode(bodyOf(http.Post(s.app.Issuer+disclosure.Path, "application/json",
		bytes.NewReader(testkit.Must(os.ReadFile(request))))), &answer)
	if !bytes.HasPrefix(answer.Encrypted, []byte("age-encryption.org/v1")) ||
		bytes.Contains(answer.Encrypted, []byte(erin)) {
		s.t.Errorf("the answer is %q", answer.Encrypted)
	}
	for event, err := range s.Client.Contracts().KeyHistory(s.t.Context(), disclosure.Contract, "request/"+shown.ID) {
		if id := testkit.Must(login.PersonID(s.did)); err != nil || bytes.Contains(event.Entry, []byte(id)) {
			s.t.Errorf("entry %d of the request names the person: %v", event.LogIndex, err)
		}
	}
	return request
}

// signInAfterPorting signs Erin in with her new card, as a subscriber of op-one, and verifies her number.
func (s *servicesTest) signInAfterPorting(pin *login.Pin) {
	started := s.post("/bc-authorize", url.Values{"scope": {"openid login_proof number-verification:verify"},
		"login_hint": {"tel:" + erin}, "nonce": {"n"}})
	s.quorate("", 0, "number_check", "phone", "approve", "--card", s.file("e2.card"), "--yes")
	tokens := s.post("/token", url.Values{
		"grant_type":  {"urn:openid:params:grant-type:ciba"},
		"auth_req_id": {started["auth_req_id"].(string)},
	})
	token := s.claims(tokens)
	if proved := s.checkProof(token, pin); token.Subject != s.sub || proved.Operator != "op-one" || !proved.KeyChanged {
		s.t.Errorf("after porting, the sub is %s instead of %s, and the proof says %+v", token.Subject, s.sub, proved)
	}
	hash := sha256.Sum256([]byte(erin))
	req := testkit.Must(http.NewRequest(http.MethodPost, s.app.Issuer+"/number-verification/v2/verify",
		strings.NewReader(`{"hashedPhoneNumber": "`+hex.EncodeToString(hash[:])+`"}`)))
	req.Header.Set("Authorization", "Bearer "+tokens["access_token"].(string))
	if answer := bodyOf(http.DefaultClient.Do(req)); !strings.Contains(answer, `"devicePhoneNumberVerified":true`) {
		s.t.Errorf("Number Verification answers %s", answer)
	}
}

// searchNodes checks that no file of a node holds anything that identifies Erin.
func (s *servicesTest) searchNodes() {
	inNodes := func(needle []byte) []string {
		return slices.DeleteFunc(s.search(needle), func(path string) bool {
			return !strings.HasPrefix(path, filepath.Join(s.Dir, "members"))
		})
	}
	if len(inNodes([]byte("Order case-2"))) == 0 {
		s.t.Fatal("the search does not find the public reference")
	}
	var porting person.Porting
	s.expect("reading", input.ReadJSON(s.file("e.port"), &porting), reason.Accepted)
	secrets := [][]byte{
		porting.Signature.Value, porting.Endorsement.Value, porting.Key.SPKI,
		testkit.Must(base64.RawURLEncoding.DecodeString(s.sub)),
	}
	for _, text := range []string{erin, erin[1:], erin[3:], "tel:" + erin, s.sub, "Erin Okafor"} {
		hash := sha256.Sum256([]byte(text))
		secrets = append(secrets, []byte(text), hash[:])
	}
	for _, secret := range secrets {
		for _, needle := range []string{
			string(secret),
			hex.EncodeToString(secret),
			base64.RawStdEncoding.EncodeToString(secret),
			base64.RawURLEncoding.EncodeToString(secret),
		} {
			if found := inNodes([]byte(needle)); len(found) > 0 {
				s.t.Errorf("%q is in %q", needle, found)
			}
		}
	}
}
