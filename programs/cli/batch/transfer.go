package batch

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/offer"
	"github.com/quorate-pki/quorate/reason"
)

// transferring holds the flags of "batch transfer".
type transferring struct {
	approving
	listing
	to, evidence string
	service      bool
}

func newTransfer() *cobra.Command {
	var t transferring
	cmd := &cobra.Command{
		Use:   "transfer --to ORG --signer KEY... --offer FILE [--to-service-key] [--csv FILE | --range FIRST..LAST] [--dry-run] BATCH",
		Short: "Offer the devices of a batch to another organisation",
		Long: `Write one offer file for all devices of a batch, signed by the admins of the organisation that holds
them. The recipient completes the transfer with "quorate batch accept". A device that is not published, not good or
held by somebody else is left out, and the exit code is then 1. With --csv or --range, only those serials are
offered.

An offer fixes its signers. By default the first admin keys of both sides must sign. Each admin can sign separately with
"quorate sign".`,
		Example: "  quorate batch transfer --to op-one --to-service-key --signer admin-1.key --signer admin-2.key --offer lot.offer lot.batch",
		Args:    cobra.ExactArgs(1),
	}
	t.approvalFlags(cmd)
	t.listFlags(cmd)
	f := cmd.Flags()
	f.StringVar(&t.to, "to", "", "short name of the recipient")
	f.BoolVar(&t.service, "to-service-key", false, "the recipient's newest service key accepts, instead of its admins")
	f.StringVar(&t.evidence, "evidence", "", "a contract or delivery note whose SHA-256 goes on the log")
	return reportCommand(cli.YesFlag(cli.Require(cmd, "to")), func(r *report, args []string) error {
		if t.Offer == "" && !t.dryRun {
			return input.Usage(errors.New("--offer is missing"))
		}
		if err := distinct(r.path, t.csv); err != nil {
			return err
		}
		only, err := t.selection(cmd)
		if err != nil {
			return err
		}
		return t.with(r, args[0], "offered", len(only), func(f *batch.File, s *signing.Session, r *report) error {
			return t.run(f, only, s, r)
		})
	})
}

func (t *transferring) run(f *batch.File, only batch.Selection, s *signing.Session, r *report) (err error) {
	cfg := batch.TransferConfig{Client: s.Client, Only: only}
	if cfg.From, err = s.Owner(); err != nil {
		return err
	}
	if cfg.Evidence, err = input.HashOf(t.evidence); err != nil {
		return err
	}
	if cfg.To, err = s.Recipient(t.to, t.service); err != nil {
		return err
	}
	bodies, err := batch.Transfers(s.Ctx, f, cfg, r.add)
	r.progress.Stop()
	if err != nil {
		return err
	}
	if t.dryRun {
		return nil
	}
	if len(bodies) == 0 {
		return emptyError(t.Offer)
	}
	terms, err := s.Terms(ledger.EachAlone, cfg.From, cfg.To)
	if err != nil {
		return err
	}
	if err := s.SaveOffer(terms, offer.Split(bodies, ledger.EachAlone, len(terms.Signers))); err != nil {
		return err
	}
	if cli.WantsJSON(r.cmd) {
		r.summary.File = t.Offer
		r.summary.To = t.to
		r.summary.Expires = terms.Expires.UTC()
		r.summary.Missing = hexIDs(without(terms.Signers, s.Keys))
		return nil
	}
	return s.PrintOffer(terms)
}

// without returns the ids that are not those of the keys.
func without(ids []ledger.Hash, keys []ledger.Signer) []ledger.Hash {
	return slices.DeleteFunc(slices.Clone(ids), func(id ledger.Hash) bool {
		return slices.ContainsFunc(keys, func(k ledger.Signer) bool { return k.KeyID() == id })
	})
}

func hexIDs(ids []ledger.Hash) (out []string) {
	for _, id := range ids {
		out = append(out, fmt.Sprintf("%x", id))
	}
	return out
}

// accepting holds the flags of "batch accept".
type accepting struct {
	cli.Remote
	signers []string
	show    bool
}

func newAccept() *cobra.Command {
	var a accepting
	cmd := &cobra.Command{
		Use:   "accept (--signer KEY... | --show) [--report FILE] OFFER",
		Short: "Sign the offer of a batch, and submit it when all have signed",
		Long: `Sign an offer that "quorate batch transfer" wrote. If no signature is missing then, the devices are
transferred, each on its own. Otherwise the signatures are added to the file, for you to pass on. You can interrupt
the command and run it again until the offer expires.

Only the recipient's keys can accept. The sender's admins sign with "quorate sign".

--show changes nothing. With --report it lists the serials that are on offer.`,
		Example: `  quorate batch accept --show --report delivery.csv lot.offer
  quorate batch accept --signer service.key lot.offer`,
		Args: cobra.ExactArgs(1),
	}
	a.Flags(cmd)
	cmd.Flags().StringArrayVar(&a.signers, "signer", nil, "an admin key or service key; may be repeated")
	cmd.Flags().BoolVar(&a.show, "show", false, "show the offer without signing it")
	return reportCommand(cli.YesFlag(cmd), func(r *report, args []string) error {
		if err := cli.ExactlyOne(cmd, "signer", "show"); err != nil {
			return err
		}
		if err := distinct(args[0], r.path); err != nil {
			return err
		}
		return a.run(r, args[0])
	})
}

func (a *accepting) run(r *report, path string) error {
	c, err := a.Client()
	if err != nil {
		return err
	}
	keys, err := input.ReadSigners(a.signers)
	if err != nil {
		return err
	}
	review, err := signing.OpenReview(r.cmd, c, path)
	if err != nil {
		return err
	}
	f := review.File
	first, ok := f.Operations[0].(*ledger.Transfer) // The others differ from it only in their device.
	if !ok {
		return reason.New(reason.OfferUnsupported, "%s is not a transfer; use quorate sign", path)
	}
	to, err := c.Registry().OrganisationOf(r.cmd.Context(), first.To)
	if err != nil {
		return err
	}
	if err := review.Accept(keys); err != nil {
		return err
	}
	about := Summary{To: to.Name, Expires: f.Expires.UTC(), Missing: hexIDs(without(f.Missing(), keys))}
	if !a.show && len(about.Missing) > 0 {
		about.File = path
		about.Result = "signed"
		about.Items = len(f.Operations)
		about.Succeeded = len(f.Operations)
		r.result = cli.Summarise(about, "%s now has your signature; pass it on", path)
		return review.Sign(keys)
	}
	r.summary = about
	return a.complete(r, c, review, keys)
}

// complete signs and submits the transfers, or with --show says what the ledger would refuse. It reports each device.
func (a *accepting) complete(r *report, c *client.Client, review *signing.Review, keys []ledger.Signer) error {
	f := review.File
	success := "transferred"
	if a.show {
		success = "offered"
	}
	if err := r.start(success, len(f.Operations)); err != nil {
		return err
	}
	add := func(op any, v ledger.Verdict) error {
		serial := review.Names.DeviceName(op.(*ledger.Transfer).Target)
		return r.add(batch.Result{Serial: serial, Code: v.Code, LogIndex: v.LogIndex})
	}
	if !a.show {
		if err := f.Sign(keys...); err != nil {
			return err
		}
		return f.Submit(r.cmd.Context(), c, time.Now(), add)
	}
	for _, op := range f.Operations {
		if err := add(op, ledger.Verdict{Code: review.Names.Obstacle(op.(*ledger.Transfer))}); err != nil {
			return err
		}
	}
	return nil
}
