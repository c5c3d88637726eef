package integration

import (
	"encoding/base64"
	"encoding/json"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/identity/endpoints"
	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/tree"
	"github.com/quorate-pki/quorate/programs/devnet/operators"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// A loginTest has an app at op-one, and the environment of quorate up.
type loginTest struct {
	*personTest
	app oidc.Client
}

// quorate runs a command with this standard input, and checks its exit code and a part of its output.
func (l *loginTest) quorate(stdin string, code int, want string, args ...string) string {
	l.t.Helper()
	root := tree.New()
	root.SetIn(strings.NewReader(stdin))
	got, output := cli.Execute(l.t.Context(), root, args...)
	if got != code || !strings.Contains(output, want) {
		l.t.Fatalf("%q: exit code %d, want %d and %q in:\n%s", args, got, code, want, output)
	}
	return output
}

func bodyOf(resp *http.Response, err error) string {
	defer testkit.Must(resp, err).Body.Close()
	return string(testkit.Must(io.ReadAll(resp.Body)))
}

// post sends a request as the app.
func (l *loginTest) post(path string, form url.Values) (answer map[string]any) {
	form.Set("client_id", l.app.ID)
	form.Set("client_secret", l.app.Secret)
	l.expect(path, json.Unmarshal([]byte(bodyOf(http.PostForm(l.app.Issuer+path, form))), &answer), reason.Accepted)
	return answer
}

// An idToken has the claims that the tests look at.
type idToken struct {
	Subject string         `json:"sub"`
	Name    string         `json:"name"`
	Phone   string         `json:"phone_number"`
	Consent *login.Consent `json:"consent"`
	Proof   *login.Proof   `json:"login_proof"`
}

// redeem fetches an ID token and checks its login proof and its consent against the ledger.
func (l *loginTest) redeem(form url.Values, home string) (token idToken) {
	answer := l.post("/token", form)
	raw, ok := answer["id_token"].(string)
	if !ok {
		l.t.Fatalf("the token endpoint answers %v", answer)
	}
	l.expect("decoding", json.Unmarshal(testkit.Must(base64.RawURLEncoding.DecodeString(strings.Split(raw, ".")[1])),
		&token), reason.Accepted)
	proved := testkit.Must(login.Check(l.Client.Trust(), token.Proof, login.Expected{
		Issuer: l.app.Issuer, ClientID: l.app.ID, Origin: l.app.Origin, Nonce: "n",
	}, time.Now()))
	if proved.Operator != home {
		l.t.Errorf("the proof names %s", proved.Operator)
	}
	var evidence login.Evidence
	l.expect("refreshing", l.ledger.Refresh(l.t.Context()), reason.Accepted)
	body := bodyOf(http.Get(l.app.Issuer + "/consents/" + token.Consent.ID + "/proof"))
	l.expect("decoding", json.Unmarshal([]byte(body), &evidence), reason.Accepted)
	l.expect(body, login.CheckConsent(l.Client.Trust(), token.Consent, &evidence, time.Now(), 0), reason.Accepted)
	return token
}

// testAppCommands follows an app from its registration to its removal.
func (l *loginTest) testAppCommands() {
	out := l.quorate("", 0, `"operator": "op-one"`, "app", "register", "--name", "Mall",
		"--redirect", "https://mall.example/cb",
		"--sector", "shop.example", "--post-logout-redirect", "https://mall.example/bye", "--ciba")
	id := strings.Fields(out)[3]
	l.quorate("", 0, "https://shop.example/.well-known/quorate-app cannot be read: the host is not a public name",
		"app", "show", id)
	out = l.quorate("", 0, "ciba=true sim-swap=true", "app", "update", id, "--name", "Outlet",
		"--sim-swap", "--redirect", "https://mall.example/second", "--remove-post-logout-redirect",
		"https://mall.example/bye")
	if !strings.Contains(out, "Outlet") || !strings.Contains(out, "/cb") || strings.Contains(out, "/bye") ||
		!strings.Contains(out, "/second") || strings.Contains(out, "client_secret") {
		l.t.Errorf("the update prints:\n%s", out)
	}
	l.quorate("", 0, "overlap until", "app", "rotate", id)
	l.quorate("", 0, "client_secret", "app", "rotate", id, "--overlap", "0")
	l.quorate("", 0, "removed", "app", "remove", id)
	l.quorate("", 1, "unknown-app", "app", "show", id)
}

// testAccessCommands runs the commands of docs/guides/operator/access.md.
func (l *loginTest) testAccessCommands() {
	l.quorate("", 0, "op-one @mobile op-two", "app", "update", l.app.ID, "--operator", "op-two")
	l.quorate("", 0, "op-one op-two", "app", "update", l.app.ID, "--remove-operator", "@mobile")
	l.quorate("", 1, "op-two", "app", "update", l.app.ID, "--group", "staff")
	l.quorate("", 0, "staff", "app", "update", l.app.ID, "--remove-operator", "op-two", "--group", "staff")
	l.quorate("", 0, "op-one @mobile", "app", "update", l.app.ID, "--group", "", "--operator", "@mobile")

	l.quorate("", 2, "--id", "person", "enrol", "--id", "C-1042", "--card", l.file("never.card"))
	l.quorate("", 0, "did:", "person", "enrol", "--id", "C-1042", "--name", "Erin Sun", "--group", "staff")
	l.quorate("", 0, l.app.Issuer+"/new-passkey#", "person", "passkey-link", "id:C-1042")
	l.quorate("", 0, "groups: admins\n", "person", "update", "id:C-1042",
		"--group", "admins", "--remove-group", "staff")
	l.quorate("", 0, "admins", "person", "show", "id:C-1042")
	l.quorate("", 0, "id:C-1042", "person", "list", "--group", "admins")
	if out := l.quorate("", 0, "", "person", "list", "--group", "staff"); strings.Contains(out, "did:") {
		l.t.Errorf("the group still has members:\n%s", out)
	}
}

func testLogin(p *personTest) {
	const carol, dave = "+8613700000001", "+8613700000002"
	l, t := &loginTest{personTest: p}, p.t
	for name, value := range operators.Variables([]*operators.Operator{p.OpOne.Operator, p.OpTwo.Operator}) {
		t.Setenv(name, value)
	}
	r := testkit.Must(endpoints.Get(t.Context(), p.Client, "op-two"))
	if r.Service("login") != p.OpTwo.Issuer() || len(r.KeySet().Keys) != 2 {
		t.Errorf("op-two has published %+v", r)
	}
	l.quorate("", 0, "did:", "person", "enrol", "--phone", carol, "--card", p.file("c.card"), "--name", "Carol Lewis")
	l.quorate("", 0, "did:", "person", "enrol", "--phone", dave, "--card", p.file("d.card"), "--name", "Dave Bowman",
		"--service", p.OpTwo.AdminFile())
	l.quorate("", 1, "bad-app", "app", "register", "--name", "Shop", "--redirect", "http://shop.example/cb")
	registered := l.quorate("", 0, "client_secret", "app", "register", "--name", "Demo shop",
		"--redirect", "http://localhost:3000/cb", "--ciba", "--json")
	p.expect("decoding", json.Unmarshal([]byte(registered), &l.app), reason.Accepted)
	l.quorate("", 0, l.app.ID+"  Demo shop", "app", "list")
	l.testAppCommands()
	l.testAccessCommands()
	l.quorate("", 1, "no request is waiting", "phone", "approve", "--card", p.file("c.card"), "--yes", "--wait", "1ms")
	l.quorate("", 0, "did:", "person", "enrol", "--phone", "+8613700000003", "--no-card")
	l.quorate("", 0, l.app.Issuer+"/new-passkey#", "person", "passkey-link", "+8613700000003")

	started := l.post("/bc-authorize", url.Values{
		"scope": {"openid phone profile login_proof"}, "login_hint": {"tel:" + carol}, "nonce": {"n"},
	})
	l.quorate("", 0, "Demo shop", "phone", "approve", "--card", p.file("c.card"), "--yes")
	poll := url.Values{
		"grant_type":  {"urn:openid:params:grant-type:ciba"},
		"auth_req_id": {started["auth_req_id"].(string)},
	}
	if token := l.redeem(poll, "op-one"); token.Name != "Carol Lewis" || token.Phone != carol {
		t.Errorf("got %+v", token)
	}
	if token := l.redeem(l.visit(dave, p.file("d.card")), "op-two"); token.Name != "Dave Bowman" || token.Phone != "" {
		t.Errorf("got %+v", token)
	}

	for _, want := range []string{"flow=ciba method=phone", "flow=code home=op-two"} {
		l.quorate("", 0, want, "serve", "audit", "list", "--actor", "person:did:", "--action", "person.login",
			"--target", "app:"+l.app.ID)
	}
	l.quorate("", 0, "flow=operator", "serve", "audit", "list", "--action", "person.login",
		"--service", p.OpTwo.AdminFile())
	for _, action := range []string{"person.enrol", "key.invite", "key.add", "key.remove"} {
		l.quorate("", 0, "person:did:", "serve", "audit", "list", "--actor", "admin:", "--action", action)
	}

	// This one stays unanswered.
	l.post("/bc-authorize", url.Values{"scope": {"openid"}, "login_hint": {"tel:" + carol}})
	l.quorate("", 0, "erased", "person", "erase", carol)
	l.quorate("", 0, "erased", "person", "erase", dave, "--service", p.OpTwo.AdminFile())
	p.finishErasures(p.OpOne)
	p.finishErasures(p.OpTwo)
	needles := []string{carol[1:], dave[1:], "Carol Lewis", "Dave Bowman"}
	for _, card := range []string{"c.card", "d.card"} {
		key := testkit.Must(login.CardKey(p.card(card)))
		needles = append(needles, key.ID(), base64.StdEncoding.EncodeToString(key.SPKI)[40:100])
	}
	for _, needle := range needles {
		if found := p.search([]byte(needle)); len(found) > 0 {
			t.Errorf("%q is still in %q", needle, found)
		}
	}
}

// visit signs a subscriber of op-two in by redirect, and returns the app's token request.
func (l *loginTest) visit(number, card string) url.Values {
	const redirect = "http://localhost:3000/cb"
	browser := &http.Client{
		Jar: testkit.Must(cookiejar.New(nil)),
		CheckRedirect: func(r *http.Request, _ []*http.Request) error {
			if strings.HasPrefix(r.URL.String(), redirect) {
				return http.ErrUseLastResponse
			}
			return nil
		},
	}
	open := func(address string) *http.Response {
		resp := testkit.Must(browser.Get(address))
		resp.Body.Close()
		return resp
	}
	page := open(l.app.Issuer + "/authorize?" + url.Values{
		"client_id": {l.app.ID}, "redirect_uri": {redirect}, "response_type": {"code"},
		"scope": {"openid phone profile login_proof"}, "nonce": {"n"},
	}.Encode()).Request.URL
	page = open(page.String() + "/via/op-two").Request.URL
	page.RawQuery = ""
	waiting := bodyOf(browser.PostForm(page.String()+"/start", url.Values{
		"method": {"phone"}, "phone": {number}, "consent": {"yes"}, "claim": {"phone_number", "name", "login_proof"},
	}))
	code := regexp.MustCompile(`id="code">(\d+)`).FindStringSubmatch(waiting)
	if code == nil {
		l.t.Fatalf("there is no matching code in:\n%s", waiting)
	}
	l.quorate("y\nn\ny\ny\n"+code[1]+"\n", 0, "can link you", "phone", "approve", "--card", card)
	back := testkit.Must(open(page.String()).Location())
	return url.Values{
		"grant_type":   {"authorization_code"},
		"code":         {back.Query().Get("code")},
		"redirect_uri": {redirect},
	}
}
