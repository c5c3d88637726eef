package main

// stateBugs are the bugs planted in ledger/state.
var stateBugs = []bug{
	{"rekey-lifts-suspension", "a vendor's rekey does not lift the holder's suspension of an activation",
		"ledger/state/statuschange.go",
		[]edit{{"u.Authority >= ledger.ByHolder", "u.Authority == ledger.ByQuorum"}},
		"ledger/state", "TestVendorCannotLiftTheHoldersDecision"},
	{"advance-ignores-key", "a key that is revoked in advance never has a good certificate", "ledger/state/advance.go",
		[]edit{{"key := s.key.Status", "key := s.certificate.Status"}},
		"ledger/state", "TestAdvanceRevocationClaimsNoSerial"},
	{"advance-of-published", "a status in advance is refused if it would leave a certificate good",
		"ledger/state/advance.go", []edit{{"	s.certificate.Used = true\n", ""}},
		"ledger/state", "TestAdvanceStatusOfAPublishedTarget"},
	{"unclaimed-key-steps", "a key whose certificates started revoked cannot take over its device",
		"ledger/state/lifecycle.go", []edit{{"case k.Unclaimed:", "case false:"}},
		"ledger/state", "TestAdvanceRevocationClaimsNoSerial"},
}
