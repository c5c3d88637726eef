//go:build e2e && unix

package silence

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/match"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/programs/operator/matching"
)

// TestOtherOperator is the row for the connections from a service to that of another operator.
func TestOtherOperator(t *testing.T) { row{start: startOtherOperator}.run(t) }

func startOtherOperator(t *testing.T) *cell {
	toOpTwo := newRelay(t, "tcp", freeAddress())
	s := newService(t, func(cfg *operator.Config) {
		if cfg.Organisation.Name == "op-two" {
			cfg.HTTPS.Listen = toOpTwo.target
			cfg.HTTPS.URL = "https://" + toOpTwo.address
		}
	})
	p := s.start(t)
	for _, api := range []*admin.Client{s.OpOne.Admin, s.OpTwo.Admin} {
		_, err := matching.Build(t.Context(), api, "join")
		testkit.Check(t, err)
	}
	return &cell{
		daemon: p,
		relays: []*relay{toOpTwo},
		work: func(ctx context.Context) error {
			report, err := matching.CheckAll(ctx, s.OpOne.Admin, []match.Query{{Phone: "+8613800000001"}}, nil)
			if err != nil {
				return err
			}
			if !slices.Contains(report.Answered, "op-two") {
				return fmt.Errorf("op-two has not answered: %v", report.Failures)
			}
			return nil
		},
		unrelated: s.enrol,
		reported:  p.counterRises(`quorate_service_operator_failures_total{operator="op-two"}`),
	}
}
