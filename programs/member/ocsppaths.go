package member

import (
	"bufio"
	"encoding/base64"
	"io"
	"net/http"
	"strings"

	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/cryptobyte/asn1"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/reason"
)

// ocspAnywhere serves the paths that no other route has. Installed certificates name their responder's URL, which
// cannot be changed, so it passes on every request that carries OCSP. Other requests get 404.
func ocspAnywhere(answers http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		switch req.Method {
		case http.MethodPost:
			body := bufio.NewReaderSize(req.Body, 16)
			if first, err := body.Peek(1); err == nil && asn1.Tag(first[0]) == asn1.SEQUENCE {
				req = withPath(req, OCSPPrefix)
				req.Body = io.NopCloser(body)
				answers.ServeHTTP(w, req)
				return
			}
		case http.MethodGet, http.MethodHead:
			if encoded, ok := requestInPath(req.URL.Path); ok {
				answers.ServeHTTP(w, withPath(req, OCSPPrefix+"/"+encoded))
				return
			}
		}
		problem.Write(w, reason.New(reason.NotFound, ""))
	})
}

// maxResponderDepth is the most segments that a responder's path may have.
const maxResponderDepth = 8

// requestInPath finds the base64 of a DER SEQUENCE at the end of a path (RFC 6960 appendix A.1). The base64 may itself
// contain slashes.
func requestInPath(path string) (encoded string, ok bool) {
	for range maxResponderDepth + 1 {
		if _, path, ok = strings.Cut(path, "/"); !ok {
			break
		}
		if !strings.HasPrefix(path, "M") { // the base64 of the tag 0x30
			continue
		}
		der, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(path, "="))
		if s := cryptobyte.String(der); err == nil && s.SkipASN1(asn1.SEQUENCE) && s.Empty() {
			return path, true
		}
	}
	return "", false
}

// withPath returns a copy of a request with another path.
func withPath(req *http.Request, path string) *http.Request {
	out := req.Clone(req.Context())
	out.URL.Path, out.URL.RawPath = path, ""
	return out
}
