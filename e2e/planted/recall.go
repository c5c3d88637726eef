package main

// recallBugs are the bugs planted in the commands that recall devices and bring them back.
var recallBugs = []bug{
	{"recall-one-round", "a recall follows a device that changes its key while the recall runs",
		"enroll/batch/recall.go", []edit{{"const maxRounds = 4", "const maxRounds = 1"}},
		"programs/cli/integration", "TestBoardChangesDuringItsRecall"},
	{"recall-hits-rework", "a recall leaves a board alone that the admins have reworked",
		"enroll/batch/recall.go", []edit{{"case s.Reworked, b.sharesKey():", "case b.sharesKey():"}},
		"programs/cli/integration", "TestRecallIsTruthful"},
	{"revival-unasked", "admins who countersign a batch revive no device unawares",
		"programs/cli/batch/submit.go", []edit{{"if len(s.Signers) == 1 {", "if true {"}},
		"programs/cli/integration", "TestAdminsDoNotReviveUnawares"},
	{"report-withheld", "one node cannot keep the report of a leaked key from the others",
		"programs/cli/cert/revokekey.go", []edit{{"w.Took() && w.Verified:", "w.Took():"}},
		"programs/cli/integration", "TestNodeCannotWithholdReport"},
	{"dropped-report-verified", "a vendor's revocation does not count as proof of a key's own report",
		"client/compromise.go", []edit{{" || s.By != ledger.BySelf", ""}},
		"programs/cli/integration", "TestNodeCannotWithholdReport"},
	{"long-report-cut-short", "a key's report is repeated until the log shows that no certificate is left",
		"ledger/state/unproven.go", []edit{{"f.unfinishedReport = unfinished(u)", "f.unfinishedReport = false"}},
		"programs/cli/integration", "TestLongReportIsFinished"},
	{"unfinished-report-verified", "an unfinished report does not prove that the next one has nothing to do",
		"client/compromise.go", []edit{{"err == nil && !unfinished", "err == nil || !unfinished"}},
		"programs/cli/integration", "TestLongReportIsFinished"},
}
