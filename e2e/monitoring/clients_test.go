//go:build e2e

package monitoring

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	coreos "github.com/coreos/go-oidc/v3/oidc"
	"github.com/smallstep/pkcs7"
	"golang.org/x/crypto/ocsp"
	"golang.org/x/oauth2"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/gateway"
	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/devnet/subscriber"
	"github.com/quorate-pki/quorate/programs/operator/signin"
)

// A holder is a certificate with its key.
type holder struct {
	key  crypto.Signer
	cert *x509.Certificate
}

// body returns the body of a response with status 200.
func body(resp *http.Response, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s answers %s: %s", resp.Request.URL, resp.Status, data)
	}
	return data, err
}

// enrol gets a certificate for a new key by EST. The device authenticates with its identity or its last certificate.
func (w *world) enrol(device *holder) *holder {
	w.t.Helper()
	next := &holder{key: testkit.Must(ca.GenerateKey(profile.P256, rand.Reader))}
	csr := base64.StdEncoding.EncodeToString(testkit.Must(x509.CreateCertificateRequest(rand.Reader,
		&x509.CertificateRequest{}, next.key)))
	web := &http.Client{
		Transport: &http.Transport{
			DisableKeepAlives: true,
			TLSClientConfig: &tls.Config{RootCAs: w.OpOne.Roots, Time: w.now,
				Certificates: []tls.Certificate{{Certificate: [][]byte{device.cert.Raw}, PrivateKey: device.key}}},
		},
	}
	w.eventually("a device enrols", func() error {
		text, err := body(web.Post(w.OpOne.Config.HTTPS.URL+"/.well-known/est/simpleenroll", "application/pkcs10",
			strings.NewReader(csr)))
		if err == nil {
			next.cert = testkit.Must(pkcs7.Parse(testkit.Must(base64.StdEncoding.DecodeString(string(text))))).
				Certificates[0]
		}
		return err
	})
	return next
}

// wantStatus waits until the gateway refuses a certificate for the given reason, or admits it if that is empty. The CRL
// and the OCSP responder that the certificate names must agree.
func (w *world) wantStatus(h *holder, refusal string) {
	w.t.Helper()
	w.eventually("the gateway knows the status", func() error { return w.checkGateway(h, refusal) })
	w.eventually("OCSP has the status", func() error { return w.checkOCSP(h, refusal != "") })
	w.eventually("the CRL has the status", func() error {
		der, err := body(http.Get(h.cert.CRLDistributionPoints[0]))
		if err != nil {
			return err
		}
		return w.checkCRL(der, h, refusal != "")
	})
}

func (w *world) checkGateway(h *holder, refusal string) error {
	req := testkit.Must(http.NewRequest(http.MethodGet, "http://"+w.gateway.ForwardAuthAddr.String(), nil))
	req.Header.Set(gateway.HeaderCertificate, base64.StdEncoding.EncodeToString(h.cert.Raw))
	resp := testkit.Must(http.DefaultClient.Do(req))
	resp.Body.Close()
	got := resp.Header.Get(gateway.HeaderReason)
	if got != refusal || (resp.StatusCode == http.StatusOK) != (refusal == "") {
		return fmt.Errorf("the gateway answers %s with the reason %q, want %q", resp.Status, got, refusal)
	}
	return nil
}

func (w *world) issuer() *x509.Certificate { return w.service.Env.Issuer.Chain()[0] }

func (w *world) checkOCSP(h *holder, revoked bool) error {
	request := testkit.Must(ocsp.CreateRequest(h.cert, w.issuer(), nil))
	der, err := body(http.Post(h.cert.OCSPServer[0], "application/ocsp-request", bytes.NewReader(request)))
	if err != nil {
		return err
	}
	answer, err := ocsp.ParseResponseForCert(der, h.cert, w.issuer())
	switch now := w.now(); {
	case err != nil:
		return err
	case now.After(answer.NextUpdate) || now.After(answer.Certificate.NotAfter):
		return fmt.Errorf("the answer ends at %v and its signer at %v", answer.NextUpdate, answer.Certificate.NotAfter)
	case answer.Status != map[bool]int{false: ocsp.Good, true: ocsp.Revoked}[revoked]:
		return fmt.Errorf("the status is %d", answer.Status)
	}
	return nil
}

func (w *world) checkCRL(der []byte, h *holder, revoked bool) error {
	list := testkit.Must(x509.ParseRevocationList(der))
	listed := slices.ContainsFunc(list.RevokedCertificateEntries, func(e x509.RevocationListEntry) bool {
		return e.SerialNumber.Cmp(h.cert.SerialNumber) == 0
	})
	// A certificate lasts 20 days, so a CRL that drops the expired ones has few entries.
	if n := len(list.RevokedCertificateEntries); listed != revoked || w.now().After(list.NextUpdate) || n > 12 {
		return fmt.Errorf("the CRL ends at %v and has %d entries; it lists the certificate: %t",
			list.NextUpdate, n, listed)
	}
	return list.CheckSignatureFrom(w.issuer())
}

// checkCRLFile checks that the gateway's file has a current CRL that lists a certificate.
func (w *world) checkCRLFile(revoked *holder) error {
	data, err := os.ReadFile(filepath.Join(w.dir, "crls.pem"))
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if w.checkCRL(block.Bytes, revoked, true) == nil {
			return nil
		}
	}
	return errors.Join(err, errors.New("no current CRL lists the certificate"))
}

// A person is a subscriber of op-one who uses one of its apps.
type person struct {
	*subscriber.Subscriber
	w   *world
	app oidc.Client
}

const redirect = "https://shop.example/cb"

func (w *world) newPerson() *person {
	ctx := w.t.Context()
	p := &person{
		Subscriber: testkit.Must(subscriber.Enrol(ctx, w.OpOne.Admin, w.OpOne.Issuer(), "+8613800000001", nil)),
		w:          w,
	}
	p.Phone = testkit.Must(phone.New(phone.Config{Issuer: w.OpOne.Issuer(), Card: p.Card, Now: w.now}))
	testkit.Check(w.t, w.OpOne.Admin.Call(ctx, http.MethodPost, signin.AppsPath,
		oidc.Registration{Name: "Shop", RedirectURIs: []string{redirect}}, &p.app))
	return p
}

// signIn completes a login in a new browser, and verifies the ID token with the keys that the provider publishes now.
func (p *person) signIn() error {
	ctx := p.w.t.Context()
	provider, err := coreos.NewProvider(ctx, p.app.Issuer)
	if err != nil {
		return err
	}
	app := oauth2.Config{
		ClientID: p.app.ID, ClientSecret: p.app.Secret, Endpoint: provider.Endpoint(), RedirectURL: redirect,
		Scopes: []string{coreos.ScopeOpenID, "phone"},
	}
	verifier := oauth2.GenerateVerifier()
	back, err := p.SignIn(ctx, subscriber.NewBrowser(nil, redirect),
		subscriber.Visit{
			URL:    app.AuthCodeURL("state", oauth2.S256ChallengeOption(verifier)),
			Claims: []string{"phone_number"},
		})
	if err != nil {
		return err
	}
	tokens, err := app.Exchange(ctx, back.URL.Query().Get("code"), oauth2.VerifierOption(verifier))
	if err != nil {
		return err
	}
	// The provider's library dates the token by the real clock, and so does this verifier.
	raw, _ := tokens.Extra("id_token").(string)
	_, err = provider.Verifier(&coreos.Config{ClientID: p.app.ID}).Verify(ctx, raw)
	return err
}
