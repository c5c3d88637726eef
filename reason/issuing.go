package reason

// Failures of an operator's issuing CA and of its CRLs. They are never on the log.
const (
	CANotUsable Code = 660
	CRLNotReady Code = 661
)

var issuing = []Reason{
	{CANotUsable, "ca-not-usable", "The CA's certificate or key cannot be used for signing."},
	{CRLNotReady, "crl-not-ready", "No CRL exists yet, because the ledger has not been read to its end. Retry later."},
}
