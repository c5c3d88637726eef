package main

// revocationBugs each break the first promise in docs/concepts/promises.md. The search must find them by itself.
var revocationBugs = []bug{
	breach("stopped-key-publishes", "a stopped key takes no good certificate without the admins",
		"ledger/state/publish.go", "case k.Stopped() && first", "case false && first"),
	breach("stopped-key-rekeys", "a stopped key signs no rekey",
		"ledger/state/lifecycle.go", "case k.Stopped() &&", "case false &&"),
	breach("old-approval-revives", "a rework does not undo a revocation that came after its approval",
		"ledger/state/rework.go", "checkReviewed(k, b.Rework.Before)", "checkReviewed(k, 0)"),
	breach("old-offer-revives", "a countersigned offer does not undo a revocation that came after it was written",
		"ledger/state/publish.go", "checkReviewed(known, tx.Tx.Before)", "checkReviewed(known, 0)"),
	breach("second-revocation-forgotten", "revoking a stopped device again withdraws the approval of its return",
		"ledger/state/stopped.go", "k.KeptStopped = op.at", ""),
	breach("crl-omits-unpublished", "a CRL lists the unpublished certificate of a recalled board",
		"client/mirror/unpublished.go", "return tx.listInAdvance(e, a)", "return nil"),
	breach("old-service-key-shields", "a new service key revokes the operator certificates of a stopped device",
		"ledger/state/operatorstatus.go", "cert.Issuer) && !follows", "cert.Issuer) && c.Action == ledger.Revoke"),
	breach("suspension-outlives", "an operator certificate resumes when a bulk revocation ends its device's suspension",
		"ledger/state/operatorstatus.go", "resume && device != ledger.Good", "resume && cert.DeviceSuspended"),
	breach("rekey-frees", "a rekey does not restore an independence that a quorum has overruled",
		"ledger/state/lifecycle.go", "k.Overruled && use != nil", "false && use != nil"),
	breach("crl-moves-date", "a later keyCompromise leaves the date of a revocation",
		"client/mirror/apply.go", "to.Since = earlier.Since", ""),
	breach("did-revoked-twice", "a DID resolves after a bulk revocation has covered a revoked certificate",
		"identity/did/device.go", "if c.status == ledger.Revoked {", "if false {"),
	breach("did-of-revoked-vendor", "an organisation's DID resolves after its bulk revocation",
		"identity/did/organisation.go", "n > 0 && org.State", "false && org.State"),
}

func breach(name, promise, file, from, to string) bug {
	return bug{
		name:    name,
		promise: promise,
		file:    file,
		edits:   []edit{{from, to}},
		pkg:     "e2e/revocation",
		run:     "TestRevokedStaysRevoked",
	}
}
