package devnet

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
)

// envName is the file in a consortium's directory that a POSIX shell sources to use the running consortium.
const envName = "env"

// URLs returns the base URLs of the members' nodes.
func URLs(members []*member.Member) (urls []string) {
	for _, m := range members {
		urls = append(urls, m.URL)
	}
	return urls
}

// WriteEnv writes DIR/env atomically, with the members' variables and the given ones. Scripts wait for the file to
// appear, so call it only when everything is ready.
func WriteEnv(dir string, members []*member.Member, variables map[string]string) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	text := export("QUORATE_NODE", strings.Join(URLs(members), ",")) +
		export("QUORATE_POLICY", filepath.Join(dir, bootstrap.PolicyName)) +
		export("QUORATE_KEY_DIR", filepath.Join(dir, "orgs"))
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		text += export(name, variables[name])
	}
	return bootstrap.ReplaceFile(filepath.Join(dir, envName), []byte(text))
}

// export returns a line of POSIX shell that exports a variable with exactly this value.
func export(name, value string) string {
	return fmt.Sprintf("export %s='%s'\n", name, strings.ReplaceAll(value, "'", `'\''`))
}

// RemoveEnv removes DIR/env if it exists.
func RemoveEnv(dir string) error {
	if err := os.Remove(filepath.Join(dir, envName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// RemoveStaleEnv removes the DIR/env that a killed run left behind. It keeps the file if another process is still
// running a member in dir.
func RemoveStaleEnv(dir string) error {
	if _, err := os.Lstat(filepath.Join(dir, envName)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	folders, _ := os.ReadDir(filepath.Join(dir, "members")) // Starting the members reports an error.
	for _, f := range folders {
		_, err := fsck.MemberSet(vfs.Default, bootstrap.MemberPath(dir, f.Name(), bootstrap.NodeDataDir))
		if errors.Is(err, fsck.ErrInUse) {
			return nil
		}
	}
	return RemoveEnv(dir)
}
