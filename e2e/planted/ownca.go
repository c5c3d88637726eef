package main

// ownCABugs mishandle a CA's certificate or CRL that a wrong clock has dated ahead.
var ownCABugs = []bug{
	{"future-ca-stops-daemon", "a service starts although its CA is not yet valid", "ca/authority/authority.go",
		[]edit{{"NearestValid(", "LastValid("}}, "ca/authority", "TestValidity"},
	{"future-root-crl-ok", "a service warns of a root's CRL that is not yet valid", "programs/operator/issuers/state.go",
		[]edit{{"now.Before(root.CRL.ThisUpdate)", "false"}}, "programs/operator/issuers", "TestCheckRootCRLs"},
	{"future-issuer-counts", "a future issuer does not keep a service unready", "programs/operator/issuers/state.go",
		[]edit{{"i.Started(now) && !i.ended(now)", "!i.ended(now)"}}, "programs/operator/issuers", "TestFutureIssuer"},
}
