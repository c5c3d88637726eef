package service

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/programs/operator/persons"
	"github.com/quorate-pki/quorate/programs/ui"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

const (
	subscribersPath   = "/subscribers"
	newSubscriberPath = "/new/subscriber"
)

func subscribers() ui.Area {
	const one = subscribersPath + "/{id}"
	return ui.Area{
		Title:   "Subscribers",
		Group:   "Identity",
		Path:    subscribersPath,
		Allowed: needs(admin.RoleSubscribers),
		Search: matches(persons.Path+"search", "Subscribers", subscriberTable, subscriberRows,
			"erased at %s", login.Suspended, login.Active),
		Pages: pages{
			subscribersPath:     listSubscribers,
			newSubscriberPath:   enrolSubscriber,
			one:                 about(readSubscriber, showSubscriber),
			one + "/change":     about(readSubscriber, changeSubscriber),
			one + "/groups":     about(readSubscriber, changeGroups),
			one + "/link":       about(readSubscriber, createLink),
			one + "/keys/{key}": about(readSubscriber, removeKey),
			one + "/suspend": statusChange("suspend", "Suspend",
				"The person cannot sign in anywhere until you resume them."),
			one + "/resume": statusChange("resume", "Resume",
				"The person can sign in again with the keys that they have."),
			one + "/erase": statusChange("erase", "Erase",
				"The person is suspended at once. You can cancel the erasure for one day."),
			one + "/cancel-erasure": statusChange("cancel-erasure", "Cancel the erasure", "The person's data stays."),
		},
	}
}

func listSubscribers(r *ui.Request) error {
	r.Title = r.T("Subscribers")
	r.Button("Enrol a subscriber", newSubscriberPath, ui.Primary)
	s := subscriberTable(r, "List")
	tabs(r, s, subscribersPath, "", "All", "erasing=on", "Being erased")
	f := filterOf(r, words("group"), "erasing")
	f.explain(r, s, "group")
	found, err := ui.List[person.Summary](r, s, persons.Path+"list", &persons.ListRequest{
		Filter: person.Filter{Group: f.values["group"], Erasing: f.values["erasing"] != ""},
	})
	if err != nil {
		return err
	}
	subscriberRows(r, s, found)
	f.empty(r, s, "Enrol your first subscriber, or import many with quorate person import.")
	r.ShowCommand(s, words("person list", f.flags...))
	return nil
}

func subscriberTable(r *ui.Request, title string) *view.Section {
	return r.Table(title, "", "Number or ID", "Full name", "Status", "Groups", "DID")
}

func subscriberRows(r *ui.Request, s *view.Section, found []person.Summary) {
	for _, p := range found {
		state := status(r, login.Active)
		if p.Suspended {
			state = status(r, login.Suspended)
		}
		if !p.EraseAt.IsZero() {
			state = state.Noting(r.T("erased at %s", view.Timestamp(p.EraseAt).Text))
		}
		id := view.ShortID(view.Clean(p.DID[strings.LastIndex(p.DID, ":")+1:]))
		s.Row(view.Text(cmp.Or(p.Phone, p.ID, id.Text)).To(itemPath(subscribersPath, p.DID)), view.Text(p.Name),
			state, view.Text(strings.Join(p.Groups, ", ")), id)
	}
}

func enrolSubscriber(r *ui.Request) error {
	heading(r, r.T("Subscribers"), "Enrol a subscriber",
		"The person then needs a link, with which they create a passkey.")
	if r.Params.Get("with") == "" {
		// After a failure, the page opens on the number, and the form reports the cause.
		steps, _ := admin.Post[operator.FirstSteps](r.Context(), r.Service, operator.FirstStepsPath, nil)
		r.Params.Set("with", "phone")
		if slices.Contains(steps.Missing, component.FirstRange) {
			r.Params.Set("with", "id")
		}
	}
	command := words("person enrol --no-card")
	handle := numberField("phone", "Phone number")
	if r.Params.Get("with") == "id" {
		command = words("person enrol")
		handle = ui.Field{Name: "id", Label: "ID", Help: "Your own ID for the person, such as a staff or customer number."}
	}
	handle.Required = true
	handle.Reasons = []reason.Code{reason.BadPersonData, reason.PhoneTaken, reason.ErasurePending}
	s := r.Form("Subscriber", ui.Action{
		Command: command,
		Fields:  []ui.Field{handle, {Name: "name", Label: "Full name"}, groupsField("group", "Groups"), claimsField()},
		Submit:  "Enrol",
		Done: result(func(r *ui.Request, enrolled persons.EnrolResult) {
			s := r.Add("", "")
			path := itemPath(subscribersPath, enrolled.DID)
			if enrolled.Existing {
				s.Note = r.T("This person was already enrolled.")
			}
			r.Fact(s, "DID", view.Mono(enrolled.DID))
			s.Links = []view.Cell{styled(link(r, "Create a passkey link", path+"/link"), ui.Primary),
				link(r, "Open the subscriber", path)}
			warnOfDuplicates(r, enrolled)
			if handle.Name == "phone" {
				checkNumber(r, enrolled.DID)
			}
		}),
	})
	tabs(r, s, newSubscriberPath, "with=phone", "With a number", "with=id", "Without a number")
	return nil
}

// warnOfDuplicates adds a section if another subscriber has one of the claims by which apps find accounts.
func warnOfDuplicates(r *ui.Request, result persons.EnrolResult) {
	if len(result.Duplicates) == 0 {
		return
	}
	s := r.Add("Another subscriber has the same email address or user name", "")
	s.Note = r.T("Apps may give both the same account. If they are different people, change one of them.")
	for _, d := range result.Duplicates {
		other := link(r, "Open the other subscriber", itemPath(subscribersPath, d.DID))
		s.Facts = append(s.Facts, view.Fact{Label: view.Clean(d.Claim), Value: other})
	}
}

func groupsField(flag, label string) ui.Field {
	return ui.Field{Name: flag, Kind: ui.Lines, Label: label, Example: "staff",
		Help: "One on each line. A group exists while it has members.", Reasons: []reason.Code{reason.BadGroup}}
}

func claimsField() ui.Field {
	return ui.Field{Name: "claim", Kind: ui.Lines, Label: "Claims", Example: "email=alice@corp.example", Advanced: true,
		Help: "One NAME=VALUE on each line. The value null removes a claim."}
}

func readSubscriber(r *ui.Request, did string) (*persons.View, error) {
	p, err := admin.Post[*persons.View](r.Context(), r.Service, persons.Path+"show", persons.Request{Person: did})
	if err != nil {
		return nil, err
	}
	if p.Record == nil {
		p.Record = new(person.Record)
	}
	return p, nil
}

func subscriberName(p *persons.View) string {
	name, _ := p.Claims["name"].(string)
	return view.Clean(cmp.Or(name, p.Phone, p.ID, p.DID))
}

func subscriberFacts(r *ui.Request, p *persons.View) *view.Section {
	s := r.Add("Subscriber", "")
	number := view.Text(p.Phone)
	if p.Unverified != "" {
		number = number.Noting(r.T("not verified"))
	}
	r.Fact(s, "Phone number", number)
	r.Fact(s, "ID", view.Text(p.ID))
	for _, name := range slices.Sorted(maps.Keys(p.Claims)) {
		value := view.Text(fmt.Sprint(p.Claims[name]))
		if name == "name" {
			r.Fact(s, "Full name", value)
		} else {
			s.Facts = append(s.Facts, view.Fact{Label: view.Clean(name), Value: value})
		}
	}
	r.Fact(s, "DID", view.Mono(p.DID))
	r.Fact(s, "SIM changed", view.Timestamp(p.SIMChangedAt))
	r.Fact(s, "To be erased", view.Timestamp(p.EraseAt))
	return s
}

func showSubscriber(r *ui.Request, p *persons.View) error {
	path := itemPath(subscribersPath, p.DID)
	r.Kind = r.T("Subscriber")
	r.Title = subscriberName(p)
	r.Badge = status(r, p.Status)
	r.Button("Create a passkey link", path+"/link", ui.Primary)
	r.Button("Change", path+"/change", "")
	switch {
	case !p.EraseAt.IsZero():
		r.Button("Cancel the erasure", path+"/cancel-erasure", "")
	case p.Status == login.Suspended:
		r.Button("Resume", path+"/resume", "")
	default:
		r.Button("Suspend", path+"/suspend", "")
	}
	if p.EraseAt.IsZero() {
		r.Button("Erase", path+"/erase", ui.Danger)
	}
	r.ShowCommand(subscriberFacts(r, p), words("person show"), p.DID)
	explainNumber(r, p)

	keys := r.Table("Keys", "wide", "Key", "Added", "Action")
	keys.Empty = r.T("The person has no key yet, and needs a passkey link.")
	for _, k := range p.Keys {
		added := view.Date(k.AddedAt)
		if k.CoolingOff(r.Now) {
			added = added.Noting(r.T("cooling off until %s", view.Timestamp(time.Unix(k.CoolingOffUntil, 0)).Text))
		}
		keys.Row(keyName(r, k), added, link(r, "Remove", itemPath(path+"/keys", k.ID())))
	}
	groups := r.Table("Groups", "narrow", "Group")
	groups.Empty = r.T("The person is in no group.")
	for _, name := range p.Groups {
		groups.Row(view.Text(name).To(ui.Link(subscribersPath, "group", name)))
	}
	groups.Links = []view.Cell{link(r, "Change the groups", path+"/groups")}
	return nil
}

func keyName(r *ui.Request, k person.Key) view.Cell {
	kind := "Passkey"
	if k.Kind == login.Card {
		kind = "SIM card"
	}
	return view.Text(r.T(kind)).Noting(cmp.Or(k.Name, view.ShortID(k.ID()).Text))
}

// subscriberAction returns the parts that all actions on a subscriber share.
func subscriberAction(r *ui.Request, p *persons.View, verb, submit string, fields ...ui.Field) ui.Action {
	return ui.Action{Command: words("person", verb), Arguments: []string{p.DID}, Fields: fields, Submit: submit,
		Then: back(r, itemPath(subscribersPath, p.DID))}
}

// statusChange returns the page of a command that takes only the person.
func statusChange(verb, title, lead string) func(*ui.Request) error {
	return about(readSubscriber, func(r *ui.Request, p *persons.View) error {
		heading(r, subscriberName(p), title, lead)
		subscriberFacts(r, p)
		a := subscriberAction(r, p, verb, title)
		a.Danger = verb == "erase"
		a.Done = result(func(r *ui.Request, p *persons.View) { r.Fact(r.Add("", ""), "Status", status(r, p.Status)) })
		r.Form("", a)
		return nil
	})
}

func changeSubscriber(r *ui.Request, p *persons.View) error {
	heading(r, subscriberName(p), "Change the subscriber", "Fill in only what changes. Apps still know the person.")
	subscriberFacts(r, p)
	a := subscriberAction(r, p, "update", "Save", ui.Field{Name: "name", Label: "Full name"}, claimsField())
	if p.ID == "" {
		a.Fields = append(a.Fields, numberField("new-phone", "New phone number"))
	}
	a.Done = result(func(r *ui.Request, changed persons.EnrolResult) {
		warnOfDuplicates(r, changed)
		if p.ID == "" {
			checkNumber(r, p.DID)
		}
	})
	r.Form("", a)
	return nil
}

func changeGroups(r *ui.Request, p *persons.View) error {
	heading(r, subscriberName(p), "Change the groups", "An app can admit only the members of one group.")
	a := subscriberAction(r, p, "update", "Save", groupsField("group", "Add to these groups"))
	leave := ui.Field{Name: "remove-group", Kind: ui.Choices, Label: "Remove from these groups"}
	for _, name := range p.Groups {
		leave.Options = append(leave.Options, view.Option{Value: name, Label: view.Clean(name)})
	}
	if len(leave.Options) > 0 {
		a.Fields = append(a.Fields, leave)
	}
	r.Form("", a)
	return nil
}

func createLink(r *ui.Request, p *persons.View) error {
	heading(r, subscriberName(p), "Create a passkey link",
		"The link invites a new person, or lets back in one who has lost every key. It replaces any earlier link.")
	subscriberFacts(r, p)
	a := subscriberAction(r, p, "passkey-link", "Create the link")
	a.Effect = r.T(
		"Anybody who opens the link can sign in as this person. First identify them by more than their number.")
	a.Secret = true
	a.Done = result(func(r *ui.Request, created oidc.PasskeyLink) {
		s := r.Add("", "")
		r.Fact(s, "Expires", view.Timestamp(created.Expires))
		r.Copy(s, "Send this link to the person. It works once.", created.URL)
	})
	r.Form("", a)
	return nil
}

func removeKey(r *ui.Request, p *persons.View) error {
	k := p.Key(r.PathValue("key"))
	if k == nil {
		return reason.New(reason.NotFound, "the person has no such key")
	}
	heading(r, subscriberName(p), "Remove the key", "The person can no longer sign in with this key.")
	s := subscriberFacts(r, p)
	r.Fact(s, "Key", keyName(r, *k))
	r.Fact(s, "Added", view.Timestamp(k.AddedAt))
	if len(p.Keys) == 1 {
		s.Note = r.T("This is the person's only key. They will need a passkey link.")
	}
	a := subscriberAction(r, p, "remove-key", "Remove")
	a.Command = append(a.Command, "--id", k.ID())
	a.Danger = true
	a.Done = result(func(r *ui.Request, p *persons.View) {
		r.Fact(r.Add("", ""), "Keys left", view.Number(len(p.Keys)))
	})
	r.Form("", a)
	return nil
}
