package ledger_test

import (
	"bytes"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
)

// FuzzReady checks that only the confirmations that members have signed are valid.
func FuzzReady(f *testing.F) {
	c := ledgertest.BootstrapGoverned(3, 2, 1)
	signed := c.Ready(c.Set, c.After(c.Set, c.Joins("ca-c")), ledgertest.Start, 7, "ca-a", "ca-b")
	genuine := signed.Body()
	f.Add(genuine)
	f.Fuzz(func(t *testing.T, body []byte) {
		_, args, _ := ledger.ParseBody(body)
		r, ok := args.(*ledger.Ready)
		if !ok {
			return
		}
		for _, x := range r.Confirmations {
			valid := x.Check(r.Admission, c.Set, ledger.MillisOf(ledgertest.Start)) == nil
			if want := r.Admission == signed.Admission && bytes.Contains(genuine, ledger.Encode(x)); valid != want {
				t.Errorf("the confirmation %x is valid: %t, want %t", ledger.Encode(x), valid, want)
			}
		}
	})
}
