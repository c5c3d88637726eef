// Package ocsp implements an OCSP responder (RFC 6960) for published certificates. It follows the HTTP profile of RFC
// 5019 and supports the nonce of RFC 9654. It makes no decisions of its own: it reads the ledger's final state through
// a [Source] and reports it.
//
// A response never claims to be fresher than the state it was read from. Its thisUpdate is the time that a quorum of
// members attested for the newest final checkpoint, and is never taken from this node's clock. The responder
// reads that time before it reads any status.
//
// A response has one answer for each certificate in the request, and repeats each CertID byte for byte. Requests must
// be strict DER, with the few exceptions that [ParseRequest] lists. The responder ignores request signatures and
// requestor names, because status is public. It never returns sigRequired.
//
// # Error responses
//
//   - malformedRequest means that the request has invalid syntax (RFC 6960 section 4.1.1, RFC 9654) or is not
//     supported. Unsupported requests have a hash other than SHA-1, SHA-256 or SHA-384, an unknown critical extension,
//     or too many certificates. The responder does not sign "unknown" for a certificate that it could not look up.
//   - unauthorized means that the issuer is a registered CA that has not given this node a valid responder certificate
//     (RFC 5019 section 2.2.3). It has no other cause.
//   - tryLater means that the state is too old (Config.Staleness) or too far ahead of this node's clock, that a limit
//     on concurrent proof requests was reached, or that a status changed while its proof was being built.
//   - internalError means that the source failed or broke its contract.
//
// # Caching
//
// An answer about one published certificate is signed once and cached. It is signed again when the status changes, or
// when a third of its validity has passed and a newer thisUpdate is available. Whenever the ledger's state has changed,
// the responder reads the status again before it serves a cached answer. An identical request within the same second
// and state gets identical bytes.
//
// A response is signed for one request only if it has a nonce, proofs, several certificates or the status unknown.
// Clients take turns for those signatures.
package ocsp
