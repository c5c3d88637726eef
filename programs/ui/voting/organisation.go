package voting

import (
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/ui"
	"github.com/quorate-pki/quorate/reason"
)

// An organisation is the page about one organisation.
type organisation struct {
	*ballot
	client.Organisation
	namespaces []string // the active ones, as TYPE:VALUE
}

// organisations returns those that the admin can change, by name: all with a governance key, and otherwise their own.
func organisations(r *ui.Request) ([]client.Organisation, error) {
	all, err := r.Ledger.Registry().Organisations(r.Context())
	if err != nil {
		return nil, err
	}
	if len(r.KeysWith(record.KeyRoleGovernance)) == 0 {
		all = slices.DeleteFunc(all, func(o client.Organisation) bool { return len(adminKeys(r, o.ID)) == 0 })
	}
	slices.SortFunc(all, func(a, b client.Organisation) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}

// adminKeys returns the admin's keys that sign for an organisation.
func adminKeys(r *ui.Request, org ledger.OrgID) []ui.Key {
	return slices.DeleteFunc(r.KeysWith(record.KeyRoleAdmin), func(k ui.Key) bool { return k.Owner != org })
}

func organisationPath(name string) string { return "/organisations/" + url.PathEscape(name) }

// listOrganisations shows the organisation itself if there is only one.
func listOrganisations(r *ui.Request) error {
	all, err := organisations(r)
	if err != nil {
		return err
	}
	if len(all) == 1 {
		return aboutOrganisation(r, all[0], showOrganisation)
	}
	r.Title = r.T("Organisations")
	r.Lead = r.T("Choose an organisation to change its namespaces, quotas or admins.")
	s := r.Table("", "", "Name", "Legal name", "Roles", "Admin signatures")
	all = slices.DeleteFunc(all, func(o client.Organisation) bool { return o.Name <= r.Params.Get("after") })
	for i, o := range all {
		if i == ui.PageRows {
			r.Next(s, all[i-1].Name)
			break
		}
		s.Row(view.Text(o.Name).To(organisationPath(o.Name)), view.Text(o.LegalName),
			view.Text(r.List(ledger.RoleNames(o.Roles))), view.Text(r.T("%d of %d", o.AdminM, len(o.AdminKeys))))
	}
	r.ShowCommand(s, []string{"org", "list"})
	return nil
}

// withOrganisation returns a page about the organisation that the path names.
func withOrganisation(build func(*organisation) error) func(*ui.Request) error {
	return func(r *ui.Request) error {
		all, err := organisations(r)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(all, func(o client.Organisation) bool { return o.Name == r.PathValue("name") })
		if i < 0 {
			return reason.New(reason.NotFound, "")
		}
		return aboutOrganisation(r, all[i], build)
	}
}

func aboutOrganisation(r *ui.Request, org client.Organisation, build func(*organisation) error) (err error) {
	o := &organisation{Organisation: org}
	if o.ballot, err = newBallot(r); err != nil {
		return err
	}
	namespaces, err := r.Ledger.Registry().Namespaces(r.Context())
	if err != nil {
		return err
	}
	for _, n := range namespaces {
		if n.Owner == o.ID && n.Ended == 0 {
			o.namespaces = append(o.namespaces, ledger.NamespaceTypeName(n.Type)+":"+n.Value)
		}
	}
	slices.Sort(o.namespaces)
	r.Kind = r.T("Organisation")
	r.Title = view.Clean(o.Name)
	return build(o)
}

func showOrganisation(o *organisation) error {
	o.Badge = o.Status(o.State.String())
	if len(o.voters()) > 0 {
		o.Button("Change namespaces or quotas", organisationPath(o.Name)+"/grants", ui.Primary)
	} else {
		o.Lead = o.T("To change namespaces or quotas, ask a member. That needs a governance key.")
	}
	if len(adminKeys(o.Request, o.ID)) > 0 {
		o.Button("Change the admins", organisationPath(o.Name)+"/admins", "")
	}
	o.grants()
	s := o.Table("Namespaces", "half", "Namespace")
	for _, name := range o.namespaces {
		s.Row(view.Mono(name))
	}
	o.ShowCommand(s, []string{"org", "namespaces", "--org", o.Name})
	o.admins()
	return nil
}

func (o *organisation) grants() {
	s := o.Add("Registration", "half")
	o.Fact(s, "Legal name", view.Text(o.LegalName))
	o.Fact(s, "Roles", view.Text(o.List(ledger.RoleNames(o.Roles))))
	o.Fact(s, "Profiles", view.Text(input.ProfileNames(o.Profiles)))
	o.Fact(s, "Quota", view.Text(o.T("%s a day, %s in total", view.Number(o.QuotaDay).Text,
		view.Number(o.QuotaTotal).Text)))
	o.ShowCommand(s, []string{"org", "list", "--org", o.Name})
}

func (o *organisation) admins() *view.Section {
	s := o.Table("Admin keys", "", "Name", "Key")
	s.Note = o.T("Signatures that the organisation needs: %d of %d.", o.AdminM, len(o.AdminKeys))
	for i, spki := range o.AdminKeys {
		id := ledger.Sum(spki)
		name := view.Text(o.T("Admin %d", i+1))
		if j := slices.IndexFunc(o.Request.Keys, func(k ui.Key) bool { return k.ID == id }); j >= 0 {
			name = name.Noting(o.T("yours: %s", filepath.Base(o.Request.Keys[j].Path)))
		}
		s.Row(name, view.Mono(fmt.Sprintf("%x", id)))
	}
	return s
}

func changeGrants(o *organisation) error {
	if len(o.voters()) == 0 {
		return reason.New(reason.AdminRoleMissing, "this needs a member's governance key")
	}
	o.Lead = o.T("The change takes effect once you have signed it.")
	if len(o.members.Members) > 1 {
		o.Lead = o.T("This proposes the change to the members, and gives it your vote.")
	}
	fields := []ui.Field{{
		Name: "add", Kind: ui.Lines, Label: "Namespaces to add", Example: "dns:lab.example",
		Help: "One on each line, as dns:DOMAIN, serial:PREFIX, plmn:MCC-MNC, e164:+PREFIX or hardware:OID.",
	}}
	if len(o.namespaces) > 0 {
		remove := ui.Field{Name: "remove", Kind: ui.Choices, Label: "Namespaces to remove",
			Help: "Published certificates stay valid."}
		for _, name := range o.namespaces {
			remove.Options = append(remove.Options, view.Option{Value: name, Label: view.Clean(name)})
		}
		fields = append(fields, remove)
	}
	const unchanged = "Leave it empty to keep the quota."
	o.Form("Change namespaces or quotas", ui.Action{
		Command: []string{"org", "update", "--org", o.Name},
		Fields: append(fields,
			ui.Field{Name: "quota-day", Label: "Certificates per day", Help: unchanged,
				Example: fmt.Sprint(o.QuotaDay)},
			ui.Field{Name: "quota-total", Label: "Certificates in total", Help: unchanged,
				Example: fmt.Sprint(o.QuotaTotal)},
			signerField(o.voters())),
		Submit: "Review",
		Done:   showOutcome,
		Then:   o.back(),
	})
	return nil
}

func (o *organisation) back() []view.Cell {
	return []view.Cell{view.Text(o.T("Back to the organisation")).To(organisationPath(o.Name))}
}

func changeAdmins(o *organisation) error {
	own := adminKeys(o.Request, o.ID)
	if len(own) == 0 {
		return reason.New(reason.AdminRoleMissing, "this needs an admin key of %s", o.Name)
	}
	remove := ui.Field{Name: "remove", Kind: ui.Choices, Label: "Admins to remove",
		Help: "A removed key can never be added again."}
	later := ui.Field{Name: "cosigner", Kind: ui.Choices, Label: "Admins who sign the offer later", Advanced: true,
		Help: "By default, these are the first admins that are needed."}
	for i, spki := range o.AdminKeys {
		name := o.T("Admin %d", i+1)
		remove.Options = append(remove.Options, view.Option{Value: fmt.Sprintf("%x", ledger.Sum(spki)), Label: name})
		later.Options = append(later.Options, view.Option{Value: fmt.Sprintf("%s:%d", o.Name, i+1), Label: name})
	}
	file := ui.Field{Name: "offer", Kind: ui.Output, File: "admins.offer",
		Label: "Write an offer for the other admins to sign", Help: "Without it, the keys above must be enough."}
	if uint64(len(own)) < o.AdminM {
		file.Value = "on"
	}
	o.Form("Change the admins", ui.Action{
		Command: []string{"org", "update", "--org", o.Name},
		Fields: []ui.Field{
			{Name: "add", Kind: ui.Upload, Label: "A new admin's consent", Help: "The file from quorate org agree."},
			remove,
			{Name: "of", Label: "Number of admins afterwards", Value: fmt.Sprint(len(o.AdminKeys)), Required: true,
				Help: "The command stops if it arrives at another number, so that no key is lost by accident."},
			{Name: "needed", Label: "How many of them must sign", Value: fmt.Sprint(o.AdminM), Required: true},
			keysField(own), file, later,
		},
		Submit: "Review",
		Danger: true,
		Done:   showProgress(file.File),
		Then:   o.back(),
	})
	o.Copy(o.admins(), "A new admin first runs", "quorate org agree --org "+o.Name+" --out NAME.admin KEY")
	return nil
}
