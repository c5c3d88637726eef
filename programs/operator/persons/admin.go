package persons

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/numbers"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// Path starts the routes of the admin API. All take POST, so that no phone number appears in a URL.
const Path = "/admin/persons/"

// An EnrolRequest is the body of the route enrol.
type EnrolRequest struct {
	Persons []person.Enrolment `json:"persons"`
}

// An UpdateRequest is the body of the route update, which answers with an EnrolResponse.
type UpdateRequest struct {
	Changes []person.Change `json:"changes"`
}

// A ListRequest is the body of the route list, which returns a page of person.Summary.
type ListRequest struct {
	admin.PageRequest
	person.Filter
}

// An EnrolResponse has a result for each person of the request, in order.
type EnrolResponse struct {
	Results []EnrolResult `json:"results"`
}

// An EnrolResult has either a DID or a refusal.
type EnrolResult struct {
	DID      string      `json:"did,omitempty"`
	Existing bool        `json:"existing,omitempty"`
	Code     reason.Code `json:"code,omitempty"`
	Detail   string      `json:"detail,omitempty"`
	// Duplicates warns about the claims of the request that another subscriber has too.
	Duplicates []person.Duplicate `json:"duplicates,omitempty"`
}

// Refusal returns the result that reports a *reason.Error.
func Refusal(err error) EnrolResult {
	if refusal, ok := errors.AsType[*reason.Error](err); ok {
		return EnrolResult{Code: refusal.Code, Detail: refusal.Detail}
	}
	return EnrolResult{Code: reason.ServiceFailed}
}

// Err returns the refusal as a *reason.Error, or nil.
func (r EnrolResult) Err() error {
	if r.Code == reason.Accepted {
		return nil
	}
	return &reason.Error{Code: r.Code, Detail: r.Detail}
}

// A Request is the body of every other route.
type Request struct {
	Person    string             `json:"person"`              // a DID or a person.Enrolment.Handle
	NewKey    *person.NewKey     `json:"new_key,omitempty"`   // for add-key
	KeyID     string             `json:"key_id,omitempty"`    // for remove-key
	Contract  string             `json:"contract,omitempty"`  // for add-pseudonym and remove-pseudonym
	Provider  string             `json:"provider,omitempty"`  // optional with a contract
	Pseudonym *person.Possession `json:"pseudonym,omitempty"` // for add-pseudonym
}

// A View is the answer to a Request: the person after the change. The route erase leaves the record out.
type View struct {
	DID    string `json:"did"`
	ID     string `json:"id,omitempty"` // of a person without a number
	Status string `json:"status"`
	*person.Record
	Groups     []string           `json:"groups,omitempty"`
	Pseudonyms []person.Pseudonym `json:"pseudonyms,omitempty"`
	EraseAt    time.Time          `json:"erase_at,omitzero"`           // until then, the erasure can be cancelled
	Unverified string             `json:"number_unverified,omitempty"` // why the operator may not assert the number
}

type api struct {
	service *person.Service
	numbers *numbers.Service
}

// Route describes a route that manages subscribers.
func Route(path, action, summary string, revokes bool) admin.Route {
	return admin.Route{
		Pattern: "POST " + path,
		Role:    admin.RoleSubscribers,
		Action:  action,
		Summary: summary,
		Revokes: revokes,
	}
}

func (a api) mount(env *component.Env) {
	admin.Add(env.Admin, Route(Path+"enrol", "person.enrol", "Enrol subscribers.", false), a.enrol)
	admin.Add(env.Admin, Route(Path+"erase", "person.erase", "Suspend a subscriber, and erase them after a day.", true),
		a.erase)
	admin.Add(env.Admin, Route(Path+"update", "person.update",
		"Change claims, groups and numbers, and report events.", true), a.update)
	admin.Add(env.Admin, Route(Path+"list", "person.list", "List the subscribers.", false), a.list)
	admin.Add(env.Admin, Route(Path+"search", "person.search", "Find subscribers by a name or an id.", false),
		admin.Search(a.service.Search))
	for verb, summary := range map[string]string{
		"show":             "Show a subscriber.",
		"suspend":          "Stop a subscriber's logins.",
		"resume":           "End a subscriber's suspension.",
		"cancel-erasure":   "Cancel an erasure or a termination.",
		"add-key":          "Add a login key.",
		"remove-key":       "Remove a login key.",
		"add-pseudonym":    "Add a pseudonym for a contract.",
		"remove-pseudonym": "Remove a pseudonym.",
	} {
		route := Route(Path+verb, "person."+verb, summary, verb == "suspend" || strings.HasPrefix(verb, "remove"))
		admin.Add(env.Admin, route, func(ctx context.Context, r Request) (*View, error) {
			did, err := Resolve(ctx, a.service, r.Person)
			if err != nil {
				return nil, err
			}
			if err := a.change(ctx, verb, did, r); err != nil {
				return nil, err
			}
			return a.view(ctx, did)
		})
	}
}

// Resolve returns the DID of the person that a Request names, and makes it the request's target.
func Resolve(ctx context.Context, service *person.Service, subject string) (did string, err error) {
	did = subject
	if strings.HasPrefix(subject, "did:") {
		_, err = login.PersonID(subject)
	} else {
		did, err = service.Find(ctx, subject)
	}
	if err != nil {
		return "", err
	}
	admin.Named(ctx, "person", did, service.Summary)
	return did, ctx.Err()
}

func (a api) change(ctx context.Context, route, did string, r Request) error {
	switch route {
	case "suspend":
		return a.service.Suspend(ctx, did)
	case "resume":
		return a.service.Resume(ctx, did)
	case "cancel-erasure":
		return a.service.CancelErasure(ctx, did)
	case "add-key":
		if r.NewKey == nil {
			return reason.New(reason.BadRequest, "new_key is missing")
		}
		if _, err := a.service.AddKey(ctx, did, *r.NewKey); err != nil {
			return err
		}
		nameKey(ctx, did, r.NewKey.Card.Key().ID())
	case "remove-key":
		if _, err := a.service.RemoveKey(ctx, did, r.KeyID); err != nil {
			return err
		}
		nameKey(ctx, did, r.KeyID)
	case "add-pseudonym":
		if r.Pseudonym == nil {
			return reason.New(reason.BadRequest, "pseudonym is missing")
		}
		_, err := a.service.AddPseudonym(ctx, did, r.Contract, r.Provider, *r.Pseudonym)
		return err
	case "remove-pseudonym":
		return a.service.RemovePseudonym(ctx, did, r.Contract, r.Provider)
	}
	return nil
}

// nameKey gives the audit trail the start of a key's id. That tells one person's keys apart. The whole id would tie a
// card to the DID even after the person's erasure.
func nameKey(ctx context.Context, did, id string) {
	admin.Target(ctx, "person:"+did, fmt.Sprintf("key=%.4s", id))
}

func (a api) view(ctx context.Context, did string) (*View, error) {
	p, err := a.service.Get(ctx, did)
	if err != nil {
		return nil, err
	}
	pseudonyms, err := a.service.Pseudonyms(ctx, did)
	if err != nil {
		return nil, err
	}
	summary, err := a.service.Summary(ctx, did)
	if err != nil {
		return nil, err
	}
	view := &View{DID: did, Status: p.Status, Record: &p.Record, Pseudonyms: pseudonyms,
		ID: summary.ID, Groups: summary.Groups, EraseAt: summary.EraseAt}
	if p.Phone == "" {
		return view, nil
	}
	_, err = a.numbers.CheckOwn(ctx, did, p.Phone)
	if numbers.Refused(err) {
		view.Unverified = err.Error()
		return view, nil
	}
	if err != nil {
		return nil, err
	}
	return view, nil
}

func (a api) erase(ctx context.Context, r Request) (*View, error) {
	did, err := Resolve(ctx, a.service, r.Person)
	if err != nil {
		return nil, err
	}
	if err := a.service.ScheduleErasure(ctx, did); err != nil {
		return nil, err
	}
	summary, err := a.service.Summary(ctx, did)
	return &View{DID: did, Status: login.Suspended, EraseAt: summary.EraseAt}, err
}

func (a api) list(ctx context.Context, r ListRequest) (admin.Page[person.Summary], error) {
	list, err := a.service.List(ctx, r.Filter, r.After, r.Size())
	if err != nil {
		return admin.Page[person.Summary]{}, err
	}
	return admin.NewPage(r.PageRequest, list, func(p person.Summary) string { return p.DID }), nil
}

func (a api) update(ctx context.Context, r UpdateRequest) (*EnrolResponse, error) {
	admin.Target(ctx, "", fmt.Sprint("count=", len(r.Changes)))
	results, err := a.service.Apply(ctx, r.Changes...)
	for i, result := range results { // The trail also gets the results of a batch that has failed.
		record(ctx, r.Changes[i].Action(), result)
	}
	if err != nil {
		return nil, err
	}
	return respond(results)
}

func (a api) enrol(ctx context.Context, r EnrolRequest) (*EnrolResponse, error) {
	admin.Target(ctx, "", fmt.Sprint("count=", len(r.Persons)))
	results, err := a.service.Enrol(ctx, r.Persons...)
	for _, result := range results { // The trail also gets the results of a batch that has failed.
		record(ctx, "person.enrol", result)
	}
	if err != nil {
		return nil, err
	}
	return respond(results)
}

// record tells the audit trail how one enrolment or change has ended.
func record(ctx context.Context, action string, result person.Enrolled) {
	var target, detail string
	if result.DID != "" {
		target = "person:" + result.DID
	}
	if result.Err == nil && result.Existing {
		detail = "repeated=true"
	} else if len(result.Fields) > 0 {
		detail = person.Changed(result.Fields)
	}
	admin.Item(ctx, action, target, detail, result.Err)
}

func respond(results []person.Enrolled) (*EnrolResponse, error) {
	response := &EnrolResponse{Results: make([]EnrolResult, len(results))}
	for i, r := range results {
		response.Results[i] = EnrolResult{DID: r.DID, Existing: r.Existing, Duplicates: r.Duplicates}
		if r.Err != nil {
			if _, refused := reason.CodeOf(r.Err); !refused {
				return nil, r.Err
			}
			response.Results[i] = Refusal(r.Err)
		}
	}
	return response, nil
}
