package service

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/catalog"
	"github.com/quorate-pki/quorate/programs/cli/clientline"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/programs/ui"
	"github.com/quorate-pki/quorate/reason"
)

const (
	credentialsPath       = "/credentials"
	newCredentialPath     = "/new/credential"
	newOpenCredentialPath = "/new/open-credential"
)

func credentials() ui.Area {
	return ui.Area{
		Title:   "Credentials",
		Group:   "Certificates",
		Path:    credentialsPath,
		Allowed: needs(admin.RoleCA),
		Pages: pages{
			credentialsPath:                  listCredentials,
			newCredentialPath:                addCredential,
			newOpenCredentialPath:            addOpenCredential,
			credentialsPath + "/{id}":        about(readCredential, showCredential),
			credentialsPath + "/{id}/change": about(readCredential, changeCredential),
			credentialsPath + "/{id}/switch": about(readCredential, switchCredential),
			credentialsPath + "/{id}/rotate": about(readCredential, rotateCredential),
			credentialsPath + "/{id}/revoke": about(readCredential, revokeCredential),
		},
	}
}

func listCredentials(r *ui.Request) error {
	r.Title = r.T("Credentials")
	r.Lead = r.T("A credential says which names a server or a gateway may get.")
	r.Button("Add a credential", newCredentialPath, ui.Primary)
	r.Button("Turn on challenges alone", newOpenCredentialPath, "")
	s := r.Table("List", "", "Names", "Status", "Uses", "Expires", "Label")
	tabs(r, s, credentialsPath, "", "All", "status=active", "Active", "status=used", "Used up",
		"status=disabled", "Off", "status=expired", "Expired", "status=revoked", "Revoked")
	s.Form = &view.Form{Action: credentialsPath, Submit: r.T("Filter"), Fields: []view.Field{
		{Name: "name", Label: r.T("Exact name or address"), Type: "search", Value: view.Clean(r.Params.Get("name"))},
	}}
	f := filterOf(r, words("name status"))
	found, err := ui.List[*enroll.Credential](r, s, "/admin/enrolment/credentials/list", &operator.CredentialQuery{
		CredentialFilter: enroll.CredentialFilter{Name: f.values["name"], Status: f.values["status"]},
	})
	if err != nil {
		return err
	}
	for _, c := range found {
		s.Row(credentialName(r, c).To(itemPath(credentialsPath, c.ID)), credentialStatus(r, c), uses(r, c),
			credentialExpiry(r, c), view.Text(c.Label))
	}
	f.empty(r, s, "Add a credential to get your first certificate.")
	r.ShowCommand(s, words("authority credential list", f.flags...))
	return nil
}

func ruleNames(c *enroll.Credential, actions ...enroll.Action) (names []string) {
	for _, rule := range c.Policy {
		if slices.Contains(actions, rule.Action) {
			names = append(names, rule.Name)
		}
	}
	return names
}

func networks(c *enroll.Credential) (texts []string) {
	for _, network := range c.Networks {
		texts = append(texts, network.String())
	}
	return texts
}

func credentialName(r *ui.Request, c *enroll.Credential) view.Cell {
	return abridged(r, ruleNames(c, enroll.Allow, enroll.Challenge), cmp.Or(c.NFInstanceID, c.ID))
}

func credentialStatus(r *ui.Request, c *enroll.Credential) view.Cell {
	if c.Open {
		return status(r, c.Status).Noting(r.T("challenges alone"))
	}
	return status(r, c.Status)
}

func uses(r *ui.Request, c *enroll.Credential) view.Cell {
	if c.Uses == enroll.Unlimited {
		return view.Number(c.Used).Noting(r.T("no limit"))
	}
	return view.Text(r.T("%d of %d", c.Used, c.Uses))
}

func credentialExpiry(r *ui.Request, c *enroll.Credential) view.Cell {
	if c.Expires.Equal(enroll.Never()) {
		return view.Text(r.T("Never"))
	}
	return view.Date(c.Expires)
}

func readCredential(r *ui.Request, id string) (*enroll.Credential, error) {
	return admin.Post[*enroll.Credential](r.Context(), r.Service, "/admin/enrolment/credentials/show",
		operator.IDRequest{ID: id})
}

func showCredential(r *ui.Request, c *enroll.Credential) error {
	path := itemPath(credentialsPath, c.ID)
	r.Kind = r.T("Credential")
	r.Title = credentialName(r, c).Text
	r.Badge = credentialStatus(r, c)
	r.Button("Its certificates", ui.Link(certificatesPath, "credential", c.ID), "")
	if c.Status == enroll.CredentialRevoked {
		r.Button("Revoke its certificates", path+"/revoke", ui.Danger)
	} else {
		r.Button("Change", path+"/change", "")
		r.Button(switchLabel(c), path+"/switch", "")
		if c.HasSecret() {
			r.Button("Replace the secret", path+"/rotate", "")
		}
		r.Button("Revoke", path+"/revoke", ui.Danger)
	}
	r.ShowCommand(credentialFacts(r, c), words("authority credential show"), c.ID)
	clientLines(r, c)
	return nil
}

func credentialFacts(r *ui.Request, c *enroll.Credential) *view.Section {
	s := r.Add("Credential", "")
	r.Fact(s, "ID", view.Mono(c.ID))
	r.Fact(s, "Label", view.Text(c.Label))
	r.Fact(s, "Names", view.Mono(lines(ruleNames(c, enroll.Allow))))
	r.Fact(s, "Names after a challenge", view.Mono(lines(ruleNames(c, enroll.Challenge))))
	r.Fact(s, "Refused names", view.Mono(lines(ruleNames(c, enroll.Deny))))
	r.Fact(s, "Private networks", view.Mono(lines(networks(c))))
	r.Fact(s, "Types of challenge", view.Mono(lines(c.Challenges)))
	if c.Wildcards {
		r.Fact(s, "Wildcard certificates", view.Text(r.T("Yes")))
	}
	r.Fact(s, "Template", view.Text(c.Template))
	r.Fact(s, "NF instance ID", view.Mono(c.NFInstanceID))
	r.Fact(s, "NF types", view.Mono(lines(c.NFTypes)))
	r.Fact(s, "ACME directory", view.Mono(c.DirectoryURL))
	r.Fact(s, "Uses", uses(r, c))
	r.Fact(s, "Created", view.Date(c.Created))
	r.Fact(s, "Expires", credentialExpiry(r, c))
	r.Fact(s, "Revoked", view.Timestamp(c.Revoked))
	if c.Warning != "" {
		r.Fact(s, "Risk", r.Status("warning").Noting(c.Warning))
	}
	return s
}

// clientLines adds the commands with which stock clients use a credential, if it can be used.
func clientLines(r *ui.Request, c *enroll.Credential) {
	commands := clientline.For(c).Lines()
	if c.Status != enroll.CredentialActive || c.RenewalOnly || len(commands) == 0 {
		return
	}
	s := r.Add("Get a certificate", "")
	s.Note = r.T("Put root.pem on the machine that needs the certificate, and run one of these commands there.")
	if c.HasSecret() && c.Secret == "" {
		s.Note += " " + r.T("Replace SECRET with the secret that you have saved.")
	}
	for _, line := range commands {
		s.Copies = append(s.Copies, view.Fact{Label: line.Client, Value: view.Text(line.Command)})
	}
	s.Links = append(s.Links, styled(link(r, "Download root.pem", rootPath), ui.Download))
}

// credentialResult shows a credential that is new or has changed, with its secret if that is new.
func credentialResult(r *ui.Request, c *enroll.Credential) {
	s := credentialFacts(r, c)
	if c.Secret != "" {
		r.Copy(s, "Secret", c.Secret)
	}
	if c.Secret != "" || c.Open {
		clientLines(r, c)
	}
	s = r.Sections[len(r.Sections)-1] // Leaving the page loses the secret, so this link comes last.
	s.Links = append(s.Links, link(r, "Open the credential", itemPath(credentialsPath, c.ID)))
}

// templateField returns the field that chooses a template.
func templateField(r *ui.Request, current string) (ui.Field, error) {
	stored, err := all[catalog.Template](r, "/admin/templates/list")
	if err != nil {
		return ui.Field{}, err
	}
	templates := options(r, "", "Default")
	for _, t := range stored {
		templates = append(templates, view.Option{Value: t.Name, Label: view.Clean(t.Name)})
	}
	return ui.Field{Name: "template", Kind: ui.Choice, Label: "Template", Options: templates, Value: current,
		Advanced: true, Reasons: []reason.Code{reason.TemplateNotFound}}, nil
}

// settingsFields returns the fields for the settings of a credential. A new one has no id.
func settingsFields(r *ui.Request, c *enroll.Credential) ([]ui.Field, error) {
	template, err := templateField(r, c.Template)
	if err != nil {
		return nil, err
	}
	var challenges []view.Option
	for _, kind := range enroll.ChallengeTypes() {
		challenges = append(challenges, view.Option{Value: kind, Label: kind})
	}
	accepted := c.Challenges
	if len(accepted) == 0 && c.ID != "" {
		accepted = enroll.ChallengeTypes()
	}
	const nameHelp = "One on each line: a DNS name, a pattern with *, or a private address or network."
	fields := []ui.Field{
		{Name: "allow", Kind: ui.Lines, Label: "Names", Help: nameHelp, Example: "www.corp.example",
			Value: lines(ruleNames(c, enroll.Allow))},
		{Name: "challenge-name", Kind: ui.Lines, Label: "Names after a challenge", Help: nameHelp, Advanced: !c.Open,
			Example: "*.corp.example", Value: lines(ruleNames(c, enroll.Challenge)), Required: c.Open},
		{Name: "challenge-network", Kind: ui.Lines, Label: "Private networks", Advanced: !c.Open,
			Help:    "The service reaches a host for a challenge only at a public address, or in these networks.",
			Example: "10.20.0.0/16", Value: lines(networks(c))},
		{Name: "label", Label: "Label", Help: "A note for admins.", Value: c.Label},
		{Name: "uses", Label: "Uses", Value: strconv.Itoa(c.Uses), Required: true, Advanced: c.Open,
			Help: "How many clients can enrol in all. Renewals do not count. Enter -1 for no limit."},
		expiryField(r, c),
		template,
		{Name: "deny", Kind: ui.Lines, Label: "Refused names", Value: lines(ruleNames(c, enroll.Deny)), Advanced: true},
		{Name: "challenge-type", Kind: ui.Choices, Label: "Types of challenge", Help: "By default, all work.",
			Options: challenges, Value: lines(accepted), Advanced: true},
		{Name: "wildcards", Kind: ui.Switch, Label: "A pattern also grants the wildcard certificate",
			Value: ticked(c.Wildcards), Advanced: true},
	}
	if c.Open {
		return fields[1:], nil
	}
	return append(fields,
		ui.Field{Name: "nf-instance-id", Label: "NF instance ID", Help: "Only for a 5G network function.",
			Value: c.NFInstanceID, Advanced: true},
		ui.Field{Name: "nf-type", Kind: ui.Lines, Label: "NF types", Example: "AMF", Value: lines(c.NFTypes),
			Advanced: true},
	), nil
}

func expiryField(r *ui.Request, c *enroll.Credential) ui.Field {
	f := ui.Field{Name: "expires", Kind: ui.Choice, Label: "Expires", Advanced: c.Open,
		Help: "Clients that have enrolled by then can still renew.",
		Options: options(r, "1d", "In one day", "7d", "In 7 days", "30d", "In 30 days", "365d", "In one year",
			"never", "Never")}
	switch {
	case c.ID != "":
		f.Options = slices.Insert(f.Options, 0, view.Option{Label: r.T("As before: %s", credentialExpiry(r, c).Text)})
	case c.Open:
		f.Value = "never"
	default:
		f.Value = "30d"
	}
	return f
}

func addCredential(r *ui.Request) error {
	heading(r, r.T("Credentials"), "Add a credential",
		"Name what a system may get. You then receive a secret, and the command to run on that system.")
	fields, err := settingsFields(r, &enroll.Credential{CredentialSettings: enroll.CredentialSettings{Uses: 1}})
	if err != nil {
		return err
	}
	r.Form("", ui.Action{Command: words("authority credential add"), Fields: fields, Submit: "Add", Secret: true,
		Done: result(credentialResult)})
	return nil
}

func addOpenCredential(r *ui.Request) error {
	heading(r, r.T("Credentials"), "Turn on challenges alone",
		"An ACME client then needs no secret. It gets a name by proving that it controls the name.")
	fields, err := settingsFields(r, &enroll.Credential{
		CredentialSettings: enroll.CredentialSettings{Open: true, Uses: enroll.Unlimited},
	})
	if err != nil {
		return err
	}
	r.Form("", ui.Action{
		Command: words("authority credential add --open"),
		Fields: append(fields, ui.Field{Name: "directory", Label: "Name of the ACME directory",
			Value: enroll.DefaultOpenDirectory, Required: true, Advanced: true}),
		Submit: "Turn on",
		Effect: r.T("Anybody who passes a challenge for one of these names gets a certificate for it."),
		Done:   result(credentialResult),
	})
	return nil
}

func changeCredential(r *ui.Request, c *enroll.Credential) error {
	heading(r, credentialName(r, c).Text, "Change the credential",
		"The change also applies to renewals. Certificates that exist stay valid.")
	fields, err := settingsFields(r, c)
	if err != nil {
		return err
	}
	r.Form("", ui.Action{Command: words("authority credential update"), Arguments: []string{c.ID}, Fields: fields,
		Edits: true, Submit: "Save", Done: result(credentialResult)})
	return nil
}

func switchLabel(c *enroll.Credential) string {
	if c.Disabled {
		return "Switch on"
	}
	return "Switch off"
}

func switchCredential(r *ui.Request, c *enroll.Credential) error {
	heading(r, credentialName(r, c).Text, switchLabel(c),
		"While a credential is off, nothing can enrol or renew with it. Its certificates stay valid.")
	credentialFacts(r, c)
	r.Form("", ui.Action{
		Command:   words("authority credential update --disabled=" + strconv.FormatBool(!c.Disabled)),
		Arguments: []string{c.ID},
		Submit:    switchLabel(c),
		Done: result(func(r *ui.Request, c *enroll.Credential) {
			r.Fact(r.Add("", ""), "Status", credentialStatus(r, c))
		}),
		Then: back(r, itemPath(credentialsPath, c.ID)),
	})
	return nil
}

func rotateCredential(r *ui.Request, c *enroll.Credential) error {
	heading(r, credentialName(r, c).Text, "Replace the secret",
		"Clients that have enrolled keep working. If the secret was misused, revoke the credential instead.")
	r.Form("", ui.Action{
		Command:   words("authority credential rotate"),
		Arguments: []string{c.ID},
		Submit:    "Replace the secret",
		Effect:    r.T("The old secret of %s stops working at once.", c.ID),
		Secret:    true,
		Done:      result(credentialResult),
	})
	return nil
}

func revokeCredential(r *ui.Request, c *enroll.Credential) error {
	heading(r, credentialName(r, c).Text, "Revoke the credential",
		"Its ACME accounts end, and its certificates can no longer be renewed.")
	its := link(r, "Its certificates", ui.Link(certificatesPath, "credential", c.ID))
	credentialFacts(r, c).Links = []view.Cell{its}
	r.Form("", ui.Action{
		Command:   words("authority credential revoke"),
		Arguments: []string{c.ID},
		Fields: []ui.Field{{Name: "certificates", Kind: ui.Switch, Label: "Also revoke its certificates",
			Value: ticked(c.Status == enroll.CredentialRevoked)}},
		Submit: "Revoke",
		Danger: true,
		Done: result(func(r *ui.Request, revoked operator.RevokedCredential) {
			r.Fact(r.Add("", ""), "Certificates being revoked", view.Number(revoked.Scheduled))
		}),
		Then: back(r, itemPath(credentialsPath, c.ID)),
	})
	return nil
}
