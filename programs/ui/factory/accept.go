package factory

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/ui"
	"github.com/quorate-pki/quorate/reason"
)

func acceptingKeys(r *ui.Request) []ui.Key {
	return append(adminKeys(r.Access), keysWithRight(r.Access, ledger.RightAccept)...)
}

// acceptPage takes the offer of a lot or of single devices. Both have the same format. It reads the offer first,
// because only that says which keys must sign.
func acceptPage(r *ui.Request) error {
	if len(acceptingKeys(r)) == 0 {
		return lacking(r, "an admin key, or a service key that may accept")
	}
	r.Kind = r.T("Devices")
	r.Title = r.T("Accept a transfer")
	r.Lead = r.T("Upload the offer file that the sender gave you. You see its devices before you sign.")
	r.Form("", ui.Action{
		Command: []string{"batch", "accept", "--show"},
		Fields: []ui.Field{{Name: "offer", Positional: true, Kind: ui.Upload, Required: true, Label: "Offer file",
			Reasons: []reason.Code{reason.Malformed, reason.OfferUnsupported, reason.OfferMixed, reason.Expired,
				reason.WrongChannel}}},
		Submit:  "Review",
		Success: "The offer was read.",
		Done:    offerRead,
	})
	return nil
}

// offerRead shows an offer, and adds the form that signs it with those keys of the recipient that it lacks.
func offerRead(r *ui.Request, result *ui.Result) error {
	path := filepath.Join(result.Dir, result.Values["offer"][0])
	if report := r.Offer(result); report != nil {
		defer r.ListOffer(report, path) // It follows the next step.
	}
	summary, s, err := showSummary(r, result)
	if err != nil {
		return err
	}
	r.Fact(s, "Recipient", view.Text(summary.To))
	keys := of(acceptingKeys(r), summary.To)
	if len(summary.Missing) > 0 { // Otherwise all have signed, and a key of the recipient only submits the offer.
		keys = slices.DeleteFunc(keys, func(k ui.Key) bool {
			return !slices.Contains(summary.Missing, fmt.Sprintf("%x", k.ID))
		})
	}
	if len(keys) == 0 {
		r.Add("Next step", "").Note = view.Clean(r.T("Only %s can accept this offer, and you have none of its keys that the offer lacks. Pass the file on. The sender's admins sign it on the page for signing.", summary.To))
		return nil
	}
	signers := signersField(keys)
	if len(summary.Missing) > 0 {
		var paths []string
		for _, k := range keys {
			paths = append(paths, k.Path)
		}
		signers.Value = strings.Join(paths, "\n")
	}
	r.Form("Accept a transfer", ui.Action{
		Command: []string{"batch", "accept"},
		Fields:  []ui.Field{ui.KeptFile(path), signers, reportField()},
		Submit:  "Accept",
		Done:    offerSigned,
	})
	return nil
}

func offerSigned(r *ui.Request, result *ui.Result) error {
	summary, s, err := showSummary(r, result)
	if err != nil {
		return err
	}
	r.Fact(s, "Recipient", view.Text(summary.To))
	if len(summary.Missing) > 0 {
		result.Partly = r.T("Signed, but not accepted yet")
		r.Add("Next step", "").Note = r.T(passOn)
	} else {
		s.Links = []view.Cell{link(r, "Show the devices", ui.Link("/devices", "holder", summary.To), ui.Primary)}
	}
	return nil
}
