// Package callout sends requests to systems that an operator runs itself: its webhook, its SIM platform and its
// entitlement server. openapi.yaml describes the requests. All of them are signed as in Standard Webhooks 1.0.
//
// An event is queued in the SQL transaction that causes it, so a crash loses none, and any instance delivers it. A
// notice about a change waits until the ledger has accepted or refused that change.
package callout

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/reason"
)

const (
	maxAnswer    = 16 << 10 // bytes
	secretColumn = "webhook_secrets.secret"
	// MaxOverlap is the longest time for which a replaced secret still signs.
	MaxOverlap = 30 * 24 * time.Hour
)

// Config configures a Client. All fields are required.
type Config struct {
	DB      *store.DB // from servicedb.Open
	Secrets *secrets.Store
	Metrics prometheus.Registerer
	Now     func() time.Time
}

// A Client signs and sends requests. Several instances may share a database, and then use the same secrets.
type Client struct {
	cfg   Config
	web   *http.Client
	reads *store.Statements

	calls, expired *prometheus.CounterVec
	oldest         *prometheus.GaugeVec
}

// New returns a client. It creates the first secret if the database has none.
func New(ctx context.Context, cfg Config) (*Client, error) {
	c := &Client{cfg: cfg, web: outbound.Named(), reads: store.NewStatements(cfg.DB),
		calls: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "quorate_service_callouts_total",
			Help: "Requests to the operator's own systems."}, []string{"callout", "result"}),
		expired: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "quorate_service_webhook_expired_total",
			Help: "Events that expired before the webhook accepted them."}, []string{"lane"}),
		oldest: prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "quorate_service_webhook_oldest_seconds",
			Help: "The age of the oldest event that waits for the webhook."}, []string{"lane"})}
	first, err := cfg.Secrets.Encrypt(ctx, cfg.DB, secretColumn, int64(1), newSecret())
	if err != nil {
		return nil, fmt.Errorf("creating the webhook's secret: %w", err)
	}
	_, err = cfg.DB.ExecContext(ctx, `INSERT INTO webhook_secrets (generation, secret)
			SELECT 1, $1 WHERE NOT EXISTS (SELECT 1 FROM webhook_secrets) ON CONFLICT DO NOTHING`, first)
	if err != nil {
		return nil, fmt.Errorf("creating the webhook's secret: %w", err)
	}
	if err := cfg.Metrics.Register(c.calls); err != nil {
		return nil, err
	}
	if err := cfg.Metrics.Register(c.expired); err != nil {
		return nil, err
	}
	if err := cfg.Metrics.Register(c.oldest); err != nil {
		return nil, err
	}
	return c, nil
}

func newSecret() []byte {
	secret := make([]byte, 32)
	rand.Read(secret)
	return secret
}

// Rotate creates a secret and returns it in the form whsec_BASE64. Requests also carry the signatures of the earlier
// secrets until the overlap ends, so that receivers can change at any time within it.
func (c *Client) Rotate(ctx context.Context, overlap time.Duration) (string, error) {
	if overlap < 0 || overlap > MaxOverlap {
		return "", reason.New(reason.BadRequest, "the overlap is %v, but must be from 0 to %v", overlap, MaxOverlap)
	}
	secret := newSecret()
	now := c.cfg.Now()
	err := store.Transact(ctx, c.cfg.DB, func(tx *store.Tx) error {
		var generation int64
		if _, err := tx.Row(`SELECT COALESCE(max(generation), 0) + 1 FROM webhook_secrets`, nil,
			&generation); err != nil {
			return err
		}
		encrypted, err := c.cfg.Secrets.Encrypt(ctx, tx, secretColumn, generation, secret)
		if err != nil {
			return err
		}
		tx.Change(`UPDATE webhook_secrets SET expires = $1 WHERE expires IS NULL OR expires > $1`,
			now.Add(overlap).UnixMilli())
		tx.Change(`DELETE FROM webhook_secrets WHERE expires <= $1`, now.UnixMilli())
		tx.Change(`INSERT INTO webhook_secrets (generation, secret) VALUES ($1, $2)`, generation, encrypted)
		return nil
	})
	if err != nil {
		return "", err
	}
	return "whsec_" + base64.StdEncoding.EncodeToString(secret), nil
}

// sign returns the headers of a request, with one signature for each current secret.
func (c *Client) sign(ctx context.Context, id string, body []byte) (http.Header, error) {
	type row struct {
		generation int64
		secret     []byte
	}
	now := c.cfg.Now()
	rows, err := store.Collect(ctx, c.reads, func(r *row) []any { return []any{&r.generation, &r.secret} },
		`SELECT generation, secret FROM webhook_secrets WHERE expires IS NULL OR expires > $1`, now.UnixMilli())
	if err != nil {
		return nil, err
	}
	timestamp := strconv.FormatInt(now.Unix(), 10)
	var signatures []string
	for _, r := range rows {
		secret, err := c.cfg.Secrets.Decrypt(secretColumn, r.generation, r.secret)
		if err != nil {
			return nil, err
		}
		mac := hmac.New(sha256.New, secret)
		fmt.Fprintf(mac, "%s.%s.%s", id, timestamp, body)
		signatures = append(signatures, "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	}
	return http.Header{"Content-Type": {"application/json"}, "Webhook-Id": {id}, "Webhook-Timestamp": {timestamp},
		"Webhook-Signature": {strings.Join(signatures, " ")}}, nil
}

// An endpoint is a URL of the operator, with the name under which the metric counts its requests.
type endpoint struct {
	*Client
	name, url string
}

// endpoint checks a URL. Requests carry links and answers carry identities, so only a local URL may lack TLS.
func (c *Client) endpoint(name, address string) (endpoint, error) {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" ||
		u.Scheme != "https" && (u.Scheme != "http" || u.Hostname() != "localhost" && u.Hostname() != "127.0.0.1") {
		return endpoint{}, fmt.Errorf("%s_url must start with https://, http://localhost or http://127.0.0.1", name)
	}
	c.calls.WithLabelValues(name, "failed") // An alert needs the series before its first increase.
	return endpoint{c, name, address}, nil
}

// post sends a request, and passes the body of a 2xx response to accept. Its errors quote neither the URL nor a body.
func (e endpoint) post(ctx context.Context, id string, body []byte, accept func(answer []byte) error) (err error) {
	defer func() {
		if err == nil {
			e.calls.WithLabelValues(e.name, "ok").Inc()
		} else if !errors.Is(err, context.Canceled) {
			e.calls.WithLabelValues(e.name, "failed").Inc()
		}
	}()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, e.url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	if req.Header, err = e.sign(ctx, id, body); err != nil {
		return err
	}
	resp, err := e.web.Do(req)
	if err != nil {
		return errors.Unwrap(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("the response has the status %d", resp.StatusCode)
	}
	answer, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err != nil {
		return err
	}
	return accept(answer)
}

// call posts in, decodes the answer into out and checks it. Every failure is reason.CalloutFailed.
func (e endpoint) call(ctx context.Context, in, out any, check func() error) error {
	body, err := json.Marshal(in)
	if err != nil {
		return reason.New(reason.CalloutFailed, "%s_url: %v", e.name, err)
	}
	err = e.post(ctx, "msg_"+rand.Text(), body, func(answer []byte) error {
		if json.Unmarshal(answer, out) != nil {
			return fmt.Errorf("the response is not the expected JSON of at most %d bytes", maxAnswer)
		}
		return check()
	})
	if err != nil {
		return reason.New(reason.CalloutFailed, "%s_url: %v", e.name, err)
	}
	return nil
}
