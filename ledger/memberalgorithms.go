package ledger

import (
	"fmt"

	"github.com/quorate-pki/quorate/ca/profile"
)

// checkAlgorithms refuses ML-DSA keys where they would stop a member or the consortium from working. size is that of
// the document in bytes. Keys that do not parse are refused elsewhere.
func (m *MemberSet) checkAlgorithms(size int) error {
	size += 1024 // for the rest of a proposal
	for _, x := range m.Members {
		for _, p := range []uint64{KeyTLS, KeyResponder} {
			if key, err := profile.ParseSPKI(x.Keys[p]); err == nil && key.Kind.PostQuantum() {
				return fmt.Errorf("member %q: key %d is %s, which TLS and OCSP clients cannot verify",
					x.Name, p, key.Kind)
			}
		}
		if key, err := profile.ParseSPKI(x.Keys[KeyGovernance]); err == nil {
			size += key.Kind.Algorithm().SignatureSize + 16
		}
	}
	// The next change carries a document and its signatures in one operation. If they did not fit, the set could never
	// change.
	if size > MaxBody {
		return fmt.Errorf("the member set and its members' signatures need %d bytes, but the limit is %d; use smaller governance keys", size, MaxBody)
	}
	return nil
}
