package operator

import (
	"context"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/reason"
)

type refusingIssuer struct {
	enroll.Issuer
	code reason.Code
}

func (i refusingIssuer) Issue(context.Context, enroll.Request) (*enroll.Issued, error) {
	return nil, reason.New(i.code, "")
}

func TestRefusalsAreMeteredByCause(t *testing.T) {
	for code, want := range map[reason.Code]string{
		reason.IssuanceLimitReached: "limited", reason.RequestAbandoned: "failed", reason.NameNotAllowed: "refused"} {
		registry := prometheus.NewRegistry()
		_, refusal := meter(refusingIssuer{code: code}, registry).Issue(t.Context(), enroll.Request{})
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, m := range families[0].Metric {
			if m.Histogram.GetSampleCount() > 0 {
				got += m.Label[0].GetValue()
			}
		}
		if got != want {
			t.Errorf("%v counts as %q, want %q", refusal, got, want)
		}
	}
}
