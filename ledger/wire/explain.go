package wire

import (
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// Explanation collects everything that the log records about a certificate. Each [Proved] entry carries its receipt.
// The node does not prove that the lists are complete.
type Explanation struct {
	Certificate string    `json:"certificate"` // SHA-256 of the DER, hex
	Key         string    `json:"key"`         // key id, hex; empty when the certificate does not parse
	AsOf        time.Time `json:"as_of"`       // time of the state that was read
	Size        uint64    `json:"size"`        // tree size of that state

	Publication *Proved  `json:"publication,omitempty"` // nil if the certificate is not published
	Grants      []Proved `json:"grants"`                // registrations of the owner, the endorser and the namespaces
	Course
	Blocklisted   bool     `json:"blocklisted"` // the key is blocklisted
	Siblings      []uint64 `json:"siblings"`    // log indexes of the key's other certificates
	Lifecycle     []Proved `json:"lifecycle"`   // the device's lifecycle events, oldest first
	MoreLifecycle bool     `json:"more_lifecycle"`

	Refusals     []Refused `json:"refusals"` // rejected attempts to publish it, oldest first
	MoreRefusals bool      `json:"more_refusals"`

	PendingSince *time.Time  `json:"pending_since,omitempty"` // when this node accepted a revocation that is still pending
	Expect       Expectation `json:"expect"`
}

// Course is the status history of a publication or an activation.
type Course struct {
	Changes     []Proved `json:"changes"`                // oldest first
	MoreChanges bool     `json:"more_changes"`           // older changes are omitted; request them from /explain with ?before=
	Status      string   `json:"status"`                 // good, suspended, revoked; "no status" when not published
	StatusProof string   `json:"status_proof,omitempty"` // in the format of /status
}

// Proved is a log entry with its receipt.
type Proved struct {
	Event
	Receipt string `json:"receipt"` // a C2SP tlog-proof
}

// Expectation describes the results that a relying party should see for a certificate.
type Expectation struct {
	Verdict  Verdict `json:"verdict"`  // the result of `quorate status`; accepted means good
	Sentence string  `json:"sentence"` // explains the verdict
	OCSP     string  `json:"ocsp"`     // "good", "unknown", "revoked, REASON", or an RFC 6960 error such as "tryLater"
	// A CA issued it, so members without that CA's responder certificate answer "unauthorized".
	ByCA bool `json:"by_ca"`
}

// MaxAge is the default for the oldest state that a relying party accepts.
const MaxAge = 10 * time.Minute

// Expect returns the results that package verify and OCSP give for a certificate at the time now, based on this
// channel's state at asOf. The info is nil if the certificate is not published, and cert is nil if it does not parse.
// If held is true, a revocation is pending, which affects only the OCSP result.
func Expect(info *record.CertificateInfo, cert *profile.Certificate, pending bool, asOf, now time.Time) Expectation {
	const onHold = "revoked, certificateHold"
	if now.Before(asOf) {
		now = asOf // the local clock is behind
	}
	code, ocsp := reason.UnknownCertificate, "unknown"
	if info != nil && cert != nil {
		code, ocsp = reason.Accepted, "good"
		switch t := now.Unix(); {
		case info.Status == ledger.Revoked:
			code, ocsp = reason.RevokedCertificate, "revoked, "+ledger.ReasonName(info.Reason)
		case info.Status == ledger.Suspended && now.Sub(asOf) > MaxAge:
			code, ocsp = reason.Stale, onHold
		case info.Status == ledger.Suspended:
			code, ocsp = reason.SuspendedCert, onHold
		case now.Sub(asOf) > MaxAge:
			code = reason.Stale
		case t < cert.NotBefore:
			code = reason.BeforeValidity
		case t > cert.NotAfter:
			code = reason.AfterValidity
		}
	}
	out := Expectation{Verdict{Code: code, Reason: code.String()}, reason.Of(code).Sentence, ocsp, cert != nil && cert.Issued()}
	if code == reason.Accepted {
		out.Sentence = "The certificate is published and valid."
	}
	if pending && ocsp == "good" {
		out.OCSP = onHold
	}
	return out
}
