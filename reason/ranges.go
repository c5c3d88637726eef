package reason

// Range is a block of codes that belongs to one area.
type Range struct {
	First, Last Code // inclusive
	Title       string
	Note        string // optional; shown under the title in docs/reference/reasons.md
}

// Reasons returns the rows of the range, in order of code.
func (r Range) Reasons() (rows []Reason) {
	for _, row := range All() {
		if r.First <= row.Code && row.Code <= r.Last {
			rows = append(rows, row)
		}
	}
	return rows
}

// Ranges returns the ranges in order of code. Every code lies in one of them. [Code.Verdict] says which codes can be
// verdicts on the log.
func Ranges() []Range {
	return []Range{
		{0, 2, "Outcomes that are not refusals", ""},
		{10, 99, "Transactions and blocks", "The form of a transaction, its signatures and its time."},
		{100, 199, "Certificates", "Strict DER and profiles. See docs/reference/profiles.md."},
		{200, 259, "Ownership, uniqueness and authority", ""},
		{260, 279, "Device lifecycle",
			"Transfer, activation, rekey and retirement. See docs/guides/factory/lifecycle.md."},
		{280, 299, "Service keys and operator certificates", "See docs/guides/factory/lifecycle.md."},
		{300, 339, "Governance", "Proposals, votes and registrations."},
		{340, 349, "Member sets", "Changes of membership. See docs/guides/member/members.md."},
		{350, 359, "Admission rules", "A rule that fails rejects the certificate. See docs/guides/member/rules.md."},
		{360, 369, "Channels", "See docs/guides/member/channels.md."},
		{370, 379, "CA certificates of organisations",
			"The codes for certificates apply as well. See docs/reference/profiles.md."},
		{380, 389, "Recovery from a dishonest leader or a crashing block", "See docs/guides/member/operations.md."},
		{390, 399, "Misbehaviour of members",
			"Evidence of contradicting signatures. See docs/guides/member/governance.md."},
		{400, 469, "Offline verification", "Errors from verifying receipts and status proofs."},
		{470, 489, "Audits", "Alarms raised by `quorate audit`. See docs/guides/auditor/README.md."},
		{490, 499, "Log numbers",
			"Errors from comparing a log with the one before it. See docs/reference/formats/consensus.md."},
		{500, 599, "HTTP API", "Errors that a node returns to its caller."},
		{600, 659, "Enrolment", "Refusals by an operator's service. See docs/guides/operator/README.md."},
		{660, 679, "Issuing CA and CRLs", "See docs/guides/operator/crl.md."},
		{700, 799, "Contracts", "Calls, roles, deployments and proofs of values. See docs/guides/app/contracts.md."},
		{800, 819, "DID resolution", "See docs/reference/did-method.md."},
		{820, 859, "Persons and logins", "See docs/guides/operator/persons.md."},
		{860, 899, "OpenID Connect", "Refusals by an operator's login service. See docs/guides/app/README.md."},
		{900, 924, "Batches", "See docs/guides/factory/README.md."},
		{925, 949, "Line stations", "See docs/guides/factory/station.md."},
		{950, 979, "Gateways", "Refusals by `quorate gateway`. See docs/guides/gateway/README.md."},
		{1000, 1255, "Refusals by a contract", "Each contract documents its own codes."},
		{1300, 1339, "5G slices", "See docs/guides/operator/slicing.md."},
		{1400, 1419, "Web console", "See docs/guides/member/console.md."},
		{1420, 1439, "Offer files", "Errors from `quorate sign`. See docs/guides/member/governance.md."},
		{1500, 1549, "Number porting and lawful disclosure", "See docs/guides/operator/identity-services.md."},
		{1550, 1579, "Credentials", "See docs/guides/operator/identity-services.md."},
		{1580, 1599, "Fraud warnings", "See docs/guides/operator/identity-services.md."},
		{1600, 1619, "Admins and secrets of a service", "See docs/guides/operator/admins.md."},
		{1620, 1639, "The audit trail and backups of a service", "See docs/guides/operator/audit.md."},
		{1640, 1659, "Backups of a node, and lost quorums", "See docs/guides/backups.md."},
		{1660, 1679, "Templates and the inventory", "See docs/guides/operator/templates.md."},
		{1680, 1699, "Enrolment credentials", "See docs/guides/operator/credentials.md."},
		{1700, 1719, "Phone numbers and subscriber records", "See docs/guides/operator/numbers.md."},
		{1720, 1739, "Phones and SIM cards", "See docs/guides/operator/phones.md."},
		{1760, 1779, "Sealed values", "See docs/guides/app/sealed-values.md."},
		{1780, 1799, "Readers of private channels", "See docs/guides/member/channels.md."},
	}
}
