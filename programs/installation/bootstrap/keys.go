package bootstrap

import (
	"io/fs"
	"os"
	"path/filepath"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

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

// NextKeysPattern matches the directories, within a member's key directory, that each have the new keys of one
// rotation. The node signs with them from the height at which the new member set takes effect, and later moves them up.
const NextKeysPattern = "next-*"

// KeyFiles returns the path of a member's key for a purpose, and the paths of the new keys that exist for it.
func KeyFiles(dir string, purpose uint64) (now string, next []string) {
	next, _ = fs.Glob(os.DirFS(dir), NextKeysPattern+"/"+MemberKeys[purpose]) // The pattern is valid.
	for i := range next {
		next[i] = filepath.Join(dir, next[i])
	}
	return filepath.Join(dir, MemberKeys[purpose]), next
}

// MemberOf returns the member that has key as its governance key. The error has the code reason.NotAMember if there is
// no such member.
func MemberOf(set *ledger.MemberSet, key ledger.Signer) (*ledger.Member, error) {
	for i, m := range set.Members {
		if ledger.Sum(m.Keys[ledger.KeyGovernance]) == key.KeyID() {
			return &set.Members[i], nil
		}
	}
	return nil, reason.New(reason.NotAMember, "key %x is not the governance key of any member", key.KeyID())
}
