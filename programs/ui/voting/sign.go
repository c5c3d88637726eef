package voting

import (
	"path/filepath"
	"slices"

	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/offer"
	"github.com/quorate-pki/quorate/programs/ui"
	"github.com/quorate-pki/quorate/reason"
)

const signed = "The file now has your signature."

// reviewFile shows an uploaded file. Its result offers the next step, whose command prints its own review and
// asks. The style sheet then hides the first review, so that the page has only what the key is about to sign.
func reviewFile(r *ui.Request) error {
	r.Title = r.T("Sign a file")
	r.Lead = r.T("An action that needs several signatures travels as a file. Each admin adds a signature and passes the file on, and anybody submits it once it is complete.")
	r.Form("", ui.Action{
		Command: []string{"sign"},
		Fields: []ui.Field{{
			Name: "file", Positional: true, Kind: ui.Upload, Label: "Offer or contract call", Required: true,
			Help: "You read it first, and sign it in the next step.",
			Reasons: []reason.Code{reason.Malformed, reason.TooLarge, reason.WrongChannel, reason.Expired,
				reason.BadSignature, reason.NotAuthenticated, reason.OfferUnsupported, reason.OfferMixed},
		}},
		Submit:  "Review",
		Success: "The file was read.",
		Done:    review,
		Then:    []view.Cell{view.Text(r.T("Choose another file")).To("/sign")},
	})
	return nil
}

// review describes a file that "quorate sign" has accepted, and offers the next step.
func review(r *ui.Request, result *ui.Result) error {
	path := filepath.Join(result.Dir, result.Values["file"][0])
	if report := r.Offer(result); report != nil {
		offerPage{r, report, path}.nextStep()
		r.ListOffer(report, path)
		return nil
	}
	call, err := signing.ReadCallFile(path)
	if err != nil { // It is a member set, and the output describes it.
		r.Copy(r.Add("", ""), "This kind of file is signed on the command line", "quorate sign --help")
		return nil
	}
	reviewCall(r, path, call.Call.Contract)
	return nil
}

func reviewCall(r *ui.Request, path, contract string) {
	r.Form("Sign the call", ui.Action{
		Command: []string{"sign", "--contract", contract},
		Fields:  []ui.Field{ui.KeptFile(path), keysField(r.Keys)},
		Submit:  "Sign",
		Success: signed,
	}).Note = r.T("You see the whole call before it is signed.")
}

// An offerPage shows an offer file.
type offerPage struct {
	*ui.Request
	report *signing.Report
	path   string
}

// showProgress returns an action's Done. If the command has written or signed the offer with a name, it shows who has
// signed, and offers the next step.
func showProgress(name string) func(*ui.Request, *ui.Result) error {
	return func(r *ui.Request, result *ui.Result) error {
		if report, ok := result.Review.(*signing.Report); ok {
			offerPage{r, report, filepath.Join(result.Dir, name)}.nextStep()
		}
		return nil
	}
}

// nextStep lists the signers, and adds the form with which the admin signs or submits.
func (o offerPage) nextStep() {
	s, missing := o.signers()
	own := slices.DeleteFunc(slices.Clone(o.Keys), func(k ui.Key) bool { return !slices.Contains(missing, k.ID) })
	switch {
	case len(own) > 0:
		o.Form("Add your signature", ui.Action{
			Command: []string{"sign"},
			Fields:  []ui.Field{ui.KeptFile(o.path), keysField(own)},
			Submit:  "Sign",
			Success: signed,
			Done:    showProgress(filepath.Base(o.path)),
		})
	case len(missing) > 0:
		s.Note = o.T("None of your keys is missing. Pass the file on to the next admin, who opens Sign or runs quorate sign.")
	case o.report.Plan:
		s.Note = o.T("All keys have signed. Each member now runs quorate node continue execute.")
	case offer.CheckWindow(o.report.Expires, o.Now) != nil:
		s.Note = o.T("All keys have signed. The offer cannot be submitted before %s.",
			view.Timestamp(o.report.NotBefore).Text)
	default:
		o.Form("Submit the offer", ui.Action{
			Command: []string{"sign", "--submit"},
			Fields:  []ui.Field{ui.KeptFile(o.path)},
			Submit:  "Submit",
			Success: "The ledger has accepted the offer.",
			Done: func(r *ui.Request, result *ui.Result) error {
				if report, ok := result.Review.(*signing.Report); ok && len(report.NotStopped) > 0 {
					result.Partly = r.T("Some of the devices can still be used. They are listed below.")
				} else if result.Code != 0 && !o.report.AllOrNothing && o.report.Count > 1 {
					result.Partly = r.T("Not every operation has succeeded. The refusals are below.")
				}
				return nil
			},
		}).Note = o.T("All keys have signed. The operations take effect once the offer is submitted.")
	}
}

// signers adds the table of signatures. It also returns the ids of the keys that have not signed.
func (o offerPage) signers() (s *view.Section, missing []ledger.Hash) {
	s = o.Table("Signatures", "", "Key", "Status")
	o.Fact(s, "Expires", view.Timestamp(o.report.Expires))
	for _, key := range o.report.Signers {
		status := view.Cell{Text: o.T("signed"), Class: "badge good"}
		if !key.Signed {
			status = view.Cell{Text: o.T("missing"), Class: "badge warn"}
			missing = append(missing, key.ID)
		}
		s.Row(view.Text(o.Detail("signer", key.Name).Text).Noting(view.ShortID(key.Key).Text), status)
	}
	return s, missing
}
