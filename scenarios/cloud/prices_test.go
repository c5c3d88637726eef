package cloud

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/client/sealedvalue"
	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/scenariotest"
)

func TestPrices(t *testing.T) {
	usage := Invoice{UnitDays: 30, PeakBytes: 1_000_500_000_000, OffPeakBytes: 250_000_000}
	for list, want := range map[string]string{
		// The traffic costs 9004.5 + 0.5, which is rounded as one line.
		`{"fee": 27.85, "peak": 0.009, "off_peak": "2e-3", "commission": 250}`: "836 + 9005, of which 246",

		`{"fee": 0, "peak": 0.0000166667, "off_peak": 0, "commission": 0}`: "0 + 17, of which 0",
		`{"fee": 1e20, "peak": 0, "off_peak": 0, "commission": 0}`: "the fees in cents: " +
			"3000000000000000000000 is too large",

		`{"fee": -1}`:           "fee: -1 is negative",
		`{"peak": "0,5"}`:       `peak: "0,5" is not a decimal number such as 0.015`,
		`{"offpeak": 1}`:        `the field "offpeak" is not fee, peak, off_peak or commission`,
		`{"commission": 10001}`: "commission is 10001, but must be at most 10000",
		`{"commission": 0.05}`:  "commission is 0.05, but must be whole basis points, such as 500 for 5%",
		`{"commission": 500}`:   "the field fee is missing; write 0 if it is not charged",
	} {
		p, err := parsePrices([]byte(list))
		var v Invoice
		if err == nil {
			v, err = p.apply(usage)
		}
		got := fmt.Sprintf("%d + %d, of which %d", v.Fees, v.Traffic, v.Portal)
		if err == nil && got != want || err != nil && !strings.HasSuffix(err.Error(), want) {
			t.Errorf("%s: got %s, %v; want %s", list, got, err, want)
		}
	}
}

func TestPortalAgreesOnlyToUsablePrices(t *testing.T) {
	scenariotest.Play(t, func(s *scenarios.Stage) {
		openShop(s, "line")
		commitment := s.Seal(seller, "cloud/prices/line", []byte(`{"fee": -1}`), portalOwner)
		s.Call(seller, Contract, "authorise", scenarios.Args{"product": "line", "portal": portalOwner, "start": 0,
			"end": s.NextDay().Unix(), "prices": commitment, "arbiter": "regulator"})
		ref := sealedvalue.Ref{Sender: seller, Commitment: sealedvalue.Digest(commitment)}
		err := Agree(s.Ctx, s.Ledger(portalOwner), s.Sealer(portalOwner), "line", ref, "regulator")
		s.Equal(fmt.Sprint(err), strings.HasSuffix(fmt.Sprint(err), "fee: -1 is negative"), true)
	})
}

func FuzzParsePrices(f *testing.F) {
	f.Add([]byte(`{"fee": 1.5, "peak": "2e-3", "off_peak": 0, "commission": 500}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		if p, err := parsePrices(data); err == nil {
			if v, err := p.apply(Invoice{UnitDays: 1, PeakBytes: 1}); err == nil && min(v.Seller, v.Portal) < 0 {
				t.Errorf("a negative part: %+v", v)
			}
		}
	})
}
