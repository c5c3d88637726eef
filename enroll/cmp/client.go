package cmp

import (
	"bytes"
	"context"
	"crypto"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/internal/outbound"
)

// A Client requests certificates with ir and implicit confirmation. It is safe for concurrent use, and one Client can
// enrol many devices.
type Client struct {
	// URL is the server's CMP endpoint, for example "http://ca.example/.well-known/cmp".
	URL string
	// Roots verify the certificate that signs the responses. They are required.
	Roots *x509.CertPool
	// HTTP sends the requests. It is optional.
	HTTP *http.Client

	server atomic.Pointer[x509.Certificate] // the last signer of a response that Roots verified
}

// Enroll returns a certificate for newKey. It authenticates with cert and its private key, which may be newKey. While
// the certificate is pending, Enroll polls until ctx ends. A refusal by a Quorate service is a *reason.Error.
func (c *Client) Enroll(
	ctx context.Context, cert *x509.Certificate, key, newKey crypto.Signer,
) (*x509.Certificate, error) {
	request, err := newCertReqMsg(cert.RawSubject, newKey)
	if err != nil {
		return nil, err
	}
	h := newHeader(time.Now())
	h.GeneralInfo = []typeAndValue{{oidImplicitConfirm, asn1.NullRawValue}}
	bodyType := bodyIR
	var body any = []certReqMsg{*request}
	for {
		der, err := protect(h, bodyType, body, key, []*x509.Certificate{cert})
		if err != nil {
			return nil, err
		}
		m, err := c.exchange(ctx, der)
		if err != nil {
			return nil, err
		}
		if !bytes.Equal(m.header.TransactionID, h.TransactionID) || !bytes.Equal(m.header.RecipNonce, h.SenderNonce) {
			return nil, errors.New("the response does not match the request's transactionID and nonce")
		}
		issued, wait, err := readAnswer(m, newKey.Public())
		if err != nil {
			return nil, err
		}
		if issued != nil {
			return issued, nil
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(wait):
		}
		h = h.next(m, time.Now())
		bodyType = bodyPollReq
		body = []pollRequest{{}}
	}
}

// newHeader returns the header that starts a transaction. protect fills in the sender.
func newHeader(now time.Time) header {
	return header{
		Version: cmp2000, Recipient: nullDN(), MessageTime: now.UTC(),
		TransactionID: randomBytes(16), SenderNonce: randomBytes(16),
	}
}

// next returns the header of the request that follows a response.
func (h *header) next(response *message, now time.Time) header {
	next := newHeader(now)
	next.TransactionID = h.TransactionID
	next.RecipNonce = response.header.SenderNonce
	return next
}

// exchange sends a message and returns the response after verifying its protection.
func (c *Client) exchange(ctx context.Context, der []byte) (*message, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.URL, bytes.NewReader(der))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", contentType)
	client := c.HTTP
	if client == nil {
		client = outbound.Named()
		req.Close = true // Nothing would use the connection again.
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.Header.Get("Content-Type") != contentType {
		return nil, fmt.Errorf("%s answered %s without a CMP message", c.URL, resp.Status)
	}
	if der, err = io.ReadAll(io.LimitReader(resp.Body, maxMessageSize)); err != nil {
		return nil, err
	}
	m, err := parseMessage(der)
	if err != nil {
		return nil, invalidResponse(err)
	}
	if err := c.verify(m); err != nil {
		return nil, invalidResponse(err)
	}
	return m, nil
}

func (c *Client) verify(m *message) error {
	signer, err := m.signer()
	if err != nil {
		return err
	}
	if signer.Equal(c.server.Load()) && time.Now().Before(signer.NotAfter) {
		return nil
	}
	// Devices have certificates under the same roots, so a valid chain alone does not identify the server.
	if c.Roots == nil || !signer.IsCA && !slices.ContainsFunc(signer.UnknownExtKeyUsage, authority.OIDCMCRA.Equal) {
		return errors.New("the signer is neither a trusted CA nor its registration authority")
	}
	opts := x509.VerifyOptions{
		Roots:         c.Roots,
		Intermediates: x509.NewCertPool(),
		KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	}
	for _, raw := range m.ExtraCerts {
		if cert, err := x509.ParseCertificate(raw.FullBytes); err == nil {
			opts.Intermediates.AddCert(cert)
		}
	}
	if _, err := signer.Verify(opts); err != nil {
		return err
	}
	c.server.Store(signer)
	return nil
}

// readAnswer returns the certificate for key in a response, or else how long to wait before polling.
func readAnswer(m *message, key crypto.PublicKey) (*x509.Certificate, time.Duration, error) {
	switch m.Body.Tag {
	case bodyError:
		var content errorContent
		if err := unmarshal(m.Body.Bytes, &content, "ErrorMsgContent"); err != nil {
			return nil, 0, invalidResponse(err)
		}
		return nil, 0, content.Status.err()
	case bodyPollRep:
		poll, err := unmarshalOne[pollResponse](m.Body.Bytes, "PollRepContent")
		if err != nil {
			return nil, 0, invalidResponse(err)
		}
		return nil, time.Duration(max(1, poll.CheckAfter)) * time.Second, nil
	}
	var content certRepMessage
	if m.Body.Tag != bodyIP || unmarshal(m.Body.Bytes, &content, "CertRepMessage") != nil ||
		len(content.Responses) != 1 {
		return nil, 0, errors.New("the response is not an ip with one CertResponse")
	}
	response := content.Responses[0]
	if response.Status.Status == statusWaiting {
		return nil, 0, nil
	} else if !response.Status.granted() {
		return nil, 0, response.Status.err()
	}
	if _, ok := findType(m.header.GeneralInfo, oidImplicitConfirm); !ok {
		return nil, 0, errors.New("the server did not grant implicit confirmation")
	}
	cert, err := x509.ParseCertificate(response.KeyPair.Certificate.Bytes)
	if err != nil {
		return nil, 0, invalidResponse(err)
	}
	if !certifies(cert, key) {
		return nil, 0, errors.New("the certificate in the response is for another key")
	}
	return cert, 0, nil
}

// invalidResponse does not wrap err, so that a caller cannot mistake it for a refusal by the server.
func invalidResponse(err error) error { return fmt.Errorf("invalid CMP response: %v", err) }

func certifies(cert *x509.Certificate, key crypto.PublicKey) bool {
	certified, ok := cert.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
	return ok && certified.Equal(key)
}
