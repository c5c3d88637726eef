package backup

import (
	"archive/zip"
	"bytes"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

// archiveOf returns an archive with a correct checksum. The arguments are pairs of a name and a content.
func archiveOf(t testing.TB, mode fs.FileMode, entries ...string) []byte {
	var file bytes.Buffer
	w := newWriter(&file)
	for i := 0; i < len(entries); i += 2 {
		testkit.Check(t, w.add(entries[i], mode, strings.NewReader(entries[i+1])))
	}
	testkit.Check(t, w.finish(manifest{Time: time.Unix(1e9, 0), Trail: "main"}))
	return file.Bytes()
}

func parse(data []byte) (*archive, error) {
	return readArchive(bytes.NewReader(data), int64(len(data)))
}

func TestHostileArchives(t *testing.T) {
	var bomb bytes.Buffer
	z := zip.NewWriter(&bomb)
	for _, name := range []string{configEntry, manifestEntry} {
		w, err := z.Create(name)
		testkit.Check(t, err)
		_, err = w.Write(make([]byte, 1<<20))
		testkit.Check(t, err)
	}
	testkit.Check(t, z.Close())
	with := func(name string) []byte { return archiveOf(t, 0o600, configEntry, "{}", name, "x") }
	for name, c := range map[string]struct {
		data []byte
		want string
	}{
		"parent":           {with(filesPrefix + "../x"), "not allowed"},
		"hidden parent":    {with(filesPrefix + "state/../../x"), "not allowed"},
		"absolute":         {with(filesPrefix + "/etc/x"), "not allowed"},
		"the folder":       {with(filesPrefix + "."), "not allowed"},
		"offline key":      {with(filesPrefix + "Offline/governance.key"), "not allowed"},
		"parent in a log":  {with("main/evidence/../../../x"), "not allowed"},
		"repeated":         {with(configEntry), "not allowed"},
		"link":             {archiveOf(t, fs.ModeSymlink, configEntry, "/etc/x"), "not a plain"},
		"compressed":       {bomb.Bytes(), "uncompressed"},
		"no configuration": {archiveOf(t, 0o600), "no configuration"},
	} {
		if _, err := parse(c.data); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

// describe returns all that a restore takes from an archive.
func describe(t testing.TB, a *archive) string {
	text := a.Time.String() + a.Channel + a.Trail
	for _, f := range append([]*zip.File{a.config, a.database}, a.files...) {
		if f != nil {
			testkit.Check(t, read(f, func(r io.Reader) error {
				content, err := io.ReadAll(r)
				text += f.Name + f.Mode().String() + string(content)
				return err
			}))
		}
	}
	return text
}

func sample(t testing.TB) []byte {
	return archiveOf(t, 0o600, databaseEntry, "rows", filesPrefix+"state/ca.key", "key", configEntry, "{}")
}

func TestDamageIsNoticed(t *testing.T) {
	whole := sample(t)
	a, err := parse(whole)
	testkit.Check(t, err)
	want := describe(t, a)
	for i := range whole {
		flipped := bytes.Clone(whole)
		flipped[i] ^= 1
		if a, err := parse(flipped); err == nil && describe(t, a) != want { // Some bytes of a ZIP file mean nothing.
			t.Errorf("a flipped bit in byte %d changes the backup", i)
		}
		if _, err := parse(whole[:i]); err == nil {
			t.Errorf("the first %d bytes pass for a backup", i)
		}
	}
}

// A configuration in a backup must not make the restore replace a file outside the folder.
func TestConfigurationCannotLeaveTheFolder(t *testing.T) {
	parent := t.TempDir()
	victim, file := filepath.Join(parent, "victim"), filepath.Join(parent, "backup.zip")
	config := `{"organisation": {"name": "corp", "id": "` + strings.Repeat("0", 32) + `"}, "database": "../victim",
		"ledger": {"nodes": ["http://a"], "policy": "p", "service_key": "k"}, "secret_key": "k",
		"https": {"listen": ":1", "url": "https://a"}, "http": {"listen": ":2", "url": "http://a"},
		"admin": {"listen": ":3", "url": "https://a", "key": "k"}, "ca": {"chain": "c", "key": "k"}}`
	testkit.Check(t, os.WriteFile(victim, []byte("mine"), 0o600))
	testkit.Check(t, os.WriteFile(file,
		archiveOf(t, 0o600, databaseEntry, "theirs", filesPrefix+"state/k", "key", configEntry, config), 0o600))

	_, err := Restore(t.Context(), RestoreConfig{Backup: file, Config: filepath.Join(parent, "corp", "quorate.json")})
	if code, _ := reason.CodeOf(err); code != reason.BackupUnusable || !strings.Contains(err.Error(), "outside") {
		t.Errorf("got %v, want a refusal of the path", err)
	}
	content, _ := os.ReadFile(victim)
	if entries, _ := os.ReadDir(parent); len(entries) != 2 || string(content) != "mine" {
		t.Errorf("the refusal has left %v, and the file has %q", entries, content)
	}
}

func FuzzReadArchive(f *testing.F) {
	f.Add(sample(f))
	f.Add(archiveOf(f, 0o644, configEntry, "{}", filesPrefix+"../x", "x"))
	f.Fuzz(func(t *testing.T, data []byte) {
		a, err := parse(data)
		if err != nil {
			return
		}
		for _, file := range a.files {
			if name, ok := within("/folder", pathOf("/folder", file)); !ok || strings.HasPrefix(name, "offline/") {
				t.Errorf("the backup would write %q", file.Name)
			}
		}
		if n := len(describe(t, a)); n > len(data) {
			t.Errorf("%d bytes have grown to %d", len(data), n)
		}
	})
}
