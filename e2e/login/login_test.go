//go:build e2e

// Package login tests the operators' OpenID Connect providers with real clients. Most of the clients' code comes from
// docs/guides/app/README.md.
package login

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/devnet/operators/operatorstest"
	"github.com/quorate-pki/quorate/programs/devnet/subscriber"
	"github.com/quorate-pki/quorate/programs/operator/signin"
)

const patience = 2 * time.Minute

// A world is a consortium in which Alice subscribes to op-one and Bob to op-two. Apps register with op-one.
type world struct {
	*operatorstest.Net
	alice, bob *subscriber.Subscriber
}

// TestClients runs its subtests in turn, because they share Alice's phone.
func TestClients(t *testing.T) {
	w := &world{Net: operatorstest.Start(t, 1)}
	var err error
	w.alice, err = subscriber.Enrol(t.Context(), w.OpOne.Admin, w.OpOne.Issuer(), "+8613800000001", map[string]any{
		"name":           "Alice Li",
		"nickname":       "alice",
		"email":          "alice@mail.example",
		"email_verified": true,
	})
	testkit.Check(t, err)
	lies := map[string]any{"name": "Bob Wang", "nickname": "alice",
		"email": "alice@mail.example", "email_verified": true}
	w.bob, err = subscriber.Enrol(t.Context(), w.OpTwo.Admin, w.OpTwo.Issuer(), "+8613900000002", lies)
	testkit.Check(t, err)
	t.Run("openid-client code flow", w.testNodeCodeFlow)
	t.Run("openid-client CIBA", w.testNodeCIBA)
	t.Run("methods", w.testMethods)
	t.Run("go-oidc", w.testGoOIDC)
	t.Run("mod_auth_openidc", w.testApache)
	t.Run("MinIO", w.testMinIO)
	t.Run("Vault", w.testVault)
	t.Run("sample app", w.testShop)
	t.Run("oidc-client-ts", w.testBrowserApp)
	t.Run("native app", w.testNativeApp)
	t.Run("oauth2-proxy", w.testOAuth2Proxy)
	t.Run("Gitea", w.testGitea)
}

// An app is a registered client with the address on which it may listen.
type app struct {
	oidc.Client
	address string
}

func (a *app) url() string { return "http://" + a.address }

func (a *app) env() []string {
	return append(os.Environ(), "ISSUER="+a.Issuer, "CLIENT_ID="+a.ID, "CLIENT_SECRET="+a.Secret, "APP_URL="+a.url())
}

func (w *world) register(t *testing.T, r oidc.Registration) *app { return w.registerAt(t, r, "/cb") }

func (w *world) registerAt(t *testing.T, r oidc.Registration, callback string) *app {
	addresses, err := freeport.Find(1)
	testkit.Check(t, err)
	a := &app{address: addresses[0]}
	r.Name, r.RedirectURIs = "Demo shop", []string{a.url() + callback}
	r.Sector = strings.ToLower(rand.Text()) + ".localhost" // Apps of one sector would share what Alice declines.
	testkit.Check(t, w.OpOne.Admin.Call(t.Context(), http.MethodPost, signin.AppsPath, r, &a.Client))
	return a
}

// example returns the code block of the guide whose first line is a comment with this file name.
func example(t *testing.T, name string) string {
	guide, err := os.ReadFile("../../docs/guides/app/README.md")
	testkit.Check(t, err)
	block := regexp.MustCompile("(?s)```\\w+\n((?://|#|<!--) " + regexp.QuoteMeta(name) + "(?: -->)?\n.*?)```").
		FindSubmatch(guide)
	if block == nil {
		t.Fatalf("docs/guides/app/README.md has no example %s", name)
	}
	return string(block[1])
}

// start runs a program until it exits or the test ends. The context is done once the program has exited.
func start(t *testing.T, cmd *exec.Cmd) context.Context {
	cmd.Stderr, cmd.WaitDelay = t.Output(), patience
	testkit.Check(t, cmd.Start())
	running, exit := context.WithCancel(context.Background())
	go func() {
		defer exit()
		_ = cmd.Wait() // cmd.ProcessState has the result.
	}()
	t.Cleanup(func() { <-running.Done() })
	return running
}

// await repeats an attempt until it succeeds. It fails the test if the program exits first.
func await(t *testing.T, running context.Context, attempt func() error) {
	t.Helper()
	deadline := time.Now().Add(patience)
	for tick := time.Tick(50 * time.Millisecond); ; <-tick {
		err := attempt()
		if err == nil {
			return
		}
		if running.Err() != nil || time.Now().After(deadline) {
			t.Fatalf("the client exited or took too long: %v", err)
		}
	}
}

// serve starts an app's server and waits until it listens.
func serve(t *testing.T, a *app, cmd *exec.Cmd) {
	await(t, start(t, cmd), func() error {
		conn, err := net.Dial("tcp", a.address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

func signIn(t *testing.T, who *subscriber.Subscriber, v subscriber.Visit, stopAt ...string) *subscriber.Page {
	t.Helper()
	page, err := who.SignIn(t.Context(), subscriber.NewBrowser(nil, stopAt...), v)
	testkit.Check(t, err)
	return page
}

// attributes are the claims that a person can release.
type attributes struct {
	Name  string `json:"name"`
	Phone string `json:"phone_number"`
}

func expectAttributes(t *testing.T, text string, want attributes) {
	t.Helper()
	var got attributes
	if err := json.Unmarshal([]byte(text), &got); err != nil || got != want {
		t.Errorf("want %+v in:\n%s", want, text)
	}
}
