package main

// silenceBugs make a daemon wait for a lost peer, or miss what a failover has changed.
var silenceBugs = []bug{
	{"database-never-given-up", "background work resumes after a failover", "daemon/store/servicedb/postgres.go",
		[]edit{{"waited%looks != 0 || s.serverWorks(ctx)", "waited > 0"}}, "e2e/silence", "TestLostConnection"},
	{"slow-statement-given-up", "a statement that rightly takes long finishes", "daemon/store/servicedb/postgres.go",
		[]edit{{"return err == nil && works", "return err == nil && !works"}}, "e2e/silence", "TestSlowWorkFinishes"},
	{"lost-locks-stay", "the locks of a lost instance end", "daemon/store/servicedb/postgres.go",
		[]edit{{`= "20s"`, `= "0"`}}, "e2e/silence", "TestLostInstance"},
	{"lost-lock-ignored", "a holder that loses its lock stops", "daemon/store/servicedb/exclusive.go",
		[]edit{{"err = f(held)", "err = f(ctx)"}}, "e2e/silence", "TestLostLock"},
	{"read-only-is-ready", "a read-only database is not ready for enrolment", "daemon/store/servicedb/usable.go",
		[]edit{{"` FOR KEY SHARE`", "``"}}, "e2e/silence", "TestUnusableDatabase"},
	{"no-http2-pings", "a daemon leaves a dead HTTP/2 connection", "internal/outbound/outbound.go",
		[]edit{{"SendPingTimeout: 10 * time.Second, ", ""}}, "e2e/silence", "TestWebhook/restarts"},
	{"hangup-stops-daemon", "a daemon survives SIGHUP", "daemon/process.go",
		[]edit{{"signal.Reset(syscall.SIGHUP)", ""}}, "e2e/silence", "TestHangup"},
	{"key-only-in-journal", "a stolen key stays refused if a failover loses its certificate", "enroll/follow.go",
		[]edit{{"if !inJournal {", "if inJournal {"}}, "enroll/integration", "TestStolenKeyOfALostCertificate"},
	{"position-in-memory", "a stolen key stays refused after a failover", "enroll/follow.go",
		[]edit{
			{"	var from uint64\n", ""},
			{"// follow records", "var from uint64\n\n// follow records"},
			{"`SELECT COALESCE(MAX(size), 0) FROM enroll_position`)",
				"`SELECT MAX($1, COALESCE(MAX(size), 0)) FROM enroll_position`, int64(from))"},
			{"	var revoked []*mirror.Certificate\n",
				"	defer func() { from = state.Size }()\n	var revoked []*mirror.Certificate\n"},
		}, "enroll/integration", "TestStolenKeyAfterAFailover"},
}
