package acme

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	stepacme "github.com/smallstep/certificates/acme"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/reason"
)

// validationTimeout bounds one challenge. It is shorter than the time that common clients wait for an answer.
const validationTimeout = 10 * time.Second

// Network says how the server reaches the hosts and the DNS records of challenges.
type Network struct {
	// LookupTXT finds the records of dns-01, as [net.Resolver.LookupTXT] does. Nil means that of [Resolver].
	LookupTXT func(ctx context.Context, name string) ([]string, error)
	// Policy says which addresses http-01 and tls-alpn-01 may reach. Each credential adds its own networks.
	Policy outbound.Policy
	// Dial connects to "name:80" for http-01, to the targets of its redirects, and to "name:443" for tls-alpn-01. It
	// must enforce the policy that it is given. Nil means [outbound.Policy.Dial].
	Dial func(ctx context.Context, policy outbound.Policy, network, address string) (net.Conn, error)
	// Pauses has the time before each further attempt at a failed challenge (RFC 8555 section 8.2). Some clients, such
	// as step, ask for the validation before their own server listens. Every failure is repeated, so that the time of
	// the answer does not show which ports are open.
	Pauses []time.Duration
}

// validate runs an http-01, dns-01 or tls-alpn-01 challenge. The failure is nil if the challenge passes. After an
// error, the challenge has not been attempted.
func (s *Server) validate(ctx context.Context, r *request, kind string, a authorization) (failure *problem, _ error) {
	// The credential may have changed since the order was created.
	grant, err := s.authorize(ctx, r.account, (&order{Authorizations: []authorization{a}}).names())
	if err != nil {
		return nil, err
	}
	if !slices.Contains(a.challengeTypes(grant.Challenges), kind) {
		return nil, notFound("challenge")
	}
	leave, err := s.pools.validationSlot(ctx, r)
	if err != nil {
		return nil, err
	}
	defer leave()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), validationTimeout)
	defer cancel()
	client := &validationClient{ctx: ctx, network: s.network, open: r.account.open}
	client.network.Policy.Allow = slices.Concat(s.network.Policy.Allow, grant.Networks)
	client.network.Policy.Flag = "the credential's " + networkFlag
	name := a.Identifier.Value
	var ch *stepacme.Challenge
	var cause error
	pauses := s.network.Pauses
	for attempt := 0; ; attempt++ {
		ch = &stepacme.Challenge{
			Type:   stepacme.ChallengeType(kind),
			Status: stepacme.StatusPending,
			Value:  name,
			Token:  a.Token,
		}
		cause = ch.Validate(stepacme.NewClientContext(ctx, client), discardUpdates{}, &jose.JSONWebKey{Key: r.key}, nil)
		if cause == nil && ch.Status == stepacme.StatusValid {
			return nil, nil
		}
		if attempt == len(pauses) || !daemon.Sleep(ctx, pauses[attempt]) {
			break
		}
	}
	errorType := "connection"
	if cause == nil && ch.Error != nil {
		cause = ch.Error.Err
		errorType = strings.TrimPrefix(ch.Error.Type, errorNamespace)
	}
	s.log.Info("an ACME challenge failed", "type", kind, "name", name, "error", cause)
	errorType, detail := explainFailure(errorType, cause, r.account.open)
	return newProblem(http.StatusForbidden, errorType, reason.ACMEChallengeFailed, "%s for %s: %s", kind, name,
		detail), nil
}

// networkFlag is the flag with which an admin sets enroll.CredentialSettings.Networks.
const networkFlag = "--challenge-network"

// explainFailure returns the error type and the detail that a client gets for a failed challenge. The client learns
// only the kind of failure, because the cause can quote what an internal host has answered. An open account does not
// even learn whether a host has answered.
func explainFailure(errorType string, cause error, open bool) (string, string) {
	switch code, _ := reason.CodeOf(cause); {
	case code == reason.AddressRefused:
		return "connection", "the name or a redirect leads to an address that is not public; an admin can add its network to the credential with " + networkFlag
	case errorType == "dns":
		return "dns", "the lookup of the TXT record failed"
	case open:
		return "unauthorized", "the server did not get the expected key authorisation; its log has the cause"
	case errorType == "connection":
		return "connection", "the server could not fetch a response"
	}
	return "incorrectResponse", "the response is not the expected key authorisation"
}

// discardUpdates is the database that Challenge.Validate needs. The caller reads the outcome from the challenge.
type discardUpdates struct{ stepacme.DB }

// UpdateChallenge does nothing.
func (discardUpdates) UpdateChallenge(context.Context, *stepacme.Challenge) error { return nil }

// validationClient implements smallstep's Client for one challenge.
type validationClient struct {
	ctx     context.Context
	network Network
	open    bool // the account is of an open credential
}

func (c *validationClient) dial(ctx context.Context, network, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	policy := c.network.Policy
	policy.Resolver, host = Resolver(host)
	if c.network.Dial == nil {
		return policy.Dial(ctx, network, net.JoinHostPort(host, port))
	}
	return c.network.Dial(ctx, policy, network, net.JoinHostPort(host, port))
}

func (c *validationClient) LookupTxt(name string) ([]string, error) {
	resolver, name := Resolver(name)
	if c.network.LookupTXT == nil {
		return resolver.LookupTXT(c.ctx, name)
	}
	return c.network.LookupTXT(c.ctx, name)
}

func (c *validationClient) Get(url string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(c.ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	req.Close = true
	// The target of a redirect may have no valid certificate yet, and the key authorisation is the proof.
	return outbound.New(outbound.Config{Dial: c.dial, Timeout: validationTimeout, MaxBody: 64 << 10,
		Redirect: c.checkRedirect, TLS: &tls.Config{InsecureSkipVerify: true}}).Do(req)
}

// checkRedirect allows ten redirects to the ports of HTTP and HTTPS (RFC 8555 sections 8.3 and 10.4). For an open
// account they must keep the challenge's path, so that a stranger cannot send a request of its choice to an inside
// host.
func (c *validationClient) checkRedirect(next *http.Request, via []*http.Request) error {
	if c.open && (next.URL.RequestURI() != via[0].URL.RequestURI() || next.URL.User != nil) {
		return errors.New("a redirect changes the path of the challenge, which an open credential does not allow")
	}
	if port := next.URL.Port(); port != "" && port != "80" && port != "443" {
		return fmt.Errorf("a redirect leads to port %s", port)
	}
	next.Close = true
	if len(via) > 10 {
		return errors.New("there are more than 10 redirects")
	}
	return nil
}

func (c *validationClient) TLSDial(network, address string, config *tls.Config) (*tls.Conn, error) {
	raw, err := c.dial(c.ctx, network, address)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(raw, config)
	if err := conn.HandshakeContext(c.ctx); err != nil {
		raw.Close()
		return nil, err
	}
	return conn, nil
}
