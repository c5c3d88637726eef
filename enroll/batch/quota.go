package batch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// A Quota is one limit on publications, as a node reports it.
type Quota struct {
	Holder      string // such as "organisation acme-cells"
	OfLineKey   bool   // false: of the organisation
	Daily       bool   // it counts one UTC day; false: all time
	Limit, Used uint64
}

func (q Quota) left() uint64 { return q.Limit - min(q.Used, q.Limit) }

func (q Quota) String() string {
	if q.Daily {
		return fmt.Sprintf("the daily quota of %s", q.Holder)
	}
	return fmt.Sprintf("the total quota of %s", q.Holder)
}

// A Shortfall is a quota that is too small for the certificates that are still to be published.
type Shortfall struct {
	Quota
	Needed uint64
}

// Missing returns the number of certificates for which the quota has no room.
func (s Shortfall) Missing() uint64 { return s.Needed - s.left() }

func (s Shortfall) String() string {
	return fmt.Sprintf("%s is short by %d: the batch needs %d, and %d of %d are left",
		s.Quota, s.Missing(), s.Needed, s.left(), s.Limit)
}

// demand counts certificates against quotas. A line key's quota does not count what a CA issued.
type demand struct{ all, selfIssued uint64 }

func (d *demand) add(byCA bool) {
	d.all++
	if !byCA {
		d.selfIssued++
	}
}

func overQuota(c reason.Code) bool { return c == reason.QuotaDay || c == reason.QuotaTotal }

// quotas are in the order in which the ledger checks them.
type quotas []Quota

func readQuotas(ctx context.Context, c *client.Client, line ledger.Hash, now time.Time) (quotas, error) {
	ctx = client.WithAnnounced(ctx) // The ledger enforces the quotas.
	v, err := c.Registry().EndorsingKey(ctx, line)
	if errors.Is(err, ledger.ErrNotFound) {
		return nil, reason.New(reason.BatchSignerUnknown, "key %x", line)
	} else if err != nil {
		return nil, fmt.Errorf("reading the quotas: %w", err)
	}
	ofLine, err := readUsage(ctx, c, fmt.Sprintf("line key %x", line), line[:], v.Line.QuotaDay, v.Line.QuotaTotal, now)
	if err != nil {
		return nil, err
	}
	ofOwner, err := readOwnerQuotas(ctx, c, v.Line.Owner, now)
	if err != nil {
		return nil, err
	}
	return append(ofLine, ofOwner...), nil
}

func readOwnerQuotas(ctx context.Context, c *client.Client, owner ledger.OrgID, now time.Time) (quotas, error) {
	ctx = client.WithAnnounced(ctx) // The ledger enforces the quotas.
	var org record.Org
	if _, err := record.GetterOf(ctx, c).Into(record.KindOrg, owner[:], &org); err != nil {
		return nil, fmt.Errorf("reading the quotas: %w", err)
	}
	return readUsage(ctx, c, "organisation "+org.Name, owner[:], org.QuotaDay, org.QuotaTotal, now)
}

// readUsage returns the daily and the total quota of the line key or the organisation with the given id.
func readUsage(
	ctx context.Context, c *client.Client, holder string, id []byte, day, total uint64, now time.Time,
) (quotas, error) {
	var u record.Usage
	if _, err := record.GetterOf(ctx, c).Into(record.KindUsage, id, &u); err != nil {
		return nil, fmt.Errorf("reading the quotas: %w", err)
	}
	if u.Day != ledger.MillisOf(now).Day() {
		u.Published = 0
	}
	ofLine := len(id) == len(ledger.Hash{})
	out := quotas{{holder, ofLine, true, day, u.Published}, {holder, ofLine, false, total, u.Total}}
	return slices.DeleteFunc(out, func(q Quota) bool { return q.Limit == ledger.OwnerQuota }), nil
}

// take counts one certificate as the ledger would, or returns the refusal of the first quota that is used up.
func (qs quotas) take(byCA bool) (reason.Code, string) {
	for _, q := range qs {
		if q.left() > 0 || byCA && q.OfLineKey {
			continue
		}
		code := reason.QuotaTotal
		if q.Daily {
			code = reason.QuotaDay
		}
		return code, fmt.Sprintf("%s is %d", q, q.Limit)
	}
	for i := range qs {
		if !byCA || !qs[i].OfLineKey {
			qs[i].Used++
		}
	}
	return reason.Accepted, ""
}

func (qs quotas) shortfalls(d demand) (out []Shortfall) {
	for _, q := range qs {
		needed := d.all
		if q.OfLineKey {
			needed = d.selfIssued
		}
		if needed > q.left() {
			out = append(out, Shortfall{q, needed})
		}
	}
	return out
}
