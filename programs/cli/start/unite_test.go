package start_test

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/reason"
)

// An organisation that has started alone is refused before anything changes. e2e/scripts has more runs that succeed.
func TestUnitingIsRefused(t *testing.T) {
	t.Parallel()
	l := newSoleLedger(t)
	start := func(name string, flags ...string) string {
		port := testkit.Must(freeport.Range(installation.PortCount))
		l.run(cli.ExitYes, "", append([]string{"init", l.path(name), "--vendor", "--port", strconv.Itoa(port)},
			flags...)...)
		return l.path(name)
	}
	further := []string{"--dns", "lab.example", "--channel", "lab", "--main-node", l.node, "--main-policy", l.policy}
	for dir, want := range map[string]reason.Code{
		start("name", "--dns", "other.example", "--org", "op-one"): reason.NameTaken,
		start("domain", "--dns", "inner.op-one.example"):           reason.NamespaceOverlap,
		start("channel", further...):                               reason.CannotUnite,
	} {
		l.run(cli.ExitNo, want.String(), "unite", dir, "--node", l.node, l.confirmed)
		if _, err := os.Stat(filepath.Join(dir, installation.UnitingDir)); err == nil {
			t.Errorf("%s has an application", dir)
		}
	}
}

// The members have admitted a node whose keys the owner has deleted, so a second application needs its own vote.
func TestUnitingAfterGivingUpASeat(t *testing.T) {
	t.Parallel()
	l := newSoleLedger(t)
	dir, port := l.path("beta"), testkit.Must(freeport.Range(installation.PortCount))
	l.run(cli.ExitYes, "", "init", dir, "--dns", "beta.example", "--vendor", "--port", strconv.Itoa(port))
	apply := []string{"unite", dir, "--node", l.node, l.confirmed, "--host", "localhost"}
	l.run(cli.ExitYes, "applies to unite", apply...)
	l.gov(cli.ExitYes, "", "propose", l.founder, "--yes", filepath.Join(dir, "application"))
	testkit.Check(t, os.RemoveAll(filepath.Join(dir, installation.UnitingDir)))
	l.run(cli.ExitYes, "applies to unite", apply...)
	l.run(cli.ExitYes, "No proposal has the application", "unite", dir, "--yes")
}

// initBeta creates the folder of a vendor that starts alone, and returns its path.
func (l *soleLedger) initBeta() string {
	port := strconv.Itoa(testkit.Must(freeport.Range(installation.PortCount)))
	l.run(cli.ExitYes, "", "init", l.path("beta"), "--dns", "beta.example", "--vendor", "--port", port, "--yes")
	return l.path("beta")
}

// approveBeta takes that vendor to the stage prepare.
func (l *soleLedger) approveBeta() {
	apply := []string{"unite", l.path("beta"), "--node", l.node, l.confirmed, "--yes"}
	l.run(cli.ExitYes, "Stage apply", apply...)
	l.gov(cli.ExitYes, "", "propose", l.founder, "--yes", l.path("beta/application"))
	l.run(cli.ExitYes, "beta is registered.*To continue", apply...)
	l.run(cli.ExitUsage, "has another application", append(apply, "--host", "localhost")...)
}

func (l *soleLedger) wantAbsent(name string) {
	l.t.Helper()
	if _, err := os.Lstat(l.path(name)); !errors.Is(err, fs.ErrNotExist) {
		l.t.Fatalf("%s: got %v, want that it is absent", name, err)
	}
}

func TestUnitingReplacesNoLink(t *testing.T) {
	t.Parallel()
	l := newSoleLedger(t)
	dir := l.initBeta()
	l.approveBeta()
	for _, name := range []string{
		"quorate.json", "uniting", "state/policy", "state/node/data", "state/node/keys/log.key", "offline/line.key",
	} {
		link := filepath.Join(dir, name)
		testkit.Check(t, os.Rename(link, l.path("elsewhere")))
		testkit.Check(t, os.Symlink(l.path("elsewhere"), link))
		l.run(cli.ExitUsage, name+" is a link", "unite", dir, "--yes")
		l.wantAbsent("beta/state/uniting.json")
		testkit.Check(t, os.Remove(link))
		testkit.Check(t, os.Rename(l.path("elsewhere"), link))
	}

	// A path that cannot be examined is not absent.
	testkit.Check(t, os.Symlink("archive", l.path("beta/archive")))
	l.run(cli.ExitNo, "archive/policy: too many levels", "unite", dir, "--yes")
	testkit.Check(t, os.Remove(l.path("beta/archive")))

	l.write("beta/state/node/notes", "The owner keeps this on the node's disk.")
	l.run(cli.ExitYes, "Stage vote.*Stage prepare.*Stage copy.*Stage archive.*Stage switch.*Stage install.*Stage done",
		"unite", dir, "--yes")
	l.read("beta/state/node/notes")
	l.wantAbsent("beta/state/node/keys")
	l.run(cli.ExitYes, "has united.*offline/line.key", "unite", dir)
}

// A restore in place would take revocations out of the log that uniting is about to copy.
func TestNoRestoreWhileUniting(t *testing.T) {
	t.Parallel()
	l := newSoleLedger(t)
	config := filepath.Join(l.initBeta(), installation.ConfigName)
	running := testkit.Must(installation.Start(t.Context(), testkit.Must(installation.ReadConfig(config)), t.Output()))
	testkit.Check(t, running.WaitReady(patience(t)))
	l.run(cli.ExitYes, "", "backup", "--config", config, l.path("before.zip"))
	testkit.Check(t, running.Stop())
	l.write("beta/state/uniting.json", `{"stage": "copy"}`)
	testkit.Check(t, os.RemoveAll(l.path("beta/state/node")))
	l.run(cli.ExitNo, "If the machine is lost", "restore", l.path("before.zip"), "--config", config,
		"--sole-member", "--yes")
	l.wantAbsent("beta/state/node/keys")
}

// wantEncrypted checks that there are n private keys below a directory, and that all are encrypted.
func wantEncrypted(t *testing.T, dir string, n int) {
	t.Helper()
	found := 0
	testkit.Check(t, filepath.WalkDir(dir, func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		text := string(testkit.Must(os.ReadFile(name)))
		if strings.Contains(text, "ENCRYPTED PRIVATE KEY") {
			found++
		} else if strings.Contains(text, "PRIVATE KEY") {
			t.Errorf("%s is plain", name)
		}
		return nil
	}))
	if found != n {
		t.Errorf("%s has %d encrypted keys, want %d", dir, found, n)
	}
}

// The admin key is plain here, so only the line key shows that a passphrase is needed.
func TestUnitingKeepsThePassphrase(t *testing.T) {
	l := newSoleLedger(t)
	dir := l.initBeta()
	l.approveBeta()
	line := l.path("beta/offline/line.key")
	old := testkit.Must(keystore.Open(line))
	testkit.Check(t, keystore.Encrypt(line, []byte("sesame")))
	l.run(cli.ExitUsage, "line.key is encrypted", "unite", dir, "--yes")
	l.wantAbsent("beta/state/uniting.json")

	t.Setenv("QUORATE_KEY_PASSPHRASE_FILE", l.write("passphrase", "sesame\n"))
	l.run(cli.ExitYes, "has united", "unite", dir, "--yes")
	wantEncrypted(t, line, 1)
	next := testkit.Must(keystore.Open(line))
	if bytes.Equal(testkit.Must(ca.SPKI(old.Public())), testkit.Must(ca.SPKI(next.Public()))) {
		t.Error("the line key has no successor")
	}
}

func TestNoPlainKeyGoesOffline(t *testing.T) {
	testtier.Slow(t)
	l := newSoleLedger(t)
	t.Chdir(l.dir)
	port := strconv.Itoa(testkit.Must(freeport.Range(installation.PortCount)))
	l.run(cli.ExitYes, "", "init", "op", "--dns", "op.example", "--host", "localhost", "--port", port)
	passphrase := l.write("passphrase", "sesame\n")
	t.Setenv("QUORATE_KEY_PASSPHRASE_FILE", passphrase)
	l.initBeta()
	wantEncrypted(t, "beta/offline", 3)
	l.run(cli.ExitYes, "", "join", "new", "--node", l.node, l.confirmed, "--org=new", "--role=regulator", "--yes")
	wantEncrypted(t, "new/offline", 1)

	for i, command := range []string{
		"key new new/offline/more/admin",
		"authority root rotate --root op/root.pem --root-key op/offline/root.key --http-url http://localhost --name Next new/offline/root",
		"authority issuer request --config op/quorate.json --key softkms:path=new/offline/ca.key --name Next --out ca.csr",
		"device new --org op --serial OP-1 --dns one.op.example --out new/offline",
	} {
		args := strings.Fields(command)
		t.Setenv("QUORATE_KEY_PASSPHRASE_FILE", "")
		l.run(cli.ExitUsage, "needs a passphrase too", args...)
		t.Setenv("QUORATE_KEY_PASSPHRASE_FILE", l.write("empty", ""))
		l.run(cli.ExitUsage, "is empty", args...)
		t.Setenv("QUORATE_KEY_PASSPHRASE_FILE", passphrase)
		l.run(cli.ExitYes, "", args...)
		wantEncrypted(t, "new/offline", i+2)
	}
	l.run(cli.ExitYes, "", "key", "new", "op/state/next")
	if bytes.Contains(l.read("op/state/next.key"), []byte("ENCRYPTED")) {
		t.Error("a daemon's key is encrypted")
	}
}
