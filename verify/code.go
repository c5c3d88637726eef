package verify

import "github.com/quorate-pki/quorate/reason"

// CodeOf returns the reason code and its name, such as "revoked" or "stale", for an error from this package or from
// client/online. docs/reference/reasons.md lists the codes. Codes and names are stable, but error texts may change. ok
// is false if err has no code, as with a network error.
func CodeOf(err error) (code int, name string, ok bool) {
	c, ok := reason.CodeOf(err)
	if !ok {
		return 0, "", false
	}
	return int(c), c.String(), true
}

// ErrNotCovered is the error that a [Peers.Status] function returns when it has no status for a log index, for
// example before its first snapshot. The peer's own status proof is then used.
var ErrNotCovered error = reason.New(reason.IndexNotCovered, "")
