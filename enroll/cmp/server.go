// Package cmp serves the Certificate Management Protocol (RFC 9810) over HTTP, as profiled by RFC 9483 and 3GPP TS
// 33.310 clause 9. It also has a minimal [Client].
//
// A client signs its requests with a device's published identity key or with the key of an operator certificate. One
// of the operator's systems may instead protect its first request with a MAC under a credential's secret. The handler
// keeps no state of a transaction, so any instance of the service can answer any of its messages.
// docs/guides/operator/cmp.md describes the protocol for device engineers.
//
// A delegated key signs the responses, so that the CA's own key signs only certificates and CRLs.
package cmp

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"io"
	"log/slog"
	"math/big"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/reason"
)

// Path is where the handler serves CMP. Mount the handler at both Path and Path + "/", without stripping the prefix.
const Path = "/.well-known/cmp"

// Issuer is the part of [enroll.Issuer] that CMP needs.
type Issuer interface {
	Authenticate(ctx context.Context, cert *x509.Certificate, sent ...*x509.Certificate) (*enroll.Client, error)
	AuthenticateCredential(ctx context.Context, id string, proves func(secret string) bool) (*enroll.Client, error)
	Issue(ctx context.Context, req enroll.Request) (*enroll.Issued, error)
	Result(ctx context.Context, id string) (*enroll.Issued, error)
	Confirm(ctx context.Context, id string) error
	Certificate(ctx context.Context, serial *big.Int) (*enroll.Issued, error)
	Revoke(ctx context.Context, client *enroll.Client, serial *big.Int, crlReason int) error
	Chain() []*x509.Certificate
	Trust() enroll.Trust
}

// Config configures the handler. Issuer and Signer are required.
type Config struct {
	Issuer Issuer
	// Signer returns the key that protects responses, which is ECDSA, RSA or Ed25519, and at least one chain. A chain
	// has a certificate of the key first, then its issuers and any cross-certificates to other roots. Further chains
	// lead to roots that the first does not reach. Anybody can make the key sign an error message, so it should not be
	// the CA's. See authority.Authority.SignCMPSigner.
	Signer func() (key crypto.Signer, chains [][]*x509.Certificate, _ error)
	// CRL returns the DER CRL of a distribution point. A client chooses the URL. If CRL is nil, clients cannot ask for
	// CRLs.
	CRL func(ctx context.Context, url string) ([]byte, error)
	// Wait is how long a request waits for the ledger. After that time, the server asks the client to
	// poll. The default is 10 seconds.
	Wait time.Duration
	// PollInterval is how long a client is told to wait between polls, in whole seconds. The default is 2 seconds.
	PollInterval time.Duration
	// ConfirmWithin is how long a client has to send certConf before its certificate is revoked. The default is 5
	// minutes.
	ConfirmWithin time.Duration
	// MaxClockSkew is how far a request's messageTime may be from Now. The default is 10 minutes.
	MaxClockSkew time.Duration
	// Now is the clock. The default is time.Now.
	Now func() time.Time
	// Logger receives internal failures, and refusals at the debug level. The default discards them.
	Logger *slog.Logger
}

type server struct {
	Config
	repeats repeatCounter
}

// NewHandler returns a handler for Path and the paths below it that RFC 9483 section 6.1 defines. The body of a message
// selects the operation; the profile name and the operation label in the path have no effect.
func NewHandler(cfg Config) (http.Handler, error) {
	if cfg.Issuer == nil || cfg.Signer == nil {
		return nil, errors.New("cmp: the configuration needs an Issuer and a Signer")
	}
	cfg.setDefaults()
	s := &server{Config: cfg}
	mux := http.NewServeMux()
	for _, base := range []string{Path, Path + "/p/{profile}"} {
		for _, operation := range []string{"", "/{$}", "/initialization", "/certification", "/keyupdate", "/pkcs10",
			"/revocation", "/getcacerts", "/getrootupdate", "/getcertreqtemplate", "/getcrls", "/nested"} {
			mux.Handle("POST "+base+operation, s)
		}
	}
	return mux, nil
}

func (c *Config) setDefaults() {
	c.Wait = cmp.Or(c.Wait, 10*time.Second)
	c.PollInterval = cmp.Or(c.PollInterval, 2*time.Second)
	c.ConfirmWithin = cmp.Or(c.ConfirmWithin, 5*time.Minute)
	c.MaxClockSkew = cmp.Or(c.MaxClockSkew, 10*time.Minute)
	if c.Now == nil {
		c.Now = time.Now
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
}

// A reply is a response before it is addressed and signed.
type reply struct {
	bodyType int
	body     any
	info     []typeAndValue      // the header's generalInfo
	nonce    []byte              // the header's senderNonce; random if nil
	chain    []*x509.Certificate // added to extraCerts
}

// ServeHTTP answers one message. A refusal of a PKIMessage has HTTP status 200, because clients such as OpenSSL do not
// read the body otherwise.
func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	key, chains, err := s.Signer() // This comes first, so that no certificate is issued without a response.
	if err != nil {
		s.cannotSign(w, r, err)
		return
	}
	m, status, err := readMessage(w, r)
	ctx, cancel := context.WithTimeout(r.Context(), s.Wait)
	defer cancel()
	var rep *reply
	if err != nil {
		rep = s.errorReply(ctx, err)
	} else {
		m, rep = s.unwrapAndAnswer(ctx, m)
	}
	der, err := s.encode(m, rep, key, chains)
	if err != nil {
		s.cannotSign(w, r, err)
		return
	}
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Content-Length", strconv.Itoa(len(der)))
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	w.Write(der)
}

// unwrapAndAnswer processes a message that may be nested. It returns the reply, and the message that the reply is for.
func (s *server) unwrapAndAnswer(ctx context.Context, m *message) (*message, *reply) {
	for m.Body.Tag == bodyNested {
		var err error
		if m, err = s.unwrap(ctx, m); err != nil {
			return m, s.errorReply(ctx, err)
		}
	}
	rep, err := s.answer(ctx, m)
	if err != nil {
		return m, s.errorReply(ctx, err)
	}
	return m, rep
}

// errorReply returns the error message that reports err.
func (s *server) errorReply(ctx context.Context, err error) *reply {
	return &reply{bodyType: bodyError, body: errorContent{s.rejection(ctx, err)}}
}

// cannotSign answers without a CMP message. The client should retry, because a CA's key may come back.
func (s *server) cannotSign(w http.ResponseWriter, r *http.Request, err error) {
	_, text := enroll.Explain(r.Context(), s.Logger, err)
	http.Error(w, text, http.StatusServiceUnavailable)
}

// readMessage returns the request's message and the HTTP status of the response.
func readMessage(w http.ResponseWriter, r *http.Request) (*message, int, error) {
	if mediaType, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); mediaType != contentType {
		return nil, http.StatusUnsupportedMediaType, reason.New(reason.RequestMalformed, "Content-Type must be %s",
			contentType)
	}
	der, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxMessageSize))
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, http.StatusRequestEntityTooLarge, reason.New(reason.RequestTooLarge, "the limit is %d bytes",
			maxMessageSize)
	} else if err != nil {
		return nil, http.StatusBadRequest, reason.New(reason.RequestMalformed, "the request body is incomplete")
	}
	m, err := parseMessage(der)
	if err != nil {
		return nil, http.StatusBadRequest, err
	}
	return m, http.StatusOK, nil
}

// answer processes a message. The caller turns an error into an error message. A refusal of the content of an
// authenticated request is not an error: it goes into that request's own response type (RFC 9483 section 3.6.2).
func (s *server) answer(ctx context.Context, m *message) (*reply, error) {
	if err := m.header.check(s.Now(), s.MaxClockSkew); err != nil {
		return nil, err
	}
	switch m.Body.Tag {
	case bodyCertConf, bodyPollReq, bodyError:
		return s.resume(ctx, m)
	case bodyIR, bodyCR, bodyP10CR, bodyKUR, bodyRR, bodyGenM:
	default:
		return nil, reason.New(reason.RequestUnsupported, "PKIBody type %d is not supported", m.Body.Tag)
	}
	cert, client, err := s.authenticate(ctx, m)
	if err != nil {
		return nil, err
	}
	if err := s.repeats.admit(m); err != nil {
		return nil, err
	}
	switch m.Body.Tag {
	case bodyRR:
		var status statusInfo
		if err := s.revoke(ctx, m, client); err != nil {
			status = s.rejection(ctx, err)
		}
		return &reply{bodyType: bodyRP, body: revRepContent{[]statusInfo{status}}}, nil
	case bodyGenM:
		return s.general(ctx, m, client)
	}
	return s.begin(ctx, m, cert, client), nil
}

// authenticate identifies the sender of a transaction's first message. The certificate is nil if the message has a MAC.
// Only a certificate can update or revoke a certificate (RFC 9483 sections 4.1.3 and 4.2).
func (s *server) authenticate(ctx context.Context, m *message) (*x509.Certificate, *enroll.Client, error) {
	if tag := m.Body.Tag; m.hasMAC() && tag != bodyKUR && tag != bodyRR && tag != bodyNested {
		client, err := s.verifyMAC(ctx, m, m.credentialID())
		return nil, client, err
	}
	cert, err := m.signer()
	if err != nil {
		return nil, nil, err
	}
	m.signerIssuer = cert.RawIssuer
	var sent []*x509.Certificate
	for _, raw := range m.ExtraCerts {
		if bytes.Equal(raw.FullBytes, cert.Raw) {
			continue
		}
		if c, err := ca.ParseCertificate(raw.FullBytes); err == nil {
			sent = append(sent, c)
		}
	}
	client, err := s.Issuer.Authenticate(ctx, cert, sent...)
	return cert, client, err
}

// unwrap returns the request in a nested message, by which a registration authority adds its own signature (RFC 9483
// section 5.2.2.1). That signature grants nothing: the request must still authenticate by itself. With an error, unwrap
// returns the nested message.
func (s *server) unwrap(ctx context.Context, m *message) (*message, error) {
	if err := m.header.check(s.Now(), s.MaxClockSkew); err != nil {
		return m, err
	}
	_, client, err := s.authenticate(ctx, m)
	if err != nil {
		return m, err
	}
	if client.Device != nil {
		return m, refuse(notAuthorized, reason.RequestUnsupported,
			"only one of the operator's systems may send a nested message")
	}
	raw, err := unmarshalOne[asn1.RawValue](m.Body.Bytes, "NestedMessageContent")
	if err != nil {
		return m, err
	}
	inner, err := parseMessage(raw.FullBytes)
	if err != nil {
		return m, err
	}
	if !slices.Equal(inner.header.TransactionID, m.header.TransactionID) {
		return m, reason.New(reason.RequestUnsupported,
			"a nested message must have the transactionID of the request in it")
	}
	return inner, nil
}

// check validates the header of a request (RFC 9483 section 3.5). TS 33.310 allows a transactionID of 8 bytes. A device
// without a clock omits messageTime.
func (h *header) check(now time.Time, maxSkew time.Duration) error {
	switch {
	case h.Version != cmp2000 && h.Version != cmp2021:
		return refuse(unsupportedVersion, reason.RequestUnsupported, "pvno is %d; use 2 or 3", h.Version)
	case len(h.TransactionID) < 8 || len(h.TransactionID) > 64:
		return reason.New(reason.RequestMalformed, "transactionID has %d bytes; it needs 8 to 64", len(h.TransactionID))
	case len(h.SenderNonce) < 16 || len(h.SenderNonce) > 64:
		return refuse(badSenderNonce, reason.RequestMalformed, "senderNonce has %d bytes; it needs 16 to 64",
			len(h.SenderNonce))
	case !h.MessageTime.IsZero() && now.Sub(h.MessageTime).Abs() > maxSkew:
		return refuse(badTime, reason.RequestReplayed, "messageTime %s is more than %v from the service's time, %s",
			h.MessageTime.UTC().Format(time.RFC3339), maxSkew, now.UTC().Format(time.RFC3339))
	}
	return nil
}

// encode addresses and protects the reply to a request. The request is nil if it could not be parsed.
func (s *server) encode(request *message, rep *reply, key crypto.Signer, chains [][]*x509.Certificate) ([]byte, error) {
	h := header{
		Version:     cmp2000,
		Recipient:   nullDN(),
		MessageTime: s.Now().UTC(),
		SenderNonce: rep.nonce,
		GeneralInfo: rep.info,
	}
	if h.SenderNonce == nil {
		h.SenderNonce = randomBytes(16)
	}
	if request != nil {
		h.Version = min(max(request.header.Version, cmp2000), cmp2021)
		h.Recipient = request.header.Sender
		h.TransactionID = request.header.TransactionID
		h.RecipNonce = request.header.SenderNonce
	}
	chain := signerCertificates(request, chains)
	certs := extraCerts(slices.Concat(chain, rep.chain))
	if rep.bodyType == bodyIP {
		certs = withRoots(certs, s.Issuer.Trust().Certificates)
	}
	if request != nil && request.mac != nil {
		return request.mac.protect(h, rep.bodyType, rep.body, chain[0].RawSubject, certs[1:])
	}
	return protect(h, rep.bodyType, rep.body, key, certs)
}

// signerCertificates joins the signer's chains. A request does not say which root its sender trusts: after a kur, a
// device has a certificate under a new root, but not that root. So a signed response has every chain. Some clients try
// only the first certificate, so the chain of the CA that the request names or comes from goes first.
func signerCertificates(request *message, chains [][]*x509.Certificate) []*x509.Certificate {
	if request == nil {
		return slices.Concat(chains...)
	}
	if request.mac != nil {
		return chains[0]
	}
	first := slices.IndexFunc(chains, func(chain []*x509.Certificate) bool {
		issuer := chain[0].RawIssuer
		return isDirectoryName(request.header.Recipient, issuer) || bytes.Equal(request.signerIssuer, issuer)
	})
	first = max(first, 0)
	return slices.Concat(slices.Concat(chains[first:]...), slices.Concat(chains[:first]...))
}

// extraCerts returns the first certificate, and each of the others once unless it is a root (RFC 9483 section 3.3).
func extraCerts(all []*x509.Certificate) []*x509.Certificate {
	certs := []*x509.Certificate{all[0]}
	for _, cert := range all[1:] {
		if !enroll.IsRoot(cert) && !slices.ContainsFunc(certs, cert.Equal) {
			certs = append(certs, cert)
		}
	}
	return certs
}

// withRoots adds the roots in which the paths through certs end, because a base station may take its trust anchor from
// the extraCerts of an ip (TS 33.310 clause 9.5.4.3). It leaves out a root that has a cross-certificate in certs.
// OpenSSL could stop at that root, and miss the path to the one that it trusts.
func withRoots(certs, trusted []*x509.Certificate) []*x509.Certificate {
	for _, root := range trusted {
		signed := func(cert *x509.Certificate) bool { return bytes.Equal(cert.RawIssuer, root.RawSubject) }
		crossed := func(cert *x509.Certificate) bool { return bytes.Equal(cert.RawSubject, root.RawSubject) }
		if enroll.IsRoot(root) && slices.ContainsFunc(certs, signed) && !slices.ContainsFunc(certs, crossed) {
			certs = append(certs, root)
		}
	}
	return certs
}

// revoke processes an rr (RFC 9483 section 4.2).
func (s *server) revoke(ctx context.Context, m *message, client *enroll.Client) error {
	details, err := unmarshalOne[revDetails](m.Body.Bytes, "RevReqContent")
	if err != nil {
		return err
	}
	serial := details.Template.Serial
	issuer := details.Template.Issuer.Bytes
	if serial == nil || issuer == nil {
		return reason.New(reason.RequestMalformed, "certDetails needs an issuer and a serialNumber")
	}
	var crlReason asn1.Enumerated
	for _, extension := range details.Extensions {
		if extension.Id.Equal(oidCRLReason) {
			if err := unmarshal(extension.Value, &crlReason, "CRLReason"); err != nil {
				return err
			}
		}
	}
	ctx = enroll.WithIssuerName(ctx, issuer)
	issued, err := s.Issuer.Certificate(ctx, serial)
	unknown := errors.Is(err, enroll.ErrNotFound)
	if err != nil && !unknown {
		return err
	}
	if unknown || !slices.Equal(issued.Certificate.RawIssuer, issuer) {
		return reason.New(reason.CertificateNotIssued, "this CA has no certificate with that issuer and serial number")
	}
	return s.Issuer.Revoke(ctx, client, serial, int(crlReason))
}
