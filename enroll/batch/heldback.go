package batch

import (
	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/reason"
)

// unreadable returns the refusal of an item that Go's TLS cannot read, unless f.AllowUnreadable is set. It returns nil
// for all other items.
func (f *File) unreadable(s *slice, item int) *reason.Error {
	if f.AllowUnreadable || s.CA == nil { // Go reads every self-issued certificate that the ledger accepts.
		return nil
	}
	return ca.CheckReadable(s.Items[item].DER)
}

// heldBack returns the results of the items of a slice that must not be published, by their position in it. repeated
// says for each item of the slice whether another device has its key.
func (f *File) heldBack(s *slice, repeated []bool) map[int]Result {
	held := map[int]Result{}
	for i, it := range s.Items {
		if repeated[i] {
			held[i] = repeatedKey(it)
			continue
		}
		if refusal := f.unreadable(s, i); refusal != nil {
			held[i] = failure(it.Serial, refusal)
		}
	}
	return held
}
