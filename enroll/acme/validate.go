package acme

import (
	"context"
	"crypto"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	stepacme "github.com/smallstep/certificates/acme"

	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/reason"
)

// validationTimeout bounds one challenge. It is shorter than the time that common clients wait for an answer.
const validationTimeout = 10 * time.Second

// Network says how the server reaches the hosts and the DNS records of challenges.
type Network struct {
	// LookupTXT finds the records of dns-01, as [net.Resolver.LookupTXT] does. Nil means the system's resolver.
	LookupTXT func(ctx context.Context, name string) ([]string, error)
	// Dial connects to "name:80" for http-01, to the targets of its redirects, and to "name:443" for tls-alpn-01. It is
	// usually [outbound.Policy.Dial]. Nil allows public addresses only.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// validate runs an http-01, dns-01 or tls-alpn-01 challenge. It returns nil if the challenge passes.
func (s *Server) validate(ctx context.Context, kind string, a authorization, accountKey crypto.PublicKey) *problem {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), validationTimeout)
	defer cancel()
	name := a.Identifier.Value
	ch := &stepacme.Challenge{
		Type:   stepacme.ChallengeType(kind),
		Status: stepacme.StatusPending,
		Value:  name,
		Token:  a.Token,
	}
	cause := ch.Validate(stepacme.NewClientContext(ctx, &validationClient{ctx, s.network}), discardUpdates{},
		&jose.JSONWebKey{Key: accountKey}, nil)
	if cause == nil && ch.Status == stepacme.StatusValid {
		return nil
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
	if code, _ := reason.CodeOf(cause); code == reason.AddressRefused {
		errorType, detail = "connection", "the name or a redirect leads to an address that is not public; "+
			"the operator can add its network to "+outbound.Setting
	}
	s.log.Info("an ACME challenge failed", "type", kind, "name", name, "error", cause)
	return newProblem(http.StatusForbidden, errorType, reason.ACMEChallengeFailed, "%s for %s: %s", kind, name, detail)
}

// discardUpdates is the database that Challenge.Validate needs. The caller reads the outcome from the challenge.
type discardUpdates struct{ stepacme.DB }

// UpdateChallenge does nothing.
func (discardUpdates) UpdateChallenge(context.Context, *stepacme.Challenge) error { return nil }

// validationClient implements smallstep's Client for one challenge.
type validationClient struct {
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
	req, err := http.NewRequestWithContext(c.ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	req.Close = true
	// The target of a redirect may have no valid certificate yet, and the key authorisation is the proof.
	return outbound.New(outbound.Config{Dial: c.network.Dial, Timeout: validationTimeout, MaxBody: 64 << 10,
		Redirect: checkRedirect, TLS: &tls.Config{InsecureSkipVerify: true}}).Do(req)
}

// checkRedirect allows ten redirects to the ports of HTTP and HTTPS (RFC 8555 sections 8.3 and 10.4).
func checkRedirect(next *http.Request, via []*http.Request) error {
	if port := next.URL.Port(); port != "" && port != "80" && port != "443" {
		return fmt.Errorf("a redirect leads to port %s", port)
	}
	if next.Close = true; len(via) > 10 {
		return errors.New("there are more than 10 redirects")
	}
	return nil
}

func (c *validationClient) TLSDial(network, address string, config *tls.Config) (*tls.Conn, error) {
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
