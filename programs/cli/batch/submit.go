package batch

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/offer"
	"github.com/quorate-pki/quorate/reason"
)

// submitting holds the flags of "batch submit".
type submitting struct {
	signing.Flags
	pinning
	receipts string
	dryRun   bool

	allowUnreadable bool
}

func newSubmit() *cobra.Command {
	var s submitting
	cmd := &cobra.Command{
		Use:   "submit --signer KEY [--report FILE] [--receipts FILE] [--dry-run] BATCH",
		Short: "Publish a batch and keep the receipts",
		Long: `Publish the certificates of a batch, verify every receipt, and pack the receipts into one file. The
signer is the batch's line key, or a service key of the same organisation with the upload right.

A refused item does not stop the others, and the exit code is then 1. You can interrupt the command in any way and
run it again: it continues from the receipts file, and tries the refused items again. Devices that share a key are
all held back. After "quorate batch rework", the batch replaces the keys of serials that exist.

--dry-run publishes nothing. It counts the whole batch against the quotas, and says which of them is too small.

The admins must sign too if the line key was revoked, or to bring recalled devices back with new certificates for the
same keys. Pass their keys with --signer, or use --offer and "quorate sign". The review counts the revived devices, and
without a terminal they need --yes. After an offer is submitted, run this command without --offer to get the receipts.

A certificate that is published but revoked or suspended is listed, and the exit code is then 1.`,
		Example: `  quorate batch submit --signer upload.key --dry-run lot.batch
  quorate batch submit --signer upload.key --report report.csv --receipts lot.receipts lot.batch`,
		Args: cobra.ExactArgs(1),
	}
	s.Remote.Flags(cmd)
	s.AddOffer(cli.YesFlag(cmd))
	s.digestFlag(cmd)
	f := cmd.Flags()
	f.StringArrayVar(&s.Signers, "signer", nil,
		"the upload key or the line key; repeat it with admin keys to countersign")
	f.StringVar(&s.receipts, "receipts", "", "the receipts file (default the batch's name with .receipts)")
	f.BoolVar(&s.dryRun, "dry-run", false, "only show what would be published or refused")
	cli.AllowUnreadableFlag(cmd, &s.allowUnreadable)
	return reportCommand(cli.Require(cmd, "signer"), func(r *report, args []string) error {
		if s.Offer != "" {
			return s.withPinned(args[0], func(f *batch.File) error { return s.writeOffer(cmd, f) })
		}
		s.receipts = cmp.Or(s.receipts, strings.TrimSuffix(args[0], ".batch")+".receipts")
		if err := distinct(args[0], r.path, s.receipts); err != nil {
			return err
		}
		return s.withPinned(args[0], func(f *batch.File) error { return s.run(r, f, filepath.Base(args[0])) })
	})
}

// writeOffer writes the batch's transactions to the --offer file, for the admins of its organisation to countersign.
func (s *submitting) writeOffer(cmd *cobra.Command, f *batch.File) error {
	if s.dryRun {
		return input.Usage(errors.New("--dry-run cannot be combined with --offer"))
	}
	session, err := s.Open(cmd)
	if err != nil {
		return err
	}
	owner, err := session.WithAnnounced().Organisation(f.Organisation()) // The id is verified.
	if err != nil {
		return err
	}
	f.AllowUnreadable = s.allowUnreadable
	transactions, err := f.Transactions(cmd.Context(), session.Client, func(held batch.Result) error {
		cli.PrintLine(cmd.ErrOrStderr(), "quorate: the offer holds back %s: %s (%d): %s (%s)",
			held.Serial, held.Code, held.Code, reason.Of(held.Code).Sentence, held.Detail)
		return nil
	})
	if err != nil {
		return err
	}
	return session.WriteTransactions(transactions, ledger.EachAlone, owner.ID)
}

// confirm asks about the open file, which has the given name. A dry run needs no answer, because the ledger cannot
// execute what it signs.
func (s *submitting) confirm(cmd *cobra.Command, f *batch.File, name string) error {
	if s.dryRun {
		return nil
	}
	return cli.Confirm(cmd, "This publishes the %d certificates of %s for %s. A certificate can be revoked later, but never removed from the log.", f.Len(), name, f.Organisation())
}

// reviewRevivals shows countersigning admins which stopped devices the batch brings back. They may be signing only
// because the line key is revoked, so a revival needs their answer or --yes.
func (s *submitting) reviewRevivals(r *report, c *client.Client, f *batch.File) error {
	if len(s.Signers) == 1 {
		return nil
	}
	revivals, err := f.Revivals(r.cmd.Context(), c)
	if err != nil {
		return err
	}
	for _, warning := range slices.Sorted(maps.Keys(revivals)) {
		serials := revivals[warning]
		r.summary.Revived += len(serials)
		cli.PrintLine(cli.Notes(r.cmd), "warning  %d × %s: %s", len(serials), warning, offer.Ranges(serials))
	}
	if len(revivals) == 0 || s.dryRun || cli.WillAsk(r.cmd) {
		return nil
	}
	return cli.NeedsAnswer(r.cmd)
}

func (s *submitting) run(r *report, f *batch.File, name string) error {
	c, err := s.Client()
	if err != nil {
		return err
	}
	f.AllowUnreadable = s.allowUnreadable
	if err := s.reviewRevivals(r, c, f); err != nil {
		return err
	}
	if err := s.confirm(r.cmd, f, name); err != nil {
		return err
	}
	keys, err := input.ReadSigners(s.Signers)
	if err != nil {
		return err
	}
	success := "published"
	if s.dryRun {
		success = "publishable"
	} else if err := batch.CheckIdle(s.receipts); err != nil { // The other submission may be writing the same report.
		return err
	}
	fmt.Fprintf(r.out, "batch %s  %s\n", f.ID(), cli.Count(f.Len(), "certificate"))
	if err := r.start(success, f.Len()); err != nil {
		return err
	}
	submitter := &batch.Submitter{Client: c, Uploader: keys[0], Countersigners: keys[1:], Now: time.Now}
	var short []batch.Shortfall
	if s.dryRun {
		short, err = submitter.DryRun(r.cmd.Context(), f, r.add)
	} else {
		short, err = submitter.Submit(r.cmd.Context(), f, s.receipts, r.add)
	}
	if err != nil {
		r.progress.Stop()
		if !s.dryRun && r.progress.Done() > 0 {
			fmt.Fprintf(r.out, "stopped after %d of %d items; run the same command again to continue\n",
				r.progress.Done(), f.Len())
		}
		return err
	}
	for _, q := range short {
		r.summary.Shortfalls = append(r.summary.Shortfalls, q.String())
		r.note("%s", q)
	}
	r.summary.Batch = f.ID().String()
	if !s.dryRun {
		r.summary.File = s.receipts
		r.note("receipts  %s", s.receipts)
	}
	return nil
}

func newReceipt() *cobra.Command {
	var path, dir string
	cmd := &cobra.Command{
		Use:   "receipt --receipts FILE [--out DIR] SERIAL...",
		Short: "Extract the receipts of devices",
		Long: `Extract a device's receipt from a receipts file, and print it. With --out, write SERIAL.pem and
SERIAL.pem.tlog-proof for each serial, as "quorate cert verify" expects them. This needs no network.`,
		Example: `  quorate batch receipt --receipts lot.receipts ACME-000001 > cert.pem.tlog-proof
  quorate batch receipt --receipts lot.receipts --out shipped ACME-000001 ACME-000002`,
		Args: cobra.MinimumNArgs(1),
	}
	cmd.Flags().StringVar(&path, "receipts", "", `the file that "quorate batch submit" wrote`)
	cmd.Flags().StringVar(&dir, "out", "", "directory for the certificates and their receipts")
	return cli.Stream(cli.Require(cmd, "receipts"),
		func(cmd *cobra.Command, serials []string, emit func(*cli.Summary) error) error {
			if dir == "" && len(serials) > 1 {
				return input.Usage(errors.New("several serials need --out"))
			}
			if dir == "" && cli.WantsJSON(cmd) {
				return input.Usage(errors.New("--json needs --out, because without it the command prints the receipt itself"))
			}
			return extract(cmd, path, dir, serials, emit)
		}, cli.ShowSummary)
}

func extract(cmd *cobra.Command, path, dir string, serials []string, emit func(*cli.Summary) error) error {
	f, err := os.Open(path)
	if err != nil {
		return input.Usage(err)
	}
	defer f.Close()
	found := map[string]bool{}
	err = batch.FindReceipts(f, serials, func(serial string, r batch.Receipt) error {
		found[serial] = true
		if dir == "" {
			_, err := cmd.OutOrStdout().Write(r.Proof)
			return err
		}
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return input.Usage(err)
		}
		name := filepath.Join(dir, url.PathEscape(serial)+".pem")
		if err := input.WriteNamed(name, ca.EncodeCertificate(r.Certificate)); err != nil {
			return err
		}
		if err := input.WriteNamed(name+".tlog-proof", r.Proof); err != nil {
			return err
		}
		return emit(cli.Summarise(map[string]string{
			"serial":           serial,
			"certificate_file": name,
			"receipt":          name + ".tlog-proof",
		}, "%s  %[1]s.tlog-proof", name))
	})
	if err != nil {
		return err
	}
	for _, serial := range serials {
		if !found[serial] {
			cli.PrintLine(cmd.ErrOrStderr(), "%s has no receipt for %s", path, serial)
			err = cli.Exit(cli.ExitNo)
		}
	}
	return err
}
