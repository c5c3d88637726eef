package operator

import (
	"context"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/enroll/foreign"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/operator/component"
)

// The inputs and outputs of the admin routes for foreign CAs and delivery notes.
type (
	// A ForeignName names a foreign CA, or one of its delivery notes.
	ForeignName struct {
		CA     string `json:"ca"`
		Note   string `json:"note,omitempty"`
		Revoke bool   `json:"revoke,omitempty"` // allows a removal to drop enrolled devices
	}
	// A ForeignUpdate replaces the registration of a foreign CA.
	ForeignUpdate struct {
		foreign.CA
		Revoke bool `json:"revoke,omitempty"` // allows the change to drop enrolled devices
	}
	// A NoteImport identifies the import of a delivery note.
	NoteImport struct {
		Import int64 `json:"import"`
	}
)

func mountForeign(env *component.Env, r *foreign.Registry) {
	target := func(ctx context.Context, name string, details ...string) string {
		exists := func(ctx context.Context, name string) (any, error) { return nil, r.Check(ctx, name) }
		return admin.Named(ctx, "foreign-ca", name, exists, details...)
	}
	// describe records in the audit trail what a changed CA admits, and returns its status.
	describe := func(ctx context.Context, ca foreign.CA) (foreign.Status, error) {
		details := fmt.Sprintf("admit_all=%t crls=%q", ca.AdmitAll, fmt.Sprint(ca.CRLs))
		for _, der := range ca.Certificates {
			details += fmt.Sprintf(" certificate=%x", ledger.Sum(der))
		}
		return r.Status(ctx, target(ctx, ca.Name, details))
	}
	addCARoute(env, "foreign-cas/add", "foreign-ca.add", "Register the CA of a vendor outside the consortium.", false,
		func(ctx context.Context, in foreign.CA) (foreign.Status, error) {
			if err := r.Add(ctx, in); err != nil {
				return foreign.Status{}, err
			}
			return describe(ctx, in)
		})
	addCARoute(env, "foreign-cas/update", "foreign-ca.update",
		"Replace the registration of a foreign CA, and fetch its CRLs.", true,
		admin.Guard(func(ctx context.Context, in ForeignUpdate) (any, error) {
			old, err := r.Status(ctx, in.Name)
			return old.CA, err
		}, func(ctx context.Context, in ForeignUpdate) (foreign.Status, error) {
			if err := r.Update(ctx, in.CA, in.Revoke); err != nil {
				return foreign.Status{}, err
			}
			return describe(ctx, in.CA)
		}))
	addCARoute(env, "foreign-cas/show", "foreign-ca.show", "Return a foreign CA and the state of its CRLs.", false,
		func(ctx context.Context, in ForeignName) (foreign.Status, error) {
			return r.Status(ctx, target(ctx, in.CA))
		})
	addCARoute(env, "foreign-cas/list", "foreign-ca.list", "List the foreign CAs.", false,
		func(ctx context.Context, in admin.PageRequest) (admin.Page[foreign.Status], error) {
			found, err := r.List(ctx, in.After)
			if err != nil {
				return admin.Page[foreign.Status]{}, err
			}
			return admin.NewPage(in, found, func(s foreign.Status) string { return s.Name }), nil
		})
	addCARoute(env, "foreign-cas/remove", "foreign-ca.remove", "Remove a foreign CA with its delivery notes.", true,
		func(ctx context.Context, in ForeignName) (ForeignName, error) {
			return in, r.Remove(ctx, target(ctx, in.CA), in.Revoke)
		})
	addCARoute(env, "delivery-notes/import", "delivery-note.import", "Send the next entries of a delivery note.", false,
		func(ctx context.Context, in foreign.Part) (out NoteImport, err error) {
			target(ctx, in.CA, fmt.Sprintf("note=%.64q entries=%d last=%t", in.Name, len(in.Entries), in.Last))
			out.Import, err = r.Import(ctx, in)
			return out, err
		})
	addCARoute(env, "delivery-notes/list", "delivery-note.list", "List the delivery notes.", false,
		func(ctx context.Context, in admin.PageRequest) (admin.Page[foreign.Note], error) {
			found, err := r.Notes(ctx, in.After, in.Size())
			if err != nil {
				return admin.Page[foreign.Note]{}, err
			}
			return admin.NewPage(in, found, foreign.Note.Cursor), nil
		})
	addCARoute(env, "delivery-notes/remove", "delivery-note.remove", "Remove a delivery note.", true,
		func(ctx context.Context, in ForeignName) (ForeignName, error) {
			if err := r.RemoveNote(ctx, target(ctx, in.CA), in.Note, in.Revoke); err != nil {
				return in, err
			}
			target(ctx, in.CA, fmt.Sprintf("note=%q", in.Note))
			return in, nil
		})
	env.Expires(func(ctx context.Context) []daemon.Expiry { return foreignExpiries(ctx, r, env.Now()) })
}

func foreignExpiries(ctx context.Context, r *foreign.Registry, now time.Time) (list []daemon.Expiry) {
	cas, _ := r.List(ctx, "") // The check "database" reports a failure.
	for _, ca := range cas {
		if now.Sub(ca.Expires) < 30*24*time.Hour { // An expired CA stays registered while its devices renew.
			list = append(list, daemon.Expiry{Kind: "registered_foreign_ca", Name: ca.Name, At: ca.Expires})
		}
		for _, crl := range ca.Followed {
			if !crl.NextUpdate.IsZero() {
				list = append(list, daemon.Expiry{
					Kind:      "foreign_crl",
					Name:      ca.Name,
					At:        crl.NextUpdate,
					Automatic: true,
				})
			}
		}
	}
	return list
}
