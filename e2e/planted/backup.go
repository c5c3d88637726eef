package main

// backupBugs let a backup succeed that cannot be restored, or let a restore lose something.
var backupBugs = []bug{
	{"backup-without-ca-key", "a backup fails for a missing key", "programs/installation/backup/verify.go",
		[]edit{{"if service != nil {", "if false {"}}, "programs/installation/backup", "TestDamagedFolders"},
	{"backup-with-wrong-key", "a backup has the keys that the log names", "programs/installation/backup/verify.go",
		[]edit{{"if own == nil {", "if true {"}}, "programs/installation/backup", "TestDamagedFolders"},
	{"backup-skips-link", "a backup follows a link to the node", "programs/installation/backup/folder.go",
		[]edit{{"e.IsDir(), path == node,", "e.IsDir(),"}}, "programs/installation/backup", "TestLinkedFolder"},
	{"killed-swap-loses-log", "a repeated restore keeps the folder's log", "programs/installation/recovery/swap.go",
		[]edit{{"if unused &&", "if !unused &&"}}, "programs/installation/backup", "TestKilledWhileSwappingData"},
	{"first-crl-incomplete", "the first CRL has the database's revocations", "programs/operator/importedstatus.go",
		[]edit{{"len(unlogged) == 0", "true"}}, "e2e/enrolment", "TestFirstCRLOfLostDevice"},
	{"restored-ocsp-incomplete", "OCSP has the database's revocations", "programs/operator/ocsp.go",
		[]edit{{"if o.serveUnlogged(w, r, q) {", "if false {"}}, "e2e/enrolment", "TestFirstCRLOfLostDevice"},
	{"applicant-counts-itself", "a restored applicant asks a whole quorum", "ledger/node/roster.go",
		[]edit{{"if s.newest.ByName(self) == nil {", "if false {"}}, "ledger/node", "TestRestoredApplicantJoins"},
}
