package registry

import (
	"context"
	"maps"
	"slices"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
)

// ActiveOperators returns the sorted short names of the operators that are neither suspended nor ended. Their
// registrations are verified. Their states and the completeness of the list are reported by a node.
func ActiveOperators(ctx context.Context, c *client.Client) ([]string, error) {
	names, err := LegalNames(ctx, c)
	return slices.Sorted(maps.Keys(names)), err
}

// LegalNames maps the short name of each of the ActiveOperators to the name under which the members registered it.
func LegalNames(ctx context.Context, c *client.Client) (map[string]string, error) {
	organisations, err := c.Registry().Organisations(ctx)
	if err != nil {
		return nil, err
	}
	names := map[string]string{}
	for _, o := range organisations {
		if o.Roles&ledger.RoleOperator != 0 && o.State == ledger.OrgActive {
			names[o.Name] = o.LegalName
		}
	}
	return names, nil
}
