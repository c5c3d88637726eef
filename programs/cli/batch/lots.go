package batch

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
)

// listing holds the flags that name serials.
type listing struct{ csv, serials string }

func (l *listing) listFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&l.csv, "csv", "",
		`CSV file with the serials in the column "serial", or - for standard input`)
	cmd.Flags().StringVar(&l.serials, "range", "", "range of serials, such as ACME-000001..ACME-100000")
}

// withRows keeps the list of serials open while use runs.
func (l *listing) withRows(cmd *cobra.Command, use func(*batch.Rows) error) (err error) {
	var rows *batch.Rows
	flag := "csv"
	switch {
	case (l.csv == "") == (l.serials == ""):
		err = errors.New("give either --csv or --range")
	case l.csv == "":
		flag = "range"
		rows, err = batch.ParseRange(l.serials)
	case l.csv == "-":
		rows, err = batch.ReadCSV(cmd.InOrStdin())
	default:
		var f *os.File
		f, err = os.Open(l.csv)
		if err != nil {
			return input.BadFlag(flag, "%w", err)
		}
		defer f.Close()
		rows, err = batch.ReadCSV(f)
	}
	if err != nil {
		return input.BadFlag(flag, "%w", err)
	}
	return use(rows)
}

// selection returns the serials, or nil without --csv and --range. An empty flag is an error, and never the whole
// batch.
func (l *listing) selection(cmd *cobra.Command) (only batch.Selection, err error) {
	if !cmd.Flags().Changed("csv") && !cmd.Flags().Changed("range") {
		return nil, nil
	}
	err = l.withRows(cmd, func(rows *batch.Rows) error {
		if only, err = batch.Select(rows); err != nil {
			return input.Usage(err)
		}
		return nil
	})
	return only, err
}

// approving holds the flags of the commands with which admins decide on a batch.
type approving struct {
	signing.Flags
	pinning
	dryRun bool
}

func (a *approving) approvalFlags(cmd *cobra.Command) {
	a.Add(cmd)
	a.digestFlag(cmd)
	cmd.Flags().BoolVar(&a.dryRun, "dry-run", false, "only report on each device; sign and change nothing")
}

// with opens the batch at path, a session and a report while use runs. success is the result of an item in a real run.
// A dry run needs no keys.
func (a *approving) with(
	r *report, path, success string, total int, use func(*batch.File, *signing.Session, *report) error,
) error {
	if a.dryRun {
		success = "applicable"
	} else if err := a.Check(); err != nil {
		return err
	}
	if err := distinct(path, a.Offer, r.path); err != nil {
		return err
	}
	c, err := a.Client()
	if err != nil {
		return err
	}
	s, err := a.OpenWith(r.cmd, c)
	if err != nil {
		return err
	}
	return a.withPinned(path, func(f *batch.File) error {
		introduce(r.cmd, f)
		if err := r.start(success, cmp.Or(total, f.Len())); err != nil {
			return err
		}
		r.summary.Batch = f.ID().String()
		return use(f, s, r)
	})
}

// writeOffer writes operations to the --offer file. With --json, the totals follow the offer as a second object.
func writeOffer(s *signing.Session, r *report, bodies [][]byte, owner ledger.OrgID) error {
	r.progress.Stop()
	if len(bodies) == 0 {
		return emptyError("the offer")
	}
	return s.WriteOffer(bodies, ledger.EachAlone, owner)
}

func newRework() *cobra.Command {
	var a approving
	cmd := &cobra.Command{
		Use:   "rework (--signer KEY... | --offer FILE | --dry-run) [--report FILE] BATCH",
		Short: "Approve a batch that replaces the keys of existing devices",
		Long: `Approve a batch of reworked devices, which have new keys under their old serials. The organisation's
admins sign once. "quorate batch submit" then replaces the old keys, revokes their certificates and ends their
activations.

The approval covers exactly the certificates in the file, for 30 days. It does not cover a device that is transferred,
activated or rekeyed after this command has looked at it. If an item is refused, nothing is approved: remove the item
with "quorate batch remove". "quorate batch revoke" ends an approval and revokes what it published.`,
		Example: `  quorate batch rework --dry-run --report review.csv rework.batch
  quorate batch rework --offer rework.offer rework.batch`,
		Args: cobra.ExactArgs(1),
	}
	a.approvalFlags(cmd)
	return reportCommand(cli.YesFlag(cmd), func(r *report, args []string) error {
		return a.with(r, args[0], "applicable", 0, a.rework)
	})
}

func (a *approving) rework(f *batch.File, s *signing.Session, r *report) error {
	v, err := f.Review(s.Ctx, s.Client, r.add)
	if err != nil {
		return err
	}
	r.progress.Stop()
	r.summary.Rework = v
	r.summary.Contents = fmt.Sprintf("%x", v.Approval.Root)
	fmt.Fprintf(r.out,
		"batch %s  contents %s\nreplaces the keys of %s; other organisations hold %d, and %d lose their activation\n",
		f.ID(), r.summary.Contents, cli.Count(v.Replaced, "device"), v.Sold, v.Activated)
	fmt.Fprintf(r.out, "revives %s\n", cli.Count(v.Revived, "revoked device"))
	switch {
	case a.dryRun:
	case r.refused > 0:
		fmt.Fprintln(r.out, `nothing is approved; remove the refused items with "quorate batch remove"`)
	case s.Offering():
		return writeOffer(s, r, [][]byte{ledger.EncodeBody(ledger.OpRework, v.Approval)}, v.Owner)
	default:
		s.Ask("This lets the batch replace those keys.")
		if _, err := s.Operate(ledger.OpRework, v.Approval, v.Owner); err != nil {
			return err
		}
		r.success = "approved"
	}
	return nil
}

func newRemove() *cobra.Command {
	var l listing
	var signer string
	cmd := &cobra.Command{
		Use:   "remove --signer KEY [--csv FILE | --range FIRST..LAST] [--report FILE] BATCH",
		Short: "Remove bad devices from a batch file",
		Long: `Remove the given serials from a batch file, and every device whose key another device of the batch
has. The batch keeps its id, and its line key signs it again. This needs no network, and revokes nothing.

A removed board still has its certificate, and can publish a CA-issued one itself. So the command saves those
certificates in the directory NAME.removed, and prints the command with which the admins revoke their keys.`,
		Example: "  quorate batch remove --signer line.key --csv scrapped.csv lot.batch",
		Args:    cobra.ExactArgs(1),
	}
	l.listFlags(cmd)
	cmd.Flags().StringVar(&signer, "signer", "", "the batch's line key: a file or a KMS URI")
	return reportCommand(cli.YesFlag(cli.Require(cmd, "signer")), func(r *report, args []string) error {
		if err := distinct(args[0], r.path, l.csv); err != nil {
			return err
		}
		only, err := l.selection(cmd)
		if err != nil {
			return err
		}
		return withBatch(args[0], func(f *batch.File) error { return remove(r, f, args[0], signer, only) })
	})
}

func remove(r *report, f *batch.File, path, signer string, only batch.Selection) error {
	introduce(r.cmd, f)
	if err := cli.Confirm(r.cmd, "This removes devices from the file %s.", path); err != nil {
		return err
	}
	line, _, err := input.ReadSigner(signer)
	if err != nil {
		return err
	}
	if err := r.start("removed", 0); err != nil {
		return err
	}
	removed := strings.TrimSuffix(path, ".batch") + ".removed"
	err = input.WriteThrough(path, func(w io.Writer) error {
		return f.Drop(r.cmd.Context(), w, removed, line, only, r.add)
	})
	if err != nil {
		return fmt.Errorf("%s was not changed: %w", path, err)
	}
	r.summary.Batch = f.ID().String()
	r.summary.File = path
	if _, err := os.Stat(removed); err == nil {
		r.summary.Removed = removed
		r.note("the removed boards are not revoked; to stop them for ever, the admins run: quorate cert revoke --scope key --signer KEY... %s", removed)
	}
	return nil
}
