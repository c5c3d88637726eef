package tlog

import (
	"crypto/sha256"
	"fmt"
	"strings"
)

// Fingerprint returns the SHA-256 of everything that the policy trusts: the channel, the member set,
// every key and the quorum. docs/reference/formats defines the hashed text.
//
// It leaves out the expiry, the log number and the URLs, which differ between honest copies of one policy. Two members
// therefore state the same fingerprint. The recipient of a policy file must check the expiry separately.
func (p *Policy) Fingerprint() Hash {
	var b strings.Builder
	origin := p.Origin
	if channel, _, ok := LogNumber(origin); ok {
		origin = channel + "0"
	}
	fmt.Fprintf(&b, "quorate/policy/1\norigin %s\n", origin)
	if p.Set != nil {
		fmt.Fprintf(&b, "member-set %d %x\n", p.Set.Number, p.Set.Hash)
	}
	for _, l := range p.Logs {
		fmt.Fprintf(&b, "log %x\n", l.Key.Public)
	}
	for _, w := range p.Witnesses {
		fmt.Fprintf(&b, "witness %s %s %x\n", w.Name, w.Key.Name, w.Key.Public)
	}
	fmt.Fprintf(&b, "quorum %d\n", p.Quorum)
	return sha256.Sum256([]byte(b.String()))
}
