// Package enroll is the issuing path that ACME, CMP, EST and SCEP share. It authenticates a client, authorises the
// request against the ledger, journals it, signs the certificate, publishes it and only then returns it.
//
// [New] returns the implementation. The protocols are in the subpackages. Each declares the methods of [Issuer] that it
// needs. A refusal is a *reason.Error, which a protocol maps to its own error form. Any other error is an internal
// failure whose text is not for the client.
//
// Concurrent requests share their ledger calls and SQL commits. The service sends a signed certificate again until the
// ledger has accepted or refused it. Any instance may do that, so the instances need no lock.
//
// The package also keeps the credentials with which the operator's own systems enrol, and searches the journal.
//
// When the organisation unites with another ledger, uniting.go collects the new ids beside the journal, and one SQL
// transaction applies them. A certificate that stays behind keeps its row with the log index 0, and package imported
// keeps its status.
package enroll

import (
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"math/big"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/enroll/foreign"
	"github.com/quorate-pki/quorate/ledger"
)

var (
	// ErrUnavailable means that the ledger or the database cannot be reached. The client should retry later.
	ErrUnavailable = errors.New("the ledger or the database is unavailable; retry later")
	// ErrPending means that a request is journalled, but its certificate is not published yet. The service keeps
	// working on it, also after a restart. The caller polls with Result.
	ErrPending = errors.New("the certificate is not published yet")
	// ErrNotFound means that there is no such request or certificate.
	ErrNotFound = errors.New("no such request or certificate")
)

// A Device is a device whose identity is published and has the status good, and which is in this operator's custody.
type Device struct {
	KeyID   ledger.Hash // the id by which ledger operations name its identity key; see client.Device.Key
	Vendor  string      // the vendor's short name on the ledger, or the name of a foreign CA
	Serial  string
	DNSName string // the first DNS name that its operator certificates get

	record  *client.Device    // the ledger's record at the time when the device authenticated
	request authority.Request // its template and its row of the inventory at that time
	names   []string          // all its DNS names, or nil if it has only DNSName
	refusal error             // why its template gives it no certificate

	foreign     *foreign.Device // set if it authenticated with a certificate of a foreign CA
	publication []byte          // the operation that publishes it as a foreign device, if the ledger needs that
}

// A Client is an authenticated requester.
type Client struct {
	// KeyID is the SHA-256 of the SubjectPublicKeyInfo that the client authenticated with.
	KeyID ledger.Hash
	// Device is set if the client authenticated with a device's identity key or with one of its operator certificates.
	Device *Device
	// Certificate is set if the client authenticated with a good certificate from this operator's CA.
	Certificate *x509.Certificate
	// Credential is the id of the credential that the client authenticated with, or empty. KeyID is then a hash of it.
	Credential string
	// Account is the id of a system's ACME account. Only Revoke reads it.
	Account string

	own *origin // of Certificate
}

// Names are the names of a certificate for one of the operator's own systems.
type Names struct {
	DNS          []string     // lower-case A-labels
	NFInstanceID string       // the UUID of a 5G network function (3GPP TS 33.310 clause 6.1.3c); empty otherwise
	NFTypes      []string     // for example "AMF"; only with NFInstanceID
	IP           []netip.Addr // private addresses only
}

// A Request asks for one certificate. The protocol has already verified proof of possession of PublicKey.
type Request struct {
	// ID identifies the request across all instances of the service. It starts with the protocol's name, as in
	// "cmp/<transaction id in hex>". A second request with the same ID is refused with reason.RequestReplayed.
	ID string
	// Client is the authenticated requester. A device gets a device template and its name from the ledger, and Template
	// and Names are ignored. A client with a credential gets the credential's template and NF instance id, and is
	// refused unless the credential's policy allows all Names. A system that authenticated with its certificate gets
	// the same names again, as long as the credential behind that certificate is not revoked and allows them. A
	// certificate from an ACME account renews itself only with CredentialSettings.SelfRenewal. Client is nil if the
	// protocol itself has authorised Template and Names.
	Client *Client
	// Account is the id of the ACME account that asks, or empty. Its request is not a use of the credential.
	Account string
	// AccountImported says that Account is from before a move from another CA. Limits.Open does not apply to it.
	AccountImported bool
	// Proven lists the DNS names, the IP addresses and the NF instance id for which Account has passed a challenge.
	Proven []string
	// CommonName is the common name in the request's subject. It counts only for a client with a credential and without
	// DNS names. That client gets the common name if it is a host name, and otherwise all names that the credential
	// allows exactly. A common name can also be an IP address.
	CommonName string
	// Template names a template of the CA: "server", "gateway", "nf", "sepp" or one of the operator's. Empty means "nf"
	// if Names has an NFInstanceID, and "server" otherwise.
	Template string
	Names    Names
	// PublicKey is the key to certify.
	PublicKey crypto.PublicKey
	// NotAfter, if not zero, shortens the certificate's lifetime. It never extends what the template allows. A time in
	// the past is refused with reason.RequestMalformed.
	NotAfter time.Time
	// Evidence is the protocol message that proved possession. The journal keeps it, and the log entry has its hash.
	Evidence []byte
	// ConfirmWithin, if not zero, is how long the service waits for Confirm after publication. Then it revokes the
	// certificate (RFC 9483 section 4.1.1).
	ConfirmWithin time.Duration
	// State is the protocol's own data, at most 1 KiB. Result returns it, so that any instance can continue an
	// exchange.
	State []byte
}

// Issued is the outcome of a request.
type Issued struct {
	// Certificate is nil until a quorum has published it.
	Certificate *x509.Certificate
	// Chain has the CA that issued the certificate first and the root last.
	Chain []*x509.Certificate
	// Cross has the cross-certificates with which the certificate also verifies under the operator's other roots.
	Cross []*x509.Certificate
	State []byte
	// Evidence is that of the request. It is set together with Certificate.
	Evidence []byte
	// Revoked is set once the service knows that the certificate is revoked.
	Revoked bool
	// Unconfirmed is set while the service waits for Confirm.
	Unconfirmed bool
	// Account is the id of the ACME account that ordered the certificate, or empty.
	Account string
	// Imported is set for a certificate that is not on the ledger. It is from before the move to Quorate, or has stayed
	// behind in uniting.
	Imported bool
}

// Intermediates returns the certificates that a holder sends with its own. They leave out the root, which a peer has,
// unless that is the only CA certificate, because certbot needs one.
func (i *Issued) Intermediates() []*x509.Certificate {
	return slices.Concat(i.Chain[:max(len(i.Chain)-1, 1)], i.Cross)
}

// Issuer is the issuing path as the protocols see it. All methods are safe for concurrent use and may return
// ErrUnavailable.
type Issuer interface {
	// Authenticate identifies the holder of a certificate's private key. The protocol has already verified a signature
	// by that key. The certificate is a device's published identity, self-issued or from a vendor's CA, or a
	// certificate from this operator's CA. Authenticate refuses a certificate that is not published, good and within
	// its validity, and a device that this operator does not hold. It also accepts a certificate that a foreign CA
	// admits. sent has the other certificates that the client sent, which may complete that chain. It accepts an
	// imported certificate that is within its validity and not revoked, but never as a device. Issue renews that
	// certificate only if it is attached to a credential.
	Authenticate(ctx context.Context, cert *x509.Certificate, sent ...*x509.Certificate) (*Client, error)
	// AuthenticateKey is Authenticate for a device's bare identity key.
	AuthenticateKey(ctx context.Context, key crypto.PublicKey) (*Client, error)
	// AuthenticateCredential identifies the holder of a credential. The function proves reports whether the client has
	// shown that it knows the secret, which is printable ASCII. An unknown id and a wrong secret get the same refusal.
	// A credential that is expired or used up still authenticates, so that its last exchange can finish. Issue refuses
	// it with reason.CredentialSpent.
	AuthenticateCredential(ctx context.Context, id string, proves func(secret string) bool) (*Client, error)
	// CheckNames reports whether Issue would accept a template and names. It refuses names outside the operator's
	// namespaces, names in the subdomain reserved for devices, and names that a device has.
	CheckNames(ctx context.Context, template string, names Names) error
	// Issue signs and publishes a certificate. If ctx ends after the request was journalled, Issue returns ErrPending.
	// A refusal means that no client ever receives a certificate for the request.
	Issue(ctx context.Context, req Request) (*Issued, error)
	// Result returns the outcome of an earlier request: a certificate, a refusal, ErrPending or ErrNotFound. With
	// ErrPending and with a refusal it also returns an Issued that has only State.
	Result(ctx context.Context, id string) (*Issued, error)
	// Confirm records that the client has accepted the certificate of a request.
	Confirm(ctx context.Context, id string) error
	// Certificate returns a published or imported certificate of this CA by its serial number, or ErrNotFound. See
	// also [WithIssuer].
	Certificate(ctx context.Context, serial *big.Int) (*Issued, error)
	// Revoke revokes a certificate of this CA with a CRLReason of RFC 5280 section 5.3.1, and returns once that is
	// final. A device's identity key and an ACME account may revoke all their certificates. Any other key may revoke
	// only its own and their predecessors, and may report only itself as compromised.
	// A nil client means that the protocol has authorised the revocation. A second revocation is
	// reason.CertificateAlreadyRevoked. After keyCompromise, the service also revokes the key's other certificates and
	// their renewals, and refuses the key for ever. With a nil client it does so even if the certificate was revoked
	// before. If the revocation does not become final in time, the error has the code reason.LedgerUnavailable, and
	// the service repeats the revocation until it is final.
	Revoke(ctx context.Context, client *Client, serial *big.Int, crlReason int) error
	// Chain returns the chain of the default issuing CA, with that CA first and the root last. It can change at any
	// time.
	Chain() []*x509.Certificate
	// Trust returns all current CA certificates and the replacements of roots. It can change at any time.
	Trust() Trust
}
