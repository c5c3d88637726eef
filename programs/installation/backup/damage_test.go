package backup

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/programs/operator"
)

// damage moves a file away, and puts something else in its place. foreign is the same file of another installation.
func damage(t *testing.T, path, how, foreign string) (undo func()) {
	kept := filepath.Join(t.TempDir(), "kept")
	testkit.Check(t, os.Rename(path, kept))
	switch how {
	case "empty":
		testkit.Check(t, os.WriteFile(path, nil, 0o600))
	case "truncated":
		data := testkit.Must(os.ReadFile(kept))
		testkit.Check(t, os.WriteFile(path, data[:len(data)/2], 0o600))
	case "foreign":
		data, _ := os.ReadFile(foreign) // The other daemon may not have written this file yet.
		testkit.Check(t, os.WriteFile(path, data, 0o600))
	case "linked":
		testkit.Check(t, os.Symlink(kept, path))
	case "dangling":
		testkit.Check(t, os.Symlink(kept+"-gone", path))
	}
	return func() {
		testkit.Check(t, os.RemoveAll(path))
		testkit.Check(t, os.Rename(kept, path))
	}
}

// bringsBack restores a backup into a new folder, and returns that. If start is set, its daemon must become ready.
func (f *fixture) bringsBack(t *testing.T, backup string, start bool) string {
	cfg := f.elsewhere(backup)
	_, err := Restore(t.Context(), cfg)
	testkit.Check(t, err)
	restored, err := installation.ReadConfig(cfg.Config)
	testkit.Check(t, err)
	if start {
		running := (&fixture{t: t, cfg: restored}).start()
		testkit.Check(t, running.Stop())
	}
	return restored.Dir
}

// TestDamagedFolders damages each file of each kind of folder in each way. The backup must either fail and name the
// file, or bring the installation back. The gate takes only the files for which it fails, because a restore is slow.
func TestDamagedFolders(t *testing.T) {
	f := newFixture(t)
	other := createFixture(t)
	sample := regexp.MustCompile(`(ca|secret|service|block)\.key$|node/genesis|responder.pem|chain.pem`)
	all := testtier.Long() && !testing.Short()
	var names []string
	err := fs.WalkDir(os.DirFS(f.cfg.Dir), ".", func(name string, e fs.DirEntry, err error) error {
		switch e.Name() {
		case "offline", "mirror", "index", "console", "orderer":
			return fs.SkipDir
		case installation.ConfigName:
			return err
		}
		if !e.IsDir() && (all || sample.MatchString(name)) {
			names = append(names, name)
		}
		return err
	})
	testkit.Check(t, err)
	kinds := []string{"whole"}
	if all {
		kinds = append(kinds, "node", "service", "replica")
	}
	whole := testkit.Must(installation.ReadFile(f.config))
	for _, kind := range kinds {
		testkit.Check(t, configOf(kind, *whole).Write(f.config))
		testkit.Must(Write(t.Context(), f.config, filepath.Join(t.TempDir(), "intact.zip"), time.Now()))
		for _, name := range names {
			for _, how := range []string{"missing", "empty", "truncated", "foreign", "dangling"} {
				if !all && strings.HasSuffix(name, "responder.pem") && how != "empty" {
					continue
				}
				t.Run(kind+"/"+strings.ReplaceAll(name, "/", "_")+"/"+how, func(t *testing.T) {
					defer damage(t, f.cfg.Path(name), how, other.cfg.Path(name))()
					f.failsOrRestores(t, name, kind == "whole" || kind == "node")
				})
			}
		}
	}
}

// configOf turns the configuration of a sole CA into that of another kind of folder, whose ledger does not answer.
func configOf(kind string, f installation.File) *installation.File {
	nodes := []string{"http://127.0.0.1:1"}
	switch kind {
	case "node":
		f.Config = operator.Config{}
	case "service":
		f.Node = nil
		f.Ledger.Nodes = nodes
	case "replica":
		f.Config = operator.Config{}
		f.Node = &member.Config{Listen: f.Node.Listen, Replica: &member.ReplicaConfig{Nodes: nodes}}
	}
	return &f
}

func (f *fixture) failsOrRestores(t *testing.T, damaged string, start bool) {
	dir := t.TempDir()
	to := filepath.Join(dir, "backup.zip")
	_, err := Write(t.Context(), f.config, to, time.Now())
	if err == nil {
		f.bringsBack(t, to, start)
		return
	}
	want := strings.TrimSuffix(filepath.Base(damaged), ".block")
	if strings.HasPrefix(damaged, installation.NodeDataDir+"/") {
		want = installation.NodeDataDir
	}
	if !strings.Contains(strings.ReplaceAll(err.Error(), dir, ""), want) {
		t.Errorf("the error does not name %s: %v", want, err)
	}
	if left := testkit.Must(os.ReadDir(dir)); len(left) > 0 {
		t.Errorf("the failure has left %v", left)
	}
}

func TestLinkedFolder(t *testing.T) {
	f := newFixture(t)
	for _, name := range []string{"state", "state/node", "state/node/keys", "state/node/data", "state/ca.key"} {
		damage(t, f.cfg.Path(name), "linked", "")
	}
	// The offline keys share a disk with the state.
	testkit.Check(t, os.Rename(f.cfg.Path("offline"), f.cfg.Path("state/safe")))
	testkit.Check(t, os.Symlink("state/safe", f.cfg.Path("offline")))
	wanted := []string{"root-after-1.pem", "root-after-1.crl", "state/node/note"}
	for _, name := range wanted {
		testkit.Check(t, os.WriteFile(f.cfg.Path(name), []byte("content"), 0o600))
	}
	inside := filepath.Join(testkit.Must(filepath.EvalSymlinks(f.cfg.Path("state/node"))), "backup.zip")
	if _, err := Write(t.Context(), f.config, inside, time.Now()); err == nil {
		t.Error("a backup was written where the next one would include it")
	}

	to := filepath.Join(t.TempDir(), "backup.zip")
	testkit.Must(Write(t.Context(), f.config, to, time.Now()))
	dir := f.bringsBack(t, to, false)
	for _, name := range wanted {
		testkit.Must(os.Stat(filepath.Join(dir, name)))
	}
	if exists(filepath.Join(dir, "state/safe")) {
		t.Error("the backup has the offline keys")
	}

	cfg := f.elsewhere(to)
	cfg.Config = f.config
	_, err := Restore(t.Context(), cfg)
	if err == nil || !strings.Contains(err.Error(), "data is a link or a mount") {
		t.Errorf("a restore over linked data gives %v", err)
	}
}

func TestMissingKeyOfAnotherIssuer(t *testing.T) {
	testtier.Soak(t)
	f := newFixture(t)
	other := createFixture(t)
	db := testkit.Must(servicedb.Connect(f.cfg.Service.SQLite()))
	defer db.Close()
	testkit.Must(db.Exec(`ATTACH '` + other.cfg.Service.SQLite() + `' AS other;
		INSERT INTO issuers SELECT id, chain, 'state/second.key', 0, 0, 0, 0 FROM other.issuers`))
	to := filepath.Join(t.TempDir(), "backup.zip")
	_, err := Write(t.Context(), f.config, to, time.Now())
	if err == nil || !strings.Contains(err.Error(), "second.key") {
		t.Fatalf("got %v, want an error about the key", err)
	}
	testkit.Check(t, os.Rename(other.cfg.Path("state/ca.key"), f.cfg.Path("state/second.key")))
	testkit.Must(Write(t.Context(), f.config, to, time.Now()))
}

// A restore that is killed between its two renames must not take the folder's log for lost.
func TestKilledWhileSwappingData(t *testing.T) {
	f := newFixture(t)
	data := f.cfg.Node.Data
	testkit.Check(t, os.Mkdir(data+".joining", 0o700))
	testkit.Check(t, os.Rename(data, data+".before-swap"))
	cfg := f.elsewhere(f.backup)
	cfg.Config = f.config
	if got := testkit.Must(Restore(t.Context(), cfg)); got.Log != FromFolder {
		t.Errorf("the log comes from the %s", got.Log)
	}
}
