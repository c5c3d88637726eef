package main

// clockBugs each let a wrong clock do lasting harm, or hide a revocation from a verifier whose clock is slow.
var clockBugs = []bug{
	{"cosign-by-own-clock", "a member cosigns no later than a quorum's clocks", "ledger/commit/signing.go",
		[]edit{{"uint64(confirmed/1000)", "uint64(now/1000)"}}, "ledger/node", "TestWrongClocks/^2"},
	{"propose-by-own-clock", "a leader dates no block ahead of a quorum's clocks", "ledger/node/assemble.go",
		[]edit{{"if now > max(ch.Time,", "if false && now > max(ch.Time,"}}, "ledger/node", "TestWrongClocks/^2"},
	{"keep-old-clock-samples", "a step of the clock discards the samples", "ledger/node/clocks.go",
		[]edit{{"now < s.asked+sampleLifetime", "s.asked > 0"}}, "ledger/node", "TestWrongClocks/^2"},
	{"wait-for-every-clock", "a member that lies about its clock makes no status stale", "ledger/node/clocks.go",
		[]edit{{"times[len(times)-int(set.Quorum)]", "times[0]"}}, "ledger/node", "TestWrongClocks/^4"},
	{"two-clocks-suffice", "a member that lies cannot confirm a wrong clock", "ledger/node/clocks.go",
		[]edit{{"times[len(times)-int(set.Quorum)]", "times[len(times)-2]"}}, "ledger/node", "TestWrongClocks/^4"},
	{"vote-by-own-clock", "a member votes for no block ahead of a quorum's clocks", "ledger/commit/voting.go",
		[]edit{{"m.confirmedTime(m.Head(), now)", "now"}}, "ledger/commit", "TestNoVoteByOneClock"},
	{"crl-starts-now", "a verifier with a slow clock accepts a new CRL", "ca/crl/crl.go",
		[]edit{{"state.AsOf.Add(-Backdate)", "state.AsOf"}}, "ca/crl", "TestSlowVerifier"},
}
