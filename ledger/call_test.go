package ledger_test

import (
	"bytes"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
)

func FuzzParseCallFile(f *testing.F) {
	signed := &ledger.Signed{
		Submitter:  "op-one",
		Expires:    1,
		Signatures: []ledger.CallSignature{{SPKI: []byte{1}, Alg: ledger.AlgES256}},
	}
	f.Add((&ledger.CallFile{Call: ledger.Call{Contract: "parking", Command: "book", Signed: signed}}).Format())
	f.Add((&ledger.CallFile{Call: ledger.Call{Contract: "parking", Command: "book"}}).Format())
	f.Fuzz(func(t *testing.T, data []byte) {
		file, err := ledger.ParseCallFile(data)
		if err != nil {
			return
		}
		again, err := ledger.ParseCallFile(file.Format())
		if err != nil || !bytes.Equal(again.Call.Message(again.Channel), file.Call.Message(file.Channel)) {
			t.Fatalf("the file changes when it is written and read again: %v", err)
		}
	})
}
