package verify

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// Peers configures a TLS server or client to authenticate its peers against the ledger instead of against root CAs. In
// every handshake, it checks that:
//
//   - the peer presents one certificate, followed at most by that of its issuing CA;
//   - a receipt proves that the certificate is published;
//   - a status proof or snapshot, at most MaxAge old, shows that the certificate is neither revoked nor suspended;
//   - the certificate is within its validity period;
//   - a server's certificate matches the name that the client connects to (only Admit checks a client's name);
//   - the key usage allows digitalSignature, and any extended key usage allows clientAuth or serverAuth.
//
// These checks replace the chain, root and name constraint checks of crypto/x509. The rest of the handshake is
// unchanged. In particular, TLS verifies that the peer has the private key after these checks and before any
// application data is read (RFC 8446 section 4.4.3).
//
// A client or server normally staples its proofs (RFC 6066, RFC 8446 section 4.4.2.1). It puts an OCSP response with
// proofs in tls.Certificate.OCSPStaple and renews it well within MaxAge. If a peer has no usable staple, the proofs are
// fetched from Source.
type Peers struct {
	// Policy is the trust anchor. It is required.
	Policy *tlog.Policy
	// Trust optionally returns a verifier that also follows changes of the member set, such as the Trust method of
	// online.Client. It may make requests until the context ends. If Trust is nil, Policy must be renewed whenever the
	// members or their keys change.
	//
	// In both cases, all peers are rejected once Policy has expired. Build a new configuration from the renewed policy
	// file, as the example in client/online does.
	Trust func(context.Context) tlog.NoteVerifier
	// MaxAge is the maximum age of a status proof. It is required. A revoked peer that staples an old response is
	// accepted for up to MaxAge after its revocation.
	//
	// Open connections are not checked again. To check one, call the configuration's VerifyConnection with the
	// connection's state.
	MaxAge time.Duration
	// Now returns the current time. It is required.
	Now func() time.Time

	// Admit decides whether a peer that passed all other checks may connect. A server must set it, because the
	// certificates of every vendor in the consortium pass those checks. It is optional for a client.
	//
	// Admit runs before the peer has proved possession of its key, and the handshake can still fail. It must therefore
	// only reject peers, and never grant access as a side effect.
	Admit func(*Peer) error

	// Source fetches the proofs for a peer that has no usable staple. If it is nil, such peers are rejected.
	Source Source
	// Timeout limits the total time that Trust and Source may take for one peer. The default is 5 seconds.
	Timeout time.Duration
	// Status optionally returns the status of a log index from a snapshot (see [Snapshot.VerifiedStatus]). The staple
	// or Source then needs to provide only a receipt. If it provides a status proof too, the two are combined as in
	// [Evidence.Verify].
	Status func(index uint64) (*VerifiedStatus, error)

	// Name is the DNS name or the IP address that a server's certificate must match. It defaults to
	// tls.Config.ServerName. Set it when the client connects to an IP address.
	Name string
	// Operator optionally is the id of the organisation that must have published a server's certificate. Without it,
	// an IP address or a private name such as "db.internal" never matches, because any operator can certify those.
	Operator ledger.OrgID
}

// A Peer is a TLS peer whose certificate has passed verification. The ledger endorses Names.Endorsed, the hosts of its
// URIs and its device serial. The issuer alone chose Names.Private and the rest of its subject.
type Peer struct {
	Certificate *x509.Certificate
	Names       Names // Decide by these, because Certificate.DNSNames mixes endorsed and private names.
	Published   *Published
	Status      *VerifiedStatus
}

const defaultTimeout = 5 * time.Second

func (p Peers) check() (*Peers, error) {
	if p.Policy == nil || p.Now == nil || p.MaxAge <= 0 {
		return nil, errors.New("peers: Policy, Now and a positive MaxAge are required")
	}
	if err := p.Policy.Check(); err != nil {
		return nil, fmt.Errorf("peers: %w", err)
	}
	if p.Timeout == 0 {
		p.Timeout = defaultTimeout
	}
	return &p, nil
}

// Server returns a copy of base that requires client certificates and verifies them as [Peers] describes. base provides
// the server's certificate and other settings, and must not set GetConfigForClient. p.Admit must be set.
//
// The configuration requires TLS 1.3. It disables session resumption, because a session could outlive a revocation.
func (p Peers) Server(base *tls.Config) (*tls.Config, error) {
	own, err := p.check()
	if err != nil {
		return nil, err
	}
	if own.Admit == nil {
		return nil, errors.New("peers: a server must set Admit")
	}
	if base.GetConfigForClient != nil {
		return nil, errors.New("peers: GetConfigForClient would replace the configuration")
	}
	c := own.clone(base, x509.ExtKeyUsageClientAuth)
	// With ClientCAs set, clients would withhold other certificates.
	c.ClientAuth = tls.RequireAnyClientCert
	c.ClientCAs = nil
	return c, nil
}

// Client returns a copy of base that verifies servers as [Peers] describes. base provides the client's certificate, if
// it has one. The configuration requires TLS 1.3 and disables session resumption.
func (p Peers) Client(base *tls.Config) (*tls.Config, error) {
	own, err := p.check()
	if err != nil {
		return nil, err
	}
	c := own.clone(base, x509.ExtKeyUsageServerAuth)
	c.InsecureSkipVerify = true // skips only crypto/x509's checks; VerifyConnection still runs
	return c, nil
}

func (p *Peers) clone(base *tls.Config, usage x509.ExtKeyUsage) *tls.Config {
	c := base.Clone()
	before := base.VerifyConnection
	c.MinVersion = tls.VersionTLS13 // a client cannot staple before TLS 1.3
	c.SessionTicketsDisabled = true
	c.ClientSessionCache = nil
	c.VerifyConnection = func(cs tls.ConnectionState) error {
		if err := p.verifyPeer(&cs, usage); err != nil {
			return err
		}
		if before != nil {
			return before(cs)
		}
		return nil
	}
	return c
}

// verifyPeer verifies the peer of a TLS connection.
func (p *Peers) verifyPeer(cs *tls.ConnectionState, usage x509.ExtKeyUsage) error {
	// A CA-issued certificate may be followed by the CA's certificate, which is needed to match the staple's CertID.
	n := len(cs.PeerCertificates)
	if n == 0 || n > 2 {
		return reason.New(reason.PeerCertificate, "the peer sent %d certificates", n)
	}
	cert := cs.PeerCertificates[0]
	var issuer []byte
	if n == 2 {
		if bytes.Equal(cert.RawIssuer, cert.RawSubject) {
			return reason.New(reason.PeerCertificate, "the peer sent another certificate after a self-issued one")
		}
		issuer = cs.PeerCertificates[1].Raw
	}
	name := cmp.Or(p.Name, cs.ServerName)
	isServer := usage == x509.ExtKeyUsageServerAuth
	if isServer && cert.VerifyHostname(name) != nil { // This saves fetching the proofs. Names.Match decides.
		return reason.New(reason.PeerName, "%q", name)
	}
	if err := checkKeyUsage(cert, usage); err != nil {
		return err
	}
	peer := &Peer{Certificate: cert}
	var err error
	if peer.Published, peer.Status, err = p.verifyStatus(cert.Raw, issuer, cs.OCSPResponse); err != nil {
		return err
	}
	if peer.Names, err = peer.Published.Names(cert.Raw); err != nil {
		return err
	}
	if isServer {
		if err := peer.Names.Match(name, p.Operator); err != nil {
			return err
		}
	}
	if p.Admit != nil {
		return p.Admit(peer)
	}
	return nil
}

// checkKeyUsage checks that the certificate's key usages allow the given role in TLS 1.3 (RFC 8446 section 4.4.2.2).
func checkKeyUsage(cert *x509.Certificate, usage x509.ExtKeyUsage) error {
	if cert.KeyUsage != 0 && cert.KeyUsage&x509.KeyUsageDigitalSignature == 0 {
		return reason.New(reason.PeerUsage, "the key usage does not include digitalSignature")
	}
	if len(cert.ExtKeyUsage)+len(cert.UnknownExtKeyUsage) == 0 || slices.Contains(cert.ExtKeyUsage, usage) ||
		slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageAny) {
		return nil
	}
	return reason.New(reason.PeerUsage, "the extended key usage does not allow this side of a TLS connection")
}

// verifyStatus verifies the certificate's status from the staple, and falls back to Source if the staple is missing or
// unusable. A staple that shows a revocation or suspension is final, and Source is not asked.
func (p *Peers) verifyStatus(der, issuer, staple []byte) (*Published, *VerifiedStatus, error) {
	policy, err := NewTrust(p.Policy, p.Now())
	if err != nil {
		return nil, nil, err
	}
	// crypto/tls passes no context to VerifyConnection
	ctx, cancel := context.WithTimeout(context.Background(), p.Timeout)
	defer cancel()
	trust := tlog.NoteVerifier(policy)
	if p.Trust != nil {
		trust = p.Trust(ctx)
	}
	first := error(reason.New(reason.NoEvidence, "the peer stapled no OCSP response"))
	if len(staple) > 0 {
		pub, status, err := p.verifyStaple(trust, der, issuer, staple)
		code, _ := reason.CodeOf(err)
		if err == nil || code == reason.RevokedCertificate || code == reason.SuspendedCert {
			return pub, status, err
		}
		first = err
	}
	if p.Source == nil {
		return nil, nil, first
	}
	e, err := p.Source.Evidence(ctx, der)
	if err != nil {
		return nil, nil, fmt.Errorf("fetching the peer's proofs: %w", err)
	}
	return e.Verify(trust, der, p.Now(), p.MaxAge, p.Status)
}

// verifyStaple verifies the proofs in a staple. Only they count, so it ignores the responder's status and signature.
func (p *Peers) verifyStaple(trust tlog.NoteVerifier, der, issuer, staple []byte) (*Published, *VerifiedStatus, error) {
	a, err := ParseOCSP(staple, der, issuer)
	if err != nil {
		return nil, nil, err
	}
	e := Evidence{Receipt: a.Receipt, Status: a.Status}
	return e.Verify(trust, der, p.Now(), p.MaxAge, p.Status)
}
