package main

import (
	"cmp"
	"slices"
	"strings"

	"github.com/google/pprof/profile"
)

// stages assigns CPU profile samples to stages of the work. A sample belongs to the first row that matches a function
// on its stack, so callees must be listed before their callers.
var stages = []struct {
	name  string
	marks []string // substrings of a function's full name
}{
	{"garbage collection", []string{
		"runtime.gcBgMarkWorker", "runtime.gcAssistAlloc", "runtime.bgsweep", "runtime.bgscavenge",
	}},
	{"second cosignature (ML-DSA)", []string{"node.(*postQuantum)."}},
	{"signatures of certificates and transactions", []string{
		".CheckSelfSignature", "state.Direct.Transaction", ".VerifiedBy",
	}},
	{"checkpoints: cosign, store, verify", []string{
		"ledger/cosign.", "tlog.VerifyCosignature", "tlog.Checkpoint.Cosign", "tlog.Checkpoint.Sign",
		"tlog.(*Policy).Verify",
	}},
	{"index", []string{"final.(*index).commit", "cockroachdb/pebble"}},
	{"tiles", []string{"ledger/tilestore."}},
	{"validate and update the state", []string{"ledger/state."}},
	{"parse transactions and blocks", []string{"ledger.ParseSubmission", "ledger.ParseBlock", "profile.Parse"}},
	{"ordering: Raft and its storage", []string{"hashicorp/raft", "go.etcd.io/bbolt", "ledger/order."}},
	{"benchmark client", []string{"client.", "main.(*publishBench)", "main.(*bench)"}},
	{"network and API responses", []string{"net/http", "crypto/tls", "ledger/peer.", "node.(*exchange)",
		"node.(*peers)", "ledger/api."}},
	{"runtime: scheduling, system calls", []string{"runtime."}},
}

// stagesOf returns each stage's share of a CPU profile, largest first.
func stagesOf(raw []byte) (out []stage, err error) {
	p, err := profile.ParseData(raw)
	if err != nil {
		return nil, err
	}
	var all int64
	spent := map[string]int64{}
	for _, s := range p.Sample {
		ns := s.Value[len(s.Value)-1]
		all, spent[stageOf(s)] = all+ns, spent[stageOf(s)]+ns
	}
	for name, ns := range spent {
		out = append(out, stage{name, float64(ns) / float64(all)})
	}
	slices.SortFunc(out, func(x, y stage) int {
		return cmp.Or(cmp.Compare(y.Share, x.Share), cmp.Compare(x.Name, y.Name))
	})
	return out, nil
}

func stageOf(s *profile.Sample) string {
	for _, st := range stages {
		for _, l := range s.Location {
			for _, line := range l.Line {
				if slices.ContainsFunc(st.marks, func(m string) bool {
					return strings.Contains(line.Function.Name, m)
				}) {
					return st.name
				}
			}
		}
	}
	return "other"
}
