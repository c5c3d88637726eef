// Package matching is the part of an operator's service that exchanges fraud warnings, and both ends of its admin API.
package matching

import (
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/match"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/programs/operator/persons"
)

// Path starts the routes of the admin API. All take POST, so that no phone number appears in a URL.
const Path = "/admin/match/"

// A Change is the body of the routes add, remove and list.
type Change struct {
	Entries []match.Block `json:"entries,omitempty"` // for add
	Phones  []string      `json:"phones,omitempty"`  // for remove
	After   string        `json:"after,omitempty"`   // for list: the last number of the previous page
}

// Changed is the answer of the routes add and remove.
type Changed struct {
	Count int64 `json:"count"`
}

// Mount returns the component. It must be mounted after subscribers, and does nothing if that is disabled.
func Mount(subscribers *persons.Component) component.Mount {
	return func(_ context.Context, env *component.Env) error {
		var settings struct {
			MaxEntries uint32 `json:"max_entries"`
		}
		if err := env.Decode(&settings); err != nil {
			return err
		}
		if subscribers.Service == nil {
			return nil
		}
		root := func() *x509.Certificate {
			chain := env.Issuer.Chain()
			return chain[len(chain)-1]
		}
		s := match.New(match.Config{
			DB:      env.DB,
			Secrets: env.Secrets,
			Ledger:  subscribers.Ledger,
			Persons: subscribers.Service,
			Operators: func(ctx context.Context) ([]string, error) {
				return registry.ActiveOperators(ctx, env.Ledger)
			},
			URL:        env.URL,
			Root:       root,
			Outbound:   env.Outbound,
			OnFailure:  env.OperatorFailed,
			MaxEntries: int64(settings.MaxEntries),
			Logger:     env.Logger,
			Now:        env.Now,
		})
		env.Go(s.Run)
		env.Quotas(s.Quotas)
		env.HTTPS.Handle(match.Path, s.Handler())
		env.ReplaceKeys["match"] = s.ReplaceKeys
		mountAdmin(env, s)
		return nil
	}
}

func mountAdmin(env *component.Env, s *match.Service) {
	for route, change := range map[string]func(context.Context) error{
		"join":    s.Join,
		"leave":   s.Leave,
		"publish": s.Publish,
		"rotate":  s.Rotate,
		"status":  func(context.Context) error { return nil },
	} {
		handle(env, route, func(ctx context.Context, _ struct{}) (match.Status, error) {
			if err := change(ctx); err != nil {
				return match.Status{}, err
			}
			return s.Status(ctx)
		})
	}
	handle(env, "check", s.Check)
	handle(env, "quota", func(ctx context.Context, q match.Quota) (match.Quota, error) {
		admin.Named(ctx, "operator", cmp.Or(q.Operator, "*"), env.Ledger.Registry().Organisation,
			fmt.Sprint("elements=", q.Elements))
		return q, s.SetQuota(ctx, q)
	})
	handle(env, "list", func(ctx context.Context, c Change) ([]match.Block, error) { return s.Blocklist(ctx, c.After) })
	handle(env, "add", func(ctx context.Context, c Change) (Changed, error) {
		admin.Target(ctx, "", fmt.Sprint("count=", len(c.Entries)))
		return Changed{int64(len(c.Entries))}, s.Block(ctx, c.Entries)
	})
	handle(env, "remove", func(ctx context.Context, c Change) (Changed, error) {
		admin.Target(ctx, "", fmt.Sprint("count=", len(c.Phones)))
		n, err := s.Unblock(ctx, c.Phones)
		return Changed{n}, err
	})
}

func handle[In, Out any](env *component.Env, route string, do func(context.Context, In) (Out, error)) {
	summary := map[string]string{
		"join":    "Start to exchange fraud warnings.",
		"leave":   "Stop exchanging fraud warnings.",
		"publish": "Rebuild the tag list.",
		"rotate":  "Replace the key of the tag list.",
		"status":  "Show the tag list and today's query counts.",
		"check":   "Check numbers with other operators.",
		"quota":   "Set how much another operator may ask.",
		"list":    "List the blocklist.",
		"add":     "Add numbers to the blocklist.",
		"remove":  "Remove numbers from the blocklist.",
	}[route]
	admin.Add(env.Admin, persons.Route(Path+route, "match."+route, summary, route == "leave"), do)
}

// Call calls a route of the admin API, such as "check".
func Call[Out any](ctx context.Context, api *admin.Client, route string, in any) (out Out, err error) {
	return admin.Post[Out](ctx, api, Path+route, in)
}

// Build calls the route join, publish or rotate, and waits until the service has built its tag list.
func Build(ctx context.Context, api *admin.Client, route string) (match.Status, error) {
	status, err := Call[match.Status](ctx, api, route, nil)
	if err != nil {
		return status, err
	}
	for pause := 20 * time.Millisecond; status.Pending; pause = min(2*pause, time.Second) {
		if status.Failure != "" {
			return status, fmt.Errorf("the service cannot publish its tag list, and keeps trying: %s", status.Failure)
		}
		if !daemon.Sleep(ctx, pause) {
			return status, ctx.Err()
		}
		status, err = Call[match.Status](ctx, api, "status", nil)
		if err != nil {
			return status, err
		}
	}
	return status, nil
}

// CheckAll sends queries in batches and merges the reports. A source counts as answered only if it answered every
// batch.
func CheckAll(
	ctx context.Context, api *admin.Client, queries []match.Query, sources []string,
) (all match.Report, err error) {
	failed := func(source string) bool {
		return slices.ContainsFunc(all.Failures, func(f match.Failure) bool { return f.Source == source })
	}
	for batch := range slices.Chunk(queries, match.MaxQueries) {
		report, err := Call[match.Report](ctx, api, "check", match.Request{Queries: batch, Sources: sources})
		if err != nil {
			return all, err
		}
		all.Results = append(all.Results, report.Results...)
		all.Failures = append(all.Failures, slices.DeleteFunc(report.Failures, func(f match.Failure) bool {
			return failed(f.Source)
		})...)
		all.Answered = slices.DeleteFunc(report.Answered, failed)
	}
	return all, nil
}

// ChangeBlocklist sends numbers to the route add or remove in batches, and then publishes the list if the operator has
// joined.
func ChangeBlocklist(ctx context.Context, api *admin.Client, route string, numbers []match.Query,
	put func(*Change, string)) (total Changed, err error) {
	for batch := range slices.Chunk(numbers, match.MaxChanges) {
		var change Change
		for _, n := range batch {
			put(&change, n.Phone)
		}
		changed, err := Call[Changed](ctx, api, route, change)
		if err != nil {
			return total, err
		}
		total.Count += changed.Count
	}
	status, err := Call[match.Status](ctx, api, "status", nil)
	if err != nil {
		return total, err
	}
	if !status.Joined {
		return total, nil
	}
	_, err = Build(ctx, api, "publish")
	return total, err
}
