package cloud

import (
	"context"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/client/sealedvalue"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
)

// An Invoice is the running bill of an order for a period. Money is in cents.
type Invoice struct {
	UnitDays     int64    `json:"unit_days"`
	PeakBytes    int64    `json:"peak_bytes"`
	OffPeakBytes int64    `json:"off_peak_bytes"`
	Disputed     []string `json:"disputed"`   // days whose traffic is left out
	Unreported   []string `json:"unreported"` // likewise
	Traffic      int64    `json:"traffic"`
	Fees         int64    `json:"fees"`
	Total        int64    `json:"total"`
	Portal       int64    `json:"portal"`
	Seller       int64    `json:"seller"`
}

// Bill prices an order's usage from start until end, which are midnights in UTC. keys must open the order's prices.
func Bill(
	ctx context.Context, l scenarios.Ledger, keys *sealedvalue.Client, order string, start, end time.Time,
) (v Invoice, _ error) {
	var r record
	if err := l.Get(ctx, Contract, "order/"+order, &r); err != nil {
		return v, fmt.Errorf("reading the order %q: %w", order, err)
	}
	p, err := openPrices(ctx, keys, sealedvalue.Ref{Sender: r.Seller, Commitment: r.Prices})
	if err != nil {
		return v, err
	}
	if err := l.Query(ctx, Contract, "usage", scenarios.Args{"order": order, "start": start.Unix(), "end": end.Unix()},
		&v); err != nil {
		return v, err
	}
	return p.apply(v)
}

// apply fills in the amounts of an invoice. Its two lines, the fees and the traffic, are each rounded once.
func (p prices) apply(v Invoice) (_ Invoice, err error) {
	if v.Fees, err = p.Fee.Mul(scenarios.Ratio(v.UnitDays, 1)).Round(); err != nil {
		return v, reason.New(reason.BadArguments, "the fees in cents: %v", err)
	}
	peak := scenarios.Ratio(v.PeakBytes, 1_000_000)
	offPeak := scenarios.Ratio(v.OffPeakBytes, 1_000_000)
	if v.Traffic, err = p.Peak.Mul(peak).Add(p.OffPeak.Mul(offPeak)).Round(); err != nil {
		return v, reason.New(reason.BadArguments, "the price of the traffic in cents: %v", err)
	}
	v.Total = v.Fees + v.Traffic
	if v.Portal, err = scenarios.Ratio(v.Total, 10_000).Mul(p.Commission).Floor(); err != nil {
		return v, reason.New(reason.BadArguments, "the commission in cents: %v", err)
	}
	v.Seller = v.Total - v.Portal
	return v, nil
}
