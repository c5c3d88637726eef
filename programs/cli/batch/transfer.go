package batch

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/keystore"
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
		Use: "transfer --to ORG --signer KEY... --offer FILE [--to-service-key] [--csv FILE | --range FIRST..LAST] " +
			"[--dry-run] BATCH",
		Short: "Offer the devices of a batch to another organisation",
		Long: `Write one offer file for all devices of a batch, signed by the admins of the organisation that holds
them. The recipient completes the transfer with "quorate batch accept". A device that is not published, not good or
held by somebody else is left out, and the exit code is then 1. With --csv or --range, only those serials are
offered.

An offer fixes its signers. By default the first admin keys of both sides must sign. Each admin can sign separately with
"quorate sign".`,
		Example: "  quorate batch transfer --to op-one --to-service-key --signer admin-1.key --signer admin-2.key " +
			"--offer lot.offer lot.batch",
		Args: cobra.ExactArgs(1),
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
		only, err := t.selection(cmd)
		if err = cmp.Or(distinct(r.path, t.csv), err); err != nil {
			return err
		}
		if !t.dryRun && len(t.Signers) > 0 {
			t.askBeforeOffer, t.question = true, signing.Question{
				Format: "This signs an offer of devices in %s to %s. A signature cannot be withdrawn.",
				Args:   []any{args[0], t.to},
			}
		}
		return t.with(r, args[0], "offered", len(only), func(f *batch.File, s *signing.Session, r *report) error {
			return t.run(f, only, s, r)
		})
	})
}

func (t *transferring) run(f *batch.File, only batch.Selection, s *signing.Session, r *report) error {
	cfg, err := t.config(s)
	if err != nil {
		return err
	}
	if cfg.Only = only; t.dryRun {
		cfg.Keys = nil
		return batch.WriteOffer(s.Ctx, io.Discard, f, cfg, r.add)
	}
	terms, err := s.Terms(ledger.EachAlone, cfg.From, cfg.To)
	cfg.Signers, cfg.Expires = terms.Signers, terms.Expires
	if err != nil {
		return err
	}
	file, err := create(t.Offer, 0o644)
	if err != nil {
		return err
	}
	defer file.discard()
	if err := writeTransfers(file, f, cfg, s, r); err != nil {
		return err
	}
	if r.counts[reason.Accepted] == 0 {
		return emptyError(t.Offer)
	}
	if err := commit(file); err != nil {
		return err
	}
	if r.progress.Stop(); cli.WantsJSON(r.cmd) {
		r.summary.File, r.summary.To = t.Offer, t.to
		r.summary.Expires, r.summary.Missing = terms.Expires.UTC(), hexIDs(without(terms.Signers, s.Keys))
		return nil
	}
	return s.PrintOffer(terms)
}

// writeTransfers writes the signed offer. It streams, except for a page, which shows the offer before it is signed.
func writeTransfers(w io.Writer, f *batch.File, cfg batch.OfferConfig, s *signing.Session, r *report) error {
	if !cli.Hosted(r.cmd) {
		return batch.WriteOffer(s.Ctx, w, f, cfg, r.add)
	}
	var unsigned bytes.Buffer
	cfg.Keys = nil
	if err := batch.WriteOffer(s.Ctx, &unsigned, f, cfg, r.add); err != nil || unsigned.Len() == 0 {
		return err
	}
	file, err := offer.Parse(unsigned.Bytes())
	if err != nil {
		return err
	}
	if err := s.SignOffer(file); err != nil {
		return err
	}
	_, err = w.Write(file.Format())
	return err
}

// config returns the configuration of the offer, except for its signers and expiry.
func (t *transferring) config(s *signing.Session) (cfg batch.OfferConfig, err error) {
	cfg = batch.OfferConfig{Client: s.Client, Keys: s.Keys}
	if cfg.From, err = s.Owner(); err != nil {
		return cfg, err
	}
	if cfg.Evidence, err = input.HashOf(t.evidence); err != nil {
		return cfg, err
	}
	cfg.To, err = s.Recipient(t.to, t.service)
	return cfg, err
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

func listKeys(r *report, d *offer.Directory, label string, ids []ledger.Hash) {
	for _, id := range ids {
		fmt.Fprintf(r.out, "%-8s %s  %x\n", label, d.KeyName(id), id)
	}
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
		if err := cmp.Or(cli.ExactlyOne(cmd, "signer", "show"), distinct(args[0], r.path)); err != nil {
			return err
		}
		f, err := os.Open(args[0])
		if err != nil {
			return input.Usage(err)
		}
		defer f.Close()
		return a.run(r, f)
	})
}

func (a *accepting) run(r *report, f *os.File) error {
	ctx := r.cmd.Context()
	c, err := a.Client()
	if err != nil {
		return err
	}
	keys, err := input.ReadSigners(a.signers)
	if err != nil {
		return err
	}
	offers, err := batch.OpenOffers(ctx, c, f, time.Now())
	if err != nil {
		return fmt.Errorf("%s: %w", f.Name(), err)
	}
	to, err := c.Registry().OrganisationOf(ctx, offers.To)
	if err != nil {
		return err
	}
	names, err := offer.LookUpKeys(ctx, c, slices.Concat(offers.Signed, offers.Missing))
	if err != nil {
		return err
	}
	fmt.Fprintf(r.out, "offer    %s to %s, until %s\n",
		cli.Count(offers.Devices, "device"), to.Name, offers.Expires.Format(time.RFC3339))
	listKeys(r, names, "signed", offers.Signed)
	missing := without(offers.Missing, keys)
	listKeys(r, names, "missing", missing)
	for i, k := range keys {
		if !slices.Contains(offers.Missing, k.KeyID()) && !slices.Contains(offers.Signed, k.KeyID()) {
			return input.Usage(fmt.Errorf("the offer does not name key %x in %s; it is for %s; use the keys that it "+
				"lacks, or ask for one made with --to-service-key or --cosigner",
				k.KeyID(), keystore.Redact(a.signers[i]), to.Name))
		}
	}
	if err := names.CheckRecipient(offers.To, keys); err != nil {
		return err
	}
	if !a.show && len(missing) > 0 && len(missing) == len(offers.Missing) {
		return input.Usage(errors.New("the offer already has the signature of each --signer; " +
			"sign with a key that it lacks, or pass it on"))
	}
	about := Summary{To: to.Name, Expires: offers.Expires, Missing: hexIDs(missing)}
	success, work := "transferred", func(sink batch.Sink) error { return offers.Accept(ctx, keys, sink) }
	if a.show {
		success, work = "offered", func(sink batch.Sink) error { return offers.List(ctx, sink) }
	} else if err := confirmTransfers(r.cmd, c, offers, keys, to.Name); err != nil {
		return err
	} else if len(missing) > 0 {
		about.File, about.Result, about.Items, about.Succeeded = f.Name(), "signed", offers.Devices, offers.Devices
		r.result = cli.Summarise(about, "%s now has your signature; pass it on", f.Name())
		return input.WriteThrough(f.Name(), func(w io.Writer) error { return offers.Sign(ctx, w, keys) })
	} else if err := offer.CheckWindow(offers.Expires, time.Now()); err != nil {
		return err
	}
	if err := r.start(success, offers.Devices); err != nil {
		return err
	}
	r.summary = about
	return work(r.add)
}

// confirmTransfers asks before keys sign an offer. A page first describes the transfers, as "quorate sign" does.
func confirmTransfers(
	cmd *cobra.Command, c *client.Client, offers *batch.Offers, keys []ledger.Signer, to string,
) error {
	q := signing.Question{
		Format: "This signs the transfer to %s. The number of devices is %d.", Args: []any{to, offers.Devices},
	}
	if !cli.Hosted(cmd) {
		return cli.Confirm(cmd, q.Format, q.Args...)
	}
	bodies, mode, err := offers.Operations(cmd.Context())
	if err != nil {
		return err
	}
	return signing.Approve(cmd, c, keys, bodies, mode, q)
}
