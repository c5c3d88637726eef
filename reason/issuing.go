package reason

// Failures of an operator's issuing CAs and of their CRLs. They are never on the log.
const (
	CANotUsable    Code = 660
	CRLNotReady    Code = 661
	IssuerNotReady Code = 662
	IssuerInUse    Code = 663
	ChainInvalid   Code = 664
	RootCRLInvalid Code = 665
)

var issuing = []Reason{
	{CANotUsable, "ca-not-usable", "The CA's certificate or key cannot be used for signing."},
	{CRLNotReady, "crl-not-ready", "No CRL exists yet, because the ledger has not been read to its end. Retry later."},
	{IssuerNotReady, "issuer-not-ready", "The issuing CA cannot become the default yet. Run quorate serve issuer list to see what it lacks."},
	{IssuerInUse, "issuer-in-use", "The issuing CA is the default, or certificates that it signed are still valid."},
	{ChainInvalid, "chain-invalid", "The certificate would not verify under the CA's chain, for example because of a name constraint."},
	{RootCRLInvalid, "root-crl-invalid", "The CRL is not a current CRL of one of the service's roots, or it omits an earlier revocation."},
}
