//go:build e2e

package login

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/devnet/subscriber"
	"github.com/quorate-pki/quorate/programs/operator/persons"
)

// shell returns a command that runs an example of the guide, with the programs that .ci/peers installs for the soak.
func shell(t *testing.T, a *app, dir, program, script string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), "bash", "-euc", script)
	cmd.Dir, cmd.Stdout = dir, t.Output()
	peers := filepath.Dir(testtier.CondaPeer(t, "/opt/soak-peers/bin/"+program))
	cmd.Env = append(a.env(), "HOME="+dir, "LISTEN="+a.address, "PATH="+os.Getenv("PATH")+":"+peers)
	return cmd
}

// changeGroups applies a change of a subscriber's groups at the operator with this admin API.
func changeGroups(t *testing.T, api *admin.Client, who *subscriber.Subscriber, c person.Change) {
	c.Person, c.Event = who.Number, person.Update
	results, err := persons.SendBatch(t.Context(), api, "update", persons.UpdateRequest{Changes: []person.Change{c}}, 1)
	testkit.Check(t, err)
	testkit.Check(t, results[0].Err())
}

// enter signs Alice or Bob in with a new browser, and releases every claim. Bob is a visitor.
func (w *world) enter(t *testing.T, who *subscriber.Subscriber, at string) (
	*subscriber.Browser, *subscriber.Page, error) {
	b, v := subscriber.NewBrowser(nil), subscriber.Visit{URL: at, Claims: []string{"name", "email", "groups"}}
	if who == w.bob {
		v.Via = "op-two"
	}
	page, err := who.SignIn(t.Context(), b, v)
	return b, page, err
}

func forbidden(err error) bool { return err != nil && strings.Contains(err.Error(), "403 Forbidden") }

// startProxy runs oauth2-proxy before a server that repeats who has signed in.
func (w *world) startProxy(t *testing.T, script string) *app {
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header.Get("X-Forwarded-Email"), " ", r.Header.Get("X-Forwarded-Preferred-Username"))
	}))
	t.Cleanup(upstream.Close)
	a, dir := w.registerAt(t, oidc.Registration{}, "/oauth2/callback"), t.TempDir()
	testkit.Check(t, os.WriteFile(filepath.Join(dir, "oauth2-proxy.sh"), []byte(example(t, "oauth2-proxy.sh")), 0o600))
	cmd := shell(t, a, dir, "oauth2-proxy", script)
	cmd.Env = append(cmd.Env, "UPSTREAM="+upstream.URL, "COOKIE_SECRET="+strings.Repeat("s", 32))
	serve(t, a, cmd)
	return a
}

func (w *world) testOAuth2Proxy(t *testing.T) {
	testtier.Soak(t)
	start, seen := w.startProxy(t, "exec bash oauth2-proxy.sh").url()+"/oauth2/start", map[string]bool{}
	for _, who := range []*subscriber.Subscriber{w.alice, w.bob} {
		_, page, err := w.enter(t, who, start)
		testkit.Check(t, err)
		if !regexp.MustCompile(`^[\w-]{43} $`).MatchString(page.Body) || seen[page.Body] {
			t.Errorf("the server sees %s as %q, want a sub of their own", who.Number, page.Body)
		}
		seen[page.Body] = true
	}

	t.Log("with a group, it admits only op-one's members, and only while they are members")
	changeGroups(t, w.OpOne.Admin, w.alice, person.Change{AddGroups: []string{"staff"}})
	changeGroups(t, w.OpTwo.Admin, w.bob, person.Change{AddGroups: []string{"staff"}})
	a := w.startProxy(t, strings.TrimSpace(example(t, "staff-proxy.sh"))+" --cookie-refresh 1s")
	if _, _, err := w.enter(t, w.bob, a.url()+"/oauth2/start"); !forbidden(err) {
		t.Errorf("a visitor's login ends with %v", err)
	}
	b, _, err := w.enter(t, w.alice, a.url()+"/oauth2/start")
	testkit.Check(t, err)
	changeGroups(t, w.OpOne.Admin, w.alice, person.Change{RemoveGroups: []string{"staff"}})
	await(t, t.Context(), func() error {
		if _, err := b.Open(t.Context(), a.url(), nil); !forbidden(err) {
			return fmt.Errorf("a former member's request ends with %v", err)
		}
		return nil
	})
}

// startGitea installs and runs Gitea.
func (w *world) startGitea(t *testing.T) *app {
	a, dir := w.registerAt(t, oidc.Registration{}, "/user/oauth2/quorate/callback"), t.TempDir()
	host, port, err := net.SplitHostPort(a.address)
	testkit.Check(t, err)
	testkit.Check(t, os.MkdirAll(filepath.Join(dir, "custom/conf"), 0o700))
	settings := fmt.Sprintf("I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true\n"+
		"[server]\nHTTP_ADDR = %s\nHTTP_PORT = %s\nROOT_URL = %s\nDISABLE_SSH = true\n[database]\nDB_TYPE = sqlite3\n"+
		"[security]\nINSTALL_LOCK = true\n[log]\nLEVEL = Warn\n", host, port, a.url()) + example(t, "app.ini")
	testkit.Check(t, os.WriteFile(filepath.Join(dir, "custom/conf/app.ini"), []byte(settings), 0o600))
	script := "export GITEA_WORK_DIR=$PWD; gitea migrate\n" + example(t, "gitea.sh") + "exec gitea web"
	serve(t, a, shell(t, a, dir, "gitea", script))
	return a
}

func (w *world) testGitea(t *testing.T) {
	testtier.Soak(t)
	a := w.startGitea(t)
	start := a.url() + "/user/oauth2/quorate"
	expectAccount := func(who *subscriber.Subscriber, name string, admin bool) {
		t.Helper()
		b, page, err := w.enter(t, who, start)
		testkit.Check(t, err)
		if !strings.Contains(page.Body, "Signed in as <strong>"+name+"</strong>") {
			t.Fatalf("%s is not signed in at %s", name, page.URL)
		}
		_, err = b.Open(t.Context(), a.url()+"/-/admin/users", nil)
		if admin && err != nil || !admin && !forbidden(err) {
			t.Errorf("the admin page answers %s with %.200v", name, err)
		}
	}
	changeGroups(t, w.OpOne.Admin, w.alice, person.Change{AddGroups: []string{"admins"}})
	changeGroups(t, w.OpTwo.Admin, w.bob, person.Change{AddGroups: []string{"admins"}})
	expectAccount(w.alice, "alice", true)

	t.Log("a visitor chooses a name, although their operator gives them Alice's")
	b, page, err := w.enter(t, w.bob, start)
	testkit.Check(t, err)
	token := regexp.MustCompile(`name="_csrf" value="([^"]+)"`).FindStringSubmatch(page.Body)
	if token == nil || page.URL.Path != "/user/link_account" || strings.Contains(page.Body, "alice") {
		t.Fatalf("the visitor is at %s:\n%s", page.URL, page.Body)
	}
	_, err = b.Open(t.Context(), a.url()+"/user/link_account_signup",
		url.Values{"_csrf": {token[1]}, "user_name": {"bob"}, "email": {"bob@mail.example"}})
	testkit.Check(t, err)
	expectAccount(w.bob, "bob", false)

	changeGroups(t, w.OpOne.Admin, w.alice, person.Change{RemoveGroups: []string{"admins"}})
	expectAccount(w.alice, "alice", false)
}
