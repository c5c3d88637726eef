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

// Unrenewed sums up the certificates that expire within [Soon], and that nobody has renewed. It names none of them, so
// every admin may read it.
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
		found, err := issuer.Search(ctx, enroll.CertificateFilter{Unrenewed: true, ExpiresBefore: env.Now().Add(Soon)},
			"", MaxUnrenewed)
		return sumUp(found, env.Now()), err
	}))
}

// sumUp sums up certificates that are in the order of their expiry. A program renews a certificate before the last
// quarter of its life. Until then it needs no attention, or one that lives for a day would always need it.
func sumUp(certificates []enroll.Record, now time.Time) (u Unrenewed) {
	for _, c := range certificates {
		if u.Count++; u.Count == 1 {
			u.First = c.NotAfter
		}
		left := c.NotAfter.Sub(now)
		u.Urgent = u.Urgent || left <= Urgent && (!c.Automatic || left <= c.NotAfter.Sub(c.NotBefore)/4)
	}
	return u
}
