package recovery_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/installation/recovery"
	"github.com/quorate-pki/quorate/programs/member"
)

// TestCheckFindsForeignData checks that data is reported if it is consistent, but belongs to another consortium.
func TestCheckFindsForeignData(t *testing.T) {
	var configs [2]*member.Config
	for i := range configs {
		dir := filepath.Join(t.TempDir(), "q")
		testkit.Check(t, bootstrap.Prepare(dir, "", 1))
		configs[i] = testkit.Must(member.ReadConfig(bootstrap.MemberPath(dir, "ca-a", bootstrap.ConfigName)))
	}
	own, other := configs[0], configs[1]
	if findings, _, err := recovery.CheckData(own); err != nil || len(findings) > 0 {
		t.Fatalf("new data: %v, %v", findings, err)
	}
	testkit.Check(t, os.RemoveAll(own.Data))
	testkit.Check(t, os.Rename(other.Data, own.Data))
	findings, _, err := recovery.CheckData(own)
	if err != nil || !fsck.Differs(findings) || !strings.Contains(findings[0].What, own.Genesis) {
		t.Errorf("another consortium's data: %v, %v", findings, err)
	}
}
