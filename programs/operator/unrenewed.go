package operator

import (
	"context"
	"time"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/programs/operator/component"
)

// UnrenewedPath is the admin route that returns [Unrenewed].
const UnrenewedPath = "/admin/certificates/unrenewed"

// MaxUnrenewed is the number at which [Unrenewed] stops counting.
const MaxUnrenewed = 100

// Urgent is how long before its expiry something needs attention.
const Urgent = 14 * 24 * time.Hour

// Unrenewed sums up the certificates that expire within [Soon], and that nobody has renewed. It leaves out those that a
// program has yet to renew, or one that lives for a day would always need attention. It names no certificate, so every
// admin may read it.
type Unrenewed struct {
	Count  int       `json:"count"`
	First  time.Time `json:"first,omitzero"` // the earliest expiry
	Urgent bool      `json:"urgent"`         // whether one of those counted needs attention
}

func mountUnrenewed(env *component.Env, issuer *enroll.Service) {
	admin.Add(env.Admin, admin.Route{
		Pattern: "POST " + UnrenewedPath,
		Role:    admin.AnyRole,
		Action:  "certificate.status",
		Summary: "Count the certificates that expire soon, and that nobody has renewed.",
		Polled:  true,
	}, retryable(func(ctx context.Context, _ struct{}) (Unrenewed, error) {
		now := env.Now()
		filter := enroll.CertificateFilter{Unrenewed: true, DueBy: now, ExpiresBefore: now.Add(Soon)}
		found, err := issuer.Search(ctx, filter, "", MaxUnrenewed)
		if err != nil {
			return Unrenewed{}, err
		}
		if len(found) == 0 {
			return Unrenewed{}, nil
		}
		first := found[0].NotAfter
		return Unrenewed{Count: len(found), First: first, Urgent: first.Sub(now) <= Urgent}, nil
	}))
}
