package client

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"net/http"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// Delegate uploads a DER OCSP responder certificate that a registered CA issued for a node's member. Only the node's
// later OCSP responses prove that it uses the certificate.
func (c *Client) Delegate(ctx context.Context, certificate []byte) error {
	return c.transport.retryBusy(ctx, c.cfg.Wait, func() error {
		raw, err := c.transport.do(ctx, http.MethodPost, c.transport.v1("/delegations"),
			"application/pkix-cert", certificate)
		if err != nil {
			return translate(err)
		}
		var reported wire.Delegated
		if err := json.Unmarshal(raw, &reported); err != nil {
			return untrusted("the answer to a responder certificate: %v", err)
		}
		if sum := ledger.Sum(certificate); reported.Certificate != hex.EncodeToString(sum[:]) {
			return untrusted("the node confirmed a different responder certificate")
		}
		return nil
	})
}
