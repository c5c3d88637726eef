package catalog

import (
	"context"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/circulation"
)

// TestStoriesOnAPrivateChannel runs each story between two members, with devices that are imported from the main
// channel. In the data market, for example, the buyer's imported device downloads its purchase.
func TestStoriesOnAPrivateChannel(t *testing.T) {
	testtier.Slow(t)
	for _, scenario := range All() {
		t.Run(scenario.Name, func(t *testing.T) {
			if scenario.Name != "circulation" && scenario.Name != "equipment" { // Their guides recommend a channel.
				testtier.Soak(t)
			}
			t.Parallel()
			if err := Play(t.Context(), t.Output(), scenarios.OnPrivateChannel(scenario.Story)); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// TestHaltingWinsNoDeadline has a seller record a release, and stop its node until the buyer's 7 days are over.
func TestHaltingWinsNoDeadline(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	const seller, buyer, wrongTime = "op-one", "op-two", 13
	story := func(s *scenarios.Stage) {
		call := func(command string, arguments scenarios.Args) scenarios.Call {
			return scenarios.Call{Contract: circulation.Contract, Command: command, Arguments: arguments}
		}
		s.Submit(seller, circulation.Scenario().Load(s, 1)...)
		late := s.World.Now().AddDate(0, 0, 8)
		s.Check(s.World.(*scenarios.Consortium).Restart(s.Ctx, seller, func() {
			ctx, cancel := context.WithTimeout(s.Ctx, time.Second)
			defer cancel()
			_, err := s.Ledger(buyer).Submit(ctx, call("refund", scenarios.Args{"purchase": "other"}))
			s.Equal("the channel is halted", err != nil, true)
			s.World.SetTime(late)
		}))
		s.SetTime(late)

		purchase := scenarios.Args{"purchase": "P1"}
		s.Refused(scenarios.Refusal(wrongTime), seller, call("collect", purchase))
		s.Submit(buyer, call("dispute", purchase))
		var purchases []struct{ Price, Deadline int64 }
		s.Query(circulation.Contract, "records", scenarios.Args{"kind": "purchase"}, &purchases)
		s.Equal("the dispute came after the 7 days", purchases[0].Deadline >= late.AddDate(0, 0, 30).Unix(), true)
		s.Submit("regulator", call("resolve", scenarios.Args{"purchase": "P1", "refund": purchases[0].Price}))
		var points int
		s.Query(circulation.Contract, "points", scenarios.Args{"organisation": buyer}, &points)
		s.Equal("the buyer's points", points, 1000)
	}
	if err := Play(t.Context(), t.Output(), scenarios.OnPrivateChannel(story)); err != nil {
		t.Fatal(err)
	}
}
