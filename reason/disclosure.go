package reason

// Refusals that concern number porting and lawful disclosure. They are never on the log.
const (
	PortingNotSigned Code = 1500
	PortingOutdated  Code = 1501
	PortingElsewhere Code = 1502

	UnknownDisclosure     Code = 1520
	DisclosureMismatch    Code = 1521
	DisclosureNotApproved Code = 1522
	DisclosureExpired     Code = 1523
	UnknownSubject        Code = 1524
)

var disclosures = []Reason{
	{PortingNotSigned, "porting-not-signed", "None of the person's cards has signed the porting request."},
	{PortingOutdated, "porting-outdated", "The porting request has expired, or the person's keys or operator have changed. The person must sign a new one."},
	{PortingElsewhere, "porting-elsewhere", "The porting request names another operator."},
	{UnknownDisclosure, "unknown-disclosure", "The ledger has no disclosure request with this id."},
	{DisclosureMismatch, "disclosure-mismatch", "The request file, the person or the result does not match the disclosure request on the ledger."},
	{DisclosureNotApproved, "disclosure-not-approved", "The admins of an operator have not approved the disclosure request."},
	{DisclosureExpired, "disclosure-expired", "The disclosure request has expired. The regulator must file a new one."},
	{UnknownSubject, "unknown-subject", "No person has this sub at the app, or the person has been erased."},
}
