package service

import (
	"slices"
	"strconv"
	"strings"

	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/programs/operator/accounts"
	"github.com/quorate-pki/quorate/programs/ui"
	"github.com/quorate-pki/quorate/reason"
)

const (
	adminsPath   = "/admins"
	newAdminPath = "/new/admin"
	adminFile    = "admin.json"
)

func admins() ui.Area {
	return ui.Area{
		Title:   "Admins",
		Group:   "Administration",
		Path:    adminsPath,
		Allowed: needs(admin.RoleAdmins),
		Pages: pages{
			adminsPath:                  listAdmins,
			newAdminPath:                addAdmin,
			adminsPath + "/{id}":        about(readAdmin, showAdmin),
			adminsPath + "/{id}/change": about(readAdmin, changeAdmin),
			adminsPath + "/{id}/rotate": about(readAdmin, rotateAdmin),
			adminsPath + "/{id}/remove": about(readAdmin, removeAdmin),
		},
	}
}

func listAdmins(r *ui.Request) error {
	r.Title = r.T("Admins")
	r.Lead = r.T("Each admin has a secret admin file. Their roles decide which pages they see.")
	r.Button("Add an admin", newAdminPath, ui.Primary)
	s := r.Table("", "", "Name", "Roles", "Expires")
	found, err := ui.List[admin.Admin](r, s, accounts.Path+"list", new(admin.PageRequest))
	if err != nil {
		return err
	}
	for _, a := range found {
		name := view.Text(a.Name).To(itemPath(adminsPath, a.Name))
		if a.Name == r.Admin.Name {
			name = name.Noting(r.T("You"))
		}
		s.Row(name, view.Mono(strings.Join(roleNames(a), " ")), tokenExpiry(r, a))
	}
	r.ShowCommand(s, words("serve admin list"))
	return nil
}

func roleNames(a admin.Admin) (names []string) {
	for _, role := range a.Roles {
		names = append(names, string(role))
	}
	return names
}

func tokenExpiry(r *ui.Request, a admin.Admin) view.Cell {
	if r.Now.After(a.Expires) {
		return status(r, "expired").Noting(view.Date(a.Expires).Text)
	}
	return view.Date(a.Expires)
}

func readAdmin(r *ui.Request, name string) (admin.Admin, error) {
	found, err := all[admin.Admin](r, accounts.Path+"list")
	if err != nil {
		return admin.Admin{}, err
	}
	if i := slices.IndexFunc(found, func(a admin.Admin) bool { return a.Name == name }); i >= 0 {
		return found[i], nil
	}
	return admin.Admin{}, reason.New(reason.UnknownAdmin, "%.70q", name)
}

func showAdmin(r *ui.Request, a admin.Admin) error {
	path := itemPath(adminsPath, a.Name)
	r.Kind = r.T("Admin")
	r.Title = view.Clean(a.Name)
	if r.Has(admin.RoleAudit) {
		r.Button("What they did", ui.Link(auditPath, "actor", audittrail.Admins+a.Name), "")
	}
	if accounts.MayManage(r.Admin, a) == nil {
		r.Button("Change", path+"/change", "")
		r.Button("Replace the admin file", path+"/rotate", "")
		r.Button("Remove", path+"/remove", ui.Danger)
	} else {
		r.Lead = r.T("You cannot manage this admin, because they have a role that you lack.")
	}
	r.ShowCommand(adminFacts(r, a), words("serve admin list"))
	return nil
}

func adminFacts(r *ui.Request, a admin.Admin) *view.Section {
	s := r.Add("Admin", "")
	r.Fact(s, "Name", view.Text(a.Name))
	r.Fact(s, "Roles", view.Mono(strings.Join(roleNames(a), " ")))
	r.Fact(s, "Expires", tokenExpiry(r, a))
	return s
}

// rolesField offers the roles that this admin can grant, which are their own.
func rolesField(r *ui.Request, ticked []string) ui.Field {
	labels := map[admin.Role]string{
		admin.RoleCA:          "Certificates, credentials and issuers",
		admin.RoleSubscribers: "Subscribers",
		admin.RoleApps:        "Apps",
		admin.RoleAudit:       "Audit trail",
		admin.RoleAdmins:      "Admins and backups",
	}
	f := ui.Field{Name: "role", Kind: ui.Choices, Label: "Roles", Value: lines(ticked), Required: true,
		Help: "You can grant only the roles that you have.", Reasons: []reason.Code{reason.LastAdmin}}
	for _, role := range r.Admin.Roles {
		label := r.T(labels[role]) + " (" + string(role) + ")"
		f.Options = append(f.Options, view.Option{Value: string(role), Label: label})
	}
	return f
}

// handOver shows an admin whose new file is ready for download.
func handOver(r *ui.Request, a admin.Admin) {
	s := adminFacts(r, a)
	s.Note = r.T("Download the admin file, and give it only to this admin. You can download it once.")
	r.Copy(s, "They open these pages with", "quorate ui --service "+adminFile)
}

func addAdmin(r *ui.Request) error {
	heading(r, r.T("Admins"), "Add an admin", "You then download their admin file, and hand it to them.")
	r.Form("", ui.Action{
		Command: words("serve admin add"),
		Fields: []ui.Field{
			{Name: "name", Positional: true, Label: "Name", Help: "In lower case, without spaces.", Example: "alice",
				Required: true, Reasons: []reason.Code{reason.AdminExists}},
			rolesField(r, nil),
			{Name: "days", Label: "Days until the admin file expires", Value: strconv.Itoa(accounts.DefaultDays)},
			{Name: "out", Kind: ui.Output, File: adminFile},
		},
		Submit: "Add",
		Secret: true,
		Done:   result(handOver),
		Then:   back(r, adminsPath),
	})
	return nil
}

func changeAdmin(r *ui.Request, a admin.Admin) error {
	heading(r, a.Name, "Change the admin", "The change takes effect at once. Their admin file stays the same.")
	r.Form("", ui.Action{
		Command:   words("serve admin update"),
		Arguments: []string{a.Name},
		Fields: []ui.Field{rolesField(r, roleNames(a)),
			{Name: "days", Label: "Days until the admin file expires", Help: "Leave it empty to keep the expiry."}},
		Edits:  true,
		Submit: "Save",
		Done:   result(func(r *ui.Request, a admin.Admin) { adminFacts(r, a) }),
		Then:   back(r, itemPath(adminsPath, a.Name)),
	})
	return nil
}

func rotateAdmin(r *ui.Request, a admin.Admin) error {
	action := ui.Action{
		Command: words("serve admin rotate"),
		Submit:  "Replace the admin file",
		Effect:  r.T("Every copy of the old admin file of %s stops working at once.", view.Clean(a.Name)),
		Then:    back(r, itemPath(adminsPath, a.Name)),
	}
	if a.Name == r.Admin.Name {
		heading(r, a.Name, "Replace the admin file", "Your own admin file on this computer gets the new token.")
	} else {
		heading(r, a.Name, "Replace the admin file", "Do this if their file is lost or has leaked.")
		action.Arguments = []string{a.Name}
		action.Fields = []ui.Field{{Name: "out", Kind: ui.Output, File: adminFile}}
		action.Secret = true
		action.Done = result(handOver)
	}
	r.Form("", action)
	return nil
}

func removeAdmin(r *ui.Request, a admin.Admin) error {
	heading(r, a.Name, "Remove the admin", "Their admin file stops working at once.")
	s := adminFacts(r, a)
	if a.Name == r.Admin.Name {
		s.Note = r.T("This is you. You will lose your access to the service.")
	}
	r.Form("", ui.Action{Command: words("serve admin remove"), Arguments: []string{a.Name}, Submit: "Remove",
		Danger: true, Then: back(r, adminsPath)})
	return nil
}
