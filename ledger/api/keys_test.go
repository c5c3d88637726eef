package api

import (
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// FuzzKeyQuery checks that an empty state knows no key, and that a malformed query is the client's fault.
func FuzzKeyQuery(f *testing.F) {
	hash := strings.Repeat("0a", 32)
	f.Add(hash, hash[:32], hash)
	f.Add(hash, "0a", "")
	f.Add(hash, hash[:32], "x")
	f.Add("", "", "")
	f.Fuzz(func(t *testing.T, key, owner, tbs string) {
		x := &keyReporter{records: func(record.Kind, []byte) ([]byte, error) { return nil, nil }}
		var out wire.KeyReport
		err := x.report(&out, wire.KeyQuery{Key: key, Owner: owner, TBS: tbs})
		if code, _ := reason.CodeOf(err); err != nil && code != reason.BadRequest || out.Record != "" {
			t.Errorf("got %+v and %v", out, err)
		}
	})
}
