package phone

import (
	"bytes"
	"context"
	"crypto"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

const maxResponse = 1 << 20 // bytes

// Config configures a Client.
type Config struct {
	Issuer string           // the OpenID Connect issuer of the person's home operator
	Card   crypto.Signer    // the login key
	HTTP   *http.Client     // the default has a timeout of one minute
	Now    func() time.Time // the default is time.Now
}

// A Client acts for one card. The operator's refusals are *reason.Error values.
type Client struct {
	cfg   Config
	keyID string
}

// New returns a client. It sends no request.
func New(cfg Config) (*Client, error) {
	key, err := login.CardKey(cfg.Card)
	if err != nil {
		return nil, err
	}
	cfg.Issuer = strings.TrimSuffix(cfg.Issuer, "/")
	if cfg.HTTP == nil {
		cfg.HTTP = &http.Client{Timeout: time.Minute}
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	return &Client{cfg, key.ID()}, nil
}

// Pending returns the requests that were sent to the person's number, newest first. It fails with reason.UnknownPerson
// if the operator does not know the card.
func (c *Client) Pending(ctx context.Context) ([]Request, error) { return c.query(ctx, "") }

// Scan returns the request behind the content of a QR code.
func (c *Client) Scan(ctx context.Context, link string) (*Request, error) {
	id, ok := strings.CutPrefix(link, c.cfg.Issuer+ScanPath)
	if !ok || id == "" {
		return nil, reason.New(reason.LoginNotPending, "the QR code is not from %s", c.cfg.Issuer)
	}
	requests, err := c.query(ctx, id)
	if err != nil {
		return nil, err
	}
	if len(requests) != 1 {
		return nil, reason.New(reason.LoginNotPending, "")
	}
	return &requests[0], nil
}

func (c *Client) query(ctx context.Context, scanned string) (requests []Request, err error) {
	q := Query{KeyID: c.keyID, Time: c.cfg.Now().Unix(), Scanned: scanned}
	if q.Signature, err = login.Sign(c.cfg.Card, q.Message(c.cfg.Issuer)); err != nil {
		return nil, err
	}
	err = c.post(ctx, RequestsPath, q, &requests)
	return requests, err
}

// Identity returns the identity of the card's owner.
func (c *Client) Identity(ctx context.Context) (me Identity, err error) {
	q := Query{KeyID: c.keyID, Time: c.cfg.Now().Unix()}
	if q.Signature, err = login.Sign(c.cfg.Card, q.IdentityMessage(c.cfg.Issuer)); err != nil {
		return me, err
	}
	err = c.post(ctx, IdentityPath, q, &me)
	return me, err
}

// A Choice is what the person enters when they approve a request.
type Choice struct {
	Code     string   // the matching code, if the request has one; a wrong code cancels the login
	Declined []string // the claims to withhold
	TurnedOn []string // the claims to release although they are in Request.Declined
}

// Approve signs a request and sends the answer.
func (c *Client) Approve(ctx context.Context, r *Request, choice Choice) error {
	answer, err := c.Sign(r, choice)
	if err != nil {
		return err
	}
	return c.Send(ctx, answer)
}

// Sign returns the answer that approves a request. It refuses a request that would be shown as one kind but signed as
// another, because an operator could use that signature to get past the checks of apps.
func (c *Client) Sign(r *Request, choice Choice) (a Answer, err error) {
	if (r.Kind == AddKey) != (r.NewKey != nil) || (r.Kind == SignIn) == (r.Approval.ClientID == AccountClient) {
		return a, reason.New(reason.ApprovalMismatch, "the operator's request does not fit its kind")
	}
	declined := slices.Clone(choice.Declined)
	var turnedOn []string
	for _, claim := range r.Declined {
		if slices.Contains(choice.TurnedOn, claim) {
			turnedOn = append(turnedOn, claim)
		} else {
			declined = append(declined, claim)
		}
	}
	a = Answer{RequestID: r.ID, Code: choice.Code, Consent: r.Consent(declined), KeyID: c.keyID, TurnedOn: turnedOn}
	a.Signature, err = login.Sign(c.cfg.Card, r.ApprovalMessage(a.Consent))
	return a, err
}

// Deny refuses a request. The app receives the error access_denied.
func (c *Client) Deny(ctx context.Context, r *Request) error {
	signature, err := login.Sign(c.cfg.Card, r.DenialMessage())
	if err != nil {
		return err
	}
	return c.Send(ctx, Answer{RequestID: r.ID, Deny: true, KeyID: c.keyID, Signature: signature})
}

// Send sends an answer.
func (c *Client) Send(ctx context.Context, a Answer) error {
	return c.post(ctx, AnswersPath, a, &struct{}{})
}

func (c *Client) post(ctx context.Context, path string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.cfg.Issuer+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := c.cfg.HTTP.Do(req)
	if err != nil {
		return fmt.Errorf("cannot reach the operator: %w", err)
	}
	defer resp.Body.Close()
	if resp.Header.Get("Content-Type") == problem.ContentType {
		return problem.Read(resp)
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s answers %s; check the issuer's URL", req.URL, resp.Status)
	}
	if body, err = io.ReadAll(io.LimitReader(resp.Body, maxResponse)); err != nil {
		return fmt.Errorf("reading the operator's answer: %w", err)
	}
	return json.Unmarshal(body, out)
}
