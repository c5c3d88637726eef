package factory

import (
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/ui"
	"github.com/quorate-pki/quorate/reason"
)

func adminKeys(a *ui.Access) []ui.Key { return a.KeysWith(record.KeyRoleAdmin) }

// keysWithRight returns the line keys and service keys that have one of some rights.
func keysWithRight(a *ui.Access, rights uint64) []ui.Key {
	return slices.DeleteFunc(a.KeysWith(record.KeyRoleLine), func(k ui.Key) bool {
		return k.Line == nil || k.Line.Rights&rights == 0
	})
}

// of returns the keys that belong to one of the named organisations.
func of(keys []ui.Key, names ...string) []ui.Key {
	return slices.DeleteFunc(slices.Clone(keys), func(k ui.Key) bool {
		return !slices.Contains(names, k.Organisation.Name)
	})
}

// owners returns the names of the organisations that have some keys, in alphabetical order.
func owners(keys []ui.Key) (names []string) {
	for _, k := range keys {
		names = append(names, k.Organisation.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// lacking is the error of a page whose action needs a key that the admin does not have.
func lacking(r *ui.Request, key string) error {
	return reason.New(reason.AdminRoleMissing,
		"this needs %s, and %s has none; bring the key there, or run quorate ui --key-dir DIR", key, r.KeyDir)
}

// chooseOwner returns the keys of the organisation in the parameter "org", or else of the first one. If the keys belong
// to several, it adds a section in which the admin chooses. keys must not be empty.
func chooseOwner(r *ui.Request, keys []ui.Key) []ui.Key {
	names := owners(keys)
	chosen := names[max(0, slices.Index(names, r.Params.Get("org")))]
	if len(names) > 1 {
		s := r.Add("On behalf of", "")
		for _, name := range names {
			s.Tabs = append(s.Tabs, view.Text(name).To(r.With("org", name)).CurrentIf(name == chosen))
		}
	}
	return of(keys, chosen)
}

// signersField lets the admin tick keys of one organisation. As many admin keys as it requires are ticked at first.
func signersField(keys []ui.Key) ui.Field {
	f := ui.KeyField("signer", "Sign with", keys)
	var ticked []string
	for _, k := range keys {
		if k.Role == record.KeyRoleAdmin && uint64(len(ticked)) < k.Organisation.AdminM {
			ticked = append(ticked, k.Path)
		}
	}
	f.Kind = ui.Choices
	if len(ticked) > 0 {
		f.Value = strings.Join(ticked, "\n")
	}
	f.Reasons = []reason.Code{reason.NotAuthorised}
	return f
}

// approvalFields returns the fields of an action that the admins of one organisation sign. If this computer has too
// few of their keys, the command always writes an offer file with the given name.
func approvalFields(keys []ui.Key, offerFile string) []ui.Field {
	signers := signersField(keys)
	offer := ui.Field{Name: "offer", Kind: ui.Output, File: offerFile}
	switch needed := keys[0].Organisation.AdminM; {
	case needed == 1:
		return []ui.Field{signers}
	case uint64(len(keys)) < needed:
		signers.Help = "More admins must sign, so you get an offer file to pass on."
	default:
		offer.Label = "Only write an offer file, which other admins sign"
	}
	return []ui.Field{signers, offer}
}
