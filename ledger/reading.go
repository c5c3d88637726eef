package ledger

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"time"
)

// A ReaderToken authenticates a reader to one node of a private channel for a few minutes. It names the node's address,
// so that a server which receives it cannot use it at another.
type ReaderToken struct {
	Channel   string `cbor:"1,keyasint"` // the channel's name
	Host      string `cbor:"2,keyasint"` // see TokenHost
	Expires   Millis `cbor:"3,keyasint"`
	Key       Hash   `cbor:"4,keyasint"` // the reader's key id
	Signature []byte `cbor:"5,keyasint,omitempty"`
}

// ReaderTokenLifetime is how long a new token is valid. A node accepts twice that, which allows for clocks that differ.
const ReaderTokenLifetime = 5 * time.Minute

// Message returns what the reader signs.
func (t ReaderToken) Message() []byte {
	t.Signature = nil
	return append([]byte("quorate/reader/1\n"), Encode(t)...)
}

// TokenHost returns the host and the port of a node's URL, in lower case.
func TokenHost(node *url.URL) string {
	port := node.Port()
	if port == "" {
		port = map[string]string{"http": "80", "https": "443"}[node.Scheme]
	}
	return net.JoinHostPort(strings.ToLower(node.Hostname()), port)
}

// NewReaderToken returns a bearer token (RFC 6750) for a channel at one node.
func NewReaderToken(key Signer, channel string, node *url.URL, now time.Time) (text string, err error) {
	t := ReaderToken{
		Channel: channel,
		Host:    TokenHost(node),
		Expires: MillisOf(now.Add(ReaderTokenLifetime)),
		Key:     key.KeyID(),
	}
	if t.Signature, err = key.SignCOSE(t.Message()); err != nil {
		return "", fmt.Errorf("signing a reader's token: %w", err)
	}
	return base64.RawURLEncoding.EncodeToString(Encode(t)), nil
}

// ParseReaderToken decodes a token without verifying it.
func ParseReaderToken(text string) (t ReaderToken, _ error) {
	raw, err := base64.RawURLEncoding.Strict().DecodeString(text)
	if err != nil || Decode(raw, &t) != nil {
		return t, errors.New("the token is missing or malformed")
	}
	return t, nil
}
