package client

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// FuzzKeyReports checks that a report without proofs can neither turn a recall to another key nor end it.
func FuzzKeyReports(f *testing.F) {
	q := KeyQuery{Key: ledger.Hash{1}, Owner: ledger.OrgID{2}}
	for _, id := range []ledger.Hash{q.Key, {3}} {
		f.Add(fmt.Appendf(nil, `[{"record":"%x","device":"%[1]x","unrevoked":[{"log_index":7}]}]`, id))
		f.Add(fmt.Appendf(nil, `[{"record":"%x","device":"%[1]x"}]`, id))
	}
	f.Add([]byte(`[{"advance":7}]`))
	f.Fuzz(func(t *testing.T, raw []byte) {
		var reports []wire.KeyReport
		if json.Unmarshal(raw, &reports) != nil {
			return
		}
		states, err := parseKeyReports([]KeyQuery{q}, reports)
		if err != nil || needsProof(q, []keyAnswer{{reports: reports, states: states}}, 0) {
			return
		}
		s := states[0]
		own := s.Current == q.Key || s.Current == ledger.UnprovenID(q.Owner, q.Key)
		if s.Stopped() || s.Reworked || s.Known && !own {
			t.Errorf("%s is believed as %+v", raw, s)
		}
	})
}
