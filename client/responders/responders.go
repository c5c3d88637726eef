// Package responders lets the members' nodes answer OCSP for a registered CA. It issues a delegated responder
// certificate (RFC 6960 section 4.2.2.2) to each current member and installs it on that member's node.
package responders

import (
	"cmp"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"sync"
	"time"

	xocsp "golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/online"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ocsp"
	"github.com/quorate-pki/quorate/reason"
)

// Backdate is how long before its signing a responder certificate becomes valid, for clients whose clocks are slow.
const Backdate = 5 * time.Minute

// DefaultValidity is the default lifetime of a responder certificate.
const DefaultValidity = 7 * 24 * time.Hour

// standbyTimeout is how long Renew waits for an announced node that is not in use.
const standbyTimeout = 5 * time.Second

// Config configures Renew.
type Config struct {
	Client *client.Client    // needs a trust policy
	CA     *x509.Certificate // a registered CA
	Key    crypto.Signer     // the CA's key; nil if Issued is set
	// Parents are the CA's issuers, as far as they are known. Their constraints apply to the responder certificates
	// too.
	Parents []*x509.Certificate
	// Issued are responder certificates in DER that the CA issued elsewhere, for the keys that Members returns. If it
	// is set, Renew installs them and issues none.
	Issued [][]byte
	// Validity is the lifetime of a certificate, at most ocsp.MaxDelegation. Zero means DefaultValidity. Nobody can
	// revoke a responder certificate, so keep it short and call Renew well before half of it has passed.
	Validity time.Duration
	MaxAge   time.Duration    // how old the proof of the member set may be; zero means one hour
	Now      func() time.Time // nil means time.Now
}

// A Certificate is one member's responder certificate.
type Certificate struct {
	Member    string
	DER       []byte
	Installed bool // the member's node has answered an OCSP request with it
}

// A Failure says why a node did not install its certificate.
type Failure struct {
	Node string
	Err  error
}

// A Report is the outcome of Renew.
type Report struct {
	NotAfter     time.Time
	Certificates []*Certificate // one for each member
	Nodes        int            // how many nodes are in use
	Failures     []Failure      // at those nodes
}

// Err returns the failures as one error, or nil if every node installed its certificate.
func (r *Report) Err() (err error) {
	for _, f := range r.Failures {
		err = errors.Join(err, fmt.Errorf("%s: %w", f.Node, f.Err))
	}
	return err
}

// Renew issues a certificate to each member of the proved member set and offers them to the nodes. It then asks each
// node by OCSP to see that it uses its certificate. A node's failure is in the report and is not an error of Renew.
//
// The announced nodes get their certificates even while the client does not use them, so that they can answer as soon
// as it does. Their failures do not count until then, because their addresses may not be allowed.
func Renew(ctx context.Context, cfg Config) (*Report, error) {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	set, err := Members(ctx, cfg)
	if err != nil {
		return nil, err
	}
	certificates := cfg.issue
	if cfg.Issued != nil {
		certificates = cfg.match
	}
	report, err := certificates(set)
	if err != nil {
		return nil, err
	}
	if err := cfg.check(report.Certificates); err != nil {
		return nil, err
	}
	report.Nodes = len(cfg.Client.Nodes().URLs())
	cfg.install(ctx, report)
	return report, nil
}

// install offers the report's certificates to all nodes at once, so that a dead node delays no other.
func (cfg *Config) install(ctx context.Context, report *Report) {
	standby, cancel := context.WithTimeout(ctx, standbyTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for i, node := range cfg.Client.Nodes().All() {
		ctx := ctx
		if i >= report.Nodes {
			ctx = standby
		}
		wg.Go(func() {
			cert, err := cfg.installOn(ctx, node, report.Certificates, i)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				cert.Installed = true
			} else if i < report.Nodes {
				report.Failures = append(report.Failures, Failure{client.RedactURL(node.Nodes().URLs()[0]), err})
			}
		})
	}
	wg.Wait()
}

// installOn offers the certificates to node number i, and checks that it answers with the one that it took.
func (cfg *Config) installOn(
	ctx context.Context, node *client.Client, certs []*Certificate, i int,
) (*Certificate, error) {
	cert, err := offer(ctx, node, certs, i)
	if err != nil {
		return nil, err
	}
	if err := confirm(ctx, node, cfg.CA, cert.DER); err != nil {
		return nil, err
	}
	return cert, nil
}

// check refuses certificates with which clients would reject every response.
func (cfg *Config) check(certs []*Certificate) error {
	for _, c := range certs {
		cert, err := x509.ParseCertificate(c.DER)
		if err != nil {
			return fmt.Errorf("the responder certificate of %s: %w", c.Member, err)
		}
		if err := ca.CheckIssued(cert, append([]*x509.Certificate{cfg.CA}, cfg.Parents...), cfg.Now()); err != nil {
			return fmt.Errorf("the responder certificate of %s: %w", c.Member, err)
		}
	}
	return nil
}

// Members returns the proved member set, whose responder keys need certificates. It uses Client, MaxAge and Now.
func Members(ctx context.Context, cfg Config) (*ledger.MemberSet, error) {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	set, epoch, err := cfg.Client.Members().Current(ctx)
	if err != nil {
		return nil, err
	}
	return set, epoch.Fresh(cfg.Now(), cmp.Or(cfg.MaxAge, time.Hour)) // an old set may include a member that has left
}

// match finds each member's certificate in cfg.Issued. The report ends when the first of them does.
func (cfg *Config) match(set *ledger.MemberSet) (*Report, error) {
	byKey := map[string]*x509.Certificate{}
	for _, der := range cfg.Issued {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, reason.New(reason.DelegationForm, "%v", err)
		}
		byKey[string(cert.RawSubjectPublicKeyInfo)] = cert
	}
	report := new(Report)
	for _, m := range set.Members {
		cert := byKey[string(m.Keys[ledger.KeyResponder])]
		if cert == nil {
			return nil, reason.New(reason.DelegationKey, "no certificate has the responder key of %s", m.Name)
		}
		if report.NotAfter.IsZero() || cert.NotAfter.Before(report.NotAfter) {
			report.NotAfter = cert.NotAfter
		}
		report.Certificates = append(report.Certificates, &Certificate{Member: m.Name, DER: cert.Raw})
	}
	return report, nil
}

func (cfg *Config) issue(set *ledger.MemberSet) (*Report, error) {
	notBefore := cfg.Now().Add(-Backdate)
	report := &Report{NotAfter: notBefore.Add(cmp.Or(cfg.Validity, DefaultValidity))}
	if report.NotAfter.After(cfg.CA.NotAfter) {
		report.NotAfter = cfg.CA.NotAfter
	}
	for _, m := range set.Members {
		key, err := x509.ParsePKIXPublicKey(m.Keys[ledger.KeyResponder])
		if err != nil {
			return nil, fmt.Errorf("%s: %w", m.Name, err)
		}
		der, err := ocsp.DelegatedResponder(cfg.CA, cfg.Key, key, m.Name+" OCSP responder", notBefore,
			report.NotAfter, rand.Reader)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", m.Name, err)
		}
		report.Certificates = append(report.Certificates, &Certificate{Member: m.Name, DER: der})
	}
	return report, nil
}

// offer sends the certificates to a node, starting with the likeliest, until the node recognises its own key.
func offer(ctx context.Context, node *client.Client, certs []*Certificate, likeliest int) (*Certificate, error) {
	for i := range certs {
		cert := certs[(likeliest+i)%len(certs)]
		err := node.Delegate(ctx, cert.DER)
		if code, _ := reason.CodeOf(err); code != reason.DelegationKey {
			return cert, err
		}
	}
	return nil, reason.New(reason.DelegationKey, "it is the node of none of the members")
}

// confirm asks a node about the responder certificate itself, for which nobody can have a cached answer. The answer
// must carry that certificate and be signed by its key.
func confirm(ctx context.Context, node *client.Client, issuer *x509.Certificate, der []byte) error {
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return fmt.Errorf("parsing the responder certificate: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	raw, _, err := online.Ask(ctx, node.HTTP(), node.Nodes().URLs()[0],
		online.Question{Certificate: der, Issuer: issuer.Raw})
	if len(raw) == 0 {
		return err // an error that comes with an answer only says that the certificate is not published
	}
	// It cannot verify every CA's signature, and that is on cert.
	answer, err := xocsp.ParseResponseForCert(raw, cert, nil)
	if err != nil {
		return reason.New(reason.BadOCSPAnswer, "%v", err)
	}
	if answer.Certificate == nil || !answer.Certificate.Equal(cert) {
		return reason.New(reason.BadOCSPAnswer, "it does not answer by the certificate that it was given")
	}
	return nil
}
