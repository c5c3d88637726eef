package backup

import (
	"archive/zip"
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/recovery"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/reason"
)

// A fixture is a new installation with a backup.
type fixture struct {
	t              *testing.T
	config, backup string
	cfg            *installation.Config
}

func newFixture(t *testing.T) *fixture {
	t.Parallel()
	return createFixture(t)
}

func createFixture(t *testing.T) *fixture {
	port := testkit.Must(freeport.Range(installation.PortCount))
	created := testkit.Must(installation.Create(t.Context(), installation.CreateConfig{
		Dir: filepath.Join(t.TempDir(), "corp"), DNS: "corp.example",
		Addresses: installation.Addresses{Host: "localhost", Port: port},
	}))
	f := &fixture{t: t, config: filepath.Join(created.Dir, installation.ConfigName),
		backup: filepath.Join(t.TempDir(), "backup.zip")}
	f.cfg = testkit.Must(installation.ReadConfig(f.config))
	testkit.Check(t, f.start().Stop())
	testkit.Must(Write(t.Context(), f.config, f.backup, time.Now()))
	return f
}

func (f *fixture) start() *installation.Installation {
	running := testkit.Must(installation.Start(f.t.Context(), f.cfg, io.Discard))
	f.t.Cleanup(func() { running.Stop() })
	ctx, cancel := context.WithTimeout(f.t.Context(), time.Minute)
	defer cancel()
	testkit.Check(f.t, running.WaitReady(ctx))
	return running
}

// elsewhere describes a restore of a backup into a new folder.
func (f *fixture) elsewhere(backup string) RestoreConfig {
	return RestoreConfig{Backup: backup, Config: filepath.Join(f.t.TempDir(), "new", installation.ConfigName),
		Confirm: func(*Plan) error { return nil }, Now: time.Now, Governance: func() (ledger.Signer, error) {
			key, _, err := input.ReadSigner(f.cfg.Path(installation.GovernanceKey))
			return key, err
		}}
}

// forge returns a copy of the backup with a text replaced in its configuration, and with new or changed entries.
func (f *fixture) forge(old, new string, entries map[string]string) string {
	data := testkit.Must(os.ReadFile(f.backup))
	z := testkit.Must(zip.OpenReader(f.backup))
	defer z.Close()
	out := testkit.Must(os.Create(filepath.Join(f.t.TempDir(), "forged.zip")))
	defer out.Close()
	w := newWriter(out)
	for _, e := range z.File[:len(z.File)-1] {
		content := string(testkit.Must(io.ReadAll(testkit.Must(e.Open()))))
		if e.Name == configEntry {
			content = strings.Replace(content, old, new, 1)
		}
		if _, changed := entries[e.Name]; !changed {
			testkit.Check(f.t, w.add(e.Name, e.Mode(), strings.NewReader(content)))
		}
	}
	for name, content := range entries {
		testkit.Check(f.t, w.add(name, 0o700, strings.NewReader(content)))
	}
	testkit.Check(f.t, w.finish(testkit.Must(parse(data)).manifest))
	return out.Name()
}

func (f *fixture) refuses(cfg RestoreConfig, want reason.Code, text string) {
	f.t.Helper()
	_, err := Restore(f.t.Context(), cfg)
	if code, _ := reason.CodeOf(err); code != want || !strings.Contains(err.Error(), text) {
		f.t.Errorf("got %v, want %v with %q", err, want, text)
	}
	if exists(filepath.Dir(cfg.Config)) {
		f.t.Errorf("%s: the refusal has left the folder", text)
	}
}

func TestForgedBackups(t *testing.T) {
	f := newFixture(t)
	for _, name := range []string{
		".bash_profile", ".ssh/authorized_keys", "state/.profile", "state/service.db-wal",
		"state/restore-accepted", "state/node/data/signer", "state/mirror/LOCK", "quorate.json.restoring",
	} {
		f.refuses(f.elsewhere(f.forge("", "", map[string]string{filesPrefix + name: "x"})), reason.BackupUnusable, name)
	}
	for _, name := range []string{filesPrefix + "state/x.so", "main/evidence/x"} {
		f.refuses(f.elsewhere(f.forge("", "", map[string]string{name: "\x7fELF"})), reason.BackupUnusable, "library")
	}
	f.refuses(f.elsewhere(f.forge("state/service.db", "postgres://127.0.0.1:1/d?passfile=/etc/passwd", nil)),
		reason.BackupUnusable, "--database")

	cfg := f.elsewhere(f.forge("", "", map[string]string{filesPrefix + "bin/ls": "#!/bin/sh"}))
	restored := testkit.Must(Restore(t.Context(), cfg))
	if mode := testkit.Must(os.Stat(restored.Config.Path("bin/ls"))).Mode(); mode&0o111 != 0 {
		t.Errorf("a forged script has the mode %v", mode)
	}
}

// An agent stands in for a module here, because every build can reach one.
func TestRestoreUsesNoModule(t *testing.T) {
	f := newFixture(t)
	agent := testkit.Must(net.Listen("unix", filepath.Join(t.TempDir(), "a")))
	defer agent.Close()
	var used atomic.Bool
	go func() {
		for conn, err := agent.Accept(); err == nil; conn, err = agent.Accept() {
			used.Store(true)
			conn.Close()
		}
	}()
	uri := "ssh-agent:SHA256:x?socket=" + agent.Addr().String()
	inNode := f.elsewhere(f.forge("", "", map[string]string{filesPrefix + "state/node/keys/tls.key": uri}))
	inNode.Confirm = func(p *Plan) error {
		if !strings.Contains(p.Doubt, "no peer was asked") {
			t.Errorf("the plan has the doubt %q", p.Doubt)
		}
		return nil
	}
	for _, cfg := range []RestoreConfig{
		inNode,
		f.elsewhere(f.forge("state/ca.key", uri, nil)),
		f.elsewhere(f.forge("", "", map[string]string{filesPrefix + "state/service.key": uri})),
	} {
		if got := testkit.Must(Restore(t.Context(), cfg)); used.Load() || !slices.Equal(got.Modules, []string{uri}) {
			t.Errorf("used the agent: %v; listed %q", used.Load(), got.Modules)
		}
	}
}

func TestRestoreAsksNodes(t *testing.T) {
	f := newFixture(t)
	running := f.start()
	cfg := f.elsewhere(f.backup)
	cfg.Nodes = []string{"http://127.0.0.1:1", f.cfg.NodeURL}
	f.refuses(cfg, reason.DatabaseInUse, f.cfg.NodeURL)
	testkit.Check(t, running.Stop())
	testkit.Must(Restore(t.Context(), cfg))
}

func TestUnreadableEvidence(t *testing.T) {
	f := newFixture(t)
	loop := f.cfg.Path("state/policy.old") // Not even root can read it.
	testkit.Check(t, os.Symlink(loop, loop))
	if _, err := f.cfg.Node.SeenInFiles(); err == nil {
		t.Error("an unreadable policy counts as absent")
	}
	cfg := f.elsewhere(f.backup)
	cfg.Policies = []string{loop}
	if _, err := Restore(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), loop) {
		t.Errorf("got %v, want an error about the policy", err)
	}
}

func TestDeclinedRestore(t *testing.T) {
	f := newFixture(t)
	cfg := f.elsewhere(f.backup)
	cfg.Confirm = func(*Plan) error { return reason.New(reason.NotAuthorised, "declined") }
	f.refuses(cfg, reason.NotAuthorised, "declined")
}

func TestBackupOfANewerRelease(t *testing.T) {
	f := newFixture(t)
	db := testkit.Must(servicedb.Connect(f.cfg.Service.SQLite()))
	testkit.Must(db.Exec(`INSERT INTO goose_db_version (version_id, is_applied) VALUES (9999, true)`))
	testkit.Check(t, db.Close())
	newer := testkit.Must(os.ReadFile(f.cfg.Service.SQLite()))
	cfg := f.elsewhere(f.forge("", "", map[string]string{databaseEntry: string(newer)}))
	cfg.Confirm = func(*Plan) error { return reason.New(reason.NotAuthorised, "the restore was about to begin") }
	f.refuses(cfg, reason.DatabaseTooNew, "9999")
}

// A backup has private keys, so no command may give its owner a reason to hand it to another member.
func TestBackupIsNoSource(t *testing.T) {
	f := newFixture(t)
	cfg := f.elsewhere(f.backup)
	cfg.Sources = []string{f.forge("", "", nil)}
	f.refuses(cfg, reason.BadCopy, "private keys")
}

func TestRestoreWithPeer(t *testing.T) {
	f := newFixture(t)
	cfg := f.elsewhere(f.backup)
	cfg.Governance, cfg.Peers = nil, map[string]string{"partner": "no port"}
	if _, err := Restore(t.Context(), cfg); err == nil || exists(cfg.Config) {
		t.Fatalf("a wrong address gives %v", err)
	}
	cfg.Peers["partner"] = "127.0.0.1:1"
	got := testkit.Must(Restore(t.Context(), cfg))
	n := testkit.Must(member.ReadConfig(cfg.Config))
	if got.Step != Fetch || got.EndAccess || n.Peers["partner"] == "" || exists(filepath.Join(n.Data, layout.Signer)) {
		t.Errorf("a silent peer gives the plan %+v and the peers %v", got.Plan, n.Peers)
	}
}

func TestDamagedGenesisEntries(t *testing.T) {
	f := newFixture(t)
	sound := func() bool {
		s := testkit.Must(recovery.NewSurvey(t.Context(), recovery.ChannelOf(f.cfg.Node), nil))
		defer s.Close()
		return s.OwnIsComplete()
	}
	before, edge := sound(), filepath.Join(f.cfg.Node.Data, layout.Log(0), layout.Edge)
	data := testkit.Must(os.ReadFile(edge))
	data[layout.EdgeHeader+10] ^= 1
	testkit.Check(t, os.WriteFile(edge, data, 0o600))
	if after := sound(); !before || after {
		t.Errorf("the data counts as intact before the damage: %v, and after it: %v", before, after)
	}
}

func TestLostDataNeedsRestore(t *testing.T) {
	f := newFixture(t)
	testkit.Check(t, os.RemoveAll(f.cfg.Node.Data))
	running := testkit.Must(installation.Start(t.Context(), f.cfg, io.Discard)) // The service outlives its node.
	_, err := running.Node(t.Context())
	testkit.Check(t, running.Stop())
	if err == nil || !strings.Contains(err.Error(), "quorate restore") {
		t.Errorf("got %v, want the advice to restore", err)
	}
}

func TestKilledRestore(t *testing.T) {
	f := newFixture(t)
	ctx, s := t.Context(), f.cfg.Service
	db := testkit.Must(servicedb.Open(ctx, s.SQLite()))
	keys := testkit.Must(secrets.Open(ctx, secrets.Config{DB: db, File: s.Path(s.SecretKey)}))
	trail := testkit.Must(audittrail.New(ctx, audittrail.Config{DB: db, Secrets: keys, Now: time.Now}))
	testkit.Check(t, trail.Write(ctx, audittrail.Event{Actor: "a", Action: "credential.revoke", Result: audittrail.OK}))
	testkit.Check(t, db.Close())

	// A copy that is taken after the swap of the database has what a kill would leave.
	cfg, killed := f.elsewhere(f.backup), filepath.Join(t.TempDir(), "killed")
	cfg.Config, cfg.Replace = f.config, true
	cfg.Finish = func(*Restored) { testkit.Check(t, os.CopyFS(killed, os.DirFS(f.cfg.Dir))) }
	if got := testkit.Must(Restore(ctx, cfg)); len(got.Undone) != 1 {
		t.Errorf("the restore undoes %v", got.Undone)
	}
	testkit.Check(t, os.RemoveAll(f.cfg.Dir))
	testkit.Check(t, os.Rename(killed, f.cfg.Dir))
	for _, file := range testkit.Must(filepath.Glob(f.cfg.Path("*/*.key"))) {
		testkit.Check(t, os.Chmod(file, 0o600))
	}
	for _, file := range testkit.Must(filepath.Glob(f.cfg.Path("state/node/keys/*"))) {
		testkit.Check(t, os.Chmod(file, 0o600))
	}

	_, serveErr := installation.ReadConfig(f.config)
	_, nodeErr := member.ReadConfig(f.config)
	for _, err := range []error{serveErr, nodeErr} {
		if err == nil || !strings.Contains(err.Error(), "restore again") {
			t.Errorf("got %v, want the advice to repeat the restore", err)
		}
	}
	cfg.Finish, cfg.Replace = nil, false
	got := testkit.Must(Restore(ctx, cfg))
	if got.Database != FromBackup || !got.EndAccess {
		t.Errorf("the repeat reports %+v", got)
	}
	testkit.Must(installation.ReadConfig(f.config))
}
