package wire

import (
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// Expectation describes the results that a relying party should see for a certificate.
type Expectation struct {
	Verdict  Verdict `json:"verdict"`  // the result of `quorate cert status`; accepted means good
	Sentence string  `json:"sentence"` // explains the verdict
	OCSP     string  `json:"ocsp"`     // "good", "unknown", "revoked, REASON", or an RFC 6960 error such as "tryLater"
	// A CA issued it, so members without that CA's responder certificate answer "unauthorized".
	ByCA bool `json:"by_ca"`
}

// MaxAge is the default for the oldest state that a relying party accepts.
const MaxAge = 10 * time.Minute

// Expect returns the results that package verify and OCSP give for a certificate at the time now, based on this
// channel's state at asOf. The info is nil if the certificate is not published, and cert is nil if it does not parse.
func Expect(info *record.CertificateInfo, cert *profile.Certificate, asOf, now time.Time) Expectation {
	const onHold = "revoked, certificateHold"
	if now.Before(asOf) {
		now = asOf // the local clock is behind
	}
	code := reason.UnknownCertificate
	ocsp := "unknown"
	if info != nil && cert != nil {
		code = reason.Accepted
		ocsp = "good"
		switch t := now.Unix(); {
		case info.Status == ledger.Revoked:
			code = reason.RevokedCertificate
			ocsp = "revoked, " + ledger.ReasonName(info.Reason)
		case info.Status == ledger.Suspended && now.Sub(asOf) > MaxAge:
			code = reason.Stale
			ocsp = onHold
		case info.Status == ledger.Suspended:
			code = reason.SuspendedCert
			ocsp = onHold
		case now.Sub(asOf) > MaxAge:
			code = reason.Stale
		case t < cert.NotBefore:
			code = reason.BeforeValidity
		case t > cert.NotAfter:
			code = reason.AfterValidity
		}
	}
	out := Expectation{Verdict{Code: code, Reason: code.String()}, reason.Of(code).Sentence, ocsp,
		cert != nil && cert.Issued()}
	if code == reason.Accepted {
		out.Sentence = "The certificate is published and valid."
	}
	return out
}
