//go:build e2e

package login

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/devnet/subscriber"
	"github.com/quorate-pki/quorate/programs/operator/signin"
)

// Debian's paths. /usr/sbin is not in every user's PATH.
const (
	apacheProgram = "/usr/sbin/apache2"
	apacheModules = "/usr/lib/apache2/modules"
)

// apacheConfig is what the guide's example needs around it. The user and the group apply only if root runs the test.
const apacheConfig = `
ServerName localhost
Listen ${ADDRESS}
User #65534
Group #65534
PidFile apache.pid
ErrorLog "|/bin/sh -c 'exec cat >&2'"
DocumentRoot .
Header set X-Name %{OIDC_CLAIM_name}e env=OIDC_CLAIM_name
Header set X-Phone %{OIDC_CLAIM_phone_number}e env=OIDC_CLAIM_phone_number
`

func (w *world) testApache(t *testing.T) {
	program := testtier.Peer(t, apacheProgram)
	if _, err := os.Stat(apacheModules + "/mod_auth_openidc.so"); err != nil {
		testtier.Missing(t, "mod_auth_openidc")
	}
	dir, err := os.MkdirTemp("", "apache-") // Apache's user cannot enter t.TempDir.
	testkit.Check(t, err)
	t.Cleanup(func() { testkit.Check(t, os.RemoveAll(dir)) })
	var config string
	for _, module := range []string{"mpm_event", "authn_core", "authz_core", "authz_user", "headers", "auth_openidc"} {
		config += fmt.Sprintf("LoadModule %s_module %s/mod_%[1]s.so\n", module, apacheModules)
	}
	testkit.Check(t,
		os.WriteFile(filepath.Join(dir, "apache.conf"), []byte(config+apacheConfig+example(t, "login.conf")), 0o600))
	testkit.Check(t, os.WriteFile(filepath.Join(dir, "orders"), []byte("your orders"), 0o644))
	testkit.Check(t, os.Chmod(filepath.Join(dir, "orders"), 0o644))
	testkit.Check(t, os.Chmod(dir, 0o755))

	a := w.register(t, oidc.Registration{})
	testkit.Check(t, w.OpOne.Admin.Call(t.Context(), http.MethodPost, signin.AppsPath+"/update",
		oidc.Update{ID: a.ID, BackchannelLogoutURI: new(a.url() + "/cb?logout=backchannel")}, nil))
	cmd := exec.CommandContext(t.Context(), program, "-d", dir, "-f", "apache.conf", "-D", "FOREGROUND")
	cmd.Env = append(a.env(), "ADDRESS="+a.address, "RANDOM_PASSPHRASE="+rand.Text())
	// Apache removes its shared memory only when it stops by itself, and it then signals its whole process group.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	serve(t, a, cmd)

	page := signIn(t, w.alice, subscriber.Visit{URL: a.url() + "/orders", Claims: []string{"name"}})
	got := (attributes{page.Header.Get("X-Name"), page.Header.Get("X-Phone")})
	if page.Body != "your orders" || got != (attributes{Name: "Alice Li"}) {
		t.Errorf("got %+v and the page %q", got, page.Body)
	}

	t.Run("logout", func(t *testing.T) { signOutAtHome(t, a, w.alice, "", w.OpOne.Issuer()) })
	t.Run("logout of a visitor", func(t *testing.T) { signOutAtHome(t, a, w.bob, "op-two", w.OpTwo.Issuer()) })
}

// signOutAtHome checks that a logout at a person's own operator ends Apache's session in that browser, and no other.
func signOutAtHome(t *testing.T, a *app, who *subscriber.Subscriber, via, home string) {
	shared, own := subscriber.NewBrowser(nil), subscriber.NewBrowser(nil)
	signedIn := func(b *subscriber.Browser) bool {
		return testkit.Must(b.Open(t.Context(), a.url()+"/orders", nil)).Body == "your orders"
	}
	for _, b := range []*subscriber.Browser{shared, own} {
		testkit.Must(who.SignIn(t.Context(), b, subscriber.Visit{URL: a.url() + "/orders", Via: via}))
	}
	if !signedIn(shared) {
		t.Fatal("Apache has no session")
	}
	testkit.Must(shared.Open(t.Context(), home+"/logout/confirm", url.Values{}))
	await(t, t.Context(), func() error {
		if signedIn(shared) {
			return errors.New("the session at Apache has not ended")
		}
		return nil
	})
	if !signedIn(own) {
		t.Error("the person's other browser has lost its session")
	}
}
