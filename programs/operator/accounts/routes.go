package accounts

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/reason"
)

// Path starts the routes add, list, show, update, rotate and remove.
const Path = "/admin/admins/"

// Lifetimes of a token, in days.
const (
	DefaultDays = 365
	MaxDays     = 730
)

const maxAdmins = 500

var namePattern = regexp.MustCompile(`^[a-z0-9][a-z0-9._@-]{0,63}$`)

// A Ref names an admin. For the route rotate, an empty name means the caller.
type Ref struct {
	Name string `json:"name,omitempty"`
}

// A Change is the input of the routes add and update. An update leaves alone what it omits.
type Change struct {
	Name  string       `json:"name"`
	Roles []admin.Role `json:"roles,omitempty"`
	Days  int          `json:"days,omitempty"` // from now until the token expires
}

// A Credential is an admin with a new token, which the service cannot show again.
type Credential struct {
	admin.Admin
	Token string `json:"token"`
}

// Mount adds the routes to an API.
func (s *Store) Mount(api *admin.API) {
	route := func(verb string, role admin.Role, revokes bool, summary string) admin.Route {
		return admin.Route{
			Pattern: "POST " + Path + verb,
			Role:    role,
			Action:  "admin." + verb,
			Summary: summary,
			Revokes: revokes,
		}
	}
	admin.Add(api, route("add", admin.RoleAdmins, false, "Add an admin and return their token."), s.add)
	admin.Add(api, route("list", admin.RoleAdmins, false, "List the admins."), s.list)
	admin.Add(api, route("update", admin.RoleAdmins, true, "Change an admin's roles or the expiry of their token."),
		admin.Guard(s.roles, s.update))
	admin.Add(api, route("remove", admin.RoleAdmins, true, "Remove an admin."), s.remove)
	admin.Add(api,
		route("rotate", admin.AnyRole, true, "Replace a token. That of another admin needs the role admins."), s.rotate)
	show := route("show", admin.AnyRole, false, "Show the caller's name, roles and expiry.")
	show.Polled = true
	admin.Add(api, show, func(ctx context.Context, _ struct{}) (admin.Admin, error) { return admin.Caller(ctx), nil })
}

// apply returns an admin after a change.
func (c Change) apply(a admin.Admin, now time.Time) (admin.Admin, error) {
	a.Name = c.Name
	if len(c.Roles) > 0 {
		a.Roles = slices.Compact(slices.Sorted(slices.Values(c.Roles)))
	}
	if c.Days != 0 {
		a.Expires = now.UTC().Truncate(time.Second).AddDate(0, 0, c.Days)
	}
	switch {
	case !namePattern.MatchString(a.Name):
		return a, reason.InField("name", reason.New(reason.BadRequest,
			"the name %.70q must be 1 to 64 lower-case letters, digits or the characters ._@-", a.Name))
	case c.Days < 0 || c.Days > MaxDays:
		return a, reason.InField("days",
			reason.New(reason.BadRequest, "a token is valid for 1 to %d days, not %d", MaxDays, c.Days))
	case len(a.Roles) == 0 ||
		slices.ContainsFunc(a.Roles, func(r admin.Role) bool { return !slices.Contains(admin.Roles(), r) }):
		return a, reason.InField("role",
			reason.New(reason.BadRequest, "an admin needs one or more of the roles %s", admin.Roles()))
	}
	return a, nil
}

// MayManage fails unless the caller has the role admins and every role of another admin. Otherwise the role admins
// would lead to all other roles.
func MayManage(caller, other admin.Admin) error {
	for _, role := range append([]admin.Role{admin.RoleAdmins}, other.Roles...) {
		if !caller.Has(role) {
			return reason.New(reason.AdminRoleMissing, "%s needs the role %s to manage %s",
				caller.Name, role, other.Name)
		}
	}
	return nil
}

func (l *list) find(name string) (*account, error) {
	if i := slices.IndexFunc(l.Accounts, func(a account) bool { return a.Name == name }); i >= 0 {
		return &l.Accounts[i], nil
	}
	return nil, reason.New(reason.UnknownAdmin, "%.70q", name)
}

func (l *list) remove(name string) {
	l.Accounts = slices.DeleteFunc(l.Accounts, func(a account) bool { return a.Name == name })
}

// manage changes the list for the caller, whose roles it reads again. Somebody must be left to manage the admins.
func (s *Store) manage(ctx context.Context, edit func(l *list, caller admin.Admin) error) error {
	return s.change(ctx, func(l *list) error {
		caller, err := l.find(admin.Caller(ctx).Name)
		if err != nil {
			return err
		}
		managed := func() bool {
			return slices.ContainsFunc(l.Accounts, func(a account) bool {
				return a.Has(admin.RoleAdmins) && s.cfg.Now().Before(a.Expires)
			})
		}
		before := managed()
		if err := edit(l, caller.Admin); err != nil {
			return err
		}
		if before && !managed() {
			return reason.New(reason.LastAdmin, "")
		}
		return nil
	})
}

func (s *Store) add(ctx context.Context, c Change) (out Credential, err error) {
	c.Days = cmp.Or(c.Days, DefaultDays)
	target(ctx, c.Name, c.details()...)
	added, err := c.apply(admin.Admin{}, s.cfg.Now())
	if err != nil {
		return out, err
	}
	err = s.manage(ctx, func(l *list, caller admin.Admin) error {
		if _, err := l.find(c.Name); err == nil {
			return reason.New(reason.AdminExists, "%s", c.Name)
		}
		if len(l.Accounts) >= maxAdmins {
			return reason.New(reason.BadRequest, "the service has reached its limit of %d admins", maxAdmins)
		}
		if err := MayManage(caller, added); err != nil {
			return err
		}
		a := account{Admin: added}
		out = a.newToken()
		l.Accounts = append(l.Accounts, a)
		return nil
	})
	return out, err
}

// target names an admin in the audit trail. It leaves out a token that the caller has pasted by mistake.
func target(ctx context.Context, name string, details ...string) {
	if namePattern.MatchString(name) && !strings.HasPrefix(name, tokenPrefix) {
		admin.Target(ctx, "admin:"+name, details...)
	}
}

func (c Change) details() (details []string) {
	for _, role := range c.Roles {
		details = append(details, "role="+string(role))
	}
	if c.Days != 0 {
		details = append(details, fmt.Sprint("days=", c.Days))
	}
	return details
}

// roles returns the roles that a change would replace.
func (s *Store) roles(ctx context.Context, c Change) (any, error) {
	l, _, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	a, err := l.find(c.Name)
	if err != nil {
		return nil, err
	}
	return a.Roles, nil
}

func (s *Store) update(ctx context.Context, c Change) (out admin.Admin, err error) {
	target(ctx, c.Name, c.details()...)
	err = s.manage(ctx, func(l *list, caller admin.Admin) error {
		a, err := l.find(c.Name)
		if err != nil {
			return err
		}
		old := a.Admin
		out, err = c.apply(old, s.cfg.Now())
		if err != nil {
			return err
		}
		if err := MayManage(caller, old); err != nil {
			return err
		}
		if err := MayManage(caller, out); err != nil {
			return err
		}
		a.Admin = out
		return nil
	})
	return out, err
}

// rotate keeps the expiry, so that a stolen token cannot keep itself alive.
func (s *Store) rotate(ctx context.Context, r Ref) (out Credential, err error) {
	name := cmp.Or(r.Name, admin.Caller(ctx).Name)
	target(ctx, name)
	err = s.manage(ctx, func(l *list, caller admin.Admin) error {
		if name != caller.Name && !caller.Has(admin.RoleAdmins) { // The caller must not learn which names exist.
			return MayManage(caller, admin.Admin{Name: name})
		}
		a, err := l.find(name)
		if err != nil {
			return err
		}
		if name != caller.Name {
			if err := MayManage(caller, a.Admin); err != nil {
				return err
			}
		}
		out = a.newToken()
		return nil
	})
	return out, err
}

func (s *Store) remove(ctx context.Context, r Ref) (out admin.Admin, err error) {
	target(ctx, r.Name)
	err = s.manage(ctx, func(l *list, caller admin.Admin) error {
		a, err := l.find(r.Name)
		if err != nil {
			return err
		}
		if err := MayManage(caller, a.Admin); err != nil {
			return err
		}
		out = a.Admin
		l.remove(r.Name)
		return nil
	})
	return out, err
}

func (s *Store) list(ctx context.Context, r admin.PageRequest) (admin.Page[admin.Admin], error) {
	l, _, err := s.read(ctx)
	if err != nil {
		return admin.Page[admin.Admin]{}, err
	}
	var admins []admin.Admin
	for _, a := range l.Accounts {
		if a.Name > r.After {
			admins = append(admins, a.Admin)
		}
	}
	return admin.NewPage(r, admins, func(a admin.Admin) string { return a.Name }), nil
}

// Reset gives an admin all roles and a new token, and adds the admin if necessary. It checks no credential, so only
// code that runs with the service's files may call it.
func (s *Store) Reset(ctx context.Context, name string) (out Credential, err error) {
	var a account
	if a.Admin, err = (Change{name, admin.Roles(), DefaultDays}).apply(a.Admin, s.cfg.Now()); err != nil {
		return out, err
	}
	out = a.newToken()
	return out, s.change(ctx, func(l *list) error {
		l.remove(name)
		l.Accounts = append(l.Accounts, a)
		return nil
	})
}
