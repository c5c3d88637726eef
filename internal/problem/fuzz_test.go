package problem

import (
	"bytes"
	"io"
	"net/http"
	"net/url"
	"testing"

	"github.com/quorate-pki/quorate/reason"
)

// FuzzRead checks that every error response is read as an error, and never as the code Accepted.
func FuzzRead(f *testing.F) {
	f.Add(ContentType, []byte(`{"type":"x","title":"y","status":400,"code":402,"detail":"z"}`))
	f.Add(ContentType, []byte(`{"code":0}`))
	f.Add("text/html", []byte("<html>"))
	f.Fuzz(func(t *testing.T, kind string, body []byte) {
		resp := &http.Response{
			Status:     "400 Bad Request",
			StatusCode: 400,
			Header:     http.Header{"Content-Type": {kind}},
			Request:    &http.Request{URL: &url.URL{Scheme: "http", Host: "node.example"}},
			Body:       io.NopCloser(bytes.NewReader(body)),
		}
		why := Read(resp)
		if code, coded := reason.CodeOf(why); why == nil || coded && code == reason.Accepted || why.Error() == "" {
			t.Errorf("%q of %s is read as %v", body, kind, why)
		}
	})
}
