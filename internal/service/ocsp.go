package service

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	xocsp "golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/ca/responders"
	"github.com/quorate-pki/quorate/internal/daemon"
	"github.com/quorate-pki/quorate/internal/failover"
	"github.com/quorate-pki/quorate/internal/service/component"
	"github.com/quorate-pki/quorate/internal/share"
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

	// renewalInterval is far shorter than the life of a responder certificate, so that a new member soon gets one.
	renewalInterval = time.Hour
	// quickRetries is how often a renewal is repeated before the service is ready without all nodes. A node may be a
	// block behind the CA's registration.
	quickRetries = 4
)

// An ocspRelay passes OCSP requests on to the nodes. Certificates name the relay and not a node, so they outlive
// changes of membership. The nodes sign the answers, so clients need not trust the relay.
type ocspRelay struct {
	nodes  []string
	client *http.Client
	state  *failover.Nodes
	slots  *share.Slots
	judge  *ocspJudge
}

func (ca *issuingCA) mountOCSP(_ context.Context, env *component.Env) error {
	relay := &ocspRelay{nodes: ca.cfg.Ledger.Nodes, state: failover.New(len(ca.cfg.Ledger.Nodes), 0),
		client: newNodeClient(relayTimeout), judge: &ocspJudge{ca: ca.cert, revoked: ca.revoked, now: env.Now},
		slots: share.NewSlots(relaySlots, relayPerClient).WithEviction(0, relayTimeout).WithPace(relayPace)}
	env.OnClose(func() error { relay.client.CloseIdleConnections(); return nil })
	env.HTTP.Handle(ocspPath, relay)
	env.HTTP.Handle(ocspPath+"/", relay)
	return nil
}

// escapeOCSP turns the OCSP request in a GET URL into one path segment. Clients often leave the slashes in its base64
// unescaped, and ServeMux would then redirect a request that has two in a row. The escaping also keeps a client from
// reaching other paths of a node.
func escapeOCSP(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if encoded, ok := strings.CutPrefix(r.URL.Path, ocspPath+"/"); ok {
			r = r.Clone(r.Context())
			r.URL.RawPath = ocspPath + "/" + url.PathEscape(encoded)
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
	answer := o.relay(r, body)
	for _, name := range []string{"Cache-Control", "Expires", "Last-Modified"} {
		if value := answer.header.Get(name); value != "" {
			w.Header().Set(name, value)
		}
	}
	_, _ = w.Write(answer.body) // The client may be gone.
}

// relay returns the first credible answer of a node. If there is none, it returns another answer without its header.
func (o *ocspRelay) relay(r *http.Request, body []byte) relayed {
	fallback := relayed{body: xocsp.TryLaterErrorResponse}
	leave, err := o.slots.Occupy(r.Context(), share.Client(r.RemoteAddr), nil)
	if err != nil {
		return fallback
	}
	defer leave()
	serial := o.judge.subject(r, body)
	for a := range failover.Ask(r.Context(), o.state, 0, func(ctx context.Context, node int) (relayed, error) {
		return o.ask(r.WithContext(ctx), o.nodes[node], body)
	}) {
		got := a.Value.body
		if a.Err != nil || bytes.Equal(got, xocsp.TryLaterErrorResponse) {
			continue
		}
		// After "unauthorized", another node may have a responder certificate.
		unauthorized := bytes.Equal(got, xocsp.UnauthorizedErrorResponse)
		if !unauthorized && (serial == nil || o.judge.credible(got, serial)) {
			o.state.Prefer(a.Node)
			return a.Value
		}
		if !unauthorized || bytes.Equal(fallback.body, xocsp.TryLaterErrorResponse) {
			fallback.body = got
		}
	}
	return fallback
}

// relayed is a node's OCSP response.
type relayed struct {
	header http.Header
	body   []byte
}

func (o *ocspRelay) ask(r *http.Request, node string, body []byte) (relayed, error) {
	path := ocspPath
	if r.Method == http.MethodGet {
		path = r.URL.EscapedPath()
	}
	req, err := http.NewRequestWithContext(r.Context(), r.Method, strings.TrimSuffix(node, "/")+path, bytes.NewReader(body))
	if err != nil {
		return relayed{}, err
	}
	req.Header.Set("Content-Type", "application/ocsp-request")
	resp, err := o.client.Do(req)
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

// mountResponders keeps the nodes supplied with delegated OCSP responder certificates.
func (ca *issuingCA) mountResponders(_ context.Context, env *component.Env) error {
	var until atomic.Int64 // Unix seconds at which the newest installed certificate expires
	expiry := func() time.Time { return time.Unix(until.Load(), 0) }
	timestamp(env, "responder_expiry", "When the newest installed OCSP responder certificate expires.", expiry)
	env.Check("responders", func(context.Context) error {
		if env.Now().After(expiry()) {
			return errors.New("no node has accepted an OCSP responder certificate from this instance")
		}
		return nil
	})
	cfg := responders.Config{Client: env.Ledger, Nodes: ca.cfg.Ledger.Nodes, CA: ca.cert, Key: ca.key, Now: env.Now}
	env.Go(func(ctx context.Context) {
		failures := 0
		daemon.Every(ctx, env.Logger, "renew all OCSP responder certificates", renewalInterval, func(ctx context.Context) error {
			report, err := responders.Renew(ctx, cfg)
			if err == nil {
				err = report.Err()
				if err == nil || failures >= quickRetries && len(report.Failures) < len(cfg.Nodes) {
					until.Store(report.NotAfter.Unix())
				}
			}
			if failures++; err == nil {
				failures = 0
			}
			return err
		})
	})
	return nil
}
