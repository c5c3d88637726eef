//go:build e2e

package login

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/devnet/subscriber"
)

// node returns a command that can import npm's openid-client.
func node(t *testing.T, a *app, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), testtier.Peer(t, "node"), args...)
	cmd.Dir, cmd.Env = "testdata/peer", a.env()
	if _, err := os.Stat("testdata/peer/node_modules/openid-client"); err != nil {
		testtier.Missing(t, "npm's openid-client")
	}
	return cmd
}

func (w *world) testNodeCodeFlow(t *testing.T) {
	a := w.register(t, oidc.Registration{})
	serve(t, a, node(t, a, "--input-type=module", "--eval", example(t, "app.mjs")))
	page := signIn(t, w.alice, subscriber.Visit{URL: a.url(), Claims: []string{"name", "phone_number"}})
	expectAttributes(t, page.Body, attributes{Name: "Alice Li", Phone: w.alice.Number})
	page = signIn(t, w.bob, subscriber.Visit{URL: a.url(), Via: "op-two", Claims: []string{"name"}})
	expectAttributes(t, page.Body, attributes{Name: "Bob Wang"})
}

// approveFor runs a program that sends a request to Alice's phone, approves that request and returns the program's
// output.
func (w *world) approveFor(t *testing.T, cmd *exec.Cmd) string {
	var output strings.Builder
	cmd.Stdout = &output
	running := start(t, cmd)
	await(t, running, func() error { return w.alice.Approve(t.Context(), phone.Choice{}) })
	if <-running.Done(); !cmd.ProcessState.Success() {
		t.Fatalf("the client ended with %s", cmd.ProcessState)
	}
	return output.String()
}

func (w *world) testNodeCIBA(t *testing.T) {
	a := w.register(t, oidc.Registration{CIBA: true})
	output := w.approveFor(t, node(t, a, "--input-type=module", "--eval", example(t, "ciba.mjs")))
	expectAttributes(t, output, attributes{Name: "Alice Li"})
}
