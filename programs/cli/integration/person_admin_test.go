package integration

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/go-jose/go-jose/v4"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/credential"
	"github.com/quorate-pki/quorate/identity/endpoints"
	"github.com/quorate-pki/quorate/identity/match"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/tree"
	"github.com/quorate-pki/quorate/programs/devnet/operators"
	"github.com/quorate-pki/quorate/programs/devnet/operators/operatorstest"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/programs/operator/signin"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// An adminTest has a service that has created every kind of secret.
type adminTest struct {
	*loginTest
	config string   // the path of op-one's configuration
	did    string   // of the subscriber
	shown  []string // the secrets that commands have printed
}

func (a *adminTest) run(code int, want, line string) string {
	a.t.Helper()
	got, output := cli.Execute(a.t.Context(), tree.New(), strings.Fields(line)...)
	if got != code || !strings.Contains(strings.Join(strings.Fields(output), " "), want) {
		a.t.Fatalf("%s: exit code %d, want %d and %q in:\n%s", line, got, code, want, output)
	}
	return strings.TrimSpace(output)
}

// signIn signs the subscriber in, and returns their pairwise identifier.
func (a *adminTest) signIn() string {
	started := a.post("/bc-authorize", url.Values{
		"scope": {"openid login_proof"}, "login_hint": {"tel:" + phone}, "nonce": {"n"},
	})
	a.run(0, "Shop", "phone approve --yes --card "+a.file("a.card"))
	return a.redeem(url.Values{
		"grant_type":  {"urn:openid:params:grant-type:ciba"},
		"auth_req_id": {started["auth_req_id"].(string)},
	}, "op-one").Subject
}

func TestAdminsAndSecrets(t *testing.T) {
	testtier.Slow(t)
	a := &adminTest{loginTest: &loginTest{personTest: newPersonTest(t, operatorstest.Start(t, 1))}}
	for name, value := range operators.Variables([]*operators.Operator{a.OpOne.Operator}) {
		t.Setenv(name, value)
	}
	t.Chdir(a.files)
	a.config = a.OpOne.Config.Path(installation.ConfigName)
	a.did = a.run(0, "did:", "person enrol --card a.card --phone "+phone)
	a.expect("decoding",
		json.Unmarshal([]byte(a.run(0, "", "app register --name Shop --origin https://shop.example --ciba --json")),
			&a.app), reason.Accepted)
	var eab struct{ Secret string }
	a.expect("decoding",
		json.Unmarshal([]byte(a.run(0, "", "authority credential add --allow www.op-one.example --json")), &eab),
		reason.Accepted)
	a.shown = []string{
		a.app.Secret, eab.Secret, string(testkit.Must(base64.RawURLEncoding.DecodeString(eab.Secret))),
		a.OpOne.Admin.File().Token,
	}
	a.run(0, "", "person credential issue --wallet wallet --claim phone_number "+phone)
	a.run(0, "", "person match join")
	a.signIn()

	for _, step := range []struct {
		name string
		test func(*adminTest)
	}{
		{"a copy of the database", testDatabaseCopy},
		{"OpenAPI", testOpenAPI},
		{"what the trail records", testTrailDetails},
		{"a leak", testLeak},
		{"an insider", testInsider},
		{"recovery", testAdminRecovery},
	} {
		t.Run(step.name, func(t *testing.T) { a.t = t; step.test(a) })
	}
}

// testDatabaseCopy searches the database's files for each secret, in the usual encodings.
func testDatabaseCopy(a *adminTest) {
	env, needles := a.OpOne.Env, a.shown
	for column, id := range map[string]string{
		"oidc_keys.jwks":              "generation",
		"oidc_subjects.secret":        "did",
		"secrets.secret":              "name",
		"credential_keys.private_key": "generation",
		"match_keys.seed":             "epoch",
		"match_membership.client_key": "id",
		"enroll_credentials.secret":   "id",
	} {
		table, name, _ := strings.Cut(column, ".")
		rows := testkit.Must(store.Collect(a.t.Context(), env.DB,
			func(r *[2]string) []any { return []any{&r[0], &r[1]} },
			fmt.Sprintf(`SELECT %s, %s FROM %s`, id, name, table)))
		if len(rows) == 0 {
			a.t.Errorf("the test has not filled %s", column)
		}
		for _, row := range rows {
			secret := testkit.Must(env.Secrets.Decrypt(column, row[0], []byte(row[1])))
			var set struct{ Keys []struct{ D string } }
			if json.Unmarshal(secret, &set) == nil {
				needles = append(needles, set.Keys[0].D, set.Keys[1].D)
			} else if len(secret) > 0 {
				needles = append(needles, string(secret))
			}
		}
	}
	secretKey := testkit.Must(os.ReadFile(env.Path(installation.SecretKeyFile)))
	needles = append(needles, strings.TrimSpace(string(secretKey)))
	dump := slices.Concat(testkit.Must(os.ReadFile(env.Path("state/service.db"))),
		testkit.Must(os.ReadFile(env.Path("state/service.db-wal"))))
	if !bytes.Contains(dump, []byte(phone)) {
		a.t.Fatal("the search does not find what is there")
	}
	for _, needle := range needles {
		raw := []byte(needle)
		for _, form := range []string{
			needle, hex.EncodeToString(raw), base64.RawStdEncoding.EncodeToString(raw),
			base64.RawURLEncoding.EncodeToString(raw),
		} {
			if bytes.Contains(dump, []byte(form)) {
				a.t.Errorf("the database has the secret %q", form)
			}
		}
	}

	wrong := *a.OpOne.Config
	wrong.SecretKey = a.OpTwo.Config.Path(installation.SecretKeyFile)
	_, err := operator.Start(a.t.Context(), &wrong, daemon.Options{})
	a.expect("starting with another key", err, reason.SecretKeyMissing)
	a.expect("checking another key", wrong.CheckFiles(time.Now), reason.SecretKeyMissing)
}

func testOpenAPI(a *adminTest) {
	t, ctx := a.t, a.t.Context()
	var raw json.RawMessage
	a.expect("fetching", a.OpOne.Admin.Call(ctx, http.MethodGet, admin.OpenAPIPath, nil, &raw), reason.Accepted)
	doc := testkit.Must(openapi3.NewLoader().LoadFromData(raw))
	a.expect("validating", doc.Validate(ctx), reason.Accepted)
	for _, route := range a.OpOne.Env.Admin.Routes() {
		method, path, _ := strings.Cut(route.Pattern, " ")
		op := doc.Paths.Value(path).GetOperation(method)
		if op.Summary == "" || !strings.Contains(op.OperationID, ".") ||
			!(admin.Admin{Roles: admin.Roles()}).Has(route.Role) {
			t.Errorf("%+v lacks a summary, an action or a role", route)
		}
		_, verb, _ := strings.Cut(route.Action, ".")
		if verb != "list" && verb != "status" && route.Action != "person.show" {
			continue
		}
		var in, out any
		if route.Action == "person.show" {
			in = map[string]string{"person": phone}
		}
		a.expect(route.Pattern, a.OpOne.Admin.Call(ctx, method, path, in, &out), reason.Accepted)
		schema := op.Responses.Status(200).Value.Content.Get("application/json").Schema.Value
		a.expect("the answer of "+route.Pattern, schema.VisitJSON(out), reason.Accepted)
		fields, _ := out.(map[string]any)
		for name := range fields {
			if schema.Properties[name] == nil {
				t.Errorf("the description of %s lacks the field %s", route.Pattern, name)
			}
		}
	}
}

// secondInstance starts another instance of op-one on the same host. It returns its configuration and the URL of its
// login.
func (a *adminTest) secondInstance() (*operator.Config, string) {
	cfg, free := *a.OpOne.Config, testkit.Must(freeport.Find(4))
	cfg.Database, cfg.Dir = cfg.Path(cfg.Database), cfg.Dir+"-2"
	a.expect("creating", os.Mkdir(cfg.Dir, 0o700), reason.Accepted)
	testkit.Check(a.t, os.MkdirAll(cfg.StatePath("."), 0o700))
	for _, file := range slices.Concat(testkit.Must(filepath.Glob(a.OpOne.Config.StatePath("*.key"))),
		testkit.Must(filepath.Glob(a.OpOne.Config.StatePath("*.pem")))) {
		testkit.Check(a.t, os.WriteFile(cfg.StatePath(filepath.Base(file)), testkit.Must(os.ReadFile(file)), 0o600))
	}
	cfg.HTTPS.Listen, cfg.HTTP.Listen, cfg.Admin.Listen = free[0], free[1], free[2]
	login := signin.Settings{
		Endpoint: component.Endpoint{Listen: free[3], URL: "http://" + free[3]},
		Issuer:   a.OpOne.Issuer(),
		PhoneApp: true,
	}
	cfg.Components = map[string]json.RawMessage{signin.Name: testkit.Must(json.Marshal(login))}
	a.expect("saving", (&installation.File{Config: cfg}).Write(cfg.Path(installation.ConfigName)), reason.Accepted)
	a.run(0, "copied a mirror of",
		"serve clone --config "+cfg.Path(installation.ConfigName)+" --service "+a.OpOne.AdminFile())
	s := testkit.Must(operator.Start(a.t.Context(), &cfg, daemon.Options{}))
	a.t.Cleanup(func() { s.Stop() })
	a.expect("starting", s.WaitReady(a.t.Context()), reason.Accepted)

	file := a.OpOne.Admin.File()
	file.URL = "https://" + cfg.Admin.Listen
	a.expect("writing", file.Write("second.json"), reason.Accepted)
	return &cfg, login.URL
}

// testLeak follows the guide's procedure for a leaked database and key file, with two instances.
func testLeak(a *adminTest) {
	t, ctx := a.t, a.t.Context()
	second, secondLogin := a.secondInstance()
	published := func() (keys []string) {
		var served [2]jose.JSONWebKeySet
		for i, base := range []string{a.OpOne.Issuer(), secondLogin} {
			a.expect("decoding", json.Unmarshal([]byte(bodyOf(http.Get(base+"/jwks"))), &served[i]), reason.Accepted)
		}
		for _, key := range slices.Concat(served[0].Keys, served[1].Keys,
			testkit.Must(endpoints.Get(ctx, a.Client, "op-one")).KeySet().Keys) {
			keys = append(keys, key.KeyID)
		}
		for contract, name := range map[string]string{credential.Contract: "op-one", match.Contract: "member/op-one"} {
			var record struct{ Key, Keys any }
			a.expect("decoding",
				json.Unmarshal(testkit.Must(json.Marshal(testkit.Must(a.Client.Contracts().Get(ctx, contract,
					name)).Value)), &record), reason.Accepted)
			keys = append(keys, fmt.Sprint(record.Key, record.Keys))
		}
		return keys
	}
	subject, leaked := a.signIn(), published()

	a.run(0, "Added the key", "serve secret add --config "+a.config)
	keyFile := testkit.Must(os.ReadFile(a.OpOne.Config.Path(installation.SecretKeyFile)))
	a.expect("copying", os.WriteFile(second.Path(installation.SecretKeyFile), keyFile, 0o600), reason.Accepted)
	a.run(0, "false 0", "serve secret rotate --service second.json")
	a.run(0, "Moved 1 key", "serve secret remove --config "+a.config)
	a.run(0, "acme, credentials, login, match, numbers", "serve secret rotate-signing-keys")

	current := published()
	if len(current) != 8 ||
		slices.ContainsFunc(current, func(key string) bool { return slices.Contains(leaked, key) }) {
		t.Errorf("the keys were %q, and are %q", leaked, current)
	}
	if a.signIn() != subject {
		t.Error("the pairwise identifier has changed")
	}
	a.run(0, "", "person credential issue --service second.json --wallet wallet2 --claim phone_number "+phone)
}

// testTrailDetails checks that the trail has the whole of a change, and no secret.
func testTrailDetails(a *adminTest) {
	const pasted = "pasted-secret"
	for _, command := range []string{
		"authority template show ", "authority template remove ", "authority inventory remove acme/",
		"authority foreign-ca show ", "authority credential show ",
	} {
		a.run(1, "", command+pasted)
	}
	a.run(1, "unknown-person", "person show did:quorate:"+pasted+":person:"+strings.Repeat("0", 32))

	var app struct {
		ID string `json:"client_id"`
	}
	testkit.Check(a.t, json.Unmarshal([]byte(a.run(0, "", "app register --name Wiki --exempt --json "+
		"--redirect https://localhost/cb --backchannel-logout https://localhost/out?k="+pasted)), &app))
	update := "app update " + app.ID + " --name Wiki --backchannel-logout https://localhost/out?j=" + pasted
	for i := range 6 {
		update += fmt.Sprintf(" --redirect https://localhost/%0900d", i)
	}
	a.run(0, "", update+" --redirect https://localhost/seventh")
	var rows []struct{ Result, Detail string }
	testkit.Check(a.t, json.Unmarshal([]byte(a.run(0, "", "serve audit list --json --action app.update")), &rows))
	var whole string
	for _, row := range rows {
		if whole += strings.Trim(row.Detail, "."); row.Result != "ok" {
			a.t.Errorf("a part has the result %s", row.Result)
		}
	}
	if !strings.HasPrefix(whole, "changed=backchannel_logout_uri,redirect_uris redirect_uris+=") ||
		!strings.HasSuffix(whole, `/seventh"] redirect_uris-=[] backchannel_logout_uri="https://localhost/out"`) {
		a.t.Errorf("the update is recorded as %s", whole)
	}
	if all := a.run(0, "", "serve audit list --all --json"); strings.Contains(all, pasted) {
		a.t.Errorf("the trail has the secret:\n%s", all)
	}
}

// testInsider lets an admin take over a subscriber's account, and finds each step in the audit trail.
func testInsider(a *adminTest) {
	t, env := a.t, a.OpOne.Env
	a.run(0, "mallory has the roles subscribers until", "serve admin add mallory --role subscribers --out mallory.json")
	a.run(2, "mallory.json exists", "serve admin add eve --role ca --out mallory.json")
	stolen := testkit.Must(admin.ReadFile("mallory.json"))
	const as = " --service mallory.json"
	a.run(0, "mallory has", "serve admin rotate"+as)
	a.run(0, "", "person show "+phone+as)
	a.run(0, "", "person add-key --card insider.card "+phone+as)
	a.run(0, "ok key="+testkit.Must(login.CardKey(a.card("insider.card"))).ID()[:4],
		"serve audit list --action person.add-key")
	a.run(0, "", "person passkey-link "+phone+as)
	a.run(1, "admin-role-missing", "app list"+as)
	a.run(0, "mallory subscribers", "serve admin list")
	a.run(2, "would empty the list", "serve admin update mallory --remove-role subscribers")
	a.run(0, "roles audit,subscribers", "serve admin update mallory --role audit")
	a.run(0, "roles apps,audit until", "serve admin update mallory --role apps --remove-role subscribers")
	a.run(0, "Shop", "app list"+as)
	a.run(0, "Removed mallory", "serve admin remove mallory")
	a.run(1, "admin-token-refused", "app list"+as)

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(stolen.CA))
	anonymous := &http.Client{
		Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots}},
	}
	if body := bodyOf(anonymous.Get(stolen.URL + admin.OpenAPIPath)); !strings.Contains(body, "admin-token-refused") {
		t.Errorf("a request without a token gets %.200s", body)
	}
	trail := testkit.Must(store.Collect(t.Context(), env.DB, store.Single[string],
		`SELECT action || ' ' || target || ' ' || result
		FROM audit_records WHERE actor = 'admin:mallory' ORDER BY sequence`))
	person := " person:" + a.did
	for _, want := range []string{
		"admin.rotate admin:mallory ok",
		"person.show" + person + " ok",
		"person.add-key" + person + " started",
		"person.add-key" + person + " ok",
		"person.passkey-link" + person + " ok",
		"app.list  admin-role-missing",
	} {
		if !slices.Contains(trail, want) {
			t.Errorf("%q is missing in %q", want, trail)
		}
	}
	if trail[len(trail)-1] != "app.list  ok" || strings.Contains(strings.Join(trail, ""), phone[1:]) {
		t.Errorf("the trail has a request with a bad token, or a phone number: %q", trail)
	}
}

func testAdminRecovery(a *adminTest) {
	a.run(1, "last-admin", "serve admin remove admin")
	a.run(0, "admin has all roles", "serve admin recover admin --out new.json --config "+a.config)
	a.run(1, "admin-token-refused", "serve admin show")
	a.run(0, "admin has the roles admins,apps,audit,ca,subscribers", "serve admin show --service new.json")
	recorded := testkit.Must(store.Collect(a.t.Context(), a.OpOne.Env.DB, store.Single[string],
		`SELECT target FROM audit_records
		WHERE actor LIKE 'local:%' AND action = 'admin.recover' AND result = 'ok'`))
	if mode := testkit.Must(os.Stat("new.json")).Mode(); len(recorded) != 1 || mode != 0o600 {
		a.t.Errorf("the trail has %q, and the admin file has the mode %s", recorded, mode)
	}
}
