package signing

import (
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/offer"
)

// signFlags holds the flags of "quorate sign".
type signFlags struct {
	cli.Remote
	signers               []string
	contract              string
	submit, offline, list bool
}

// NewSign returns the command "quorate sign".
func NewSign() *cobra.Command {
	var f signFlags
	cmd := &cobra.Command{
		Use:   "sign [--signer KEY]... [--submit] [--list] FILE",
		Short: "Review and sign an offer or a call",
		Long: `Show everything in a file that several parties must sign. The review is decoded from the bytes that
you sign. With --signer, ask for confirmation and sign. Without a terminal, or with --json, confirm with --yes. A
signature cannot be withdrawn. The command recognises two kinds of file.

An offer comes from --offer or quorate node continue plan. The signature is added to the file. Once every key has
signed, anyone can submit it with --submit. If nodes are configured, the command looks up names and verifies the
earlier signatures. Without nodes, or with --offline, it shows ids. The exit code is 1 if the ledger refuses an
operation, or if a device that the offer revokes can still be used, because it has another key or certificate.

The review of an offer summarises operations that differ only in their device, and --list prints them all. The command
refuses an offer that mixes different changes, because one could hide among the others. A review that is longer than a
screen ends with the lines "in short".

A call comes from quorate contract call --out. The signer is a service key, a device's key or a bare key with a role.
Name the contract with --contract, so that nobody can pass you an offer, or a call of another contract, in its place.`,
		Example: `  quorate sign stolen.offer
  quorate sign --signer admin-1.key --offline stolen.offer
  quorate sign --submit stolen.offer
  quorate sign --signer device.key --contract parking booking.call`,
		Args: cli.Args(cobra.ExactArgs(1)),
		RunE: func(_ *cobra.Command, args []string) error { return f.run(args[0]) },
	}
	f.Flags(cmd)
	cli.JSONFlag(cmd)
	x := cmd.Flags()
	x.StringArrayVar(&f.signers, "signer", nil,
		"the key to sign with, as a file or a KMS URI; may be repeated")
	x.StringVar(&f.contract, "contract", "", "the contract that a call must be for")
	x.BoolVar(&f.submit, "submit", false, "submit the offer to the ledger")
	x.BoolVar(&f.list, "list", false, "also print every operation of an offer, each on a line")
	x.BoolVar(&f.offline, "offline", false, "do not contact any node")
	return cli.YesFlag(cmd)
}

// run finds the kind of a file from its form.
func (f *signFlags) run(path string) error {
	data, err := input.ReadSmall(path, offer.MaxSize)
	if err != nil {
		return err
	}
	if f.offline {
		f.Nodes = nil
		f.Policy = ""
	}
	if block, _ := pem.Decode(data[:min(len(data), ledger.MaxCallFile)]); block == nil || block.Type != "QUORATE CALL" {
		return f.signOffer(path)
	}
	result, err := f.signCall(path)
	if err != nil {
		return err
	}
	if !cli.WantsJSON(f.Cmd) {
		return nil
	}
	return cli.PrintJSON(f.Cmd.OutOrStdout(), result)
}

// expect checks that the flags fit the kind of file. To sign, the user must give the flags in required, and may give
// those in optional. These flags show which kind the user expects, so that a file of another kind is refused even with
// --yes.
func (f *signFlags) expect(kind string, required, optional []string) error {
	for _, name := range []string{"submit", "list", "contract"} {
		switch given := f.Cmd.Flags().Changed(name); {
		case given && !slices.Contains(required, name) && !slices.Contains(optional, name):
			return input.Usage(fmt.Errorf("the file is %s, to which --%s does not apply", kind, name))
		case !given && slices.Contains(required, name) && len(f.signers) > 0:
			return input.Usage(fmt.Errorf("--%s is missing; the file is %s", name, kind))
		case given && slices.Contains(required, name) && len(f.signers) == 0:
			return input.Usage(errors.New("--signer is missing"))
		}
	}
	return nil
}

// review returns the writer for what a signature would cover. With --json, the result takes its place.
func (f *signFlags) review() io.Writer { return cli.TextOut(f.Cmd.OutOrStdout(), cli.WantsJSON(f.Cmd)) }

func (f *signFlags) confirm(what string) error {
	// The kind of file is part of the format, so that a page can translate it.
	format := "You are about to sign this " + what + ". A signature cannot be withdrawn."
	none := []any{}
	return cli.DemandConfirmation(f.Cmd, format, none...)
}

func (f *signFlags) signOffer(path string) (err error) {
	if f.offline && f.submit {
		return input.Usage(errors.New("--submit needs a node, so it cannot be combined with --offline"))
	}
	var c *client.Client
	if f.submit || len(f.Nodes) > 0 {
		if c, err = f.Client(); err != nil {
			return err
		}
	}
	r, err := OpenReview(f.Cmd, c, path)
	if errors.Is(err, client.ErrNoNode) && !f.submit {
		return fmt.Errorf("%w; use --offline to continue without names", err)
	}
	if err != nil {
		return err
	}
	if err := f.expect("an offer", nil, []string{"submit", "list"}); err != nil {
		return err
	}
	keys, err := input.ReadSigners(f.signers)
	if err != nil {
		return err
	}
	if f.list {
		r.List()
	}
	r.Show()
	if len(keys) > 0 {
		if err := r.Check(keys); err != nil {
			return err
		}
		if err := f.confirm("offer"); err != nil {
			return err
		}
		if err := r.Sign(keys); err != nil {
			return err
		}
	}
	if !f.submit {
		return r.Finish()
	}
	if len(keys) == 0 { // Nobody has been asked yet, and the operations now take effect.
		if err := cli.Confirm(f.Cmd, "This submits the offer above to the ledger."); err != nil {
			return err
		}
	}
	_, err = r.Submit()
	return err
}

func (f *signFlags) signCall(path string) (*cli.Summary, error) {
	file, err := ReadCallFile(path)
	if err != nil {
		return nil, err
	}
	if err := f.expect("a call", []string{"contract"}, nil); err != nil {
		return nil, err
	}
	if len(f.signers) > 0 && file.Call.Contract != f.contract {
		return nil, input.Usage(fmt.Errorf("the call is for the contract %q, not %q", file.Call.Contract, f.contract))
	}
	shown, err := describeCall(file)
	if err != nil {
		return nil, err
	}
	end := Ending{Operations: []*describe.Description{describe.Args(&file.Call, describe.Names{})}}
	_ = cli.ShowSummary(&end.Effects, shown) // A strings.Builder does not fail.
	end.Print(f.review())
	if len(f.signers) == 0 {
		return shown, nil
	}
	keys, err := OpenKeys(f.signers)
	if err != nil {
		return nil, err
	}
	if err := f.confirm("call"); err != nil {
		return nil, err
	}
	shown, err = WriteCallFile(path, file, keys)
	if err != nil {
		return nil, err
	}
	cli.PrintLine(f.review(), "Signed. The signature is in %s.", path)
	return shown, nil
}

// PrintKeys prints one line for each key. width is the width of the column of labels.
func PrintKeys(w io.Writer, width int, keys []describe.Key) {
	for _, k := range keys {
		cli.PrintLine(w, "%-*s %s", width, "key", k)
	}
}
