package circulation

import (
	"crypto"
	"crypto/sha256"
	"fmt"

	"github.com/quorate-pki/quorate/scenarios"
)

// sample implements scenarios.Scenario.Sample. op-one publishes one dataset a month, and three organisations buy some
// of those that exist. The datasets have digests, but no files.
func sample(s *scenarios.Stage) func(int) {
	m := openMarket(s)
	m.close()
	buyers := []string{recipient, "bolt-sensors", "acme-cells"}
	for _, buyer := range buyers {
		if buyer != recipient {
			s.Appoint(buyer, Contract, "buyer", "", s.ServiceKey(buyer))
		}
		s.Call("regulator", Contract, "issue", scenarios.Args{"organisation": buyer, "amount": 300_000})
	}
	datasets := []scenarios.Args{
		{"id": "air", "title": "Air quality readings", "rows": 13_440},
		{"id": "air-2", "title": "Air quality readings, corrected", "rows": 13_392, "parent": "air"},
		{"id": "air-daily", "title": "Daily air quality by district", "rows": 2_184, "source": "air-2"},
		{"id": "load", "title": "Cell load by hour", "rows": 26_280},
		{"id": "smog", "title": "Days of smog", "rows": 310, "source": "air-daily"},
	}
	return func(n int) {
		var provide []scenarios.Call
		for i, d := range datasets[:min(n, len(datasets))] {
			id := d["id"].(string)
			digest := sha256.Sum256([]byte(id))
			if i == n-1 {
				d["grade"] = "open"
				d["digest"] = digest[:]
				s.Call(owner, Contract, "publish", d, m.gateway)
			}
			if i == 0 && n > 1 {
				continue // Buyers prefer the corrected version.
			}
			buyer := buyers[n*(i+1)%4%len(buyers)]
			purchase := fmt.Sprintf("P%d-%d", n, i)
			s.Call(buyer, Contract, "buy", scenarios.Args{"id": purchase, "dataset": id})
			provide = append(provide, scenarios.Call{Contract: Contract, Command: "provide",
				Cosigners: []crypto.Signer{m.gateway}, Arguments: scenarios.Args{"dataset": id, "digest": digest[:],
					"recipient": buyer, "purpose": "research", "basis": "purchase", "reference": purchase}})
		}
		s.Submit(owner, provide...)
	}
}
