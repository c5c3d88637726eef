package main

// unitingBugs lead uniting into a dead end, or undo what the owner has chosen for their keys and disks.
var unitingBugs = []bug{
	{"ended-applicant-stays", "an ended organisation without publications does not prevent uniting",
		"programs/installation/joining/origin.go",
		[]edit{{"other.State != ledger.OrgEnded", "true"}},
		"e2e/scripts", "TestUnitingHasNoDeadEnd/directory"},
	{"log-is-renamed", "uniting renames nothing from one disk to another",
		"programs/installation/joining/switch.go",
		[]edit{{"disk.Link(", "disk.Rename("}},
		"e2e/scripts", "TestUnitingHasNoDeadEnd/directory"},
	{"record-needs-directory", "uniting finishes without its working directory",
		"programs/installation/joining/unite.go",
		[]edit{{"f.recorded = record.Stage", "if found, _ := disk.Exists(u.path(applicantDir)); found { f.recorded = record.Stage }"}},
		"e2e/scripts", "TestUnitingHasNoDeadEnd/directory"},
	{"own-keys-are-foreign", "uniting finishes from the earlier backup",
		"programs/installation/joining/origin.go",
		[]edit{{"!slices.Contains(expected, k.ID)", "len(expected) >= 0"}},
		"e2e/scripts", "TestUnitingHasNoDeadEnd/machine"},
	{"plain-successor", "no plain key replaces an encrypted one",
		"programs/cli/passphrase.go",
		[]edit{{"if encrypted == \"\" {", "if true {"}},
		"programs/cli/start", "TestUnitingKeepsThePassphrase"},
	{"link-is-replaced", "uniting refuses a link that it would replace",
		"programs/installation/joining/prepare.go",
		[]edit{{"(replaced...)", "(replaced[:0]...)"}},
		"programs/cli/start", "TestUnitingReplacesNoLink"},
}
