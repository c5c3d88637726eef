package start_test

import (
	"context"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/reason"
)

// initCorp creates the folder corp and its context in a new working directory.
func initCorp(t *testing.T, flags ...string) *soleLedger {
	l := &soleLedger{t: t, dir: t.TempDir()}
	t.Chdir(l.dir)
	t.Setenv("QUORATE_CONFIG", l.path("config/config.json"))
	port := strconv.Itoa(testkit.Must(freeport.Range(installation.PortCount)))
	l.run(cli.ExitYes, "", append([]string{"init", "corp", "--dns", "corp.example", "--port", port}, flags...)...)
	return l
}

// expire makes a trust policy file look as if it had expired two months ago.
func (l *soleLedger) expire(name string) {
	p := testkit.Must(input.ParsePolicyFile(name))
	p.Expires = time.Now().AddDate(0, -2, 0).Unix()
	l.write(name, string(p.Format()))
}

// serveLater runs a folder with a clock that is some days ahead.
func (l *soleLedger) serveLater(dir string, days int) *installation.Installation {
	cfg := testkit.Must(installation.ReadConfig(l.path(dir + "/quorate.json")))
	cfg.Now = func() time.Time { return time.Now().AddDate(0, 0, days) }
	running := testkit.Must(installation.Start(l.t.Context(), cfg, l.t.Output()))
	l.t.Cleanup(func() { testkit.Check(l.t, running.Stop()) })
	return running
}

// patience returns a context for something that should happen at once.
func patience(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// lastCommand returns the arguments of the command with which a message ends.
func lastCommand(message string) []string {
	return strings.Fields(message[strings.LastIndex(message, "quorate "):])[1:]
}

func TestRepairOfAnExpiredContext(t *testing.T) {
	l := initCorp(t, "--vendor")
	l.expire("corp/state/policy")
	testkit.Check(t, l.serveLater("corp", 0).WaitReady(patience(t)))
	for _, command := range []string{"org list", "policy show", "org list --policy config/contexts/corp/policy"} {
		testkit.Check(t, os.RemoveAll("config/policies"))
		l.expire("config/contexts/corp/policy")
		refusal := l.run(cli.ExitUnknown, "policy-expired", strings.Fields(command)...)
		listed := l.run(cli.ExitYes, `unverified\. The checkpoint is \S+ old`, "gov", "member", "list")
		confirmation := "corp=" + regexp.MustCompile(`[0-9a-f]{64}`).FindString(listed)
		l.run(cli.ExitYes, "", lastCommand(strings.Replace(refusal, "MEMBER=FINGERPRINT", confirmation, 1))...)
		l.run(cli.ExitYes, "corp", strings.Fields(command)...)
	}

	// The node has no service, and still keeps a valid policy for its backups.
	for ctx := patience(t); ; {
		_, err := input.ReadPolicy("corp/state/node/renewed-policy")
		if err == nil {
			break
		}
		if !daemon.Sleep(ctx, 20*time.Millisecond) {
			t.Fatal(err)
		}
	}
}

func TestRestoreWithAnExpiredPolicy(t *testing.T) {
	testtier.Slow(t)
	l := initCorp(t, "--host", "localhost")
	l.expire("corp/state/policy")
	l.run(cli.ExitYes, "", "backup", "old.zip", "--config", "corp/quorate.json")

	// Others have joined since the backup, so its sole member proves nothing.
	t.Setenv("QUORATE_CONFIG", l.path("grown-config/config.json"))
	l.run(cli.ExitYes, "context corp has expired",
		"restore", "old.zip", "--config", "grown/quorate.json", "--peer", "partner=127.0.0.1:1", "--yes")
	l.run(cli.ExitUnknown, "policy-expired", "org", "list")
	if testtier.Long() { // The service waits several seconds for its node.
		grown := l.serveLater("grown", 0)
		err := grown.Service.Policy.Renew(t.Context())
		if code, _ := reason.CodeOf(err); code != reason.PolicyExpired {
			t.Errorf("the renewal from an old backup has the result %v", err)
		}
		testkit.Check(t, grown.Stop())
	}

	t.Setenv("QUORATE_CONFIG", l.path("sole-config/config.json"))
	l.run(cli.ExitYes, "The context corp works", "restore", "old.zip", "--config", "sole/quorate.json",
		"--signer", "corp/offline/governance.key", "--sole-member", "--yes")
	testkit.Check(t, l.serveLater("sole", 0).WaitReady(patience(t)))
	l.run(cli.ExitYes, "Verified as of", "gov", "member", "list")
}

// awaitWarning waits until /readyz at the monitor of corp answers 200 with a warning that matches a pattern.
func (l *soleLedger) awaitWarning(pattern string) {
	cfg := testkit.Must(installation.ReadFile("corp/quorate.json"))
	warning := regexp.MustCompile(`"expiry": ?"[^"]*` + pattern)
	for ctx := patience(l.t); ; {
		page, err := outbound.Get(ctx, http.DefaultClient, "http://"+cfg.Monitor+"/readyz", 1<<20)
		if err == nil && warning.Match(page) {
			return
		}
		if !daemon.Sleep(ctx, 50*time.Millisecond) {
			l.t.Fatalf("/readyz lacks the warning %q: %v\n%s", pattern, err, page)
		}
	}
}

func TestWarningsBeforeTheFirstYearEnds(t *testing.T) {
	testtier.Slow(t)
	l := initCorp(t, "--host", "localhost")
	l.serveLater("corp", 340)
	l.awaitWarning("admin_credential expires")
	l.awaitWarning("root_crl expires")
}

func TestRepairOfARefusedToken(t *testing.T) {
	testtier.Slow(t)
	l := initCorp(t, "--host", "localhost")
	testkit.Check(t, l.serveLater("corp", 0).WaitReady(patience(t)))
	cfg := testkit.Must(installation.ReadService("corp/quorate.json"))
	longAgo := func() time.Time { return time.Now().AddDate(0, -14, 0) }
	for _, x := range []struct{ name, file, flags string }{
		{"ann", "config/contexts/corp/admin.json", ""},
		{"bob", "bob.json", "--service bob.json"},
	} {
		expired := testkit.Must(operator.RecoverAdmin(t.Context(), cfg, x.name, longAgo))
		testkit.Check(t, expired.Write(x.file))
		show := strings.Fields("serve admin show " + x.flags)
		refusal := l.run(cli.ExitNo, "expired", show...)
		l.run(cli.ExitYes, "has all roles", lastCommand(refusal)...)
		l.run(cli.ExitYes, x.name, show...)
	}

	// Another admin's working token is never replaced.
	other := []string{"serve", "admin", "recover", "eve", "--config", "corp/quorate.json"}
	l.run(cli.ExitUsage, "--out is missing", other...)
	l.run(cli.ExitUsage, "exists", append(other, "--out", "bob.json")...)
	l.run(cli.ExitYes, "ann", "serve", "admin", "show")
}
