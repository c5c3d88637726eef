package gateway

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"net/http"
	"strings"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/mirror"
	"github.com/quorate-pki/quorate/reason"
)

// The headers of forward auth, in the canonical form of net/http.
const (
	// HeaderCertificate is the request header with the certificate that the client used in its TLS handshake with the
	// proxy. Its value is URL-encoded PEM, as nginx provides it, or the DER in base64.
	HeaderCertificate = "X-Client-Certificate"

	HeaderDID    = "X-Quorate-Did"    // of an admitted client
	HeaderVendor = "X-Quorate-Vendor" // of an admitted client; empty for an operator's own names
	HeaderSerial = "X-Quorate-Serial" // of an admitted client; may be empty
	HeaderReason = "X-Quorate-Reason" // the slug of the reason for a refusal
)

// forwardAuth answers 200 to admit a client, 403 to refuse it, and 503 if the view is stale or unreadable. It ignores
// the method and the path, because proxies pass on those of the client's request.
func (g *Gateway) forwardAuth(w http.ResponseWriter, r *http.Request) {
	hash, ok := certificateHash(r.Header[HeaderCertificate])
	if !ok {
		g.refuse(w, http.StatusForbidden, reason.New(reason.PeerNoCertificate, ""))
		return
	}
	now := g.Now()
	c, err := g.view.Lookup(hash, now)
	if err != nil {
		g.refuse(w, http.StatusServiceUnavailable, asRefusal(err), describe(hash, nil)...)
		return
	}
	if refusal := g.cfg.Rules.Decide(c, now); refusal != nil {
		g.refuse(w, http.StatusForbidden, refusal, describe(hash, c)...)
		return
	}
	g.metrics.admitted.Inc()
	h, values := w.Header(), []string{c.DID, c.Vendor, c.Serial}
	h[HeaderDID], h[HeaderVendor], h[HeaderSerial] = values[0:1:1], values[1:2:2], values[2:3:3]
}

func (g *Gateway) refuse(w http.ResponseWriter, status int, refusal *reason.Error, attrs ...any) {
	g.logRefusal("refused a request", "forward_auth", refusal, attrs...)
	w.Header().Set(HeaderReason, reason.Of(refusal.Code).Slug)
	w.WriteHeader(status)
}

// describe returns the log attributes of a certificate, which may be nil.
func describe(hash ledger.Hash, c *mirror.Certificate) []any {
	attrs := []any{"sha256", hex.EncodeToString(hash[:])}
	if c != nil {
		attrs = append(attrs, "did", c.DID)
	}
	return attrs
}

// certificateHash returns the SHA-256 of the one certificate in the values of HeaderCertificate. It does not parse the
// certificate: all that the gateway knows about it comes from the ledger.
func certificateHash(values []string) (hash ledger.Hash, ok bool) {
	if len(values) != 1 {
		return hash, false
	}
	var textBuffer, derBuffer [2048]byte // enough for most certificates, so that nothing is allocated
	text := textBuffer[:0]
	for rest := values[0]; ; rest = rest[2:] {
		var plain string
		var escaped bool
		plain, rest, escaped = strings.Cut(rest, "%")
		if text = append(text, plain...); !escaped {
			break
		}
		var err error
		if text, err = hex.AppendDecode(text, []byte(rest[:min(2, len(rest))])); err != nil || len(rest) < 2 {
			return hash, false
		}
	}
	if body, isPEM := bytes.CutPrefix(text, []byte("-----BEGIN CERTIFICATE-----")); isPEM {
		if text, ok = bytes.CutSuffix(bytes.TrimSpace(body), []byte("-----END CERTIFICATE-----")); !ok {
			return hash, false
		}
	}
	der, err := base64.StdEncoding.AppendDecode(derBuffer[:0], text) // The decoder skips line breaks.
	if err != nil || len(der) == 0 {
		return hash, false
	}
	return ledger.Sum(der), true
}
