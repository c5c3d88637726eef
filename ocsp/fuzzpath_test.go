package ocsp

import (
	"bytes"
	"encoding/base64"
	"testing"
)

// FuzzGetPath checks that every accepted GET path decodes to a request within the size limit that survives a round
// trip.
func FuzzGetPath(f *testing.F) {
	for _, s := range []string{"MAA=", "MAA", "MAB=", "MA+/", "%2F", "", "===="} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, path string) {
		x := &exchange{}
		if x.decodePath(path) != nil {
			return
		}
		if len(x.in) > MaxRequestSize {
			t.Errorf("%d octets", len(x.in))
		}
		var again exchange
		err := again.decodePath(base64.StdEncoding.EncodeToString(x.in))
		if err != nil || !bytes.Equal(again.in, x.in) {
			t.Errorf("decoded %x, and after a round trip %x (%v)", x.in, again.in, err)
		}
	})
}
