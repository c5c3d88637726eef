package main

// cardBugs are the bugs planted in the client of a SIM.
var cardBugs = []bug{
	{"card-refusal-is-empty", "no command replaces a key on a card", "ca/esim/key.go",
		[]edit{{"!refused(err) || !k.isEmpty(s)", "!refused(err)"}},
		"ca/esim", "TestNoFailureReplacesAKey"},
	{"card-other-slot-is-empty", "only the state of the key's own slot permits generating", "ca/esim/key.go",
		[]edit{{"!bytes.Equal(find(info, tagPrivateKeyID), k.keyID)", "false"}},
		"ca/esim", "TestNoFailureReplacesAKey"},
	{"card-deactivated-is-empty", "a deactivated key with a public key is not replaced", "ca/esim/key.go",
		[]edit{{"k.checkNoPublicKey(s); err != nil", "k.checkNoPublicKey(s); false"}},
		"ca/esim", "TestDeactivatedKeyStays"},
	{"card-only-csim", "a card works in a modem that needs AT+CGLA", "ca/esim/session.go",
		[]edit{{"!isModem || !refused(err)", "!isModem || m != nil"}},
		"ca/esim", "TestVariants"},
}
