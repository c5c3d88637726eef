package ocsp

import (
	"context"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	responseType = "application/ocsp-response"
	pemType      = "application/pem-certificate-chain"

	certificateName = "responder.pem" // not valid base64, so it cannot be an OCSP request
)

// These header values are shared between responses and must not be modified.
var (
	noStore             = []string{"no-store"}
	responseContentType = []string{responseType}
)

// ServeHTTP serves OCSP requests by POST and GET under the prefix. OCSP errors are sent with HTTP status 200, as
// clients expect.
//
// GET <prefix>/responder.pem returns the responder certificate. The download is not authenticated, so compare the
// certificate with a copy from the member before you pin it.
//
// The HTTP server must set a read timeout.
func (r *Responder) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	// Use the decoded path, because clients may or may not escape '/', '+' and '='. In a path, '+' does not mean a
	// space.
	rest, ok := strings.CutPrefix(req.URL.Path, r.cfg.Prefix)
	if !ok || rest != "" && rest[0] != '/' {
		http.NotFound(w, req)
		return
	}
	// Clients add extra slashes when the configured URL ends with one. They are safe to remove, because a DER request
	// begins with 0x30 and its base64 therefore never begins with a slash.
	rest = strings.TrimLeft(rest, "/")
	switch {
	case req.Method == http.MethodGet || req.Method == http.MethodHead:
		if rest == certificateName {
			r.serveCertificate(w)
			return
		}
		r.serveGet(w, req, rest)
	case req.Method == http.MethodPost && rest == "":
		r.servePost(w, req)
	case req.Method == http.MethodPost && rest != certificateName:
		http.NotFound(w, req)
	default:
		allow := "GET, HEAD, POST"
		if rest != "" {
			allow = "GET, HEAD"
		}
		w.Header().Set("Allow", allow)
		http.Error(w, "OCSP requests must use GET or POST", http.StatusMethodNotAllowed)
	}
}

func (r *Responder) serveCertificate(w http.ResponseWriter) {
	w.Header().Set("Content-Type", pemType)
	w.Header().Set("Cache-Control", "no-cache")
	_, _ = w.Write(r.certificate) // an error means that the client disconnected
}

// servePost answers the request in the body (RFC 6960 appendix A.1). The response is not cacheable. The request's
// Content-Type is ignored, because some clients that cannot be updated send a wrong one or none.
func (r *Responder) servePost(w http.ResponseWriter, req *http.Request) {
	if req.ContentLength > MaxRequestSize {
		w.Header().Set("Connection", "close") // avoid reading the oversized body
		r.fail(w, req, malformed("a body of %d octets", req.ContentLength))
		return
	}
	x := exchanges.Get().(*exchange)
	defer exchanges.Put(x)
	x.remote = req.RemoteAddr
	if err := x.readBody(w, req); err != nil {
		r.fail(w, req, err)
		return
	}
	if g := r.respond(w, req, x); g != nil {
		h := w.Header()
		h["Date"] = r.dates.at(g.unixTime)
		h["Cache-Control"] = noStore
		write(w, g.body)
	}
}

// readBody reads a body of at most MaxRequestSize octets.
func (x *exchange) readBody(w http.ResponseWriter, req *http.Request) error {
	n := int(req.ContentLength) // at most MaxRequestSize
	if n < 0 {
		in, err := io.ReadAll(http.MaxBytesReader(w, req.Body, MaxRequestSize))
		if err != nil {
			return malformed("reading the body: %v", err)
		}
		x.in = in
		return nil
	}
	x.in = slices.Grow(x.in[:0], n)[:n]
	if _, err := io.ReadFull(req.Body, x.in); err != nil { // net/http limits the body to ContentLength
		return malformed("reading the body: %v", err)
	}
	return nil
}

// serveGet answers the request in the URL path and sets the HTTP caching headers (RFC 5019 section 6).
func (r *Responder) serveGet(w http.ResponseWriter, req *http.Request, encoded string) {
	x := exchanges.Get().(*exchange)
	defer exchanges.Put(x)
	x.remote = req.RemoteAddr
	if err := x.decodePath(encoded); err != nil {
		r.fail(w, req, err)
		return
	}
	g := r.respond(w, req, x)
	if g == nil {
		return
	}
	h := w.Header()
	h["Date"] = r.dates.at(g.unixTime)
	if g.caching == nil {
		h["Cache-Control"] = noStore
		write(w, g.body)
		return
	}
	for i, name := range cachingHeaders {
		h[name] = g.caching[i : i+1 : i+1]
	}
	// If-Modified-Since is ignored, because a status can change twice within one second.
	if matches(req.Header["If-None-Match"], g.caching[etagIndex]) {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	write(w, g.body)
}

// respond returns the response to the request in x.in. On failure it writes an error response and returns nil. The
// result is valid until x is returned to the pool.
func (r *Responder) respond(w http.ResponseWriter, req *http.Request, x *exchange) *httpResponse {
	m, err := r.parseAndSnapshot(req.Context(), x)
	if err != nil {
		r.fail(w, req, err)
		return nil
	}
	cached, repeated := r.recent.find(x.in) // A response is cached only when its request is repeated.
	if cached != nil && cached.current(m) {
		cached.count.Add(1)
		return cached
	}

	g := &x.response
	*g = httpResponse{request: x.in, version: m.version, unixTime: m.now.Unix()}
	if err := r.buildAnswer(req.Context(), x, m); err != nil {
		r.fail(w, req, err)
		return nil
	}
	x.out.reset()
	x.out.response(&x.answer.data, &r.signer.algorithm, x.answer.signature)
	g.body, err = x.out.written()
	if err != nil {
		r.fail(w, req, err)
		return nil
	}
	g.count = r.cfg.Answered.of(&x.answer.data)
	g.count.Add(1)
	if x.answer.cacheable() && (repeated || req.Method != http.MethodPost) {
		g.caching = x.answer.caching(&x.out.times)
		if repeated {
			r.recent.keep(g)
		}
	}
	return g
}

// decodePath decodes base64 from an unescaped URL path into x.in. Padding is optional, because some clients strip it.
func (x *exchange) decodePath(encoded string) error {
	encoded = strings.TrimRight(encoded, "=")
	if base64.RawStdEncoding.DecodedLen(len(encoded)) > MaxRequestSize {
		return malformed("longer than %d octets", MaxRequestSize)
	}
	var err error
	if x.in, err = strictBase64.AppendDecode(x.in[:0], []byte(encoded)); err != nil {
		return malformed("the path is not base64: %v", err)
	}
	return nil
}

var strictBase64 = base64.RawStdEncoding.Strict()

// cacheable reports whether the answer may be served to other clients. An answer with a nonce or proofs may not. Nor
// may an answer about an unpublished certificate, because clients poll while they wait for publication.
func (a *answer) cacheable() bool {
	for i := range a.data.responses {
		if s := &a.data.responses[i]; s.status == statusUnknown || s.status == statusNonIssued || s.proofs != nil {
			return false
		}
	}
	return a.data.nonce == nil
}

// caching holds the values for cachingHeaders, in the same order. They must not be modified.
type caching []string

var cachingHeaders = [4]string{"Cache-Control", "Etag", "Last-Modified", "Expires"}

const etagIndex = 1 // index of the ETag in cachingHeaders

// caching returns the header values of RFC 5019 section 6.2. max-age counts from a.now, which is never before
// thisUpdate.
//
// The ETag is the XOR of the last 16 bytes of the response's signature and of each attached certificate. A certificate
// ends with its own signature, so those bytes identify it. The certificates are included because they can change while
// the cached signature stays the same. All values are slices of one string, to save allocations.
func (a *answer) caching(times *timeFormatter) caching {
	thisUpdate := a.data.responses[0].thisUpdate
	nextUpdate := a.data.responses[0].nextUpdate
	for i := range a.data.responses { // certificates from different ledgers have different times
		if s := &a.data.responses[i]; s.nextUpdate.Before(nextUpdate) {
			thisUpdate = s.thisUpdate
			nextUpdate = s.nextUpdate
		}
	}
	var space [160]byte
	var ends [4]int
	b := append(space[:0], "max-age="...)
	b = strconv.AppendInt(b, max(0, int64(nextUpdate.Sub(a.now)/time.Second)), 10)
	b = append(b, ", public, no-transform, must-revalidate"...)
	ends[0] = len(b)
	mixed := [16]byte(a.signature[len(a.signature)-16:])
	for _, c := range a.data.certificates {
		subtle.XORBytes(mixed[:], mixed[:], c.Raw[len(c.Raw)-16:])
	}
	b = append(b, '"')
	b = append(hex.AppendEncode(b, mixed[:]), '"')
	ends[1] = len(b)
	b = times.appendHTTP(b, thisUpdate)
	ends[2] = len(b)
	b = times.appendHTTP(b, nextUpdate)
	ends[3] = len(b)
	all := string(b)
	values := make(caching, len(ends))
	begin := 0
	for i, end := range ends {
		values[i] = all[begin:end]
		begin = end
	}
	return values
}

// matches reports whether If-None-Match lists tag, using weak comparison (RFC 9110 section 13.1.2).
func matches(ifNoneMatch []string, tag string) bool {
	opaque := strings.TrimPrefix(tag, "W/")
	for _, line := range ifNoneMatch {
		for candidate := range strings.SplitSeq(line, ",") {
			candidate = strings.TrimSpace(candidate)
			if candidate == "*" || strings.TrimPrefix(candidate, "W/") == opaque {
				return true
			}
		}
	}
	return false
}

// fail writes an error response that must not be cached.
func (r *Responder) fail(w http.ResponseWriter, req *http.Request, err error) {
	status := statusOf(err)
	switch {
	case status != internalError:
		r.cfg.Answered.ofError(status).Add(1)
		r.cfg.Log.DebugContext(req.Context(), "OCSP request not answered", "status", status.String(), "err", err)
	case errors.Is(err, context.Canceled) && req.Context().Err() != nil:
		r.cfg.Log.DebugContext(req.Context(), "OCSP client disconnected", "err", err)
	default:
		r.cfg.Answered.ofError(status).Add(1)
		r.cfg.Log.ErrorContext(req.Context(), "OCSP request failed", "err", err)
	}
	w.Header()["Cache-Control"] = noStore
	write(w, encodeError(status))
}

func write(w http.ResponseWriter, body []byte) {
	w.Header()["Content-Type"] = responseContentType
	_, _ = w.Write(body) // an error means that the client disconnected
}
