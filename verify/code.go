package verify

import "github.com/quorate-pki/quorate/internal/reason"

// CodeOf is the number and the name of why something was refused, by this package or verify/online: of revoked, stale
// and so on (docs/reference/reasons.md). They never change; the text of the error may. ok is false of other errors, as of a
// network's.
func CodeOf(err error) (code int, name string, ok bool) {
	c, ok := reason.CodeOf(err)
	if !ok {
		return 0, "", false
	}
	return int(c), c.String(), true
}

// ErrNotCovered is what Peers.Standing answers about a leaf that it knows nothing of, as before a first snapshot: the
// peer's own status proof decides then.
var ErrNotCovered error = reason.New(reason.LeafNotCovered, "")
