package operator

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	xocsp "golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/responders"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/internal/failover"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ocsp/ocsppath"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/programs/operator/issuers"
)

const (
	maxOCSPRequest  = 64 << 10
	maxOCSPResponse = 1 << 20
	relayTimeout    = 3 * time.Second // for each node

	// A node limits the service as one client, so the relay must leave room for enrolments. It has at most 128 requests
	// open at a node and sends at most 2,560 a second. A node's defaults are 512 and 5,000.
	relaySlots     = 128
	relayPace      = 50 * time.Millisecond
	relayPerClient = 256 // including the requests that wait

	catchUpTimeout = time.Second     // for the mirror to reach the node that reports something new
	maxClockSkew   = 5 * time.Minute // as in OpenSSL

	// renewalInterval is far shorter than the lifetime of a responder certificate, so that a new member soon gets one.
	renewalInterval = time.Hour
	renewalPause    = 15 * time.Second // between two looks for an issuer that is due
	prepareTimeout  = 20 * time.Second // for the renewal before an issuer becomes the default
	// quickRetries is how often a renewal is repeated before the service is ready without all nodes. A node may be a
	// block behind the CA's registration.
	quickRetries = 4
)

// An ocspRelay passes OCSP requests on to the nodes. Certificates name the relay and not a node, so they outlive
// changes of membership. The nodes sign the answers, so clients need not trust the relay. Only for imported
// certificates does the service answer by itself.
type ocspRelay struct {
	state   atomic.Pointer[failover.Nodes] // replaced when the number of nodes in use changes
	slots   *share.Slots
	checker *ocspChecker
	env     *component.Env
}

func (c *issuingCAs) mountOCSP(_ context.Context, env *component.Env) error {
	relay := &ocspRelay{
		env:     env,
		checker: &ocspChecker{cas: c, journal: env.Issuer, mirror: env.Mirror, now: env.Now},
		slots:   share.NewSlots(relaySlots, relayPerClient).WithEviction(0, relayTimeout).WithPace(relayPace),
	}
	env.HTTP.Handle(ocspPath, relay)
	env.HTTP.Handle(ocspPath+"/", relay)
	return nil
}

// escapeOCSP turns the OCSP request in a GET URL into one path segment. Clients often leave the slashes in its base64
// unescaped, and ServeMux would then redirect a request that has two in a row. The escaping also keeps a client from
// reaching other paths of a node.
func escapeOCSP(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		responder := ocspPath
		encoded, own := strings.CutPrefix(r.URL.Path, ocspPath+"/")
		last, found := ocsppath.Find(r.URL.Path)
		if found { // The URL of an imported certificate may have any path.
			encoded = last
			if !own {
				responder = strings.TrimRight(strings.TrimSuffix(r.URL.Path, last), "/")
			}
		}
		if own || found {
			r = ocsppath.WithPath(r, responder+"/"+encoded)
			r.URL.RawPath = (&url.URL{Path: responder}).EscapedPath() + "/" + url.PathEscape(encoded)
		}
		next.ServeHTTP(w, r)
	})
}

func (o *ocspRelay) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/ocsp-response")
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxOCSPRequest))
	if err != nil || r.Method != http.MethodGet && r.Method != http.MethodPost {
		_, _ = w.Write(xocsp.MalformedRequestErrorResponse)
		return
	}
	q := o.checker.question(r, body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	if o.serveImported(w, r, q) {
		return
	}
	if o.serveUnlogged(w, r, q) {
		return
	}
	answer := o.relay(r, body, q)
	for _, name := range []string{"Cache-Control", "Expires", "Last-Modified"} {
		if value := answer.header.Get(name); value != "" {
			w.Header().Set(name, value)
		}
	}
	_, _ = w.Write(answer.body) // The client may be gone.
}

// relay returns the first credible answer of a node, or an unconfirmed one that enough members sign for one of them to
// be honest. If there is none, it returns an error response.
func (o *ocspRelay) relay(r *http.Request, body []byte, q *question) relayed {
	fallback := relayed{body: xocsp.TryLaterErrorResponse}
	leave, err := o.slots.Occupy(r.Context(), share.Client(r.RemoteAddr), nil)
	if err != nil {
		return fallback
	}
	defer leave()
	claims := map[string]client.Witnesses{}
	nodes := o.env.Ledger.Each()
	state := o.state.Load()
	if state == nil || state.Count() != len(nodes) {
		state = failover.New(len(nodes), 0)
		o.state.Store(state)
	}
	for a := range failover.Ask(r.Context(), state, 0, func(ctx context.Context, node int) (relayed, error) {
		if q == nil && len(nodes[node].Nodes().Configured()) == 0 {
			return relayed{}, errors.New("the service cannot check an announced node's answer about another issuer")
		}
		ctx, cancel := context.WithTimeout(ctx, relayTimeout)
		defer cancel()
		return askOCSP(r.WithContext(ctx), nodes[node], body)
	}) {
		switch got := a.Value.body; {
		case a.Err != nil || bytes.Equal(got, xocsp.TryLaterErrorResponse):
			continue
		case q != nil && bytes.Equal(got, xocsp.UnauthorizedErrorResponse):
			continue // The node lacks a responder certificate, which the service will give it.
		case bytes.Equal(got, xocsp.UnauthorizedErrorResponse), q != nil &&
			bytes.Equal(got, xocsp.MalformedRequestErrorResponse):
			fallback.body = got // Another node may have a responder certificate, or be more honest.
			continue
		}
		v := credible
		claim := ""
		if q != nil {
			v, claim = o.verdict(r.Context(), nodes[a.Node], a.Value.body, q)
		}
		members := claims[claim]
		if v == unconfirmed {
			members.Add(o.signer(r.Context(), a.Value.body, q))
			claims[claim] = members
		}
		if v == credible || v == unconfirmed && members.Enough() {
			state.Prefer(a.Node)
			return a.Value
		}
	}
	return fallback
}

// signer returns the member that has signed a response which is not invalid.
func (o *ocspRelay) signer(ctx context.Context, response []byte, q *question) client.Witness {
	answer, err := xocsp.ParseResponseForCert(response, &x509.Certificate{SerialNumber: q.ids[0].Serial}, nil)
	if err != nil || answer.Certificate == nil {
		return client.Witness{}
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	return o.env.Ledger.Responder(ctx, answer.Certificate.RawSubjectPublicKeyInfo)
}

// verdict checks a node's response. If that differs from the mirror, the node may just be ahead. The mirror then reads
// the log up to the node's checkpoint, so that a revocation passes as soon as it is final.
func (o *ocspRelay) verdict(
	ctx context.Context, node *client.Client, response []byte, q *question,
) (verdict, string) {
	v, claim := o.checker.check(ctx, response, q)
	if v == credible || v == invalid {
		return v, claim
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	_, checkpoint, err := node.Checkpoint(ctx)
	if err != nil || o.env.Mirror.Await(ctx, checkpoint.Size) != nil {
		return v, claim
	}
	return o.checker.check(ctx, response, q)
}

// relayed is a node's OCSP response.
type relayed struct {
	header http.Header
	body   []byte
}

// askOCSP passes a request on to a client's only node.
func askOCSP(r *http.Request, node *client.Client, body []byte) (relayed, error) {
	path := ocspPath
	if r.Method == http.MethodGet {
		path = r.URL.EscapedPath()
	}
	req, err := http.NewRequestWithContext(r.Context(), r.Method, node.Nodes().URLs()[0]+path, bytes.NewReader(body))
	if err != nil {
		return relayed{}, err
	}
	req.Header.Set("Content-Type", "application/ocsp-request")
	resp, err := node.HTTP().Do(req)
	if err != nil {
		return relayed{}, err
	}
	defer resp.Body.Close()
	if resp.Header.Get("Content-Type") != "application/ocsp-response" {
		return relayed{}, errors.New(resp.Status)
	}
	answer, err := io.ReadAll(io.LimitReader(resp.Body, maxOCSPResponse))
	return relayed{resp.Header, answer}, err
}

// mountResponders keeps the nodes supplied with delegated OCSP responder certificates for each issuer in use.
func (c *issuingCAs) mountResponders(_ context.Context, env *component.Env) error {
	inUse := func() []*issuers.Issuer {
		all := slices.DeleteFunc(slices.Clone(c.State().Issuers), func(i *issuers.Issuer) bool {
			return !i.Used() || i.Key == nil || !i.Serves(env.Now())
		})
		return slices.DeleteFunc(slices.Clone(all), func(i *issuers.Issuer) bool {
			return slices.ContainsFunc(all, func(other *issuers.Issuer) bool { return other.Outlives(i) })
		})
	}
	expiries := func(context.Context) (out []daemon.Expiry) {
		for _, i := range inUse() {
			if until := c.delegation(i).until.Load(); until > 0 {
				out = append(out, daemon.Expiry{
					Kind:      "ocsp_responder",
					Name:      i.ID,
					At:        time.Unix(until, 0),
					Automatic: true,
				})
			}
		}
		return out
	}
	env.Expires(expiries)
	// The instance that changes the default installs its certificates first, so the others need not wait for their own.
	env.Check("responders", func(ctx context.Context) error {
		if !slices.ContainsFunc(expiries(ctx), func(e daemon.Expiry) bool { return env.Now().Before(e.At) }) {
			return errors.New("no node has accepted an OCSP responder certificate from this instance")
		}
		return nil
	})
	env.Go(func(ctx context.Context) {
		daemon.Every(ctx, env.Logger, "renew all OCSP responder certificates",
			renewalPause, func(ctx context.Context) (failed error) {
				for _, i := range inUse() {
					if c.delegation(i).due(env.Now(), c.audience()) {
						_, err := c.renewResponders(ctx, i)
						failed = errors.Join(failed, err) // One issuer's failure must not hold up the others.
					}
				}
				return failed
			})
	})
	return nil
}

// due reports whether the responder certificates need a renewal.
func (d *delegation) due(now time.Time, to audience) bool {
	return now.Sub(time.Unix(d.renewed.Load(), 0)).Abs() >= renewalInterval || d.audience.Load() != to
}

// An audience sums up the nodes that need responder certificates. If it changes, one of them may lack its certificate.
type audience struct {
	members ledger.Hash // the fingerprint of the member set, which has the responder keys
	known   int         // the configured and the announced nodes
	inUse   int         // an announced node may have been down at the last renewal
}

func (c *issuingCAs) audience() audience {
	l := c.env.Ledger
	return audience{l.Trust().Policy().Fingerprint(), len(l.Nodes().All()), len(l.Nodes().URLs())}
}

// renewResponders installs new responder certificates of one issuer. The report is nil if it offered none to a node.
func (c *issuingCAs) renewResponders(ctx context.Context, i *issuers.Issuer) (*responders.Report, error) {
	own := c.delegation(i)
	to := c.audience()
	report, err := responders.Renew(ctx, responders.Config{
		Client:  c.env.Ledger,
		CA:      i.Chain[0],
		Parents: i.Chain[1:],
		Key:     i.Key,
		Now:     c.env.Now,
	})
	if err != nil {
		own.failures.Add(1)
		return report, fmt.Errorf("issuer %s: %w", i.ID, err)
	}
	if err := report.Err(); err != nil {
		if own.failures.Load() >= quickRetries && len(report.Failures) < report.Nodes {
			own.until.Store(report.NotAfter.Unix())
		}
		own.failures.Add(1)
		return report, fmt.Errorf("issuer %s: %w", i.ID, err)
	}
	own.until.Store(report.NotAfter.Unix())
	own.failures.Store(0)
	own.audience.Store(to)
	own.renewed.Store(c.env.Now().Unix())
	return report, nil
}
