package bootstrap

import (
	"path/filepath"
	"strings"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
)

// PurposeNames maps the name of each member key, such as "cosigning", to its purpose.
func PurposeNames() map[string]uint64 {
	out := map[string]uint64{}
	for p, file := range MemberKeys {
		out[strings.TrimSuffix(file, ".key")] = p
	}
	return out
}

// MemberKeyKind returns the algorithm of a new member key. TLS and responder keys use P-256, which all TLS and OCSP
// clients support. The others use Ed25519, except for the ML-DSA key.
func MemberKeyKind(purpose uint64) profile.KeyKind {
	if purpose == ledger.KeyTLS || purpose == ledger.KeyResponder {
		return profile.P256
	}
	if purpose == ledger.KeyMLDSA {
		return profile.MLDSA44
	}
	return profile.Ed25519
}

// nextKeys is the suffix of the key files that a member prepares for a rotation. The node signs with them from the
// height at which the new member set takes effect. The operator then renames them over the old files.
const nextKeys = ".next.key"

// KeyFiles returns the paths of a member's current and next key for a purpose.
func KeyFiles(dir string, purpose uint64) (now, next string) {
	now = filepath.Join(dir, MemberKeys[purpose])
	return now, strings.TrimSuffix(now, ".key") + nextKeys
}
