package acme

import (
	"context"
	"crypto"
	"crypto/tls"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	stepacme "github.com/smallstep/certificates/acme"

	"github.com/quorate-pki/quorate/reason"
)

// validationTimeout bounds one challenge. It is shorter than the time that common clients wait for an answer.
const validationTimeout = 10 * time.Second

// Network says how the server reaches the hosts and the DNS records of challenges.
type Network struct {
	// LookupTXT finds the records of dns-01, as [net.Resolver.LookupTXT] does. Nil means the system's resolver.
	LookupTXT func(ctx context.Context, name string) ([]string, error)
	// Dial connects to "name:80" for http-01 and to "name:443" for tls-alpn-01. Tests set it to reach other addresses
	// and ports, and redirects are then not followed. Nil means smallstep's client, which follows redirects to those
	// two ports only and refuses the addresses of cloud metadata services.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// validate runs an http-01, dns-01 or tls-alpn-01 challenge. It returns nil if the challenge passes.
func (s *Server) validate(ctx context.Context, kind string, a authorization, accountKey crypto.PublicKey) *problem {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), validationTimeout)
	defer cancel()
	name := a.Identifier.Value
	ch := &stepacme.Challenge{Type: stepacme.ChallengeType(kind), Status: stepacme.StatusPending, Value: name, Token: a.Token}
	client := &validationClient{Client: stepacme.NewClient(), ctx: ctx, network: s.network}
	done := make(chan error, 1)
	go func() { // smallstep's client takes no context, and gives up only after 30 seconds.
		done <- ch.Validate(stepacme.NewClientContext(ctx, client), discardUpdates{}, &jose.JSONWebKey{Key: accountKey}, nil)
	}()
	var cause error
	select {
	case <-ctx.Done():
		cause = ctx.Err()
	case cause = <-done:
		if cause == nil && ch.Status == stepacme.StatusValid {
			return nil
		}
	}
	// The client learns only the kind of failure. The cause can quote what an internal host has answered.
	errorType, detail := "connection", "the server could not fetch a response"
	if cause == nil && ch.Error != nil {
		cause = ch.Error.Err
		switch strings.TrimPrefix(ch.Error.Type, errorNamespace) {
		case "connection":
		case "dns":
			errorType, detail = "dns", "the lookup of the TXT record failed"
		default:
			errorType, detail = "incorrectResponse", "the response is not the expected key authorisation"
		}
	}
	s.log.Info("an ACME challenge failed", "type", kind, "name", name, "error", cause)
	return newProblem(http.StatusForbidden, errorType, reason.ACMEChallengeFailed, "%s for %s: %s", kind, name, detail)
}

// discardUpdates is the database that Challenge.Validate needs. The caller reads the outcome from the challenge.
type discardUpdates struct{ stepacme.DB }

// UpdateChallenge does nothing.
func (discardUpdates) UpdateChallenge(context.Context, *stepacme.Challenge) error { return nil }

// validationClient is smallstep's client with the overrides of a Network.
type validationClient struct {
	stepacme.Client
	ctx     context.Context
	network Network
}

func (c *validationClient) LookupTxt(name string) ([]string, error) {
	lookup := c.network.LookupTXT
	if lookup == nil {
		lookup = net.DefaultResolver.LookupTXT
	}
	return lookup(c.ctx, name+".") // The trailing dot stops the resolver from using its search list.
}

func (c *validationClient) Get(url string) (*http.Response, error) {
	if c.network.Dial == nil {
		return c.Client.Get(url)
	}
	req, err := http.NewRequestWithContext(c.ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	return (&http.Transport{DialContext: c.network.Dial, DisableKeepAlives: true}).RoundTrip(req)
}

func (c *validationClient) TLSDial(network, address string, config *tls.Config) (*tls.Conn, error) {
	if c.network.Dial == nil {
		return c.Client.TLSDial(network, address, config)
	}
	raw, err := c.network.Dial(c.ctx, network, address)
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
