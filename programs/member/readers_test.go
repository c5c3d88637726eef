package member_test

import (
	"encoding/base64"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/reason"
)

// A privateNode is the node of a private channel, with a clock that can jump.
type privateNode struct {
	*devnettest.Net
	t     *testing.T
	main  *devnettest.Net
	ahead atomic.Int64
}

func startPrivate(t *testing.T) *privateNode {
	t.Parallel()
	p := &privateNode{t: t, main: devnettest.Start(t, 1)}
	p.Net = p.main.StartPrivate(t, p.now)
	return p
}

func (p *privateNode) now() time.Time { return time.Now().Add(time.Duration(p.ahead.Load())) }

func (p *privateNode) token(org, key string) string {
	return testkit.Must(ledger.NewReaderToken(p.Signer(p.t, org, key), "b2b", testkit.Must(url.Parse(p.Nodes[0])),
		p.now()))
}

// link returns the path of a new link that signs a browser in.
func (p *privateNode) link(token string) string {
	resp := p.send("POST", member.SignInPath, "Authorization", "Bearer "+token)
	return member.SignInPath + "?code=" + string(testkit.Must(io.ReadAll(resp.Body)))
}

// send sends a request with headers, given as names and values. It follows no redirect.
func (p *privateNode) send(method, path string, headers ...string) *http.Response {
	r := testkit.Must(http.NewRequestWithContext(p.t.Context(), method, p.Nodes[0]+path, nil))
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	r.Host = r.Header.Get("Host")
	resp := testkit.Must(http.DefaultTransport.RoundTrip(r))
	p.t.Cleanup(func() { resp.Body.Close() })
	return resp
}

func (p *privateNode) expect(what string, want reason.Code, path string, headers ...string) {
	p.t.Helper()
	resp, got := p.send("GET", path, headers...), reason.Accepted
	if resp.StatusCode != http.StatusOK {
		got = reason.Internal
		if code, ok := reason.CodeOf(problem.Read(resp)); ok {
			got = code
		}
	}
	if got != want {
		p.t.Errorf("%s: got %s (%s), want %s", what, got, resp.Status, want)
	}
}

const checkpoint = "/v1/b2b/checkpoint"

// TestEveryRouteNeedsAReader walks the node's routing table and its OpenAPI description.
func TestEveryRouteNeedsAReader(t *testing.T) {
	p := startPrivate(t)
	bearer := "Bearer " + p.token("op-two", "service.key")
	readable := []string{
		"/", checkpoint, "/log/b2b/0/checkpoint", "/console/b2b/", "/console/b2b/policy",
		"/console/b2b/assets/receipt.js", "/ocsp/responder.pem",
	}
	for _, path := range readable {
		resp := p.send("GET", path, "Authorization", bearer)
		if resp.StatusCode != http.StatusOK || resp.Header.Get("Cache-Control") != "no-store" {
			t.Errorf("%s gives a reader %s with Cache-Control %q", path, resp.Status, resp.Header.Get("Cache-Control"))
		}
	}

	var api struct{ Paths map[string]any }
	testkit.Must(0, json.Unmarshal(testkit.Must(os.ReadFile("../../ledger/api/openapi.json")), &api))
	paths := append(readable, "/metrics", "/log/b2b/0/tile/entries/000.p/1", "/readyz/../v1/b2b/", "/healthz/x",
		"//v1/b2b/", member.SignInPath)
	for path := range api.Paths {
		paths = append(paths,
			regexp.MustCompile(`\{\w+\}`).ReplaceAllString(strings.ReplaceAll(path, "{channel}", "b2b"), "1"))
	}
	prefixes := p.Members[0].RoutePrefixes()
	for _, prefix := range prefixes {
		paths = append(paths, prefix, prefix+"/", prefix+"/1")
	}
	if len(prefixes) < 5 || len(api.Paths) < 25 {
		t.Fatalf("found only %d routes and %d paths", len(prefixes), len(api.Paths))
	}
	for _, path := range append(paths, "/readyz", "/readyz/b2b") {
		for _, method := range []string{"GET", "HEAD", "POST", "PUT", "OPTIONS"} {
			resp := p.send(method, path)
			body := string(testkit.Must(io.ReadAll(resp.Body)))
			probe := strings.HasPrefix(path, "/readyz") || strings.HasPrefix(path, "/healthz")
			if !probe && resp.StatusCode != http.StatusUnauthorized || strings.Contains(body, "b2b") ||
				strings.Contains(body, "op-one") {
				t.Errorf("%s %s gives a stranger %s: %s", method, path, resp.Status, body)
			}
		}
	}
	report := testkit.Must(io.ReadAll(p.send("GET", "/readyz", "Authorization", bearer).Body))
	if !strings.Contains(string(report), "op-one") {
		t.Errorf("a reader gets the report %q", report)
	}
}

func TestReaderTokens(t *testing.T) {
	p := startPrivate(t)
	key, node := p.Signer(t, "op-two", "service.key"), testkit.Must(url.Parse(p.Nodes[0]))
	elsewhere := testkit.Must(url.Parse(p.main.Nodes[0]))
	forged := testkit.Must(ledger.ParseReaderToken(p.token("op-two", "line.key")))
	forged.Key = key.KeyID()
	for name, c := range map[string]struct {
		token string
		want  reason.Code
	}{
		"a service key":           {p.token("op-two", "service.key"), reason.Accepted},
		"an admin key":            {p.token("op-two", "admin-1.key"), reason.Accepted},
		"a governance key":        {p.token("op-one", "governance.key"), reason.Accepted},
		"a key without the right": {p.token("op-two", "line.key"), reason.NotAReader},
		"the main channel's CA": {testkit.Must(ledger.NewReaderToken(p.main.Signer(t, "ca-a", "governance.key"),
			"b2b", node, p.now())), reason.NotAReader},
		"another key's signature": {base64.RawURLEncoding.EncodeToString(ledger.Encode(forged)), reason.NotAReader},
		"for another channel": {testkit.Must(ledger.NewReaderToken(key, "b2c", node, p.now())),
			reason.UnknownChannel},
		"replayed by another node": {testkit.Must(ledger.NewReaderToken(key, "b2b", elsewhere, p.now())),
			reason.ReaderCredential},
		"expired": {testkit.Must(ledger.NewReaderToken(key, "b2b", node, p.now().Add(-6*time.Minute))),
			reason.ReaderCredential},
		"valid for an hour": {testkit.Must(ledger.NewReaderToken(key, "b2b", node, p.now().Add(time.Hour))),
			reason.ReaderCredential},
	} {
		p.expect(name, c.want, checkpoint, "Authorization", "Bearer "+c.token, "Host", elsewhere.Host)
	}

	token := p.token("op-two", "service.key")
	link, unused := p.link(token), p.link(token)
	cookie := p.send("GET", link).Cookies()[0]
	session := cookie.Name + "=" + cookie.Value
	p.expect("a used link", reason.ReaderCredential, link)
	restarted := httptest.NewRecorder()
	p.Members[0].GateAfterRestart().ServeHTTP(restarted, httptest.NewRequest("GET", link, nil))
	if restarted.Code != http.StatusUnauthorized {
		t.Errorf("a used link after a restart: status %d", restarted.Code)
	}
	p.expect("a token as a code", reason.ReaderCredential, member.SignInPath+"?code="+token)
	_, code, _ := strings.Cut(unused, "=")
	p.expect("a code as a token", reason.ReaderCredential, checkpoint, "Authorization", "Bearer "+code)
	p.expect("a token as a cookie", reason.ReaderCredential, checkpoint, "Cookie", cookie.Name+"="+token)
	for _, method := range []string{"GET", "POST"} {
		if resp := p.send(method, member.SignInPath, "Cookie", session); resp.StatusCode != http.StatusUnauthorized {
			t.Errorf("a session that extends itself by %s: %s", method, resp.Status)
		}
	}
	p.ahead.Add(int64(30 * time.Minute))
	p.expect("an old link", reason.ReaderCredential, unused)
	p.expect("a session", reason.Accepted, checkpoint, "Cookie", session)
	testkit.Must(p.Client.Head(t.Context())) // The client renews its token.
	p.ahead.Add(int64(31 * time.Minute))
	p.expect("an old session", reason.ReaderCredential, checkpoint, "Cookie", session)
}

func TestRemovedReaderLosesItsStream(t *testing.T) {
	p := startPrivate(t)
	token := p.token("op-two", "service.key")
	cookie := p.send("GET", p.link(token)).Cookies()[0]
	stream := p.send("GET", "/v1/b2b/events", "Authorization", "Bearer "+token, "Accept", "text/event-stream")
	if stream.StatusCode != http.StatusOK {
		t.Fatal(stream.Status)
	}
	id := p.Signer(t, "op-two", "service.key").KeyID()
	revoke := ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeLineKey, Target: id[:], Reason: ledger.Superseded,
	})
	v := testkit.Must(p.Client.Operate(t.Context(), [][]byte{revoke}, ledger.EachAlone, p.now(),
		p.Signer(t, "op-two", "admin-1.key"))).Verdicts[0]
	if !v.Code.OK() {
		t.Fatal(v.Code)
	}
	p.expect("the token", reason.NotAReader, checkpoint, "Authorization", "Bearer "+token)
	p.expect("the session", reason.NotAReader, checkpoint, "Cookie", cookie.Name+"="+cookie.Value)
	defer time.AfterFunc(time.Minute, func() { stream.Body.Close() }).Stop()
	if _, err := io.Copy(io.Discard, stream.Body); err != nil {
		t.Errorf("the node did not end the stream: %v", err)
	}
}

func TestFormerMemberDoesNotRead(t *testing.T) {
	p := startPrivate(t)
	records, admin := record.GetterOf(t.Context(), p.Client), p.Signer(t, "op-one", "admin-1.key").KeyID()
	if testkit.Must(member.ReadReader(records, admin, 0)) == nil {
		t.Error("a member's admin does not read")
	}
	removed := func(kind record.Kind, key []byte) ([]byte, error) {
		if kind != record.KindChannel {
			return records(kind, key)
		}
		var channel record.Channel
		testkit.Must(records.Into(kind, key, &channel))
		set := testkit.Must(ledger.ParseMemberSet(channel.MemberSet))
		set.Members[0].Name = "op-three"
		channel.MemberSet = ledger.Encode(set)
		return ledger.Encode(channel), nil
	}
	if testkit.Must(member.ReadReader(removed, admin, 0)) != nil {
		t.Error("a former member's admin reads")
	}
}

func FuzzParseReaderToken(f *testing.F) {
	f.Add(base64.RawURLEncoding.EncodeToString(ledger.Encode(ledger.ReaderToken{Channel: "b2b", Signature: []byte{1}})))
	f.Fuzz(func(t *testing.T, text string) {
		if token, err := ledger.ParseReaderToken(text); err == nil {
			token.Message()
		}
	})
}
