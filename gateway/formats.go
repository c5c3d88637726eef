package gateway

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"strings"

	"github.com/quorate-pki/quorate/ledger"
)

// HeaderCertificate is the request header in which nginx and Caddy send the client's certificate.
const HeaderCertificate = "X-Client-Certificate"

// A format is the way in which one kind of proxy sends the certificate from its TLS handshake with the client. A proxy
// passes the other formats' headers on as the client wrote them, so a gateway reads only one.
type format struct {
	header string // in the canonical form of net/http
	// hash returns the SHA-256 of the certificate in the header's value. It does not parse the certificate: all that
	// the gateway knows about it comes from the ledger.
	// If der is not nil, it receives the certificate, unless the format lacks that.
	hash func(value string, der *[]byte) (ledger.Hash, bool)
}

// formats returns the values of ForwardAuthConfig.Format.
func formats() map[string]format {
	return map[string]format{
		"nginx": {HeaderCertificate, hashEscapedPEM},
		"caddy": {HeaderCertificate, func(value string, der *[]byte) (ledger.Hash, bool) {
			return hashBase64([]byte(value), der)
		}},
		"traefik": {"X-Forwarded-Tls-Client-Cert", hashTraefik},
		"envoy":   {"X-Forwarded-Client-Cert", hashEnvoy},
		"rfc9440": {"Client-Cert", hashByteSequence},
	}
}

// certificateBuffer is enough for most certificates, so that nothing is allocated.
type certificateBuffer [2048]byte

func hashBase64(text []byte, keep *[]byte) (ledger.Hash, bool) {
	var buffer certificateBuffer
	der, err := base64.StdEncoding.AppendDecode(buffer[:0], text) // The decoder skips line breaks.
	if err != nil {
		return ledger.Hash{}, false
	}
	if keep != nil {
		*keep = append([]byte{}, der...)
	}
	return ledger.Sum(der), len(der) > 0
}

// unescape appends a percent-encoded text, decoded. It returns nil if the text is malformed.
func unescape(out []byte, text string) []byte {
	for {
		plain, rest, escaped := strings.Cut(text, "%")
		out = append(out, plain...)
		if !escaped {
			return out
		}
		var err error
		if out, err = hex.AppendDecode(out, []byte(rest[:min(2, len(rest))])); err != nil || len(rest) < 2 {
			return nil
		}
		text = rest[2:]
	}
}

// hashEscapedPEM reads nginx's $ssl_client_escaped_cert.
func hashEscapedPEM(value string, der *[]byte) (ledger.Hash, bool) {
	var buffer certificateBuffer
	text, begins := bytes.CutPrefix(unescape(buffer[:0], value), []byte("-----BEGIN CERTIFICATE-----"))
	text, ends := bytes.CutSuffix(bytes.TrimSpace(text), []byte("-----END CERTIFICATE-----"))
	hash, ok := hashBase64(text, der)
	return hash, ok && begins && ends
}

// hashTraefik reads the client's chain, which is in base64 with commas in between. The client has proved only the key
// of the first certificate.
func hashTraefik(value string, der *[]byte) (ledger.Hash, bool) {
	first, _, _ := strings.Cut(value, ",")
	return hashBase64([]byte(first), der)
}

// hashEnvoy reads the field Hash, which Envoy always sets. A second one is from another hop, or from a name that the
// client wrote into its own certificate, so it makes the value unusable.
func hashEnvoy(value string, _ *[]byte) (hash ledger.Hash, ok bool) {
	_, rest, _ := strings.Cut(";"+value, ";Hash=")
	digits, _, _ := strings.Cut(rest, ";")
	sum, err := hex.DecodeString(digits)
	if err != nil || len(sum) != len(hash) || strings.Count(value, "Hash=") != 1 {
		return hash, false
	}
	return ledger.Hash(sum), true
}

// hashByteSequence reads base64 between colons (RFC 9440 section 2.1).
func hashByteSequence(value string, der *[]byte) (ledger.Hash, bool) {
	text, begins := strings.CutPrefix(value, ":")
	text, ends := strings.CutSuffix(text, ":")
	hash, ok := hashBase64([]byte(text), der)
	return hash, ok && begins && ends
}
