package signing

import (
	"errors"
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

	cmd     *cobra.Command
	client  *client.Client
	path    string
	signed  bool
	effects []describe.Description // computed once
}

// OpenReview reads an offer file. Unless c is nil, it also looks up the names and verifies the signatures so far.
func OpenReview(cmd *cobra.Command, c *client.Client, path string) (*Review, error) {
	data, err := input.ReadSmall(path, offer.MaxSize)
	if err != nil {
		return nil, err
	}
	r := &Review{Names: &offer.Directory{}, cmd: cmd, client: c, path: path}
	r.File, err = offer.Parse(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if c != nil {
		r.Names, err = offer.LookUp(cmd.Context(), c, r.File)
		if cmd.Flags().Changed("submit") {
			err = r.unfinished(err)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}
	r.effects = r.File.Review(r.Names)
	return r, nil
}

func (r *Review) report() *Report {
	x := newReport(r.path, r.File.Terms, r.File.Missing(), r.Names)
	x.Operations = r.effects
	x.Count = len(r.File.Operations)
	x.Plan = r.File.Plan() != nil
	if r.client != nil {
		x.Verified = true
		x.ChannelName = r.client.Name()
	}
	cli.ShareReview(r.cmd, x)
	return x
}

// Show prints the review. With --json it does so only before a question, because Finish or Submit prints a single
// document.
func (r *Review) Show() {
	if !cli.WantsJSON(r.cmd) || cli.WillAsk(r.cmd) {
		r.report().printReview(cli.Notes(r.cmd))
	}
}

// List prints each operation on a line. With --json, it puts them all into the document in place of their summary.
func (r *Review) List() {
	if cli.WantsJSON(r.cmd) {
		r.effects = nil
	}
	for _, op := range r.File.Operations {
		x := r.Names.Describe(op)
		if cli.WantsJSON(r.cmd) {
			r.effects = append(r.effects, *x)
		} else {
			fmt.Fprintln(r.cmd.OutOrStdout(), x.Line())
		}
	}
}

// Accept shows an offer of lifecycle steps to those who complete it. If there are keys, it checks that they may do so,
// and asks.
func (r *Review) Accept(keys []ledger.Signer) error {
	r.Show()
	if err := r.Check(keys); err != nil {
		return err
	}
	if len(keys) == 0 {
		return nil
	}
	if transfer, ok := r.File.Operations[0].(*ledger.Transfer); ok { // An offer has only one recipient.
		if err := r.Names.CheckRecipient(transfer.To, keys); err != nil {
			return err
		}
	}
	missing := r.File.Missing()
	lacked := func(k ledger.Signer) bool { return slices.Contains(missing, k.KeyID()) }
	if len(missing) > 0 && !slices.ContainsFunc(keys, lacked) {
		return input.Usage(errors.New("the offer already has the signature of each --signer; sign with a key that it lacks, or pass it on"))
	}
	return cli.Confirm(r.cmd, "You are about to sign this offer. A signature cannot be withdrawn.")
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
			return input.Usage(fmt.Errorf("the offer does not name key %x as a signer; write a new offer with --cosigner %[1]x", k.KeyID()))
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
	out := r.cmd.OutOrStdout()
	if cli.WantsJSON(r.cmd) {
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
// device that the offer revokes is not stopped afterwards. It also fails if a key's own report is left unfinished.
func (r *Review) Submit() ([]ledger.Verdict, error) {
	x := r.report()
	var verdicts []ledger.Verdict
	refused := false
	err := r.File.Submit(r.cmd.Context(), r.client, time.Now(), func(op any, v ledger.Verdict) error {
		res := result{Summary: r.Names.Describe(op).Summary, Code: v.Code, Reason: v.Code.String()}
		if v.Code.OK() {
			res.LogIndex = v.LogIndex
		} else {
			res.Detail = reason.Of(v.Code).Sentence
			refused = true
		}
		x.Results = append(x.Results, res)
		verdicts = append(verdicts, v)
		return nil
	})
	if err != nil {
		return nil, r.unfinished(err)
	}

	// The operations are on the ledger, so their results are printed even if this check fails.
	checkErr := r.checkStopped(x, verdicts)
	if cli.WantsJSON(r.cmd) {
		if err := cli.PrintJSON(r.cmd.OutOrStdout(), x); err != nil {
			return verdicts, err
		}
	} else {
		x.printResults(r.cmd.OutOrStdout())
	}
	if err := r.checkReports(verdicts); err != nil {
		return verdicts, err
	}
	if checkErr != nil {
		return verdicts, fmt.Errorf("checking whether the devices are stopped: %w", checkErr)
	}
	if refused || len(x.NotStopped) > 0 {
		return verdicts, cli.Exit(cli.ExitNo)
	}
	return verdicts, nil
}

// checkReports returns an error if a key has reported its compromise in the offer, and the report has left work.
func (r *Review) checkReports(verdicts []ledger.Verdict) error {
	for i, v := range verdicts {
		change, ok := r.File.Operations[i].(*ledger.StatusChange)
		if !ok {
			continue
		}
		if err := r.client.CheckReport(r.cmd.Context(), change, v); err != nil {
			return err
		}
	}
	return nil
}

// unfinished passes an error through [cli.NotRevoked] if the offer revokes something.
func (r *Review) unfinished(err error) error {
	for _, op := range r.File.Operations {
		change, _ := op.(*ledger.StatusChange)
		if _, bulk := op.(*ledger.BulkRevocation); bulk || change != nil && change.Action == ledger.Revoke {
			return cli.NotRevoked(err)
		}
	}
	return err
}

// A Report is the state of an offer. A command prints it, and passes it to its page with [cli.ShareReview].
type Report struct {
	Offer        string                 `json:"offer"`
	Channel      string                 `json:"channel"`
	ChannelName  string                 `json:"channel_name,omitempty"`
	NotBefore    time.Time              `json:"not_before"`
	Expires      time.Time              `json:"expires"`
	AllOrNothing bool                   `json:"all_or_nothing"`
	Count        int                    `json:"count,omitempty"`      // of the operations
	Operations   []describe.Description `json:"operations,omitempty"` // see [offer.File.Review]
	Signers      []Signer               `json:"signers"`
	Verified     bool                   `json:"signatures_verified,omitempty"`
	// one for each operation, once the offer is submitted
	Results []result `json:"results,omitempty"`
	// NotStopped names the devices that can still be used although the submitted offer revokes them.
	NotStopped []string `json:"not_stopped,omitempty"`
	Warnings   []string `json:"warnings,omitempty"` // the limits of those revocations

	Plan bool `json:"-"` // the offer is a recovery plan, which is applied and not submitted

	signing []ledger.Hash // the keys that are about to sign an offer that is being written
}

// A Signer is a key that an offer names.
type Signer struct {
	Key    string `json:"key"`
	Name   string `json:"name"`
	Signed bool   `json:"signed"`

	ID ledger.Hash `json:"-"`
}

// A result is the ledger's decision on one operation.
type result struct {
	Summary  string      `json:"summary"`
	Code     reason.Code `json:"code"`
	Reason   string      `json:"reason"`
	Detail   string      `json:"detail,omitempty"`
	LogIndex uint64      `json:"log_index,omitempty"`
}

func newReport(path string, t offer.Terms, missing []ledger.Hash, d *offer.Directory) *Report {
	expires := t.Expires.UTC().Truncate(time.Second)
	r := &Report{
		Offer:        path,
		Channel:      fmt.Sprintf("%x", t.Channel),
		NotBefore:    expires.Add(-offer.Window),
		Expires:      expires,
		AllOrNothing: t.Mode == ledger.AllOrNothing,
	}
	for _, id := range t.Signers {
		r.Signers = append(r.Signers, Signer{
			Key:    fmt.Sprintf("%x", id),
			Name:   d.KeyName(id),
			Signed: !slices.Contains(missing, id),
			ID:     id,
		})
	}
	slices.SortStableFunc(r.Signers, compareNames)
	return r
}

func compareNames(a, b Signer) int { return strings.Compare(a.Name, b.Name) }

// printReview prints everything that a signature would cover.
func (r *Report) printReview(w io.Writer) {
	var end Ending
	for _, op := range r.Operations {
		cli.PrintCode(w, "  | ", op.Text)
		end.Operations = append(end.Operations, &op)
	}
	if r.Offer != "" && r.Count > len(r.Operations) {
		cli.PrintLine(w, "To list every operation, run: quorate sign --list %s", r.Offer)
		fmt.Fprintln(w)
	}
	r.printEffects(&end.Effects)
	end.Print(w)
}

// printEffects prints the terms, the operations without their source code, and the signers.
func (r *Report) printEffects(w io.Writer) {
	cli.PrintLine(w, "channel  %s", strings.TrimSpace(r.ChannelName+"  "+r.Channel))
	if !r.Expires.IsZero() {
		cli.PrintLine(w, "expires  %s", r.Expires.Format(time.RFC3339))
	}
	n := describe.Number(r.Count)
	if r.Count > 1 && r.AllOrNothing {
		cli.PrintLine(w, "contains %s operations, which succeed or fail together", n)
	} else if r.Count > 1 {
		cli.PrintLine(w, "contains %s operations, which succeed or fail separately", n)
	}
	for _, op := range r.Operations {
		fmt.Fprintln(w)
		cli.PrintSource(w, "", cli.Printable(op.Summary))
		for _, d := range op.Details {
			cli.PrintSource(w, fmt.Sprintf("  %-14s ", d.Label), cli.Printable(d.Value))
		}
	}
	fmt.Fprintln(w)
	for _, s := range r.Signers {
		switch {
		case slices.Contains(r.signing, s.ID):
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
func (r *Report) printProgress(w io.Writer) {
	cli.PrintLine(w, "offer  %s  until %s", r.Offer, r.Expires.Format(time.RFC3339))
	missing := slices.DeleteFunc(slices.Clone(r.Signers), func(s Signer) bool { return s.Signed })
	for _, s := range missing {
		cli.PrintLine(w, "missing  %s  %s", s.Name, s.Key)
	}
	if len(missing) > 0 {
		cli.PrintLine(w, "Pass the file from one signer to the next. Each runs: quorate sign --signer KEY %s", r.Offer)
	} else if r.Plan {
		cli.PrintLine(w, "All keys have signed. Each member now runs: quorate node continue execute --config FILE --source EXPORT %s", r.Offer)
	} else {
		cli.PrintLine(w, "All keys have signed. Anyone can now run: quorate sign --submit %s", r.Offer)
	}
	if !r.Plan && time.Now().Before(r.NotBefore) {
		cli.PrintLine(w, "The offer cannot be submitted before %s.", r.NotBefore.Format(time.RFC3339))
	}
}

// printResults prints the ledger's decision on each operation. Of a long offer it only counts those that went well, so
// that they do not hide the others.
func (r *Report) printResults(w io.Writer) {
	const most = 20
	unlisted := 0
	for _, x := range r.Results {
		switch {
		case !x.Code.OK():
			cli.PrintLine(w, "refused  %s  %s (%d): %s", x.Summary, x.Reason, x.Code, x.Detail)
		case len(r.Results) > most:
			unlisted++
		default:
			cli.PrintLine(w, "accepted  log index %d  %s", x.LogIndex, x.Summary)
		}
	}
	if unlisted > 0 {
		cli.PrintLine(w, "accepted  %s of %s operations", describe.Number(unlisted), describe.Number(len(r.Results)))
	}
	for _, line := range r.Warnings {
		cli.PrintLine(w, "warning   %s", line)
	}
	for _, line := range r.NotStopped {
		cli.PrintLine(w, "not stopped  %s", line)
	}
	if len(r.NotStopped) > 0 {
		cli.PrintLine(w, "To stop these devices, write a new offer that names their serials.")
	}
}
