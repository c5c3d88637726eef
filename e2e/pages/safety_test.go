//go:build e2e

package pages

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"github.com/quorate-pki/quorate/internal/testkit"
)

// TestOtherOrigins attacks an open session from the admin's own browser. programs/ui tests a process that forges
// headers.
func TestOtherOrigins(t *testing.T) {
	w, _ := alone(t, "")
	testkit.Check(t, os.WriteFile(w.path("browser"), []byte("#!/bin/sh\necho \"$1\" > f; mv f opened\n"), 0o700))
	link := strings.TrimSpace(w.start("BROWSER=./browser quorate ui").await(linkPattern))
	testkit.Eventually(t, "the browser's start", func() bool { return w.command("test -e opened").Run() == nil })
	if mode := w.run(`stat -c %%a "$(cat opened)"`); mode != "600" {
		t.Errorf("the file with the token has the mode %s", mode)
	}
	b := newBrowser(t, chromedp.Flag("disable-site-isolation-trials", true)) // This lets the test see every frame.
	b.origin, _, _ = strings.Cut(link, "/start")
	_, _ = chromedp.Run(b.ctx, chromedp.Navigate("file://"+w.run("cat opened"))) // It moves on at once.
	b.until(`location.pathname == "/" && $("header")`)
	if kept := b.eval(`document.cookie + Object.keys(localStorage) + location.hash`); kept != "" {
		t.Errorf("the page keeps %q where others can reach it", kept)
	}

	evil := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Cookie")+r.Header.Get("Authorization")+r.Referer() != "" && r.URL.Path == "/" {
			t.Errorf("the other server has received %v", r.Header)
		}
		fmt.Fprint(w, "<!doctype html><h1>A prize</h1>")
	}))
	defer evil.Close()
	for _, origin := range []string{evil.URL, strings.Replace(evil.URL, "127.0.0.1", "insecure.test", 1)} {
		b.navigate(origin) // It has the very tab whose storage holds the secret.
		if got := b.eval(`Promise.all([{}, { headers: { Authorization: "Bearer x" } }, { method: "POST" }]
			.map(options => fetch(%q, options).then(r => r.text(), () => "")))
			.then(texts => texts.join("") + Object.keys(sessionStorage))`, b.origin); got != "" {
			t.Errorf("%s has read %q", origin, got)
		}
		if got := b.eval(`new Promise(onload => document.body.append(
			Object.assign(document.createElement("iframe"), { src: %q, onload }))).then(() => frames.length)`,
			b.origin); got != "1" {
			t.Fatalf("%s frames", got)
		}
		if !b.framingWasRefused() {
			t.Errorf("%s has framed the pages", origin)
		}
		b.navigate(b.origin + "/?lang=zh-Hans")
		b.shows("body", `^Another site has opened this page\s+Go to the overview$`)
		b.follow("main a")
		b.shows(".kind", "Overview")
	}

	_, _ = chromedp.Run(b.ctx, chromedp.Navigate(strings.Replace(b.origin, "127.0.0.1", "insecure.test", 1)))
	b.until(`location.hostname == "insecure.test" && document.body.innerText.includes("not-authorised")`)

	thief := newBrowser(t)
	thief.navigate(link)
	thief.shows("h1", "This link was already used")
	thief.navigate(b.origin + "/")
	thief.shows("h1", "This session has ended")
}

// framingWasRefused reports whether the page's only frame shows the browser's error page.
func (b *browser) framingWasRefused() bool {
	b.t.Helper()
	tree, err := chromedp.Call(b.ctx, page.GetFrameTree, cdp.Empty{})
	testkit.Check(b.t, err)
	frames := tree.FrameTree.ChildFrames
	return len(frames) == 1 && strings.HasPrefix(frames[0].Frame.URL, "chrome-error:")
}
