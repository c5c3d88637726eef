package home

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/quota"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/programs/ui"
)

// serviceState is what the service reports about itself.
type serviceState struct {
	daemon.Status
	unrenewed operator.Unrenewed
	// unrenewedErr is separate, because a service whose database fails still reports why.
	unrenewedErr error
	err          error
}

func readService(ctx context.Context, a *ui.Access) (s serviceState) {
	if a.Service == nil {
		return s
	}
	s.Status, s.err = admin.Post[daemon.Status](ctx, a.Service, operator.StatusPath, nil)
	if s.err != nil {
		return s
	}
	s.unrenewed, s.unrenewedErr = admin.Post[operator.Unrenewed](ctx, a.Service, operator.UnrenewedPath, nil)
	return s
}

// ledgerState is what the nodes report about the ledger, and about the admin's keys and their organisations.
type ledgerState struct {
	size         uint64
	cosigned     time.Time
	reachability wire.Reachability // zero if all nodes are replicas
	holders      []string          // the organisations that can hold devices
	expiries     []daemon.Expiry
	expiriesErr  error // is separate, because other organisations can make the lists of keys long
	quotas       []daemon.QuotaUse
	err          error
}

func readLedger(ctx context.Context, a *ui.Access, now time.Time) (s ledgerState) {
	ctx = client.WithAnnounced(ctx) // The result is only displayed.
	if a.Ledger == nil {
		return s
	}
	_, checkpoint, err := a.Ledger.Checkpoint(ctx)
	if err != nil {
		return ledgerState{err: err}
	}
	s.size = checkpoint.Size
	s.cosigned = time.Unix(int64(checkpoint.Time), 0)
	if s.reachability, err = a.Ledger.Reachability(ctx); !errors.Is(err, ledger.ErrNotFound) {
		s.err = err
	}
	get := record.GetterOf(ctx, a.Ledger)
	names := map[ledger.OrgID]string{}
	for _, k := range a.Keys {
		if org := k.Organisation; names[org.ID] == "" {
			names[org.ID] = org.Name
			if org.Roles&(ledger.RoleVendor|ledger.RoleOperator) != 0 {
				s.holders = append(s.holders, org.Name)
			}
			s.addQuotas(quota.OfOrganisation(get, org.ID, &org.Org, org.Name, now))
		}
		if k.Line != nil && k.Line.InForce(ledger.MillisOf(now)) {
			s.addQuotas(quota.OfKey(get, k.ID, &k.RegisteredKey, k.Label(), now))
		}
	}
	if len(names) > 0 {
		s.expiriesErr = s.addExpiries(ctx, a.Ledger.Registry(), names, now)
	}
	return s
}

// addExpiries adds the keys and the last CA of some organisations. Most of those keys are on other machines.
// If it cannot read one of the two lists, it still adds the other, so that the page warns of all that it can.
func (s *ledgerState) addExpiries(
	ctx context.Context, registry client.Registry, names map[ledger.OrgID]string, now time.Time,
) error {
	keys, keysErr := registry.LineKeys(ctx)
	for _, k := range keys {
		if names[k.Owner] != "" && k.Line.Expires != 0 && k.Line.InForce(ledger.MillisOf(now)) {
			name := fmt.Sprintf("%s · %x", names[k.Owner], k.ID[:6])
			s.expiries = append(s.expiries,
				daemon.Expiry{Kind: "registered_key", Name: name, At: k.Line.Expires.Time()})
		}
	}
	cas, casErr := registry.Authorities(ctx)
	last := map[string]int64{} // A CA that has a successor needs no attention.
	for _, ca := range cas {
		if name := names[ca.Owner]; name != "" && !ca.Retired() && ca.NotAfter > now.Unix() {
			last[name] = max(last[name], ca.NotAfter)
		}
	}
	for name, end := range last {
		s.expiries = append(s.expiries, daemon.Expiry{Kind: "registered_ca", Name: name, At: time.Unix(end, 0)})
	}
	return errors.Join(keysErr, casErr)
}

func (s *ledgerState) addQuotas(quotas []daemon.Quota, err error) {
	s.err = errors.Join(s.err, err)
	for _, q := range quotas {
		if q.Limit > 0 {
			s.quotas = append(s.quotas, q.Use())
		}
	}
}
