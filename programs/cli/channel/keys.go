package channel

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

// memberKeys is the result of "quorate channel keys".
type memberKeys struct {
	Keys   []cli.GeneratedKey `json:"keys"`
	Public string             `json:"public,omitempty"` // directory of the public keys
}

// keysFlags holds the flags of "quorate channel keys".
type keysFlags struct {
	member, dir, token string
	admins             int
	only               []string
}

func newKeys() *cobra.Command {
	var f keysFlags
	cmd := &cobra.Command{
		Use:   "keys (--member NAME [--admins 1] [--dir DIR] | [--only NAME,...] KEYDIR)",
		Short: "Generate a member's keys",
		Long: `Generate a member's seven keys: log, cosigning, block, tls, responder, governance and mldsa. Each is
written as NAME.key (private, mode 0600) and NAME.pub (public). The command never overwrites a file.

For a new channel, give --member. The command generates these keys and the admin keys in DIR/keys, and copies the public
keys to DIR/public/NAME.

To rotate keys, give KEYDIR, and pass its public keys to "quorate gov member change".

The node does not need governance.key or the admin keys. Keep them on another machine.`,
		Example: "  quorate channel keys --member ca-a\n  quorate channel keys --only cosigning,tls new-keys",
		Args:    cobra.MaximumNArgs(1),
	}
	cli.TokenFlag(cmd, &f.token)
	cmd.Flags().StringVar(&f.member, "member", "", "the member's name, as in the genesis file")
	cmd.Flags().IntVar(&f.admins, "admins", 1, "with --member: number of admin keys, as in the genesis file")
	cmd.Flags().StringVar(&f.dir, "dir", ".", "with --member: directory to write to")
	cmd.Flags().StringSliceVar(&f.only, "only", nil, "with KEYDIR: names of the keys to generate (default: all seven)")
	return cli.Command(cmd, func(cmd *cobra.Command, args []string) (*memberKeys, error) {
		switch given := cmd.Flags().Changed; {
		case len(args) == 0 && given("member") && !given("only"):
			return f.forNewChannel()
		case len(args) == 1 && !given("member") && !given("admins") && !given("dir"):
			return f.generate(args[0])
		}
		return nil, input.Usage(errors.New("give either --member NAME, which --admins and --dir go with, " +
			"or a directory, which --only goes with"))
	}, showKeys)
}

// generate generates a member's keys in dir, and the further keys in more.
func (f *keysFlags) generate(dir string, more ...cli.NewKeyFile) (*memberKeys, error) {
	files, err := memberKeyFiles(dir, f.only)
	if err != nil {
		return nil, err
	}
	keys, err := cli.GenerateKeys(f.token, append(more, files...)...)
	return &memberKeys{Keys: keys}, err
}

// forNewChannel also generates the admin keys, and copies the public keys for the member that writes the draft.
func (f *keysFlags) forNewChannel() (*memberKeys, error) {
	if !ledger.ValidName(f.member) {
		return nil, input.Usage(fmt.Errorf("invalid member name %q: use 1 to 32 lower-case letters, digits and hyphens",
			f.member))
	}
	dir := filepath.Join(f.dir, "keys")
	admins, err := cli.AdminKeyFiles(dir, f.admins)
	if err != nil {
		return nil, err
	}
	k, err := f.generate(dir, admins...)
	if err != nil {
		return nil, err
	}
	k.Public = filepath.Join(f.dir, "public", f.member)
	return k, cli.CopyPublicKeys(k.Public, k.Keys)
}

func showKeys(w io.Writer, k *memberKeys) error {
	if err := cli.PrintKeys(w, k.Keys); err != nil || k.Public == "" {
		return err
	}
	cli.PrintLine(w, "Send the directory %s to the member that writes the draft. It contains only public keys.",
		k.Public)
	return nil
}

// memberKeyFiles describes the named keys of a member in dir, or all seven if names is empty.
func memberKeyFiles(dir string, names []string) (files []cli.NewKeyFile, _ error) {
	purposes := bootstrap.PurposeNames()
	if len(names) == 0 {
		names = slices.Sorted(maps.Keys(purposes))
	}
	for _, name := range names {
		purpose, err := input.Named("key", name, purposes)
		if err != nil {
			return nil, err
		}
		files = append(files, cli.NewKeyFile{
			Name:   filepath.Join(dir, name),
			Kind:   bootstrap.MemberKeyKind(purpose),
			OrFile: true,
		})
	}
	return files, nil
}
