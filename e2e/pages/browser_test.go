//go:build e2e

package pages

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	cdpbrowser "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"

	"github.com/quorate-pki/quorate/internal/browsertest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

var screenshots = flag.String("screenshots", "", "write a picture of every page into this directory")

const linkPattern = `http://[\w.]+:\d+/start#\w+\n`

// A browser is a tab with the pages. Its methods name an element by a CSS selector, and use the keyboard.
type browser struct {
	t         *testing.T
	ctx       context.Context
	origin    string
	downloads string
}

// startPages starts "quorate ui" with flags, and returns its link. The test fails if a text lacks its translation.
func (w *world) startPages(flags string) (link string) { return w.startProgram("quorate ui " + flags) }

// startProgram is like startPages, for the command line of any program with pages.
func (w *world) startProgram(line string) (link string) {
	p := w.start(line)
	w.t.Cleanup(func() {
		missing := regexp.MustCompile(`no translation.*`).FindAllString(p.text(), -1)
		if slices.Sort(missing); len(missing) > 0 {
			w.t.Error(strings.Join(slices.Compact(missing), "\n"))
		}
	})
	return strings.TrimSpace(p.await(linkPattern))
}

func newBrowser(t *testing.T, options ...chromedp.ExecAllocatorOption) *browser {
	b := &browser{t: t, downloads: t.TempDir()}
	b.ctx = browsertest.Start(t, options...)
	b.do(chromedp.EmulateViewport(1280, 900))
	_, err := chromedp.Call(b.ctx, cdpbrowser.SetDownloadBehavior, cdpbrowser.SetDownloadBehaviorParams{
		Behavior: "allow", DownloadPath: b.downloads})
	testkit.Check(t, err)
	return b
}

// pages starts "quorate ui" with flags, and opens it in a new browser.
func (w *world) pages(flags string) *browser {
	b := newBrowser(w.t)
	b.enter(w.startPages(flags))
	return b
}

// enter opens the link of a "quorate ui".
func (b *browser) enter(link string) {
	b.t.Helper()
	b.origin, _, _ = strings.Cut(link, "/start")
	b.navigate(link)
	b.until(`location.pathname == "/" && $("header")`)
}

func (b *browser) do(action chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	browsertest.Run(b.t, b.ctx, action)
}

func script(format string, args ...any) string {
	return `(($, $$) => ` + fmt.Sprintf(format, args...) + `)(s => document.querySelector(s),
		s => [...document.querySelectorAll(s)])`
}

// eval returns the value of a script, in which $ returns one element and $$ an array of them.
func (b *browser) eval(format string, args ...any) string {
	b.t.Helper()
	promise := `Promise.resolve(` + script(format, args...) + `).then(String)`
	return browsertest.Run(b.t, b.ctx, chromedp.Evaluate[string](promise, chromedp.EvalAwaitPromise))
}

// until waits until a script is true. It outlasts navigations.
func (b *browser) until(format string, args ...any) {
	b.t.Helper()
	happened := false
	defer func() {
		if !happened {
			text, _ := chromedp.Run(b.ctx, chromedp.Evaluate[string](`location.href + "\n" + document.body.innerText`))
			b.t.Logf("the browser shows %s", text)
		}
	}()
	testkit.Eventually(b.t, fmt.Sprintf(format, args...), func() bool {
		happened, _ = chromedp.Run(b.ctx, chromedp.Evaluate[bool](`Boolean(`+script(format, args...)+`)`))
		return happened
	})
}

// leave runs an action that loads another page, and waits for that page's heading.
func (b *browser) leave(action func()) {
	b.t.Helper()
	b.eval(`window.left = true`)
	action()
	b.until(`!window.left && $("h1")`)
}

func (b *browser) navigate(url string) {
	b.t.Helper()
	b.leave(func() { b.eval(`void setTimeout(() => location.assign(%q))`, url) })
}

// open opens a page, which must not show an error. Add ?lang=zh-Hans or ?lang=en to switch the language for good.
func (b *browser) open(path string) {
	b.t.Helper()
	b.navigate(b.origin + path)
	b.noProblem()
}

func (b *browser) noProblem() {
	b.t.Helper()
	if problem := b.eval(`$("#problem")?.innerText ?? ""`); problem != "" {
		b.t.Fatalf("%s: %s", b.eval(`location.href`), problem)
	}
}

func (b *browser) focus(selector string) {
	b.t.Helper()
	b.until(`$(%[1]q) && ($(%[1]q).closest("details")?.setAttribute("open", ""), $(%[1]q).focus(),
		document.activeElement == $(%[1]q))`, selector)
}

func (b *browser) keys(keys string) {
	b.t.Helper()
	b.do(chromedp.KeyEvent(keys))
}

// press presses Enter on a button or a link.
func (b *browser) press(selector string) {
	b.t.Helper()
	b.focus(selector)
	b.keys("\r")
}

// follow follows a link, or sends a search.
func (b *browser) follow(selector string) {
	b.t.Helper()
	b.leave(func() { b.press(selector) })
	b.noProblem()
}

// fill fills in fields, given as pairs of a name and a value. A selection takes the option whose value ends with the
// text. A box is toggled: one of several in the same way, and a single one with the value "on". An upload takes a path.
func (b *browser) fill(pairs ...string) {
	b.t.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		field, value := fmt.Sprintf(`main [name="%s"]`, pair[0]), pair[1]
		b.focus(field)
		switch b.eval(`$(%q).type`, field) {
		case "file":
			b.do(chromedp.SetUploadFiles(field, []string{value}))
		case "checkbox":
			b.eval(`$$(%q).find(box => box.value.endsWith(%q)).focus()`, field, value)
			b.keys(" ")
		case "select-one":
			b.eval(`$(%[1]q).value = [...$(%[1]q).options].find(o => o.value.endsWith(%[2]q)).value`, field, value)
		default:
			b.eval(`(document.activeElement.select(), document.execCommand("insertText", false, %q))`, value)
		}
	}
}

// submit sends the page's first form, and waits until its job has a state, such as "asking", "done" or "failed".
func (b *browser) submit(state string) {
	b.t.Helper()
	b.step(`form.action p > button`, state)
}

// confirm answers a job's question with yes, and waits until the job has a state.
func (b *browser) confirm(state string) {
	b.t.Helper()
	b.step(`[data-post$="answer=yes"]`, state)
}

// step presses a button, and waits until the job stops running.
func (b *browser) step(button, state string) {
	b.t.Helper()
	const job = `$(".job > div:not([data-old], [data-state=running])")`
	b.eval(`$$(".job > div").forEach(job => job.dataset.old = "")`)
	b.press(button)
	b.until(job)
	if got := b.eval(job + `.dataset.state`); got != state {
		b.t.Fatalf("the job is %s, not %s:\n%s", got, state, b.text("main"))
	}
}

func (b *browser) text(selector string) string {
	b.t.Helper()
	// The text includes the commands that are folded away.
	return b.eval(`[$(%[1]q)?.innerText,
		...$$(".folded pre").filter(e => $(%[1]q)?.contains(e)).map(e => e.textContent)
	].filter(Boolean).join("\n")`, selector)
}

// shows checks that the text of an element matches patterns.
func (b *browser) shows(selector string, patterns ...string) {
	b.t.Helper()
	text := b.text(selector)
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(text) {
			b.t.Fatalf("%s does not show %q:\n%s", selector, pattern, text)
		}
	}
}

// download follows a link to a file, and returns the path at which the browser has saved it.
func (b *browser) download(selector, name string) string {
	b.t.Helper()
	path := filepath.Join(b.downloads, name)
	testkit.Check(b.t, os.RemoveAll(path))
	b.press(selector)
	testkit.Eventually(b.t, "the download of "+name, func() bool {
		info, err := os.Stat(path)
		partial, _ := filepath.Glob(filepath.Join(b.downloads, "*.crdownload"))
		return err == nil && info.Size() > 0 && len(partial) == 0
	})
	return path
}

// inspect checks the page as it is now: its accessibility, and that it fits the window. name is that of its picture.
func (b *browser) inspect(name string) {
	b.t.Helper()
	if findings := browsertest.Audit(b.t, b.ctx); findings != "" {
		b.t.Errorf("%s: %s", name, findings)
	}
	if b.eval(`document.documentElement.scrollWidth > document.documentElement.clientWidth`) == "true" {
		b.t.Errorf("%s is wider than the window", name)
	}
	if *screenshots != "" {
		name = strings.Trim(regexp.MustCompile(`\W+`).ReplaceAllString(name, "-"), "-")
		picture := browsertest.Run(b.t, b.ctx, chromedp.FullScreenshot(100))
		testkit.Check(b.t, os.WriteFile(filepath.Join(*screenshots, name+".png"), picture, 0o644))
	}
}

// tour inspects pages on a dark phone in Chinese. The soak and -screenshots then inspect them on a laptop in English,
// and -screenshots also in Chinese. The gate takes a sample of a long tour. The browser ends on the last page, as a
// laptop in English.
func (b *browser) tour(paths ...string) {
	b.t.Helper()
	const sample = 10
	full := testtier.Soaking() || *screenshots != ""
	inspectEach := func(device string, step int) {
		for i := 0; i < len(paths); i += step {
			b.open(paths[i])
			b.inspect(fmt.Sprintf("%s %s %02d %.30s", device, b.t.Name(), i, paths[i]))
		}
	}
	b.emulate(390, "dark", "zh-Hans")
	if full {
		if inspectEach("phone", 1); *screenshots != "" {
			b.emulate(1280, "light", "zh-Hans")
			inspectEach("laptop zh", 1)
		}
		b.emulate(1280, "light", "en")
		inspectEach("laptop", 1)
		return
	}
	inspectEach("phone", (len(paths)+sample-1)/sample)
	b.emulate(1280, "light", "en")
	b.open(paths[len(paths)-1])
}

// emulate sets the window's width and colour scheme, and the language of the next pages.
func (b *browser) emulate(width int64, scheme, language string) {
	b.t.Helper()
	b.do(chromedp.EmulateViewport(width, 800))
	browsertest.PreferScheme(b.t, b.ctx, scheme)
	b.eval(`localStorage.language = %q`, language)
}
