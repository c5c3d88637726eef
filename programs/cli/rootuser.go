package cli

import (
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
)

// This file has the rule that root changes nothing in another user's directory. That user's daemon could not read the
// files that root adds. A daemon that has been taken over could also lead root to any file, with a link or a setting.

// allowsRoot is the annotation that AllowRoot sets.
const allowsRoot = "allows-root"

// AllowRoot lets root run cmd with a --config in another user's directory. It is for a command that makes its
// changes through [AsOwner].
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
	path, info := durable.OtherOwner(config) // The file itself may be a link.
	if info != nil {
		return refusalOfRoot(cmd, path, info)
	}
	// The file's owner chooses the outputs and the commands that the configuration names.
	info, err := os.Stat(config)
	if err == nil && os.Geteuid() == 0 && (durable.OwnedByUser(info) || durable.Shared(config, info)) {
		return refusalOfRoot(cmd, config, info)
	}
	return RefuseRoot(cmd, durable.Dir(config))
}

// refuseRootByOutput applies the rule to the flags that name an output, before the command has done anything. Package
// durable refuses any other output when it is written.
func refuseRootByOutput(cmd *cobra.Command) error {
	flags := []string{"out", "offer", "report", "qr", "dir", "export", "nonces", "wallet", "store", "orders",
		"to-step-ca"}
	for _, flag := range flags {
		output, _ := cmd.Flags().GetString(flag) // Most commands lack the flag.
		if output == "" {
			continue
		}
		path, info := durable.OtherOwner(output)
		if info != nil {
			return refusalOfRoot(cmd, path, info)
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
	return refusalOfRoot(cmd, path, info)
}

func refusalOfRoot(cmd *cobra.Command, path string, info fs.FileInfo) error {
	if !durable.OwnedByUser(info) {
		return input.Usage(durable.SharedError(path))
	}
	uid, _, _ := durable.Owner(info)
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
	if dir == "" {
		dir = "."
	}
	for _, part := range []string{".", "state", "state/node", "offline"} {
		path, info := durable.OtherOwner(dir + "/" + part) // filepath.Join would drop "link/..".
		if info != nil {
			return path, info
		}
	}
	return "", nil
}
