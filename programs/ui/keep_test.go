package ui

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
)

func TestKeepNeverReplacesAFile(t *testing.T) {
	upload, dir := filepath.Join(t.TempDir(), "lot.batch"), t.TempDir()
	for _, content := range []string{"first", "second", "first", "second"} {
		testkit.Check(t, os.WriteFile(upload, []byte(content), 0o600))
		testkit.Check(t, copyOnce(upload, dir, ".batch"))
	}
	got := ""
	for _, entry := range testkit.Must(os.ReadDir(dir)) {
		got += entry.Name() + "=" + string(testkit.Must(os.ReadFile(filepath.Join(dir, entry.Name())))) + " "
	}
	if got != "lot-2.batch=second lot.batch=first " {
		t.Errorf("the directory has %s", got)
	}
}

func TestKeepFollowsNoLink(t *testing.T) {
	upload, dir := filepath.Join(t.TempDir(), "lot.batch"), t.TempDir()
	testkit.Check(t, os.WriteFile(upload, []byte("lot"), 0o600))
	testkit.Check(t, os.Symlink(os.DevNull, filepath.Join(dir, "lot.batch")))
	testkit.Check(t, os.Symlink(upload, filepath.Join(dir, "lot-2.batch")))
	testkit.Check(t, copyOnce(upload, dir, ".batch"))
	testkit.Check(t, checkRegular(filepath.Join(dir, "lot-3.batch")))
}
