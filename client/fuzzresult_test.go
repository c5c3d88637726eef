package client

import (
	"errors"
	"testing"

	"github.com/quorate-pki/quorate/reason"
)

// FuzzParseResult checks that the only error for a malformed result is that it is not trusted.
func FuzzParseResult(f *testing.F) {
	id := "00000000000000000000000000000000000000000000000000000000000000ff"
	f.Add([]byte(`{"id":"` + id +
		`","log_index":7,"height":3,"verdicts":[{"code":0,"reason":"accepted","log_index":8},{"code":201,` +
		`"reason":"x"}]}`))
	f.Add([]byte(`{"id":"` + id + `"}`))
	f.Add([]byte(`{"id":1}`))
	f.Fuzz(func(t *testing.T, raw []byte) {
		_, err := parseResult(raw)
		if why, ok := errors.AsType[*reason.Error](err); err != nil && (!ok || why.Code != reason.AnswerNotTrusted) {
			t.Errorf("%v", err)
		}
	})
}
