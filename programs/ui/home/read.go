package home

import (
	"context"
	"errors"
	"time"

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
	err error
}

func readService(ctx context.Context, a *ui.Access) (s serviceState) {
	if a.Service == nil {
		return s
	}
	s.Status, s.err = admin.Post[daemon.Status](ctx, a.Service, operator.StatusPath, nil)
	return s
}

// ledgerState is what the nodes report about the ledger, and about the admin's keys and their organisations.
type ledgerState struct {
	size         uint64
	cosigned     time.Time
	reachability wire.Reachability // zero if all nodes are replicas
	expiries     []daemon.Expiry
	quotas       []daemon.QuotaUse
	err          error
}

func readLedger(ctx context.Context, a *ui.Access, now time.Time) (s ledgerState) {
	if a.Ledger == nil {
		return s
	}
	_, checkpoint, err := a.Ledger.Checkpoint(ctx)
	if err != nil {
		return ledgerState{err: err}
	}
	s.size, s.cosigned = checkpoint.Size, time.Unix(int64(checkpoint.Time), 0)
	if s.reachability, err = a.Ledger.Reachability(ctx); !errors.Is(err, ledger.ErrNotFound) {
		s.err = err
	}
	get, read := record.GetterOf(ctx, a.Ledger), map[ledger.OrgID]bool{}
	for _, k := range a.Keys {
		if org := k.Organisation; !read[org.ID] {
			read[org.ID] = true
			s.addQuotas(quota.OfOrganisation(get, org.ID, &org.Org, org.Name, now))
		}
		if k.Line != nil && k.Line.InForce(ledger.MillisOf(now)) {
			name := k.Label()
			s.addQuotas(quota.OfKey(get, k.ID, &k.RegisteredKey, name, now))
			if k.Line.Expires != 0 {
				s.expiries = append(s.expiries, daemon.Expiry{Kind: "line_key", Name: name, At: k.Line.Expires.Time()})
			}
		}
	}
	return s
}

func (s *ledgerState) addQuotas(quotas []daemon.Quota, err error) {
	s.err = errors.Join(s.err, err)
	for _, q := range quotas {
		if q.Limit > 0 {
			s.quotas = append(s.quotas, q.Use())
		}
	}
}
