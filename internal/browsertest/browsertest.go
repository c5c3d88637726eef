// Package browsertest drives Chromium for tests of web pages, and checks their accessibility with axe-core.
package browsertest

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/webauthn"
	"github.com/chromedp/chromedp"

	"github.com/quorate-pki/quorate/internal/testtier"
)

// Start opens a tab in a new Chromium that prefers English, and closes it when the test ends. The browser resolves
// insecure.test to this machine, for pages that must not be a secure context.
func Start(t testing.TB, more ...chromedp.ExecAllocatorOption) (tab context.Context) {
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(testtier.Peer(t, "chromium")),
		chromedp.DisableGPU,
		chromedp.WSURLReadTimeout(2*time.Minute), chromedp.Flag("disable-quic", true),
		chromedp.Flag("disable-component-update", true),
		chromedp.Flag("accept-lang", "en"), chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("host-resolver-rules", "MAP insecure.test 127.0.0.1"))
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Minute)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewExecAllocator(ctx, append(options, more...)...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	return ctx
}

// Run returns the result of an action in a tab. An error ends the test.
func Run[T any](t testing.TB, tab context.Context, action chromedp.Action[T]) T {
	t.Helper()
	result, err := chromedp.Run(tab, action)
	if err != nil {
		t.Fatal(err)
	}
	return result
}

// AddAuthenticator gives a tab a virtual authenticator for passkeys, which approves every request.
func AddAuthenticator(t testing.TB, tab context.Context) webauthn.AuthenticatorID {
	t.Helper()
	if _, err := chromedp.Call(tab, webauthn.Enable, webauthn.EnableParams{}); err != nil {
		t.Fatal(err)
	}
	added, err := chromedp.Call(tab, webauthn.AddVirtualAuthenticator, webauthn.AddVirtualAuthenticatorParams{
		Options: &webauthn.VirtualAuthenticatorOptions{
			Protocol:                    webauthn.AuthenticatorProtocolCtap2,
			Transport:                   webauthn.AuthenticatorTransportInternal,
			HasResidentKey:              true,
			HasUserVerification:         true,
			IsUserVerified:              true,
			AutomaticPresenceSimulation: true,
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return added.AuthenticatorID
}

// PreferScheme makes a tab prefer the colour scheme "light" or "dark".
func PreferScheme(t testing.TB, tab context.Context, scheme string) {
	t.Helper()
	if _, err := chromedp.Call(tab, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}}); err != nil {
		t.Fatal(err)
	}
}

// Audit runs axe-core on the page that a tab has loaded. It returns a line for each serious or critical finding.
func Audit(t testing.TB, tab context.Context) string {
	t.Helper()
	module, _ := exec.Command("go", "env", "GOMOD").Output() // Without it, the file is missing.
	axe, err := os.ReadFile(filepath.Join(filepath.Dir(string(module)),
		"e2e/login/testdata/peer/node_modules/axe-core/axe.min.js"))
	if err != nil {
		testtier.Missing(t, "npm's axe-core")
	}
	return Run(t, tab, chromedp.Evaluate[string](string(axe)+`;
		axe.run({ preload: false, rules: { "target-size": { enabled: true } } }).then(({ violations }) => violations
			.filter(v => ["serious", "critical"].includes(v.impact))
			.map(v => v.id + ": " + v.nodes.slice(0, 5).map(n => n.html)).join("\n"))`, chromedp.EvalAwaitPromise))
}
