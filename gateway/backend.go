package gateway

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"io/fs"
	"net"
	"path/filepath"
	"strings"
	"time"

	"github.com/pires/go-proxyproto"
	"github.com/pires/go-proxyproto/tlvparse"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/internal/durable"
)

// The TLVs of the PROXY protocol with a peer's vendor and serial. They are in the range for applications.
const (
	tlvVendor proxyproto.PP2Type = 0xE0
	tlvSerial proxyproto.PP2Type = 0xE1
)

// dial connects to the backend, and tells it who the peer is. The connection closes when ctx ends.
func (p *tlsProxy) dial(ctx context.Context, c *mirror.Certificate, peer *tls.Conn) (duplex, error) {
	network := "tcp"
	address := p.cfg.Backend
	if path, ok := strings.CutPrefix(address, "unix:"); ok {
		network = "unix"
		address = p.g.cfg.Path(path)
	}
	dialing, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	raw, err := new(net.Dialer).DialContext(dialing, network, address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = raw.Close() })
	if p.cfg.ProxyProtocol {
		if err := writeProxyHeader(raw, c, peer); err != nil {
			return nil, err
		}
	}
	if p.ca == nil {
		return raw.(duplex), nil
	}
	identity, err := p.ca.issue(c.DID, p.g.Now())
	if err != nil {
		return nil, err
	}
	// The backend is on this machine, so TLS only carries the identity. That needs no costly key exchange either.
	backend := tls.Client(raw, &tls.Config{
		InsecureSkipVerify: true,
		CurvePreferences:   []tls.CurveID{tls.X25519, tls.CurveP256},
		Certificates:       []tls.Certificate{identity},
		NextProtos:         strings.Fields(peer.ConnectionState().NegotiatedProtocol),
	})
	return backend, backend.HandshakeContext(dialing)
}

// writeProxyHeader sends a header of the PROXY protocol, version 2. The DID stands in for the certificate's common
// name, which stock software reads and which the peer could otherwise choose.
func writeProxyHeader(backend net.Conn, c *mirror.Certificate, peer *tls.Conn) error {
	ssl, err := tlvparse.PP2SSL{
		Client: tlvparse.PP2_BITFIELD_CLIENT_SSL | tlvparse.PP2_BITFIELD_CLIENT_CERT_CONN |
			tlvparse.PP2_BITFIELD_CLIENT_CERT_SESS,
		TLV: []proxyproto.TLV{
			{
				Type:  proxyproto.PP2_SUBTYPE_SSL_VERSION,
				Value: []byte(strings.Replace(tls.VersionName(peer.ConnectionState().Version), " ", "v", 1)),
			},
			{Type: proxyproto.PP2_SUBTYPE_SSL_CN, Value: []byte(c.DID)},
		}}.Marshal()
	if err != nil {
		return err
	}
	header := proxyproto.HeaderProxyFromAddrs(2, peer.RemoteAddr(), peer.LocalAddr())
	err = header.SetTLVs([]proxyproto.TLV{
		ssl,
		{Type: tlvVendor, Value: []byte(c.Vendor)},
		{Type: tlvSerial, Value: []byte(c.Serial)},
	})
	if err != nil {
		return err
	}
	_, err = header.WriteTo(backend)
	return err
}

// A backendCA certifies the gateway to a backend under a peer's DID. It serves backends that can take a user name from
// a client certificate, but not from the PROXY protocol. Only those backends trust it.
type backendCA struct {
	certificate    *x509.Certificate
	key, clientKey crypto.Signer
}

// openBackendCA reads or generates backend-ca.key in the state directory, and writes its certificate to backend-ca.pem.
// The certificate does not expire, and an earlier copy of it stays usable.
func openBackendCA(dir string) (b *backendCA, err error) {
	b = new(backendCA)
	if b.clientKey, err = ca.GenerateKey(profile.P256, rand.Reader); err != nil {
		return nil, err
	}
	keyFile := filepath.Join(dir, "backend-ca.key")
	b.key, err = keystore.Open(keyFile)
	if errors.Is(err, fs.ErrNotExist) {
		if b.key, err = ca.GenerateKey(profile.P256, rand.Reader); err != nil {
			return nil, err
		}
		if err := ca.WriteKey(keyFile, b.key); err != nil {
			return nil, err
		}
	} else if err != nil {
		return nil, err
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "Quorate gateway"}, KeyUsage: x509.KeyUsageCertSign,
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, b.key.Public(), b.key)
	if err != nil {
		return nil, err
	}
	if b.certificate, err = x509.ParseCertificate(der); err != nil {
		return nil, err
	}
	return b, durable.WriteFile(filepath.Join(dir, "backend-ca.pem"), ca.EncodeCertificate(der), 0o644)
}

// issue returns a client certificate for one handshake, whose common name is a DID.
func (b *backendCA) issue(did string, now time.Time) (tls.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{Subject: pkix.Name{CommonName: did},
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		NotBefore: now.Add(-time.Hour), NotAfter: now.Add(time.Hour)}, b.certificate, b.clientKey.Public(), b.key)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: b.clientKey}, err
}
