package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/mholt/acmez/v3/acme"
)

// newWebClient returns a client that trusts roots. It speaks HTTP/1.1, so each concurrent request has a connection of
// its own, and it keeps the connections open.
func newWebClient(roots *x509.CertPool, connections int) *http.Client {
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, MaxIdleConnsPerHost: connections}
	return &http.Client{Transport: transport, Timeout: time.Minute}
}

func newP256() (*ecdsa.PrivateKey, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) }

// newCSR returns a request in DER for a DNS name and a new key.
func newCSR(name string) ([]byte, *ecdsa.PrivateKey, error) {
	key, err := newP256()
	if err != nil {
		return nil, nil, err
	}
	template := &x509.CertificateRequest{Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}}
	csr, err := x509.CreateCertificateRequest(rand.Reader, template, key)
	return csr, key, err
}

// checkIssued returns an error unless chain starts with a PEM certificate for key.
func checkIssued(chain []byte, key *ecdsa.PrivateKey) error {
	block, _ := pem.Decode(chain)
	if block == nil {
		return errors.New("the response has no certificate")
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err == nil && !key.PublicKey.Equal(cert.PublicKey) {
		return errors.New("the certificate is for another key")
	}
	return err
}

// An acmeAccount orders certificates for one name. Quorate and step-ca are measured with the same code.
type acmeAccount struct {
	client  *acme.Client
	account acme.Account
	name    string
	solver  *http01Solver // nil if the name needs no challenge
}

// newACMEAccount registers an account. The binding may be nil.
func newACMEAccount(ctx context.Context, web *http.Client, directory string, binding *acme.EAB) (*acmeAccount, error) {
	key, err := newP256()
	if err != nil {
		return nil, err
	}
	// With acmez's default interval, the benchmark would measure how long the client sleeps.
	a := &acmeAccount{client: &acme.Client{Directory: directory, HTTPClient: web, PollInterval: 5 * time.Millisecond},
		account: acme.Account{PrivateKey: key, TermsOfServiceAgreed: true}}
	if binding != nil {
		if err := a.account.SetExternalAccountBinding(ctx, a.client, *binding); err != nil {
			return nil, err
		}
	}
	a.account, err = a.client.NewAccount(ctx, a.account)
	return a, err
}

// order creates an order, passes its challenge if there is one, finalises it and downloads the certificate.
func (a *acmeAccount) order(ctx context.Context) error {
	order, err := a.client.NewOrder(ctx, a.account, acme.Order{
		Identifiers: []acme.Identifier{{Type: "dns", Value: a.name}},
	})
	if err != nil {
		return err
	}
	if order.Status != acme.StatusReady {
		for _, url := range order.Authorizations {
			if err := a.authorize(ctx, url); err != nil {
				return err
			}
		}
	}
	csr, key, err := newCSR(a.name)
	if err != nil {
		return err
	}
	if order, err = a.client.FinalizeOrder(ctx, a.account, order, csr); err != nil {
		return err
	}
	chains, err := a.client.GetCertificateChain(ctx, a.account, order.Certificate)
	if err != nil {
		return err
	}
	return checkIssued(chains[0].ChainPEM, key)
}

// authorize passes an http-01 challenge. It polls only if the response to the challenge is not valid already.
func (a *acmeAccount) authorize(ctx context.Context, url string) error {
	authz, err := a.client.GetAuthorization(ctx, a.account, url)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(authz.Challenges, func(c acme.Challenge) bool { return c.Type == acme.ChallengeTypeHTTP01 })
	if i < 0 || a.solver == nil {
		return fmt.Errorf("the benchmark cannot pass a challenge for %s", a.name)
	}
	challenge := authz.Challenges[i]
	a.solver.responses.Store(challenge.HTTP01ResourcePath(), challenge.KeyAuthorization)
	defer a.solver.responses.Delete(challenge.HTTP01ResourcePath())
	challenge, err = a.client.InitiateChallenge(ctx, a.account, challenge)
	if err != nil || challenge.Status == acme.StatusValid {
		return err
	}
	_, err = a.client.PollAuthorization(ctx, a.account, authz)
	return err
}

// An http01Solver answers http-01 challenges (RFC 8555 section 8.3) from memory.
type http01Solver struct {
	responses sync.Map // key authorizations by URL path
}

func (s *http01Solver) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if response, ok := s.responses.Load(r.URL.Path); ok {
		fmt.Fprint(w, response)
		return
	}
	http.NotFound(w, r)
}
