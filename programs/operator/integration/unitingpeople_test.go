package integration

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	gooidc "github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
	"golang.org/x/oauth2"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/credential"
	"github.com/quorate-pki/quorate/identity/endpoints"
	"github.com/quorate-pki/quorate/identity/match"
	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/cli/tree"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/devnet/subscriber"
	"github.com/quorate-pki/quorate/programs/installation/uniting"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/programs/operator/credentials"
	"github.com/quorate-pki/quorate/reason"
)

const shopCallback = "http://localhost:9/callback"

// signIn returns a subscriber's sub at an app.
func (m *unitingRig) signIn(who *subscriber.Subscriber, app oidc.Client) string {
	ctx := m.t.Context()
	provider := testkit.Must(gooidc.NewProvider(ctx, app.Issuer))
	client := oauth2.Config{ClientID: app.ID, ClientSecret: app.Secret, RedirectURL: shopCallback,
		Endpoint: provider.Endpoint(), Scopes: []string{"openid"}}
	page := testkit.Must(who.SignIn(ctx, subscriber.NewBrowser(nil, shopCallback),
		subscriber.Visit{URL: client.AuthCodeURL("state")}))
	token := testkit.Must(client.Exchange(ctx, page.URL.Query().Get("code")))
	return testkit.Must(provider.UserInfo(ctx, oauth2.StaticTokenSource(token))).Subject
}

// audit returns the output of "quorate serve audit".
func (m *unitingRig) audit(args ...string) string {
	var out bytes.Buffer
	cmd := tree.New()
	cmd.SetOut(&out)
	cmd.SetArgs(slices.Concat([]string{"serve", "audit"}, args, []string{"--service", m.admin}))
	testkit.Check(m.t, cmd.ExecuteContext(m.t.Context()))
	return out.String()
}

func TestUnitingPeopleAndTheTrail(t *testing.T) {
	t.Setenv("QUORATE_CONFIG", filepath.Join(t.TempDir(), "config"))
	ctx, m := t.Context(), newUnitingRig(t, "")
	var app oidc.Client
	testkit.Check(t, m.call("apps", oidc.Registration{Name: "Shop", RedirectURIs: []string{shopCallback}}, &app))
	alice := testkit.Must(subscriber.Enrol(ctx, testkit.Must(admin.Open(m.admin)), app.Issuer, "+8613800000001",
		map[string]any{"name": "Alice"}))
	testkit.Check(t, errors.Join(m.call("match/join", struct{}{}, new(any)),
		m.call("credentials/issue", credentials.IssueRequest{Person: alice.Number, Claims: []string{"name"},
			Keys: []jose.JSONWebKey{{Key: devnettest.NewKey(t).Public()}}}, new(any))))
	published := func(n *devnettest.Net) {
		for name, key := range map[string]string{
			endpoints.Name: mover, credential.Contract: mover, match.Contract: "member/" + mover,
		} {
			until(t, "the service has written to "+name, func() bool {
				_, err := n.Client.Contracts().Get(ctx, name, key)
				return err == nil
			})
		}
	}
	published(m.old)
	sub, export := m.signIn(alice, app), filepath.Join(t.TempDir(), "trail.jsonl")
	m.audit("export", export)
	inventory := testkit.Must(uniting.Survey(ctx, m.old.Client, m.s.Env.Organisation.ID, time.Now()))
	lines := strings.Join(slices.Concat(inventory.Changes, inventory.Stays), "\n")
	for _, want := range []string{"new DID", "admit other", "contract consent", "contract endpoints"} {
		if !strings.Contains(lines, want) {
			t.Errorf("the owner is not told about %q before the vote:\n%s", want, lines)
		}
	}

	t.Log("without the component persons, the service cannot tell who may move")
	blind := m.frozen(true)
	blind.Disabled = []string{"persons", "match", "login", "credentials"}
	m.restart(blind)
	testkit.Check(t, m.s.RegisterThere(ctx))
	if err := m.s.CopyThere(ctx); err == nil || !strings.Contains(err.Error(), `"disabled"`) {
		t.Fatalf("got %v, want a refusal that names the setting", err)
	}

	m.restart(m.frozen(true))
	testkit.Check(t, m.s.CopyThere(ctx))
	if !slices.Equal(m.left, []string{"the offline credentials (1)"}) {
		t.Errorf("left behind: %q", m.left)
	}
	// The ledger has the people, but a crash has come before the database's note of that.
	testkit.Must(m.s.Env.DB.ExecContext(ctx, `DELETE FROM person_moves`))
	testkit.Check(t, m.s.CopyThere(ctx))
	m.stop()
	backup := testkit.Must(os.ReadFile(m.cfg.SQLite()))
	testkit.Check(t, errors.Join(operator.Switch(ctx, m.frozen(true)), operator.Switch(ctx, m.frozen(true))))

	m.restart(m.moved())
	if got := m.signIn(alice, app); got != sub {
		t.Errorf("the sub is %q, and was %q", got, sub)
	}
	published(m.new)
	var revocation credentials.Revocation
	testkit.Check(t, m.call("credentials/revoke", credentials.PersonRequest{Person: alice.Number}, &revocation))
	if revocation.Revoked > 0 {
		t.Error("an offline credential has outlived uniting")
	}
	verify := []string{"verify", "--node", m.new.Nodes[0], "--policy", m.new.Policy}
	if out := m.audit(verify...); !strings.Contains(out, "give --archive") {
		t.Errorf("without the archive:\n%s", out)
	}
	verify = append(verify, "--archive", m.frozen(false).Destination.Archive)
	for _, out := range []string{m.audit(verify...), m.audit(append(verify, export)...)} {
		// Only an anchor of the old ledger is as old as the export, so the year 1 would show that none was read.
		if strings.Contains(out, "anchor of 0001") || strings.Contains(out, "--archive") {
			t.Errorf("with the archive:\n%s", out)
		}
	}

	t.Log("a backup from just before the switch counts as restored, even if somebody switches it again")
	m.stop()
	testkit.Check(t, os.WriteFile(m.cfg.SQLite(), backup, 0o600))
	testkit.Check(t, operator.Switch(ctx, m.frozen(true)))
	if !slices.Contains(m.left, "the audit records of an earlier run") {
		t.Errorf("left behind: %q", m.left)
	}
	s := testkit.Must(operator.Start(ctx, m.moved(), m.options()))
	defer s.Stop()
	testkit.Check(t, s.Keeper.Anchor(ctx))
	wantCode(t, "the service after another switch", s.Keeper.Err(), reason.DatabaseRestored)
}
