// Package profile reads X.509 certificates (RFC 5280, X.690) and validates them against a table of profiles.
// docs/reference/profiles.md describes the same rules, and algorithms.go has the table of all algorithms. The results
// are part of consensus: every build must give the same one for the same bytes, block time and grant.
//
// Self-issued certificates must be strict DER, so each has one encoding. CA certificates and the certificates that CAs
// issue are read leniently, because installed certificates cannot be changed.
//
// The package never panics and reads at most 10,240 bytes. Every refusal is a *reason.Error. Its code is the result;
// its detail names the offending value for people and may be reworded.
//
// It must never import crypto/x509 or encoding/asn1, whose acceptance changes between Go releases, and must never ask
// the clock. Changing what it accepts is a change of the rules and needs a new protocol version.
package profile
