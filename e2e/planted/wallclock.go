package main

// wallClockBugs make a daemon keep something that has expired during a suspend, or that a wrong clock has dated ahead.
var wallClockBugs = []bug{
	{"monotonic-age", "a daemon renews its own certificates after a suspend", "internal/wallclock/wallclock.go",
		[]edit{{"max(now.Sub(then).Abs(), now.Round(0).Sub(then).Abs())", "now.Sub(then).Abs()"}},
		"e2e/clocks", "TestTable/suspended"},
	{"future-scep-ra", "SCEP works after a clock that was ahead", "enroll/scep/keyring.go",
		[]edit{{"!firstHalf.Over(now)", "now.Sub(firstHalf.Start) < firstHalf.Length"}},
		"e2e/clocks", "TestTable/all-ahead"},
	{"future-rows-stay", "keys rotate after a clock that was ahead", "programs/operator/service.go",
		[]edit{{"s.Go(s.correctDates)", ""}}, "e2e/clocks", "TestTable/all-ahead"},
	{"station-waits-for-future", "a station works after the ledger has reset its clock", "enroll/station/station.go",
		[]edit{{"s.confirmed.Store(now.UnixMilli())", ""}}, "e2e/clocks", "TestTable/all-ahead"},
	{"jump-purges", "a clock that is years ahead deletes no record of a valid certificate", "daemon/store/jumpguard.go",
		[]edit{{"found && jump > maxJump", "found && false"}}, "e2e/clocks", "TestBeyondTheRetention"},
	{"delay-outlasts-reset", "a proposal does not wait for a wrong clock's date", "ledger/state/opening.go",
		[]edit{{"p.Decided > f.head.Time", "false"}}, "ledger/state", "TestResetRestartsDelays"},
	{"slow-clock-corrects", "an instance whose clock is behind deletes nothing", "daemon/store/servicedb/misdated.go",
		[]edit{{"if !confirmed() {", "if false {"}}, "daemon/store/servicedb", "TestCorrectDates"},
}
