package persons

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/numbers"
	"github.com/quorate-pki/quorate/programs/operator/component"
)

// NumbersPath starts the admin routes of ported numbers. The route list returns a page of numbers.Statement.
const NumbersPath = "/admin/numbers/"

// mountNumbers keeps the ledger's copy of the number ranges current, and adds the component's readiness check.
func (c *Component) mountNumbers(env *component.Env) {
	c.Numbers = numbers.New(numbers.Config{DB: env.DB, Secrets: env.Secrets, Ledger: c.Ledger, Now: env.Now})
	var tried atomic.Bool // A failure to record the ranges leaves numbers unverified, but must not stop logins.
	env.Go(func(ctx context.Context) {
		const what = "record the number ranges"
		daemon.Watch(ctx, env.Logger, what, time.Minute, env.Changes, func(ctx context.Context) error {
			defer tried.Store(true)
			// The contract checks each range's holder.
			namespaces, err := env.Ledger.Registry().Namespaces(client.WithAnnounced(ctx))
			if err != nil {
				return err
			}
			organisations, err := env.Ledger.Registry().Organisations(client.WithAnnounced(ctx))
			if err != nil {
				return err
			}
			if err := c.Ledger.Refresh(ctx); err != nil {
				return err
			}
			return c.Numbers.RecordRanges(ctx, namespaces, organisations)
		})
	})
	env.Check("persons", func(context.Context) error {
		if err := c.Ledger.Check(); err != nil {
			return err
		}
		if !tried.Load() {
			return errors.New("the number ranges have not been read yet")
		}
		return nil
	})
	env.Expires(c.Numbers.Expiries)
	env.ReplaceKeys["numbers"] = c.Numbers.ReplaceKey
	admin.Add(env.Admin,
		Route(NumbersPath+"list", "number.list", "List the ported numbers that the operator knows.", false),
		func(ctx context.Context, r admin.PageRequest) (admin.Page[numbers.Statement], error) {
			list, err := c.Numbers.Ported(ctx, r.After, r.Size())
			if err != nil {
				return admin.Page[numbers.Statement]{}, err
			}
			return admin.NewPage(r, list, func(s numbers.Statement) string { return s.Number }), nil
		})
}
