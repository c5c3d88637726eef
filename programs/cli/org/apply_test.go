package org

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/programs/cli"
)

func TestApplyPrintsAdminKeyIDs(t *testing.T) {
	dir := t.TempDir()
	files, err := cli.AdminKeyFiles(filepath.Join(dir, "people"), 2)
	if err != nil {
		t.Fatal(err)
	}
	keys, err := cli.GenerateKeys("", files...)
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	cmd := newOrgApply()
	cmd.SetOut(&out)
	cmd.SetArgs([]string{
		"--org", "new-cells", "--legal-name", "New", "--dir", dir, "--admin", keys[0].Public, "--admin", keys[1].Public,
	})
	if err := cmd.Execute(); err != nil {
		t.Fatal(err)
	}
	for _, key := range keys {
		if !strings.Contains(out.String(), key.ID) {
			t.Errorf("the output lacks the id of %s:\n%s", key.Public, &out)
		}
	}
}
