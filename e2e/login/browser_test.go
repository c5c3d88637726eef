//go:build e2e

package login

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/internal/browsertest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/devnet/subscriber"
	"github.com/quorate-pki/quorate/programs/operator/signin"
)

// A tab is a Chromium with an empty profile.
type tab struct {
	t   *testing.T
	ctx context.Context
}

func openTab(t *testing.T, address string) *tab {
	ctx := browsertest.Start(t)
	browsertest.Run(t, ctx, chromedp.Navigate(address))
	return &tab{t, ctx}
}

// on waits until a loaded page has an element with a text, and returns the value of an expression in which e is that
// element. It outlasts navigations.
func (b *tab) on(selector, text, expression string) (value string) {
	b.t.Helper()
	script := fmt.Sprintf(`document.readyState != "complete" ? [] :
		[...document.querySelectorAll(%q)].filter(e => e.textContent.includes(%q)).slice(0, 1).map(e => String(%s))`,
		selector, text, expression)
	await(b.t, b.ctx, func() error {
		if found, _ := chromedp.Run(b.ctx, chromedp.Evaluate[[]string](script)); len(found) > 0 {
			value = found[0]
			return nil
		}
		page, _ := chromedp.Run(b.ctx, chromedp.Evaluate[string](`location.href + "\n" + document.body.innerText`))
		return fmt.Errorf("there is no %s with %q in %s", selector, text, page)
	})
	return value
}

func (b *tab) click(selector string) {
	b.t.Helper()
	b.on(selector, "", "setTimeout(() => e.click())")
}

// signIn goes through the operator's pages and releases all claims.
func (b *tab) signIn(who *subscriber.Subscriber) {
	b.t.Helper()
	b.on("#phone", "", fmt.Sprintf("e.value = %q", who.Number))
	b.click("#by-phone")
	b.click("#consent")
	testkit.Check(b.t, who.Approve(b.ctx, phone.Choice{Code: b.on("#code", "", "e.innerText")}))
}

func (w *world) testBrowserApp(t *testing.T) {
	library, err := os.ReadFile("testdata/peer/node_modules/oidc-client-ts/dist/browser/oidc-client-ts.min.js")
	if err != nil {
		testtier.Missing(t, "npm's oidc-client-ts")
	}
	mux := http.NewServeMux()
	server := httptest.NewServer(mux)
	defer server.Close()
	var a oidc.Client
	home := []string{server.URL + "/"}
	testkit.Check(t, w.OpOne.Admin.Call(t.Context(), http.MethodPost, signin.AppsPath,
		oidc.Registration{Name: "Demo shop", Kind: apps.Browser, RedirectURIs: home, PostLogoutRedirectURIs: home}, &a))
	registration, err := json.Marshal(a)
	testkit.Check(t, err)
	for path, content := range map[string]string{
		"/{$}":      "<!doctype html>" + example(t, "index.html"),
		"/app.json": string(registration),
		"/node_modules/oidc-client-ts/dist/browser/oidc-client-ts.min.js": string(library),
	} {
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, content) })
	}

	b := openTab(t, server.URL)
	b.on("#who", "nobody", "setTimeout(() => document.querySelector('#in').click())")
	b.signIn(w.alice)
	expectAttributes(t, b.on("#who", "Alice", "e.textContent"), attributes{Name: "Alice Li"})

	t.Log("the library renews its tokens twice, so it uses a rotated refresh token")
	b.on("#who", "", `(async () => {
		const first = await manager.signinSilent(), second = await manager.signinSilent();
		e.textContent = "rotated: " + (first.refresh_token != second.refresh_token);
	})().catch(error => e.textContent = error)`)
	b.on("#who", "rotated: true", "1")
	b.click("#out")
	b.on("#who", "nobody", "1")
}

func (w *world) testNativeApp(t *testing.T) {
	a := new(app)
	testkit.Check(t, w.OpOne.Admin.Call(t.Context(), http.MethodPost, signin.AppsPath, oidc.Registration{
		Name:         "Demo shop",
		Kind:         apps.Native,
		Origin:       "https://shop.example",
		RedirectURIs: []string{"example.shop:/cb", "http://127.0.0.1/cb"},
	}, &a.Client))
	cmd := node(t, a, "--input-type=module", "--eval", example(t, "native.mjs"))
	stdout, write, err := os.Pipe()
	testkit.Check(t, err)
	defer stdout.Close()
	cmd.Stdout = write
	start(t, cmd)
	testkit.Check(t, write.Close())
	output := bufio.NewReader(stdout)
	address, err := output.ReadString('\n')
	testkit.Check(t, err)
	signIn(t, w.alice, subscriber.Visit{URL: strings.TrimSpace(address), Claims: []string{"name"}})
	claims, err := io.ReadAll(output)
	testkit.Check(t, err)
	expectAttributes(t, string(claims), attributes{Name: "Alice Li"})
}
