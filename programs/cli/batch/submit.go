package batch

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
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

If the line key was revoked, the admins must sign too. Pass their keys with --signer, or use --offer and "quorate sign".
After the offer is submitted, run this command without --offer to get the receipts.`,
		Example: `  quorate batch submit --signer upload.key --dry-run lot.batch
  quorate batch submit --signer upload.key --report report.csv --receipts lot.receipts lot.batch`,
		Args: cobra.ExactArgs(1),
	}
	s.Remote.Flags(cmd)
	s.AddOffer(cli.YesFlag(cmd))
	s.digestFlag(cmd)
	f := cmd.Flags()
	f.StringArrayVar(&s.Signers, "signer", nil,
		"the upload key or the line key; repeat it with admin keys if the line key is revoked")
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
	owner, err := session.Organisation(f.Organisation())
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

func (s *submitting) run(r *report, f *batch.File, name string) error {
	c, err := s.Client()
	if err != nil {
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
	f.AllowUnreadable = s.allowUnreadable
	submitter := &batch.Submitter{Client: c, Uploader: keys[0], Countersigners: keys[1:], Now: time.Now}
	var short []batch.Shortfall
	if s.dryRun {
		short, err = submitter.DryRun(r.cmd.Context(), f, r.add)
	} else {
		short, err = submitter.Submit(r.cmd.Context(), f, s.receipts, r.add)
	}
	if err != nil {
		if r.progress.Stop(); !s.dryRun && r.progress.Done() > 0 {
			fmt.Fprintf(r.out, "stopped after %d of %d items; run the same command again to continue\n",
				r.progress.Done(), f.Len())
		}
		return err
	}
	for _, q := range short {
		r.summary.Shortfalls = append(r.summary.Shortfalls, q.String())
		r.note("%s", q)
	}
	if r.summary.Batch = f.ID().String(); !s.dryRun {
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
		if found[serial] = true; dir == "" {
			_, err := cmd.OutOrStdout().Write(r.Proof)
			return err
		}
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return input.Usage(err)
		}
		name := filepath.Join(dir, url.PathEscape(serial)+".pem")
		err := cmp.Or(input.WriteNamed(name, ca.EncodeCertificate(r.Certificate)),
			input.WriteNamed(name+".tlog-proof", r.Proof))
		if err != nil {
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

func newRevoke() *cobra.Command {
	var a approving
	var l listing
	var why string
	cmd := &cobra.Command{
		Use:   "revoke --signer KEY... [--csv FILE | --range FIRST..LAST] [--dry-run] (BATCH | ID)",
		Short: "Revoke the certificates of a batch, or some of them",
		Long: `Revoke every certificate that was published in a batch, by one operation. The rest of the batch can no
longer be submitted. This cannot be undone. The organisation's admins sign, or a quorum of the members.

Name the batch by its file or its id. "quorate cert history" shows the batch id of any of its certificates. If your
organisation has moved here from another ledger, the file and the id from before the move still work.

With the file, the command then looks up every certificate, and fails if the revocation misses one. It misses those that
were published outside the batch, and unpublished ones, which another batch can still publish. Check them, and revoke
them by their serials.

With --csv or --range, only those serials are revoked, and the command needs the batch file. A certificate that is not
published is revoked in advance. A serial that is not in the batch is reported, and the exit code is then 1. You can
interrupt the command and run it again.`,
		Example: "  quorate batch revoke --signer admin-1.key --signer admin-2.key lot.batch",
		Args:    cobra.ExactArgs(1),
	}
	a.approvalFlags(cmd)
	l.listFlags(cmd)
	cmd.Flags().StringVar(&why, "reason", "privilegeWithdrawn",
		"RFC 5280 reason: unspecified, affiliationChanged, superseded, cessationOfOperation, privilegeWithdrawn")
	return reportCommand(cli.YesFlag(cmd), func(r *report, args []string) error {
		code, err := input.Named("reason", why, input.BulkRevocationReasons)
		if err != nil {
			return err
		}
		only, err := l.selection(cmd)
		switch err = cmp.Or(distinct(r.path, l.csv), err); {
		case err != nil:
			return err
		case only != nil || a.dryRun:
			return a.recall(r, args[0], only, code)
		case r.path != "":
			return input.Usage(errors.New("--report needs --csv, --range or --dry-run"))
		}
		id, err := ledger.ParseBatchID(args[0])
		if err == nil && a.digest != "" {
			return input.Usage(errors.New("--digest needs the batch file, and not its id"))
		}
		if err == nil {
			return a.recallAll(r, nil, id, code)
		}
		return a.withPinned(args[0], func(f *batch.File) error { return a.recallAll(r, f, f.ID(), code) })
	})
}
