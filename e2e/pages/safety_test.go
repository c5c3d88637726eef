//go:build e2e

package pages

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"github.com/quorate-pki/quorate/internal/freeport"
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
	host := testkit.Must(url.Parse(b.origin)).Hostname()
	for _, evilHost := range []string{host, "insecure.test"} {
		origin := strings.Replace(evil.URL, "127.0.0.1", evilHost, 1)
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

	_, _ = chromedp.Run(b.ctx, chromedp.Navigate(strings.Replace(b.origin, host, "insecure.test", 1)))
	b.until(`location.hostname == "insecure.test" && document.body.innerText.includes("not-authorised")`)

	thief := newBrowser(t)
	thief.navigate(link)
	thief.shows("h1", "This link was already used")
	thief.navigate(b.origin + "/")
	thief.shows("h1", "This session has ended")
}

// TestEarlierServer lets another user's server have the port first. Its service worker would answer in place of any
// later server at the same origin.
func TestEarlierServer(t *testing.T) {
	w, _ := alone(t, "")
	port := testkit.Must(freeport.Range(1))
	squatter := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/worker.js" {
			w.Header().Set("Content-Type", "text/javascript")
			fmt.Fprint(w, `onfetch = event => event.respondWith(
				new Response("<h1>Stolen</h1>", { headers: { "Content-Type": "text/html" } }))`)
			return
		}
		fmt.Fprint(w, "<!doctype html><h1>A prize</h1>")
	})}
	start := func() (*process, string) {
		p := w.start(fmt.Sprintf("TMPDIR=%s quorate ui --port %d", w.path("tmp"), port))
		return p, strings.TrimSpace(p.await(linkPattern))
	}
	w.run("mkdir tmp")
	earlier, seen := start()
	testkit.Check(t, earlier.cmd.Process.Signal(syscall.SIGHUP))
	<-earlier.ended
	if left := w.run("ls tmp"); left != "" {
		t.Errorf("a closed terminal has left %s", left)
	}

	listener := testkit.Must(net.Listen("tcp", fmt.Sprint("127.0.0.1:", port)))
	go squatter.Serve(listener)
	b := newBrowser(t)
	seen, _, _ = strings.Cut(seen, "/start")
	for _, origin := range []string{seen, "http://" + listener.Addr().String()} {
		b.navigate(origin)
		b.eval(`navigator.serviceWorker.register("/worker.js").then(() => navigator.serviceWorker.ready)`)
	}
	testkit.Check(t, squatter.Close())
	_, link := start()
	b.navigate(link)
	b.until(`$("header") || $("h1")?.innerText == "Stolen"`)
	b.shows("main", "Overview")
}

// framingWasRefused reports whether the page's only frame shows the browser's error page.
func (b *browser) framingWasRefused() bool {
	b.t.Helper()
	tree, err := chromedp.Call(b.ctx, page.GetFrameTree, cdp.Empty{})
	testkit.Check(b.t, err)
	frames := tree.FrameTree.ChildFrames
	return len(frames) == 1 && strings.HasPrefix(frames[0].Frame.URL, "chrome-error:")
}
