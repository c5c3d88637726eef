package main

// loginBugs are the bugs planted in identity/oidc.
var loginBugs = []bug{
	{"basic-not-decoded", "an app that form-encodes its client id can sign people in", "identity/oidc/protocol.go",
		[]edit{{"		decodeBasicAuth(x.r)\n", ""}}, "identity/oidc", "TestEncodedCredentials"},
	{"refusal-ends-early", "a claim stays declined after its consent has ended", "identity/oidc/consent.go",
		[]edit{{"c := r.Consent\n", "c := r.Consent\nif !r.Current {\ncontinue\n}\n"}},
		"identity/oidc", "TestNoLoginUndoesARefusal"},
	{"sim-undoes-refusal", "a SIM's prompt releases no declined claim", "identity/oidc/callouts.go",
		[]edit{{"without(r.Approval.Claims, r.Declined...)", "without(r.Approval.Claims)"}},
		"identity/oidc", "TestNoLoginUndoesARefusal"},
	{"exempt-logins-return", "logins end for good with their app's exemption", "identity/oidc/lifecycle.go",
		[]edit{{"r.Epoch++", ""}}, "identity/oidc", "TestLoginsEndWithTheExemption"},
}
