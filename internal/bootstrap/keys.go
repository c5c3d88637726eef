package bootstrap

import (
	"path/filepath"
	"strings"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
)

// PurposeNames are the purposes of a member's keys, by the names of their files less ".key".
func PurposeNames() map[string]uint64 {
	out := map[string]uint64{}
	for p, file := range MemberKeys {
		out[strings.TrimSuffix(file, ".key")] = p
	}
	return out
}

// MemberKeyKind is the kind of a member's new key: what stock TLS and OCSP clients know for those two, Ed25519 for the
// others.
func MemberKeyKind(purpose uint64) profile.KeyKind {
	if purpose == ledger.KeyTLS || purpose == ledger.KeyResponder {
		return profile.P256
	}
	return profile.Ed25519
}

// nextKeys ends the names of the key files that a member has beside those of its set: made before the set changes, they
// sign from the height on at which it does; renamed over the old ones when they are in force.
const nextKeys = ".next.key"

// KeyFiles are the files of a member's keys of a purpose: the key, and the next.
func KeyFiles(dir string, purpose uint64) (now, next string) {
	now = filepath.Join(dir, MemberKeys[purpose])
	return now, strings.TrimSuffix(now, ".key") + nextKeys
}
