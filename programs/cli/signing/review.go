package signing

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/offer"
	"github.com/quorate-pki/quorate/reason"
)

// A Review is an offer file that a command has opened. The file is read only once, so the bytes that are signed are
// those that were shown.
type Review struct {
	File *offer.File
	// Names has the names of the ids in File. It is empty if the review is offline.
	Names *offer.Directory

	cmd    *cobra.Command
	client *client.Client
	path   string
	signed bool
}

// OpenReview reads an offer file. Unless c is nil, it also looks up the names and verifies the signatures so far.
func OpenReview(cmd *cobra.Command, c *client.Client, path string) (*Review, error) {
	data, err := input.ReadSmall(path, offer.MaxSize)
	if err != nil {
		return nil, err
	}
	r := &Review{Names: &offer.Directory{}, cmd: cmd, client: c, path: path}
	if r.File, err = offer.Parse(data); err == nil && c != nil {
		r.Names, err = offer.LookUp(cmd.Context(), c, r.File)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return r, nil
}

func (r *Review) report() *report {
	x := newReport(r.path, r.File.Terms, r.File.Missing(), r.Names)
	x.Operations, x.plan = r.File.Describe(r.Names), r.File.Plan() != nil
	if r.client != nil {
		x.Verified, x.ChannelName = true, r.client.Name()
	}
	return x
}

// Show prints the offer. With --json it prints nothing, because Finish or Submit prints a single document.
func (r *Review) Show() {
	if !cli.WantsJSON(r.cmd) {
		r.report().printReview(r.cmd.OutOrStdout())
	}
}

// Check returns an error if the offer can no longer succeed, or if it does not name one of the keys.
func (r *Review) Check(keys []ledger.Signer) error {
	if err := r.File.CheckExpiry(time.Now()); err != nil {
		return err
	}
	for _, op := range r.File.Operations {
		if err := r.Names.CheckCurrent(op); err != nil && r.File.Mode == ledger.AllOrNothing {
			return err
		}
	}
	for _, k := range keys {
		if !slices.Contains(r.File.Signers, k.KeyID()) {
			return input.Usage(fmt.Errorf("the offer does not name key %x as a signer; write a new offer with "+
				"--cosigner %[1]x", k.KeyID()))
		}
	}
	return nil
}

// Sign adds the signatures of keys and replaces the file.
func (r *Review) Sign(keys []ledger.Signer) error {
	if err := r.File.Sign(keys...); err != nil {
		return err
	}
	r.signed = true
	return input.WriteNamed(r.path, r.File.Format())
}

// Finish ends a review that does not submit the offer. It returns an error if the offer has expired.
func (r *Review) Finish() error {
	if out := r.cmd.OutOrStdout(); cli.WantsJSON(r.cmd) {
		if err := cli.PrintJSON(out, r.report()); err != nil {
			return err
		}
	} else if r.signed {
		cli.PrintLine(out, "\nSigned.")
		r.report().printProgress(out)
	}
	return r.File.CheckExpiry(time.Now())
}

// Submit submits the offer and prints the results. It returns a cli.Exit if the ledger refuses an operation, or if a
// device has replaced the key that the offer revokes.
func (r *Review) Submit() ([]ledger.Verdict, error) {
	verdicts, err := r.File.Submit(r.cmd.Context(), r.client, time.Now())
	if err != nil {
		return nil, err
	}
	x := r.report()
	for i, v := range verdicts {
		res := result{Code: v.Code, Reason: v.Code.String(), LogIndex: v.LogIndex}
		if !v.Code.OK() {
			res.LogIndex, res.Detail, err = 0, reason.Of(v.Code).Sentence, cli.Exit(cli.ExitNo)
		} else if res.Detail = r.escaped(r.File.Operations[i], v.LogIndex); res.Detail != "" {
			err = cli.Exit(cli.ExitNo)
		}
		x.Results = append(x.Results, res)
	}
	if cli.WantsJSON(r.cmd) {
		return verdicts, cmp.Or(cli.PrintJSON(r.cmd.OutOrStdout(), x), err)
	}
	x.printResults(r.cmd.OutOrStdout())
	return verdicts, err
}

// escaped returns a warning if op, which was accepted at a log index, revoked the key of a device that now has another
// one. Otherwise it returns "". A thief can rekey a device while the admins are still signing.
func (r *Review) escaped(op any, at uint64) string {
	change, ok := op.(*ledger.StatusChange)
	if !ok || !describe.Blocklists(change) || !r.Names.IsDevice(change.Target) {
		return ""
	}
	if more := cli.DescribeNewKey(r.cmd.Context(), r.client, change.Target, at); more != "" {
		return "the device " + more + "; to revoke the device, write a new offer"
	}
	return ""
}

// A report is the state of an offer, as it is printed.
type report struct {
	Offer        string                 `json:"offer"`
	Channel      string                 `json:"channel"`
	ChannelName  string                 `json:"channel_name,omitempty"`
	NotBefore    time.Time              `json:"not_before"`
	Expires      time.Time              `json:"expires"`
	AllOrNothing bool                   `json:"all_or_nothing"`
	Operations   []describe.Description `json:"operations,omitempty"`
	Signers      []signer               `json:"signers"`
	Verified     bool                   `json:"signatures_verified,omitempty"`
	// one for each operation, once the offer is submitted
	Results []result `json:"results,omitempty"`

	plan bool // the offer is a recovery plan, which is applied and not submitted
	// Only the review before a signature of a page has these.
	signing []ledger.Hash // the keys that are about to sign
	merged  int           // how many more operations there are than descriptions
}

type signer struct {
	Key    string `json:"key"`
	Name   string `json:"name"`
	Signed bool   `json:"signed"`

	id ledger.Hash
}

// A result is the ledger's decision on one operation.
type result struct {
	Code     reason.Code `json:"code"`
	Reason   string      `json:"reason"`
	Detail   string      `json:"detail,omitempty"`
	LogIndex uint64      `json:"log_index,omitempty"`
}

func newReport(path string, t offer.Terms, missing []ledger.Hash, d *offer.Directory) *report {
	expires := t.Expires.UTC().Truncate(time.Second)
	r := &report{
		Offer:        path,
		Channel:      fmt.Sprintf("%x", t.Channel),
		NotBefore:    expires.Add(-offer.Window),
		Expires:      expires,
		AllOrNothing: t.Mode == ledger.AllOrNothing,
	}
	for _, id := range t.Signers {
		r.Signers = append(r.Signers, signer{
			Key:    fmt.Sprintf("%x", id),
			Name:   d.KeyName(id),
			Signed: !slices.Contains(missing, id),
			id:     id,
		})
	}
	slices.SortStableFunc(r.Signers, compareNames)
	return r
}

func compareNames(a, b signer) int { return strings.Compare(a.Name, b.Name) }

// printReview prints everything that a signature would cover.
func (r *report) printReview(w io.Writer) {
	cli.PrintLine(w, "channel  %s", strings.TrimSpace(r.ChannelName+"  "+r.Channel))
	if !r.Expires.IsZero() {
		cli.PrintLine(w, "expires  %s", r.Expires.Format(time.RFC3339))
	}
	n := len(r.Operations) + r.merged
	if n > 1 && r.AllOrNothing {
		cli.PrintLine(w, "contains %d operations, which succeed or fail together", n)
	} else if n > 1 {
		cli.PrintLine(w, "contains %d operations, which succeed or fail separately", n)
	}
	for _, op := range r.Operations {
		fmt.Fprintln(w)
		cli.PrintSource(w, "", cli.Printable(op.Summary))
		for _, d := range op.Details {
			cli.PrintSource(w, fmt.Sprintf("  %-14s ", d.Label), cli.Printable(d.Value))
		}
		cli.PrintCode(w, "  | ", op.Text)
	}
	fmt.Fprintln(w)
	for _, s := range r.Signers {
		switch {
		case slices.Contains(r.signing, s.id):
			cli.PrintLine(w, "signs    %s  %s", s.Name, s.Key)
		case !s.Signed:
			cli.PrintLine(w, "missing  %s  %s", s.Name, s.Key)
		case r.Verified:
			cli.PrintLine(w, "signed   %s  %s", s.Name, s.Key)
		default:
			cli.PrintLine(w, "signed   %s  %s  (unverified)", s.Name, s.Key)
		}
	}
}

// printProgress prints who has yet to sign the file, and the next step.
func (r *report) printProgress(w io.Writer) {
	cli.PrintLine(w, "offer  %s  until %s", r.Offer, r.Expires.Format(time.RFC3339))
	missing := slices.DeleteFunc(slices.Clone(r.Signers), func(s signer) bool { return s.Signed })
	for _, s := range missing {
		cli.PrintLine(w, "missing  %s  %s", s.Name, s.Key)
	}
	if len(missing) > 0 {
		cli.PrintLine(w, "Pass the file from one signer to the next. Each runs: quorate sign --signer KEY %s", r.Offer)
	} else if r.plan {
		cli.PrintLine(w, "All keys have signed. Each member now runs: "+
			"quorate node continue execute --config FILE --source BACKUP %s", r.Offer)
	} else {
		cli.PrintLine(w, "All keys have signed. Anyone can now run: quorate sign --submit %s", r.Offer)
	}
	if !r.plan && time.Now().Before(r.NotBefore) {
		cli.PrintLine(w, "The offer cannot be submitted before %s.", r.NotBefore.Format(time.RFC3339))
	}
}

// printResults prints the ledger's decision on each operation.
func (r *report) printResults(w io.Writer) {
	for i, x := range r.Results {
		if x.Code.OK() {
			cli.PrintLine(w, "accepted  log index %d  %s", x.LogIndex, r.Operations[i].Summary)
			if x.Detail != "" {
				cli.PrintLine(w, "warning   %s", x.Detail)
			}
		} else {
			cli.PrintLine(w, "refused  %s  %s (%d): %s", r.Operations[i].Summary, x.Reason, x.Code, x.Detail)
		}
	}
}
