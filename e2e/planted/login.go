package main

// loginBugs are the bugs planted in identity/oidc.
var loginBugs = []bug{
	{"basic-not-decoded", "an app that form-encodes its client id can sign people in", "identity/oidc/protocol.go",
		[]edit{{"		decodeBasicAuth(x.r)\n", ""}}, "identity/oidc", "TestEncodedCredentials"},
	{"old-prompt-undoes-refusal", "a prompt from before a refusal does not undo it", "identity/oidc/approve.go",
		[]edit{{"&& !identifies {\n", "&& !identifies {\na.TurnedOn = a.Consent.Claims\n"}},
		"identity/oidc", "TestNoLoginUndoesARefusal"},
	{"token-outlasts-refusal", "an earlier token releases no declined claim", "identity/oidc/release.go",
		[]edit{{"len(declined) > 0", "len(declined) > 99"}}, "identity/oidc", "TestDeclinedNumberHasNoOtherName"},
	{"sim-undoes-refusal", "a SIM's prompt releases no declined claim", "identity/oidc/callouts.go",
		[]edit{{"without(r.Approval.Claims, r.Declined...)", "without(r.Approval.Claims)"}},
		"identity/oidc", "TestNoLoginUndoesARefusal"},
	{"exempt-logins-return", "logins end for good with their app's exemption", "identity/oidc/lifecycle.go",
		[]edit{{"r.Epoch++", ""}}, "identity/oidc", "TestLoginsEndWithTheExemption"},
}
