package catalog

import (
	"crypto"
	"fmt"
	"testing"

	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/scenariotest"
)

// TestStories is each scenario's end-to-end test. A story checks its own results.
func TestStories(t *testing.T) {
	for _, scenario := range All() {
		t.Run(scenario.Name, func(t *testing.T) {
			t.Parallel()
			if err := Play(t.Context(), t.Output(), scenario.Story); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// TestWorldsAgree checks that the world in memory behaves like a real node.
func TestWorldsAgree(t *testing.T) {
	const source = `
def look():
    s = signers()[1]
    roles = require(pki.roles(s.key, "guest", "op-two"), 7, "no role")
    return "%d %s %s %s" % (now(), s.key.hex(), s.device.activated_by if s.device else "bare", roles[0].scope)

def clock():
    return now()

command(look)
query(clock)
`
	story := func(s *scenarios.Stage) {
		s.Deploy("probe", source, nil)
		device, person := s.Devices("op-two", 1)[0], s.NewKey()
		look := func(key crypto.Signer) scenarios.Call {
			return scenarios.Call{Contract: "probe", Command: "look", Cosigners: []crypto.Signer{key}}
		}
		s.Refused(scenarios.Refusal(7), "op-one", look(device))
		s.Appoint("op-two", "probe", "guest", "hall", device, person)
		then := s.NextMonth().AddDate(0, 2, 0)
		s.SetTime(then)
		var now int64
		s.Query("probe", "clock", nil, &now)
		s.Equal("a query's time", now, then.Unix())
		s.Equal("device", s.Submit("op-one", look(device)), fmt.Sprintf("%d %x op-two hall", now, s.KeyID(device)))
		s.Equal("person", s.Submit("op-one", look(person)), fmt.Sprintf("%d %x bare hall", now, s.KeyID(person)))
		s.Revoke(device)
		s.Withdraw("op-two", "probe", "guest", person)
		s.Refused(reason.NotASigner, "op-one", look(device))
		s.Refused(scenarios.Refusal(7), "op-one", look(person))
	}
	scenariotest.Play(t, story)
	if err := Play(t.Context(), t.Output(), story); err != nil {
		t.Fatal(err)
	}
}
