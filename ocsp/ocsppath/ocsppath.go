// Package ocsppath recognises OCSP requests at any path (RFC 6960 appendix A.1). Installed certificates name their
// responder's URL, which cannot be changed, so a server that takes over must answer there.
package ocsppath

import (
	"bufio"
	"encoding/base64"
	"io"
	"net/http"
	"strings"

	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/cryptobyte/asn1"
)

// maxResponderDepth is the most segments that a responder's path may have.
const maxResponderDepth = 8

// Move returns a copy of a request that carries OCSP, for the responder at the path prefix. It returns nil for any
// other request, and may have read from its body.
func Move(req *http.Request, prefix string) *http.Request {
	switch req.Method {
	case http.MethodPost:
		body := bufio.NewReaderSize(req.Body, 16)
		if first, err := body.Peek(1); err == nil && asn1.Tag(first[0]) == asn1.SEQUENCE {
			req = WithPath(req, prefix)
			req.Body = io.NopCloser(body)
			return req
		}
	case http.MethodGet, http.MethodHead:
		if encoded, ok := Find(req.URL.Path); ok {
			return WithPath(req, prefix+"/"+encoded)
		}
	}
	return nil
}

// Find finds the base64 of a DER SEQUENCE at the end of a path. The base64 may itself contain slashes.
func Find(path string) (encoded string, ok bool) {
	for range maxResponderDepth + 1 {
		if _, path, ok = strings.Cut(path, "/"); !ok {
			break
		}
		if !strings.HasPrefix(path, "M") { // the base64 of the tag 0x30
			continue
		}
		der, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(path, "="))
		if err != nil {
			continue
		}
		if s := cryptobyte.String(der); s.SkipASN1(asn1.SEQUENCE) && s.Empty() {
			return path, true
		}
	}
	return "", false
}

// WithPath returns a copy of a request with another path.
func WithPath(req *http.Request, path string) *http.Request {
	out := req.Clone(req.Context())
	out.URL.Path = path
	out.URL.RawPath = ""
	return out
}
