package main

// answerBugs are the bugs planted in what clients and voters believe.
var answerBugs = []bug{
	{"query-at-announced-node", "an answer without a proof comes only from a configured node",
		"client/announced.go", []edit{{"\treturn noAnswer\n", "\treturn anyAnswer\n"}},
		"client/integration", "TestAnnouncedNode"},
	{"absence-at-announced-node", "an announced node cannot deny that a contract has a value",
		"client/announced.go", []edit{{"if allowed == onlySuccess &&", "if false &&"}},
		"client/integration", "TestAnnouncedNode"},
	{"announced-becomes-configured", "a client for one announced node does not take it for a configured one",
		"client/client.go", []edit{{"configured = c.transport.configured", "configured = nodes"}},
		"client/integration", "TestAnnouncedNode"},
	{"fingerprint-ignores-owner", "a fingerprint counts only the names that go to the applicant",
		"programs/governance/fingerprint.go",
		[]edit{{"a := r.byID[n.Owner.String()]", "var a *Application\nfor _, a = range r.applicants {\n}"}},
		"programs/governance", "TestEveryChangeOfAnApplicationShows"},
	{"operation-unmarked", "a review marks each operation that no fingerprint covers",
		"programs/governance/fingerprint.go", []edit{{"if !covered {", "if !covered && false {"}},
		"programs/governance", "TestEveryChangeOfAnApplicationShows"},
}

// historyBugs make members disagree only after operations that random histories must combine.
var historyBugs = []bug{
	{"restart-ends-quarantine", "a member that restarts keeps the quarantines",
		"ledger/state/crash.go", []edit{{"\t\tbook.setQuarantine(rec.Key, q)\n", ""}},
		"ledger/state", "TestStateEquality"},
}
