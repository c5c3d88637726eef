package peer

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
)

// selfSigned wraps a key in the certificate that TLS requires. Only the key matters. The certificate has no names, and
// neither end checks its dates, so a wrong clock cannot disconnect members.
func selfSigned(key crypto.Signer, now time.Time) (cert tls.Certificate, spki string, err error) {
	switch pub := key.Public().(type) {
	case ed25519.PublicKey:
	case *ecdsa.PublicKey:
		if pub.Curve != elliptic.P256() && pub.Curve != elliptic.P384() {
			return cert, "", fmt.Errorf("curve %s", pub.Curve.Params().Name)
		}
	default:
		return cert, "", fmt.Errorf("a key of type %T", pub)
	}
	form := &x509.Certificate{
		SerialNumber: big.NewInt(1),
		NotBefore:    now,
		NotAfter:     time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
	}
	der, err := x509.CreateCertificate(rand.Reader, form, form, key.Public(), key)
	if err != nil {
		return cert, "", fmt.Errorf("self-signing: %w", err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		return cert, "", fmt.Errorf("self-signing: %w", err)
	}
	return tls.Certificate{
		Certificate: [][]byte{der},
		PrivateKey:  key,
		Leaf:        leaf,
	}, string(leaf.RawSubjectPublicKeyInfo), nil
}

// serverTLS returns the configuration for one incoming connection. The protocols and the key can change between
// connections.
func (n *Network) serverTLS() *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           n.own(),
		ClientAuth:             tls.RequireAnyClientCert, // VerifyConnection checks its key
		NextProtos:             n.protocols(),
		SessionTicketsDisabled: true, // every connection must prove its key
		// A stranger would choose P-521, which costs many times as much.
		CurvePreferences: []tls.CurveID{tls.X25519MLKEM768, tls.X25519},
		VerifyConnection: func(cs tls.ConnectionState) error {
			_, err := n.nameOf(cs)
			return err
		},
	}
}

// clientTLS returns a configuration that accepts only the given server key. It has no session cache, so every
// connection proves its key.
func (n *Network) clientTLS(protocol, key string) *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           n.own(),
		NextProtos:             []string{protocol},
		SessionTicketsDisabled: true,
		InsecureSkipVerify:     true, // there is no CA and no name to verify; VerifyConnection compares the key
		VerifyConnection: func(cs tls.ConnectionState) error {
			got, err := keyOf(cs)
			if err != nil {
				return err
			}
			if got != key {
				return fmt.Errorf("the server presented key %s, which is not that member's key", n.describe(got))
			}
			return nil
		},
	}
}

// own returns the certificate for this member's current key.
func (n *Network) own() []tls.Certificate {
	n.mu.Lock()
	defer n.mu.Unlock()
	return []tls.Certificate{n.cert}
}

// named returns the member that owns a key, and whether that is its key in the newest set.
func (n *Network) named(key string) (name string, current bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.memberWith(key)
}

// memberWith is like named. The caller must hold n.mu.
func (n *Network) memberWith(key string) (name string, current bool) {
	name = n.names[key]
	if name == "" {
		for member, incoming := range n.incoming {
			if incoming == key {
				return member, false
			}
		}
	}
	return name, name != "" && n.keys[name] == key
}

// replaced reports whether a key is the previous key of a member that now has another. The caller must hold n.mu.
func (n *Network) replaced(key string) bool {
	current := n.keys[n.names[key]]
	return current != "" && current != key
}

// keyOf returns the SPKI of the key that the peer authenticated with.
func keyOf(cs tls.ConnectionState) (string, error) {
	if len(cs.PeerCertificates) == 0 {
		return "", errors.New("the peer presented no certificate")
	}
	// The handshake proves only the first certificate's key.
	return string(cs.PeerCertificates[0].RawSubjectPublicKeyInfo), nil
}

// nameOf returns the member or candidate that the peer authenticated as, or an error if its key is not allowed on this
// protocol.
func (n *Network) nameOf(cs tls.ConnectionState) (string, error) {
	key, err := keyOf(cs)
	if err != nil {
		return "", err
	}
	name, current := n.named(key)
	if candidate, ok := n.candidateWith(key); ok {
		name = candidate.Name
	}
	switch {
	case name != "" && !current && cs.NegotiatedProtocol != Exchange:
		return "", fmt.Errorf("key %s is not in the active member set", n.describe(key))
	case name == "":
		return "", fmt.Errorf("key %s does not belong to a member", n.describe(key))
	case name == n.self:
		return "", errors.New("the peer has this member's own key; another copy of this member is running")
	}
	return name, nil
}

// describe formats a key's id, and its owner if known, for error messages.
func (n *Network) describe(key string) string {
	id := ledger.Sum([]byte(key))
	if name, _ := n.named(key); name != "" {
		return fmt.Sprintf("%x of %q", id[:8], name)
	}
	return fmt.Sprintf("%x", id[:8])
}

// protocols returns the ALPN names that have a listener.
func (n *Network) protocols() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	out := make([]string, 0, len(n.streams))
	for p := range n.streams {
		out = append(out, p)
	}
	slices.Sort(out)
	return out
}
