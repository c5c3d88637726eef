package ledger

import (
	"fmt"
	"strings"
)

// FormatDID returns the only valid spelling of a did:quorate identifier. docs/reference/did-method.md lists the kinds
// and their parts.
func FormatDID(consortium, kind string, parts ...string) string {
	var b strings.Builder
	b.WriteString("did:quorate")
	for _, part := range append([]string{consortium, kind}, parts...) {
		b.WriteByte(':')
		for _, c := range []byte(part) {
			if 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '.' ||
				c == '-' || c == '_' {
				b.WriteByte(c)
			} else {
				fmt.Fprintf(&b, "%%%02X", c)
			}
		}
	}
	return b.String()
}
