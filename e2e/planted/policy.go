package main

// policyBugs let an expired trust policy lock an owner out, or let former members deceive its holder.
var policyBugs = []bug{
	{"sole-member-locked-out", "a sole member starts after a year", "daemon/trustpolicy/own.go",
		[]edit{{"len(d.Set.Members) == 1 &&", "len(d.Set.Members) == 0 &&"}},
		"daemon/trustpolicy", "TestExpiredPolicy"},
	{"any-member-renews", "one of several members needs a confirmation", "daemon/trustpolicy/own.go",
		[]edit{{"len(d.Set.Members) == 1 && ", ""}}, "daemon/trustpolicy", "TestExpiredPolicy"},
	{"changed-members-renew", "an expired policy follows no change of members", "daemon/trustpolicy/own.go",
		[]edit{{" && next.Fingerprint() == old.Fingerprint()", ""}}, "daemon/trustpolicy", "TestExpiredPolicy"},
	{"outsider-renews", "a replica or a former member renews no expired policy", "daemon/trustpolicy/own.go",
		[]edit{{" || d.Set.ByName(d.Member) == nil", ""}}, "daemon/trustpolicy", "TestExpiredPolicy"},
	{"node-counts-members", "one node cannot lower the number of confirmations", "daemon/trustpolicy/expired.go",
		[]edit{{"refusal == nil {", "refusal == nil || count == 0 {"}},
		"daemon/trustpolicy", "TestOneNodeCannotLowerTheConfirmations"},
	{"warning-too-late", "an owner is warned 30 days before an expiry", "daemon/expiry.go",
		[]edit{{"left <= Notice", "left <= 0"}}, "daemon", "TestReminders"},
}
