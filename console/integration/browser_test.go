//go:build e2e

package integration

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/pem"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/quorate-pki/quorate/identity/did"
	"github.com/quorate-pki/quorate/internal/browsertest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// A chromium is one browser tab.
type chromium struct {
	t   *testing.T
	ctx context.Context
}

func startChromium(t *testing.T) *chromium { return &chromium{t, browsertest.Start(t)} }

func run[T any](c *chromium, action chromedp.Action[T]) T {
	c.t.Helper()
	return browsertest.Run(c.t, c.ctx, action)
}

// eval returns the value of a script, in which $ is document.querySelector.
func (c *chromium) eval(format string, args ...any) string {
	c.t.Helper()
	return run(c,
		chromedp.Evaluate[string](`String(($ => `+fmt.Sprintf(format, args...)+`)(s => document.querySelector(s)))`))
}

// await waits until the page has loaded, shows a text and has finished any verification. It outlasts navigations.
func (c *chromium) await(text string) {
	c.t.Helper()
	testkit.Eventually(c.t, fmt.Sprintf("%q in the browser", text), func() bool {
		got, _ := chromedp.Run(c.ctx, chromedp.Evaluate[bool](fmt.Sprintf(`document.readyState == "complete" &&
			document.body.innerText.includes(%q) && !document.querySelector("[data-state=script], [data-state=working]")`, text)))
		return got
	})
}

func (c *chromium) open(address string) {
	c.t.Helper()
	run(c, chromedp.Navigate(address))
	c.await("Quorate")
}

// verdict returns the visible text of the verification's panel.
func (c *chromium) verdict() string {
	c.t.Helper()
	c.await("")
	return strings.Join(strings.Fields(c.eval(`$("#receipt").innerText`)), " ")
}

func TestBrowser(t *testing.T) {
	t.Parallel()
	c := startChromium(t)
	w := newWorld(t, 4)
	s := w.populate()
	c.verifiesReceipts(w, s)
	c.submitsForms(w)
	c.withholdsPrivateKeys(w)
	c.resolvesFromAnotherOrigin(w)
	c.showsEveryPage(w, s)
}

// forger is a proxy for a node that changes the receipts that pass through it.
func forger(w *world, forge *atomic.Pointer[func(*tlog.Proof)]) string {
	proxy := testkit.Proxy(testkit.Must(url.Parse(w.node)))
	proxy.ModifyResponse = func(resp *http.Response) error {
		if strings.Contains(resp.Request.URL.Path, "/receipts/") {
			proof := testkit.Must(tlog.ParseProof(testkit.Must(io.ReadAll(resp.Body))))
			resp.Body.Close()
			(*forge.Load())(proof)
			resp.Header = http.Header{"Cache-Control": {"no-store"}}
			resp.Body = io.NopCloser(bytes.NewReader(proof.Format()))
		}
		return nil
	}
	server := httptest.NewServer(proxy)
	w.t.Cleanup(server.Close)
	return server.URL
}

func (c *chromium) verifiesReceipts(w *world, s story) {
	expect := func(what string, texts ...string) {
		c.t.Helper()
		for _, text := range texts {
			got := c.verdict()
			if !strings.Contains(got, text) ||
				strings.Contains(got, "Publication verified") != (texts[0] == "Publication verified") {
				c.t.Errorf("%s: want %q in: %s", what, text, got)
			}
		}
	}
	policy := string(testkit.Must(os.ReadFile(w.Policy)))
	fingerprint := fmt.Sprintf("%x", testkit.Must(tlog.ParsePolicy([]byte(policy))).Fingerprint())
	device := "/console/main" + w.devicePath("ACME-0001")
	c.open(fmt.Sprint(w.base, "/entries/", testkit.Must(w.Client.Find(c.t.Context(), s.operatorCertificate)).LogIndex))
	expect("an operator certificate", "Publication verified")
	c.open(w.node + device)
	expect("the node's policy", "Publication verified", "From this node", fingerprint)

	paste := func(policy string) { c.eval(`($("#policy-text").value = %q, $("#use-policy").click())`, policy) }
	paste(policy)
	c.open(w.node + device)
	expect("a remembered policy", "Publication verified", "Your own file", fingerprint)
	set, _, err := w.Client.Members().Latest(c.t.Context())
	other := testkit.Must(set, err).Policy(0)
	for i := range other.Witnesses {
		other.Witnesses[i].Key.Public = ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(i)},
			32)).Public().(ed25519.PublicKey)
	}
	paste(string(other.Format()))
	expect("another consortium's policy", "quorum-not-reached", "Your own file")
	paste("nonsense")
	expect("no policy", "bad-policy")
	c.eval(`(files => (files.items.add(new File([%q], "policy")), $("#policy-file").files = files.files,
		$("#policy-file").dispatchEvent(new Event("change"))))(new DataTransfer())`, policy)
	c.await("Publication verified")
	c.eval(`$("#forget").click()`)
	expect("a forgotten policy", "Publication verified", "From this node")

	c.open(strings.Replace(w.node, "127.0.0.1", "insecure.test", 1) + device)
	expect("plain HTTP", "This browser cannot verify the receipt")

	var forge atomic.Pointer[func(*tlog.Proof)]
	forged := forger(w, &forge)
	resign := func(change func(*tlog.Checkpoint, []tlog.Signature) []tlog.Signature) func(*tlog.Proof) {
		return func(p *tlog.Proof) {
			checkpoint, signatures, err := tlog.ParseNote(p.Note)
			signatures = change(&checkpoint, testkit.Must(signatures, err))
			p.Note = tlog.FormatNote(checkpoint, signatures)
		}
	}
	for _, f := range []struct {
		name, want string
		forge      func(*tlog.Proof)
	}{
		{"an unchanged receipt", "Publication verified", func(*tlog.Proof) {}},
		{"a changed path", "not-included", func(p *tlog.Proof) { p.Path[0][0]++ }},
		{"another device's receipt", "not-included", func(p *tlog.Proof) {
			*p = *testkit.Must(tlog.ParseProof(w.devices["ACME-0002"].Receipt))
		}},
		{"a changed root", "no-log-signature", resign(func(c *tlog.Checkpoint, s []tlog.Signature) []tlog.Signature {
			c.Root[0]++
			return s
		})},
		{"repeated cosignatures", "quorum-not-reached",
			resign(func(c *tlog.Checkpoint, s []tlog.Signature) []tlog.Signature {
				byLog := func(s tlog.Signature) bool { return s.Name == c.Origin }
				log := s[slices.IndexFunc(s, byLog)]
				s = slices.DeleteFunc(s, byLog)
				return []tlog.Signature{log, s[0], s[1], s[0], s[1]}
			})},
	} {
		forge.Store(&f.forge)
		c.open(forged + device)
		expect(f.name, f.want)
	}
}

func (c *chromium) submitsForms(w *world) {
	submit := func(selector, value string) {
		c.eval(`setTimeout(input => (input.value = %q, input.form.requestSubmit()), 0, $(%q))`, value, selector)
	}
	c.open(w.node)
	submit("#search input", string(pem.EncodeToMemory(&pem.Block{
		Type: "CERTIFICATE", Bytes: w.devices["ACME-0007"].DER,
	})))
	c.await("acme-0007.acme-cells.example")
	c.open(w.base + "/devices")
	submit("[name=status]", "revoked")
	c.await("Matching devices: 6.")
	c.open(w.base + "/contracts/notes")
	c.eval(`$("[name='arg.times']").value = 2`)
	submit("[name='arg.key']", "greeting")
	c.await("This node ran the query") // The contract's own page has the note too, among its recent calls.
	c.await("<script>alert(2)</script>")
	ran := c.eval(`(document.body.append(Object.assign(document.createElement("script"), {text: ` +
		`"window.ran = true"})), window.ran)`)
	if ran != "undefined" {
		c.t.Error("the content security policy allows inline scripts")
	}
}

// withholdsPrivateKeys checks that the browser does not submit a search with a private key, but submits the next one.
func (c *chromium) withholdsPrivateKeys(w *world) {
	c.open(w.node)
	submits := func(text string) bool {
		return c.eval(`{
			const form = $("#search");
			let submitted = false;
			form.onsubmit = event => {
				event.preventDefault();
				submitted = true;
			};
			form.q.value = %q;
			form.q.dispatchEvent(new Event("input"));
			form.requestSubmit();
			return submitted;
		}`, text) == "true"
	}
	certificate := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: w.devices["ACME-0007"].DER}))
	for _, label := range []string{"PRIVATE KEY", "EC PRIVATE KEY", "ENCRYPTED PRIVATE KEY"} {
		key := string(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: []byte("secret")}))
		if submits(key) || submits(certificate+key) {
			c.t.Errorf("the browser submits a search with a block of type %s", label)
		}
	}
	if !submits(certificate) {
		c.t.Error("the browser does not submit a certificate after a private key")
	}
}

// resolvesFromAnotherOrigin fetches a DID document with an Accept header that makes the browser send a CORS preflight.
func (c *chromium) resolvesFromAnotherOrigin(w *world) {
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "a site that uses Quorate")
	}))
	defer site.Close()
	c.open(site.URL)
	const id = "did:quorate:quorate.example:org:op-one"
	got := run(c,
		chromedp.Evaluate[string](
			fmt.Sprintf(`fetch(%q, {headers: {Accept: 'application/ld+json;profile="https://w3id.org/did-resolution"'}})
		.then(r => r.json()).then(result => result.didDocument.id, String)`, w.node+did.Prefix+"/"+id),
			chromedp.EvalAwaitPromise))
	if got != id {
		c.t.Errorf("a page of another origin resolves %s to %q", id, got)
	}
}

// samplePages returns the paths of every kind of page, by name. Each ends so that a parameter can be appended.
func samplePages(w *world, s story) map[string]string {
	operatorCertificate := testkit.Must(w.Client.Find(w.t.Context(), s.operatorCertificate)).LogIndex
	return map[string]string{
		"overview":      "/?",
		"log":           "/entries?",
		"devices":       "/devices?",
		"batches":       "/batches?",
		"device":        w.devicePath("ACME-0001") + "?",
		"revoked":       w.devicePath("ACME-0060") + "?",
		"suspended":     w.devicePath("ACME-0054") + "?",
		"search":        "/search?q=acme-005&",
		"hostile":       "/search?q=" + url.QueryEscape(hostile) + "&",
		"organisations": "/organisations?",
		"organisation":  "/organisations/bolt-sensors?",
		"namespaces":    "/namespaces?",
		"cas":           "/cas?",
		"proposals":     "/proposals?",
		"renamed":       fmt.Sprint("/proposals/", s.renamed, "?"),
		"upgrade":       fmt.Sprint("/proposals/", s.upgrade, "?"),
		"contracts":     "/contracts?",
		"contract":      "/contracts/notes?",
		"query":         "/contracts/notes/queries/read?arg.key=greeting&arg.times=1&",
		"call":          fmt.Sprint("/entries/", s.call, "?"),
		"certificate":   fmt.Sprint("/entries/", operatorCertificate, "?"),
		"entry":         fmt.Sprint("/entries/", s.renamed+2, "?"),
		"missing":       "/nothing?",
	}
}

// TestAccessibility runs axe-core on every page, on a laptop and on a phone, in both colour schemes. Run it with
// -artifacts to keep the screenshots.
func TestAccessibility(t *testing.T) {
	testtier.Soak(t)
	c, w := startChromium(t), newWorld(t, 4)
	pages := samplePages(w, w.populate())
	for _, route := range regexp.MustCompile(`"(/[^"]*)": +\(\*request\)`).FindAllSubmatch(
		testkit.Must(os.ReadFile("../console.go")), -1) {
		pattern := regexp.MustCompile(`\{\w+\}`).ReplaceAllString(strings.TrimSuffix(string(route[1]), "{$}"), "[^/]+")
		if !slices.ContainsFunc(slices.Collect(maps.Values(pages)), regexp.MustCompile("^"+pattern+`\?`).MatchString) {
			t.Errorf("samplePages lacks %s", route[1])
		}
	}
	for language, width := range map[string]int64{"en": 1280, "zh": 360} {
		run(c, chromedp.EmulateViewport(width, 800))
		for name, path := range pages {
			c.open(w.base + path + "lang=" + language)
			for _, scheme := range []string{"light", "dark"} {
				browsertest.PreferScheme(t, c.ctx, scheme)
				c.screenshot(language + "-" + scheme + "-" + name)
				c.eval(`$("details")?.toggleAttribute("open")`)
				if findings := browsertest.Audit(t, c.ctx); findings != "" {
					t.Errorf("%s, %s, %s: %s", name, language, scheme, findings)
				}
				c.eval(`$("details")?.toggleAttribute("open")`)
			}
		}
	}
	c.eval(`$("main").innerHTML = "<button></button>"`)
	if findings := browsertest.Audit(t, c.ctx); !strings.Contains(findings, "button-name") {
		t.Errorf("a button without a name gives the findings %q", findings)
	}
}

// screenshot saves the page if the test runs with -artifacts.
func (c *chromium) screenshot(name string) {
	if flag.Lookup("test.artifacts").Value.String() == "true" {
		testkit.Must(0,
			os.WriteFile(filepath.Join(c.t.ArtifactDir(), name+".png"), run(c, chromedp.FullScreenshot(100)), 0o644))
	}
}

// showsEveryPage opens each page on a laptop in English, and on a dark phone in Chinese.
func (c *chromium) showsEveryPage(w *world, s story) {
	pages := samplePages(w, s)
	for _, screen := range []struct {
		name, language, scheme string
		width                  int64
	}{{"laptop", "en", "light", 1280}, {"phone", "zh", "dark", 360}} {
		run(c, chromedp.EmulateViewport(screen.width, 800))
		browsertest.PreferScheme(c.t, c.ctx, screen.scheme)
		for name, path := range pages {
			c.open(w.base + path + "lang=" + screen.language)
			if faults := c.eval(`[
				document.documentElement.scrollWidth > %d && "it is too wide",
				getComputedStyle(document.body).margin != "0px" && "it has no style",
				(document.scripts.length != 1 || document.images.length != 1 || $("[style]")) && "it has injected markup",
				document.body.innerText.includes("%%!") && "a format is wrong",
				...[...document.querySelectorAll(":lang(zh) :is(h2, th, dt, button, summary, .badge, .kind, .areas a, .actions a, .timeline p, footer)")]
					.map(e => e.textContent).filter(text => !/\p{Script=Han}|^(DID|SHA-256|key|text)$|UTC/u.test(text)).map(text => text + " is not translated"),
			].filter(Boolean)`, screen.width); faults != "" {
				c.t.Errorf("%s on a %s: %s", name, screen.name, faults)
			}
		}
	}
}
