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

	certificateName = "responder.pem" // not base64, so never a request
)

// Values of headers, which nobody changes.
var (
	noStore    = []string{"no-store"}
	isResponse = []string{responseType}
)

// ServeHTTP answers POST and GET requests under the prefix, and GET <prefix>/responder.pem with the responder's
// certificate, for operators to look at. That comes over a connection nobody vouches for: a certificate to pin
// must be compared with what the member published elsewhere. An OCSP error is still HTTP 200, as clients expect.
//
// The server in front must bound the time a request may take to arrive.
func (r *Responder) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	// The decoded path: '/' and %2F, '+' and %2B, '=' and %3D are alike in it, and clients send either. A plus
	// stays a plus; only queries use it for a space.
	rest, ok := strings.CutPrefix(req.URL.Path, r.cfg.Prefix)
	if !ok || rest != "" && rest[0] != '/' {
		http.NotFound(w, req)
		return
	}
	// One slash separates, more come from joining a URL that ends with one. No request begins with a slash: it
	// would begin with an octet above 0xfb, and DER begins with 0x30.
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
		http.Error(w, "OCSP is asked by GET or POST", http.StatusMethodNotAllowed)
	}
}

func (r *Responder) serveCertificate(w http.ResponseWriter) {
	w.Header().Set("Content-Type", pemType)
	w.Header().Set("Cache-Control", "no-cache")
	_, _ = w.Write(r.certificate) // an error means that the client went away
}

// servePost answers the request in the body (RFC 6960 appendix A.1). It cannot be cached. The Content-Type is
// ignored, because clients that cannot be updated send a wrong one or none.
func (r *Responder) servePost(w http.ResponseWriter, req *http.Request) {
	if req.ContentLength > MaxRequestSize {
		w.Header().Set("Connection", "close") // rather than read what is too long to be looked at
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
	if g := r.give(w, req, x); g != nil {
		h := w.Header()
		h["Date"], h["Cache-Control"] = r.dates.at(g.second), noStore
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
	if _, err := io.ReadFull(req.Body, x.in); err != nil { // the server ends the body there
		return malformed("reading the body: %v", err)
	}
	return nil
}

// serveGet answers the request in the path, with what lets caches serve it (RFC 5019 section 6).
func (r *Responder) serveGet(w http.ResponseWriter, req *http.Request, encoded string) {
	x := exchanges.Get().(*exchange)
	defer exchanges.Put(x)
	x.remote = req.RemoteAddr
	if err := x.decodePath(encoded); err != nil {
		r.fail(w, req, err)
		return
	}
	g := r.give(w, req, x)
	if g == nil {
		return
	}
	h := w.Header()
	h["Date"] = r.dates.at(g.second)
	if g.caching == nil {
		h["Cache-Control"] = noStore
		write(w, g.body)
		return
	}
	for i, name := range cachingHeaders {
		h[name] = g.caching[i : i+1 : i+1]
	}
	// If-Modified-Since is not looked at: two statuses may have one time, since times are whole seconds.
	if matches(req.Header["If-None-Match"], g.caching[tag]) {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	write(w, g.body)
}

// give returns the answer to the request in x.in, as it goes out; nil when an error went out instead. It is valid until
// x is given back.
func (r *Responder) give(w http.ResponseWriter, req *http.Request, x *exchange) *given {
	g, again := &x.given, false
	m, err := r.read(req.Context(), x)
	if err == nil {
		var before *given
		if before, again = r.lately.find(x.in); before != nil && before.stands(m) {
			before.count.Add(1)
			return before
		}
		*g = given{request: x.in, version: m.version, second: m.now.Unix()}
		err = r.judge(req.Context(), x, m)
	}
	if err == nil {
		x.out.reset()
		x.out.response(&x.answer.data, &r.signer.algorithm, x.answer.signature)
		g.body, err = x.out.written()
	}
	if err != nil {
		r.fail(w, req, err)
		return nil
	}
	g.count = r.cfg.Answered.of(&x.answer.data)
	g.count.Add(1)
	if x.answer.cacheable() && (again || req.Method != http.MethodPost) {
		g.caching = x.answer.caching(&x.out.times)
		if again {
			r.lately.keep(g)
		}
	}
	return g
}

// decodePath decodes base64 from a path that is unescaped already. Padding may be missing, as some clients strip
// it from URLs.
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

// cacheable tells whether others may be served the same answer: it has no nonce and no proofs, and says nothing that
// the next block is likely to change. Clients ask about a certificate while they wait for it to be published.
func (a *answer) cacheable() bool {
	for i := range a.data.responses {
		if s := &a.data.responses[i]; s.status == statusUnknown || s.status == statusNonIssued || s.proofs != nil {
			return false
		}
	}
	return a.data.nonce == nil
}

// caching are the values of cachingHeaders. Nobody changes them.
type caching []string

var cachingHeaders = [4]string{"Cache-Control", "Etag", "Last-Modified", "Expires"}

const tag = 1 // the place of the entity tag

// caching makes the headers of RFC 5019 section 6.2. Ages are counted from now, which is not before the state's time
// even when this node's clock is slow. The tag is of the end of the signature, which is over all that the answer says,
// and of the ends of the certificates beside it, which are signatures too: another certificate may go with a signature
// that is kept. All values are parts of one string, since this is a good part of the work for an answer.
func (a *answer) caching(times *calendar) caching {
	thisUpdate, nextUpdate := a.data.responses[0].thisUpdate, a.data.responses[0].nextUpdate
	for i := range a.data.responses { // those of several channels are as of different times
		if s := &a.data.responses[i]; s.nextUpdate.Before(nextUpdate) {
			thisUpdate, nextUpdate = s.thisUpdate, s.nextUpdate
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
	all, values, begin := string(b), make(caching, len(ends)), 0
	for i, end := range ends {
		values[i], begin = all[begin:end], end
	}
	return values
}

// matches compares weakly, as If-None-Match wants (RFC 9110 section 13.1.2).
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

// fail writes an error answer, which nobody may cache.
func (r *Responder) fail(w http.ResponseWriter, req *http.Request, err error) {
	status := statusOf(err)
	switch {
	case status != internalError:
		r.cfg.Answered.ofError(status).Add(1)
		r.cfg.Log.DebugContext(req.Context(), "OCSP request not answered", "status", status.String(), "err", err)
	case errors.Is(err, context.Canceled) && req.Context().Err() != nil:
		r.cfg.Log.DebugContext(req.Context(), "OCSP client went away", "err", err)
	default:
		r.cfg.Answered.ofError(status).Add(1)
		r.cfg.Log.ErrorContext(req.Context(), "OCSP request failed", "err", err)
	}
	w.Header()["Cache-Control"] = noStore
	write(w, encodeError(status))
}

func write(w http.ResponseWriter, body []byte) {
	w.Header()["Content-Type"] = isResponse
	_, _ = w.Write(body) // an error means that the client went away
}
