package joining

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
)

func TestExists(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "partner")
	if testkit.Must(Exists(dir)) {
		t.Error("a missing folder exists")
	}
	testkit.Check(t, os.Symlink(dir, dir)) // Not even root can read it.
	if _, err := Exists(dir); err == nil {
		t.Error("an unreadable folder counts as absent")
	}
}
