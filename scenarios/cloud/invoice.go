package cloud

import (
	"context"
	"fmt"
	"math/big"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/sealedvalue"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
)

// prices are what a seller seals to a portal for one product. Money is in cents.
type prices struct {
	Fee        uint32 `json:"fee"`        // for each unit and day
	Peak       uint32 `json:"peak"`       // for each million bytes
	OffPeak    uint32 `json:"off_peak"`   // for each million bytes
	Commission uint32 `json:"commission"` // the portal's part, in basis points
}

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
	sealed, err := keys.Open(ctx, sealedvalue.Ref{Sender: r.Seller, Commitment: r.Prices})
	if err != nil {
		return v, err
	}
	var p prices
	if err := input.StrictJSON(sealed.Content, &p); err != nil {
		return v, reason.New(reason.BadArguments, "the prices in %s: %v", sealed.Ref, err)
	}
	if err := l.Query(ctx, Contract, "usage", scenarios.Args{"order": order, "start": start.Unix(), "end": end.Unix()},
		&v); err != nil {
		return v, err
	}
	times := func(n int64, price uint32) *big.Int { return new(big.Int).Mul(big.NewInt(n), big.NewInt(int64(price))) }
	fees, traffic := times(v.UnitDays, p.Fee), times(v.PeakBytes, p.Peak)
	traffic.Add(traffic, times(v.OffPeakBytes, p.OffPeak)).Add(traffic, big.NewInt(500_000)).Div(traffic,
		big.NewInt(1_000_000))
	if fees.BitLen() > 48 || traffic.BitLen() > 48 || p.Commission > 10_000 {
		return v, reason.New(reason.BadArguments, "the amount or the commission is too large")
	}
	v.Fees, v.Traffic, v.Total = fees.Int64(), traffic.Int64(), fees.Int64()+traffic.Int64()
	v.Portal = v.Total * int64(p.Commission) / 10_000
	v.Seller = v.Total - v.Portal
	return v, nil
}
