package ocsp

import (
	"bytes"
	"errors"
	"fmt"

	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/cryptobyte/asn1"
)

const (
	// MaxRequestSize is the maximum size of a request in bytes. It is enough for 100 SHA-384 CertIDs.
	MaxRequestSize = 16 << 10
	// DefaultMaxRequests is the default maximum number of certificates in one request.
	DefaultMaxRequests = 100
	// maxNonce is the maximum length of a nonce in bytes. The minimum is 1 (RFC 9654 section 2.1).
	maxNonce = 128
)

// These elements are not allowed in a DER tbsRequest (RFC 6960 section 4.1.1), but deployed clients send them.
const (
	derV1           = "\xa0\x03\x02\x01\x00" // the default version, which Apple's client encodes
	derNoExtensions = "\xa2\x02\x30\x00"     // an empty extension list, from BouncyCastle before 1.77
)

var (
	// ErrMalformed means that a request has invalid syntax. The response is malformedRequest, and a retry cannot
	// succeed.
	ErrMalformed = errors.New("malformed OCSP request")
	// ErrUnsupported means that a request is well formed but uses a feature that this package does not support. The
	// response is also malformedRequest, because RFC 6960 has no separate status for this case.
	ErrUnsupported = errors.New("unsupported OCSP request")
)

// Request is a parsed OCSPRequest. Its slices alias Raw and must not be modified.
type Request struct {
	Raw   []byte   // the DER that was parsed
	Certs []CertID // the requested certificates, in order; at least one
	Nonce []byte   // 1 to 128 octets; nil when the request has none

	nonce []byte // the extension's value, as received

	// Proofs reports whether the client requested ledger proofs with each answer.
	Proofs bool

	// The responder ignores these fields. They are kept so that encode can reproduce the request exactly.
	version          []byte        // the whole [0] element of tbsRequest
	requestorName    []byte        // the whole [1] element
	signature        []byte        // the whole [0] element
	noExtensions     []byte        // the whole [2] element, if it is present and empty
	extensions       []extension   // requestExtensions in order, including the nonce
	singleExtensions [][]extension // indexed like Certs, but may be shorter
}

// NewRequest returns an unsigned request. nonce should be 32 bytes from a secure random source (RFC 9654 section 2.1),
// or nil to allow a cached response.
func NewRequest(nonce []byte, certs ...CertID) (*Request, error) {
	return makeRequest(nonce, false, certs)
}

// NewProofsRequest is like NewRequest, but also requests [Proofs]. It accepts at most 16 certificates.
func NewProofsRequest(nonce []byte, certs ...CertID) (*Request, error) {
	return makeRequest(nonce, true, certs)
}

func makeRequest(nonce []byte, proofs bool, certs []CertID) (*Request, error) {
	r := Request{Certs: certs}
	if nonce != nil {
		r.extensions = []extension{nonceExtension(nonce)}
	}
	if proofs {
		r.extensions = append(r.extensions, extension{oid: oidProofs, value: []byte(derNull)})
	}
	parsed, err := ParseRequest(r.encode())
	if err != nil {
		return nil, fmt.Errorf("making a request: %w", err)
	}
	return parsed, nil
}

// ParseRequest parses a request of at most MaxRequestSize bytes and DefaultMaxRequests certificates. The request must
// be strict DER, except that it may have an explicit version 1 or an empty extension list, as some deployed clients
// send. Every error wraps ErrMalformed or ErrUnsupported, and ErrMalformed takes precedence. The result aliases der,
// which must not be modified afterwards.
func ParseRequest(der []byte) (*Request, error) {
	return parseRequest(der, DefaultMaxRequests)
}

func parseRequest(der []byte, most int) (*Request, error) {
	r := new(Request)
	if err := r.parse(der, most); err != nil {
		return nil, err
	}
	return r, nil
}

// parse parses a request into r and reuses the capacity of r.Certs.
func (r *Request) parse(der []byte, most int) error {
	*r = Request{Raw: der, Certs: r.Certs[:0]}
	if len(der) > MaxRequestSize {
		return malformed("longer than %d octets", MaxRequestSize)
	}
	var request, tbs, name, list cryptobyte.String
	input := cryptobyte.String(der)
	if !input.ReadASN1(&request, asn1.SEQUENCE) || !input.Empty() {
		return malformed("not one DER SEQUENCE")
	}
	if !request.ReadASN1(&tbs, asn1.SEQUENCE) {
		return malformed("tbsRequest is not a SEQUENCE")
	}
	if request.PeekASN1Tag(explicit(0)) && !readWrapped(&request, &r.signature, 0, asn1.SEQUENCE) {
		return malformed("optionalSignature is not one SEQUENCE")
	}
	if !request.Empty() {
		return malformed("trailing data in the request")
	}

	// DER omits the default version, but Apple clients send it. The parser keeps such optional parts, so that every
	// accepted request encodes to its own bytes.
	if tbs.PeekASN1Tag(explicit(0)) {
		if !bytes.HasPrefix(tbs, []byte(derV1)) {
			return malformed("a version other than v1")
		}
		r.version = tbs[:len(derV1)]
		tbs.Skip(len(derV1))
	}
	if tbs.PeekASN1Tag(explicit(1)) {
		var (
			inner cryptobyte.String
			tag   asn1.Tag
		)
		if !tbs.ReadASN1Element(&name, explicit(1)) {
			return malformed("requestorName is truncated")
		}
		r.requestorName = name
		if !name.ReadASN1(&inner, explicit(1)) || !inner.ReadAnyASN1(&name, &tag) || !inner.Empty() {
			return malformed("requestorName is not one GeneralName")
		}
	}
	if !tbs.ReadASN1(&list, asn1.SEQUENCE) || list.Empty() {
		return malformed("requestList is not a SEQUENCE of at least one Request")
	}
	if err := r.readRequestList(list, most); err != nil {
		return err
	}
	if string(tbs) == derNoExtensions {
		r.noExtensions = tbs
		tbs = nil
	}
	if tbs.PeekASN1Tag(explicit(2)) {
		var wrapped cryptobyte.String
		if !tbs.ReadASN1(&wrapped, explicit(2)) || !readExtensions(&wrapped, &r.extensions) || !wrapped.Empty() {
			return malformed("requestExtensions are not well formed")
		}
	}
	if !tbs.Empty() {
		return malformed("trailing data in tbsRequest")
	}
	if err := r.readExtensions(); err != nil {
		return err
	}
	// This check is last, so that ErrMalformed takes precedence over ErrUnsupported.
	return r.supported()
}

// readRequestList parses requestList. It stops with an error as soon as the list exceeds most entries.
func (r *Request) readRequestList(list cryptobyte.String, most int) error {
	for !list.Empty() {
		if len(r.Certs) == most {
			return fmt.Errorf("%w: more than %d certificates", ErrUnsupported, most)
		}
		var (
			item       cryptobyte.String
			extensions []extension
		)
		if !list.ReadASN1(&item, asn1.SEQUENCE) {
			return malformed("Request %d is not a SEQUENCE", len(r.Certs))
		}
		id, err := readCertID(&item)
		if err != nil {
			return malformed("Request %d: %v", len(r.Certs), err)
		}
		if item.PeekASN1Tag(explicit(0)) {
			var wrapped cryptobyte.String
			if !item.ReadASN1(&wrapped, explicit(0)) || !readExtensions(&wrapped, &extensions) || !wrapped.Empty() {
				return malformed("Request %d: singleRequestExtensions are not well formed", len(r.Certs))
			}
		}
		if !item.Empty() {
			return malformed("Request %d: trailing data", len(r.Certs))
		}
		r.Certs = append(r.Certs, id)
		if extensions != nil {
			r.singleExtensions = append(r.singleExtensions,
				make([][]extension, len(r.Certs)-len(r.singleExtensions))...)
			r.singleExtensions[len(r.Certs)-1] = extensions
		}
	}
	return nil
}

// readExtensions sets the nonce and Proofs from the request's extensions.
func (r *Request) readExtensions() error {
	for _, e := range r.extensions {
		switch e.oid {
		case oidProofs:
			if string(e.value) != derNull {
				return malformed("the request for proofs is not NULL")
			}
			r.Proofs = true
			continue
		case oidNonce:
		default:
			continue
		}
		var nonce cryptobyte.String
		value := cryptobyte.String(e.value)
		if !value.ReadASN1(&nonce, asn1.OCTET_STRING) || !value.Empty() {
			nonce = e.value // RFC 2560 did not specify the wrapper, and Netty's client omits it
		}
		if len(nonce) < 1 || len(nonce) > maxNonce {
			return malformed("a nonce of %d octets: RFC 9654 allows 1 to %d", len(nonce), maxNonce)
		}
		r.Nonce = nonce
		r.nonce = e.value
	}
	return nil
}

// supported returns ErrUnsupported if a well-formed request uses a feature that is not supported.
func (r *Request) supported() error {
	for i, id := range r.Certs {
		if id.Hash == 0 {
			return fmt.Errorf("%w: Request %d: unknown hash algorithm", ErrUnsupported, i)
		}
	}
	for i, list := range r.singleExtensions {
		for _, e := range list {
			if e.critical {
				return fmt.Errorf("%w: Request %d: unknown critical extension", ErrUnsupported, i)
			}
		}
	}
	for _, e := range r.extensions {
		if e.critical && e.oid != oidNonce && e.oid != oidProofs {
			return fmt.Errorf("%w: unknown critical extension", ErrUnsupported)
		}
	}
	if r.Proofs && len(r.Certs) > maxProofs {
		return fmt.Errorf("%w: proofs of more than %d certificates", ErrUnsupported, maxProofs)
	}
	return nil
}

// encode returns the DER of the request. It uses the Raw field of each CertID, but not r.Raw.
func (r *Request) encode() []byte {
	var w writer
	w.octets(r.signature)
	tbs := w.mark()
	w.octets(r.noExtensions)
	w.extensions(2, r.extensions...)
	list := w.mark()
	for i := len(r.Certs) - 1; i >= 0; i-- {
		item := w.mark()
		if i < len(r.singleExtensions) {
			w.extensions(0, r.singleExtensions[i]...)
		}
		w.octets(r.Certs[i].Raw)
		w.wrap(tagSequence, item)
	}
	w.wrap(tagSequence, list)
	w.octets(r.requestorName)
	w.octets(r.version)
	w.wrap(tagSequence, tbs)
	w.wrap(tagSequence, 0)
	der, _ := w.written() // only encoding a time can fail
	return der
}

// readWrapped reads the whole element [n] EXPLICIT that wraps exactly one element of the given tag.
func readWrapped(s *cryptobyte.String, out *[]byte, n uint8, tag asn1.Tag) bool {
	var element, wrapped, inner cryptobyte.String
	if !s.ReadASN1Element(&element, explicit(n)) {
		return false
	}
	*out = element
	return element.ReadASN1(&wrapped, explicit(n)) && wrapped.ReadASN1(&inner, tag) && wrapped.Empty()
}

func malformed(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrMalformed, fmt.Sprintf(format, args...))
}
