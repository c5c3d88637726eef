package cli

import (
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
)

// This file has the rule that root changes nothing in another user's directory. That user's daemon could not read the
// files that root adds. A daemon that has been taken over could also lead root to any file, with a link or a setting.

// allowsRoot is the annotation that AllowRoot sets.
const allowsRoot = "allows-root"

// AllowRoot lets root run cmd with a --config in another user's directory. It is for a daemon that has no folder, and
// for a command that makes its changes through [AsOwner].
func AllowRoot(cmd *cobra.Command) {
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[allowsRoot] = "true"
}

// refuseRootByConfig applies RefuseRoot to the directory of --config. Every command passes through it.
func refuseRootByConfig(cmd *cobra.Command) error {
	config, _ := cmd.Flags().GetString("config") // Most commands lack the flag.
	if config == "" || cmd.Annotations[allowsRoot] != "" {
		return nil
	}
	return RefuseRoot(cmd, filepath.Dir(config))
}

// refuseRootByOut keeps another user from redirecting root's --out with a link anywhere on the way.
func refuseRootByOut(cmd *cobra.Command) error {
	out, _ := cmd.Flags().GetString("out") // Most commands lack the flag.
	top, err := os.Stat(string(filepath.Separator))
	if out == "" || err != nil || os.Geteuid() != 0 {
		return nil
	}
	root, _, _ := ownerOf(top)
	for _, path := range waysTo(out) {
		info, err := os.Lstat(path)
		if err != nil || info.Mode()&fs.ModeSymlink == 0 {
			continue
		}
		if uid, _, _ := ownerOf(info); uid != 0 && uid != root {
			return RefuseRoot(cmd, path)
		}
	}
	return nil
}

// RefuseRoot returns a usage error if this process runs as root, and [OtherOwner] finds another user for a directory.
// The error has the command for that user.
func RefuseRoot(cmd *cobra.Command, dir string) error {
	path, info := OtherOwner(dir)
	if info == nil {
		return nil
	}
	uid, _, _ := ownerOf(info)
	name := fmt.Sprint("#", uid)
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		name = u.Username
	}
	words := []string{"sudo", "-u", input.Quote(name), cmd.Root().Name()}
	secret := regexp.MustCompile(`((?:pin-value|password)=)[^&; ]*|(://[^/:@]*:)[^/]*(@)`)
	for _, argument := range os.Args[1:] {
		words = append(words, input.Quote(secret.ReplaceAllString(argument, "${1}${2}SECRET${3}")))
	}
	return input.Usage(fmt.Errorf("%s belongs to %s, and root changes nothing in another user's directory; use a directory of root's, or run: %s",
		path, userName(uid), strings.Join(words, " ")))
}

// OtherOwner returns a path through which another user controls a directory, if this process runs as root. That is
// the directory itself, one above it, a link on the way, or a folder's state, state/node or offline. The directory need
// not exist. The FileInfo is nil if there is no such path.
func OtherOwner(dir string) (string, fs.FileInfo) {
	top, err := os.Stat(string(filepath.Separator))
	if err != nil || os.Geteuid() != 0 {
		return "", nil
	}
	root, _, _ := ownerOf(top) // In a user namespace, the machine's root has another id than 0.
	for _, part := range []string{".", "state", "state/node", "offline"} {
		for _, path := range waysTo(filepath.Join(dir, part)) {
			info, err := os.Lstat(path)
			if err != nil {
				continue // The command cannot get through this path either.
			}
			if uid, _, _ := ownerOf(info); uid != 0 && uid != root {
				return path, info
			}
		}
	}
	return "", nil
}

// waysTo returns a path and all directories above it, followed by the same for the target of each link among them.
func waysTo(start string) (paths []string) {
	const maxLinks = 40 // Linux follows no more.
	if abs, err := filepath.Abs(start); err == nil {
		start = abs
	}
	starts := []string{start}
	for i := 0; i < len(starts) && i <= maxLinks; i++ {
		for path := starts[i]; path != filepath.Dir(path); path = filepath.Dir(path) {
			paths = append(paths, path)
			target, err := os.Readlink(path)
			if err != nil {
				continue
			}
			if !filepath.IsAbs(target) {
				parent, _ := filepath.EvalSymlinks(filepath.Dir(path)) // Readlink has just passed through it.
				target = filepath.Join(parent, target)
			}
			starts = append(starts, target)
		}
	}
	return paths
}
