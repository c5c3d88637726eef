package voting

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/offer"
	"github.com/quorate-pki/quorate/programs/ui"
	"github.com/quorate-pki/quorate/reason"
)

const signed = "The file now has your signature."

// reviewFile shows an uploaded file. Its result offers the next step, whose command shows the file again and asks.
func reviewFile(r *ui.Request) error {
	r.Title = r.T("Sign a file")
	r.Lead = r.T("An action that needs several signatures travels as a file. Each admin adds a signature and passes " +
		"the file on, and anybody submits it once it is complete.")
	r.Form("", ui.Action{
		Command: []string{"sign"},
		Fields: []ui.Field{{
			Name: "file", Positional: true, Kind: ui.Upload, Label: "Offer or contract call", Required: true,
			Help: "You read it first, and sign it in the next step.",
			Reasons: []reason.Code{reason.Malformed, reason.TooLarge, reason.WrongChannel, reason.Expired,
				reason.BadSignature, reason.NotAuthenticated, reason.OfferUnsupported},
		}},
		Submit:  "Review",
		Success: "The file was read. Nothing is signed yet.",
		Done: func(r *ui.Request, result *ui.Result) error {
			return review(r, filepath.Join(result.Dir, result.Values["file"][0]))
		},
		Then: []view.Cell{view.Text(r.T("Choose another file")).To("/sign")},
	})
	return nil
}

// review describes a file that "quorate sign" has accepted, and offers the next step.
func review(r *ui.Request, path string) error {
	if call, err := signing.ReadCallFile(path); err == nil {
		reviewCall(r, path, call.Call.Contract)
		return nil
	}
	o, err := readOffer(r, path)
	if o == nil { // The command has accepted it, so it is a member set or a draft, and the output describes it.
		r.Copy(r.Add("", ""), "This kind of file is signed on the command line", "quorate sign --help")
		return nil
	}
	if err != nil {
		return err
	}
	o.operations()
	o.nextStep()
	return nil
}

// keptFile returns the argument of a command that continues with the file of an earlier one.
func keptFile(path string) ui.Field {
	return ui.Field{Name: "file", Positional: true, Kind: ui.Kept, File: filepath.Base(path), Value: path}
}

func reviewCall(r *ui.Request, path, contract string) {
	r.Form("Sign the call", ui.Action{
		Command: []string{"sign", "--contract", contract},
		Fields:  []ui.Field{keptFile(path), keysField(r.Keys)},
		Submit:  "Sign",
		Success: signed,
	}).Note = r.T("You see the whole call before it is signed.")
}

// An offerPage shows an offer file.
type offerPage struct {
	*ui.Request
	path  string
	file  *offer.File
	names *offer.Directory
}

// readOffer reads an offer and verifies its signatures. The result is nil if the file is no offer.
func readOffer(r *ui.Request, path string) (*offerPage, error) {
	data, err := input.ReadSmall(path, offer.MaxSize)
	if err != nil {
		return nil, err
	}
	o := &offerPage{Request: r, path: path}
	if o.file, err = offer.Parse(data); err != nil {
		return nil, err
	}
	o.names, err = offer.LookUp(r.Context(), r.Ledger, o.file)
	return o, err
}

// showProgress shows who has signed the offer at path, and offers the next step.
func showProgress(r *ui.Request, path string) error {
	o, err := readOffer(r, path)
	if err == nil {
		o.nextStep()
	}
	return err
}

// operations describes the first operations. The command describes all of them before it signs.
func (o *offerPage) operations() {
	const most = 10
	all := o.file.Describe(o.names)
	for i := range all[:min(len(all), most)] {
		all[i].Keys = nil // The details have them.
		operation(o.Request, &all[i])
	}
	if len(all) > most {
		o.Add("", "").Note = o.T("The offer has %d more operations. You see all of them before you sign.",
			len(all)-most)
	}
}

// nextStep lists the signers, and adds the form with which the admin signs or submits.
func (o *offerPage) nextStep() {
	missing := o.file.Missing()
	s := o.signers(missing)
	own := slices.DeleteFunc(slices.Clone(o.Keys), func(k ui.Key) bool { return !slices.Contains(missing, k.ID) })
	switch {
	case len(own) > 0:
		o.Form("Add your signature", ui.Action{
			Command: []string{"sign"},
			Fields:  []ui.Field{keptFile(o.path), keysField(own)},
			Submit:  "Sign",
			Success: signed,
			Done: func(r *ui.Request, result *ui.Result) error {
				return showProgress(r, filepath.Join(result.Dir, filepath.Base(o.path)))
			},
		})
	case len(missing) > 0:
		s.Note = o.T("None of your keys is missing. Pass the file on to the next admin, who opens Sign or runs " +
			"quorate sign.")
	case o.file.Plan() != nil:
		s.Note = o.T("All keys have signed. Each member now runs quorate node continue execute.")
	case offer.CheckWindow(o.file.Expires, o.Now) != nil:
		s.Note = o.T("All keys have signed. The offer cannot be submitted before %s.",
			view.Timestamp(o.file.NotBefore()).Text)
	default:
		o.Form("Submit the offer", ui.Action{
			Command: []string{"sign", "--submit"},
			Fields:  []ui.Field{keptFile(o.path)},
			Submit:  "Submit",
			Success: "The ledger has accepted the offer.",
			Done: func(r *ui.Request, result *ui.Result) error {
				if result.Code != 0 && o.file.Mode == ledger.EachAlone && len(o.file.Operations) > 1 {
					result.Partly = r.T("Not every operation has succeeded. The result of each is below.")
				}
				return nil
			},
		}).Note = o.T("All keys have signed. The operations take effect once the offer is submitted.")
	}
}

func (o *offerPage) signers(missing []ledger.Hash) *view.Section {
	s := o.Table("Signatures", "", "Key", "Status")
	o.Fact(s, "Expires", view.Timestamp(o.file.Expires))
	for _, id := range o.file.Signers {
		status := view.Cell{Text: o.T("signed"), Class: "badge good"}
		if slices.Contains(missing, id) {
			status = view.Cell{Text: o.T("missing"), Class: "badge warn"}
		}
		s.Row(view.Text(o.names.KeyName(id)).Noting(view.ShortID(fmt.Sprintf("%x", id)).Text), status)
	}
	return s
}
