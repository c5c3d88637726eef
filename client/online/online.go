// Package online checks the status of certificates by sending OCSP requests to the ledger's nodes. It is for relying
// parties written in Go. Responses carry a receipt and a status proof, which the client verifies against the trust
// policy with package verify.
//
// Only the proofs count, so a replica's response is as good as a member's. The one answer that has no proof is that a
// certificate is not published. For that, the client relies on signed statements from f+1 members, where f is the
// number of members that may be dishonest (see [client.Client.Lookup]).
package online

import (
	"bytes"
	"context"
	"crypto"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/failover"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ocsp"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// Config configures a [Client].
type Config struct {
	// Nodes lists the base URLs of members' nodes, such as http://node-a.example:8440. It is required. The client first
	// asks the node whose response it last accepted. If there is only one node, that node can prevent a certificate
	// from being accepted.
	Nodes   []string
	Channel string           // channel name; default "main"
	Policy  *tlog.Policy     // the trust anchor; required
	MaxAge  time.Duration    // maximum age of a status proof; required
	Now     func() time.Time // the clock; required
	HTTP    *http.Client     // default: a client with a timeout of 10 seconds

	// Patience is how long the client waits for a node before it also asks the next one. The default is 400 ms.
	Patience time.Duration

	// Issuers lists the DER certificates of the CAs whose certificates will be checked. They are needed to build OCSP
	// requests, and they are not trust anchors. If Issuers is empty, only self-issued certificates can be checked.
	Issuers [][]byte
}

// A Client checks certificates by querying members' nodes. It implements [verify.Source] and is safe for concurrent
// use.
type Client struct {
	cfg     Config
	ledger  *client.Client
	perNode []*client.Client // one client per node, so that member sets are fetched from the node that answered
	nodes   *failover.Nodes
}

var _ verify.Source = (*Client)(nil)

// nonceSize is the nonce length that RFC 9654 specifies for clients, in bytes.
const nonceSize = 32

// New validates cfg and returns a Client. It does not contact any node.
func New(cfg Config) (*Client, error) {
	if cfg.Policy == nil || cfg.Now == nil || cfg.MaxAge <= 0 {
		return nil, errors.New("online: Config.Policy, Config.Now and a positive Config.MaxAge are required")
	}
	if err := cfg.Policy.Check(); err != nil {
		return nil, fmt.Errorf("online: %w", err)
	}
	if cfg.Policy.PostQuantum() {
		return nil, reason.New(reason.ClassicalOnly, "OCSP responses carry classical proofs; use package client")
	}
	if cfg.HTTP == nil {
		cfg.HTTP = &http.Client{Transport: outbound.NamedTransport(), Timeout: 10 * time.Second}
	}
	if cfg.Channel == "" {
		cfg.Channel = "main"
	}
	nodes := make([]string, len(cfg.Nodes)) // copy, so that the caller's slice is not modified
	copy(nodes, cfg.Nodes)
	c, err := client.New(client.Config{
		Nodes:    nodes,
		Channel:  cfg.Channel,
		Policy:   cfg.Policy,
		Now:      cfg.Now,
		HTTP:     cfg.HTTP,
		Patience: cfg.Patience,
	})
	if err != nil {
		return nil, fmt.Errorf("online: %w", err)
	}
	cfg.Nodes = nodes
	return &Client{cfg: cfg, ledger: c, perNode: c.Each(), nodes: failover.New(len(nodes), cfg.Patience)}, nil
}

// Check fetches and verifies the status of the DER certificate der. It returns a nil error only if the certificate is
// published, is within its validity period, and was neither revoked nor suspended at most MaxAge ago. With an
// error, it also returns the results that it had already verified. [verify.CodeOf] gives the error's reason code.
func (c *Client) Check(ctx context.Context, der []byte) (*verify.Published, *verify.VerifiedStatus, error) {
	e, err := c.Evidence(ctx, der)
	if err != nil {
		return nil, nil, err
	}
	return c.weigh(ctx, e, der)
}

func (c *Client) weigh(
	ctx context.Context, e *verify.Evidence, der []byte,
) (*verify.Published, *verify.VerifiedStatus, error) {
	return e.Verify(c.Trust(ctx), der, c.cfg.Now(), c.cfg.MaxAge, nil)
}

// Trust returns a verifier that accepts checkpoints from the policy's member set or its verified successors. The method
// is meant to be assigned to [verify.Peers.Trust].
//
// If the known member set does not verify a checkpoint, the verifier asks the nodes for newer sets. An unresponsive or
// dishonest node only causes a delay.
func (c *Client) Trust(ctx context.Context) tlog.NoteVerifier { return contextVerifier{ctx, c} }

// contextVerifier is a tlog.NoteVerifier that binds a Client to the context of one call.
type contextVerifier struct {
	ctx context.Context
	c   *Client
}

// Verify implements tlog.NoteVerifier.
func (t contextVerifier) Verify(note []byte) (*tlog.Verified, error) {
	v, err := t.c.ledger.Verify(note)
	if code, _ := reason.CodeOf(err); code != reason.QuorumNotReached && code != reason.NoLogSignature {
		return v, err
	}
	for a := range failover.Ask(t.ctx, t.c.nodes, 0, func(ctx context.Context, node int) (*tlog.Verified, error) {
		return t.c.perNode[node].Following(ctx).Verify(note)
	}) {
		if a.Err == nil {
			return a.Value, nil
		}
	}
	return nil, err
}

// Evidence implements [verify.Source]. It returns proofs that it has verified, even if they show that the certificate
// is revoked or suspended. It does not check the certificate's validity period.
func (c *Client) Evidence(ctx context.Context, der []byte) (*verify.Evidence, error) {
	a, err := c.verify(ctx, der)
	if err != nil {
		return nil, err
	}
	return &a.evidence, nil
}

// Staple returns an OCSP response with proofs for the DER certificate der, for use as tls.Certificate.OCSPStaple. It
// fails if [Client.Check] would reject the certificate. Renew the staple well before the peers' MaxAge has passed.
//
// Only peers that use [verify.Peers] can use the staple. Standard TLS clients reject OCSP responses for self-issued
// certificates.
func (c *Client) Staple(ctx context.Context, der []byte) ([]byte, error) {
	a, err := c.verify(ctx, der)
	if err != nil {
		return nil, err
	}
	if _, _, err := c.weigh(ctx, &a.evidence, der); err != nil {
		return nil, err
	}
	return a.raw, nil
}

// response is one node's response, with verified proofs.
type response struct {
	raw      []byte
	evidence verify.Evidence
	revoked  bool // the status proof shows a revocation
	node     int
	asOf     time.Time // of the status proof; not set if revoked
}

// verify queries the nodes until it has a response that it can accept. A dishonest, stale or unresponsive node only
// causes a delay. If every node that responds is behind, the newest response counts.
//
// If no response is usable and a node reports an unknown certificate, verify asks the members to confirm that.
// Otherwise it returns the error of the first node that failed.
func (c *Client) verify(ctx context.Context, der []byte) (*response, error) {
	q, err := c.question(der)
	if err != nil {
		return nil, err
	}
	var best *response
	var failure error
	unknown := false
	for a := range failover.Ask(ctx, c.nodes, 0, func(ctx context.Context, node int) (*response, error) {
		return c.queryNode(ctx, node, q)
	}) {
		if a.Err != nil {
			code, _ := reason.CodeOf(a.Err)
			unknown = unknown || code == reason.UnknownCertificate
			if failure == nil {
				failure = fmt.Errorf("%s: %w", client.RedactURL(c.cfg.Nodes[a.Node]), a.Err)
			}
			continue
		}
		r := a.Value
		if r.revoked || !c.nodes.Behind(r.asOf, c.cfg.Now()) {
			best = r
			break
		}
		if best == nil || r.asOf.After(best.asOf) {
			best = r
		}
	}
	if best != nil {
		c.nodes.Prefer(best.node)
		return best, nil
	}
	if unknown {
		return nil, c.confirmUnknown(ctx, der)
	}
	return nil, failure
}

// question builds the Question for a certificate. If a CA issued the certificate, that CA must be in Config.Issuers.
func (c *Client) question(der []byte) (Question, error) {
	q := Question{Certificate: der, Channel: c.cfg.Channel}
	cert, err := profile.Read(der)
	if err != nil {
		return q, reason.New(reason.BadCertificateFile, "%v", err)
	}
	if !cert.Issued() {
		return q, nil
	}
	for _, raw := range c.cfg.Issuers {
		ca, err := profile.ParseAuthority(raw)
		if err == nil && cert.NamesIssuer(ca.Subject, ca.KeyID()) == nil && cert.IssuedBy(ca.Key) {
			q.Issuer = raw
			return q, nil
		}
	}
	return q, reason.New(reason.NoEvidence, "the certificate's CA is not among the %d configured issuers",
		len(c.cfg.Issuers))
}

// confirmUnknown asks the members to confirm that the certificate is not published, and returns an error that describes
// the outcome.
func (c *Client) confirmUnknown(ctx context.Context, der []byte) error {
	places, err := c.ledger.Lookup(ctx, [][]byte{der}, func(e *verify.Epoch) error {
		return e.Fresh(c.cfg.Now(), c.cfg.MaxAge)
	})
	if err != nil {
		return err
	}
	switch p := places[0]; {
	case p.Found != nil:
		return reason.New(reason.StatusNotChecked,
			"the certificate is published, but the OCSP responders report it as unknown")
	case p.Unknown():
		return reason.New(reason.UnknownCertificate, "reported by %s", strings.Join(p.Absent, ", "))
	default:
		return reason.New(reason.NoEvidence,
			"%d of the %d required members report that the certificate is not published", len(p.Absent), p.Needed)
	}
}

// queryNode queries the node with index at and verifies its response.
func (c *Client) queryNode(ctx context.Context, at int, q Question) (*response, error) {
	der := q.Certificate
	raw, a, err := Ask(ctx, c.cfg.HTTP, c.cfg.Nodes[at], q)
	if err != nil {
		return nil, err
	}
	if a.Reported == verify.OCSPUnknown {
		return nil, reason.New(reason.UnknownCertificate, "reported by one responder")
	}
	out := &response{raw: raw, evidence: verify.Evidence{Receipt: a.Receipt, Status: a.Status}, node: at}
	if len(a.Receipt) == 0 || len(a.Status) == 0 {
		return nil, reason.New(reason.NoEvidence, "the OCSP response has no proofs")
	}
	trust := c.perNode[at].Following(ctx)
	pub, err := verify.Receipt(trust, a.Receipt, der)
	if err != nil {
		return nil, err
	}
	status, err := verify.Status(trust, a.Status, pub.LogIndex)
	if err != nil {
		return nil, err
	}
	if err := status.Describes(pub); err != nil {
		return nil, err
	}
	// A revocation is permanent, so its proof needs no age check.
	if status.Status == ledger.Revoked {
		out.revoked = true
		return out, nil
	}
	if err := status.Fresh(c.cfg.Now(), c.cfg.MaxAge); err != nil {
		return nil, err
	}
	c.nodes.Saw(status.AsOf, c.cfg.Now())
	out.asOf = status.AsOf
	return out, nil
}

// A Question identifies the certificate that [Ask] asks about.
type Question struct {
	Certificate []byte // DER
	Issuer      []byte // DER certificate of the issuing CA; nil if Certificate is self-issued
	// Channel is the name of the channel to query. If it is empty, the node answers for whichever channel it runs.
	Channel string
}

// Ask sends an OCSP request for a certificate and its proofs to the node with the given base URL. It returns the raw
// and the parsed response. It checks that the response is about this certificate and has the request's nonce, but it
// verifies neither the signature nor the proofs. If the response cannot be parsed, Ask returns its bytes with the
// error.
func Ask(ctx context.Context, client *http.Client, node string, q Question) ([]byte, *verify.OCSPAnswer, error) {
	issuer := q.Issuer
	if issuer == nil {
		issuer = q.Certificate
	}
	id, err := ocsp.NewCertID(crypto.SHA256, q.Certificate, issuer)
	if err != nil {
		return nil, nil, reason.New(reason.BadCertificateFile, "%v", err)
	}
	nonce := make([]byte, nonceSize)
	rand.Read(nonce)
	req, err := ocsp.NewProofsRequest(nonce, id)
	if err != nil {
		return nil, nil, err
	}
	var raw []byte
	if q.Channel != "" {
		raw, err = post(ctx, client, node+"/ocsp/"+q.Channel, req.Raw)
	}
	if q.Channel == "" || errors.Is(err, errNotFound) { // The responder may not know channels by name.
		raw, err = post(ctx, client, node+"/ocsp", req.Raw)
	}
	if err != nil {
		return nil, nil, err
	}
	a, err := verify.ParseOCSP(raw, q.Certificate, q.Issuer)
	if err != nil {
		return raw, a, err
	}
	if !bytes.Equal(a.Nonce, nonce) {
		return raw, a, reason.New(reason.BadOCSPAnswer, "the response's nonce does not match the request's")
	}
	return raw, a, nil
}

// errNotFound is the error for an HTTP 404 response.
var errNotFound error = reason.New(reason.OCSPNotAnswered, "HTTP 404")

func post(ctx context.Context, client *http.Client, url string, body []byte) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/ocsp-request")
	resp, err := outbound.WithoutRedirects(client).Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusNotFound {
		return nil, errNotFound
	}
	if resp.StatusCode != http.StatusOK {
		return nil, reason.New(reason.OCSPNotAnswered, "HTTP %s", resp.Status)
	}
	// The extra byte lets ParseOCSP detect an oversized response.
	return io.ReadAll(io.LimitReader(resp.Body, verify.MaxOCSPAnswer+1))
}
