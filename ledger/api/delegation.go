package api

import (
	"context"
	"net/http"
	"time"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
)

// Delegations stores the OCSP responder certificates that registered CAs issue for this node. The node uses them in
// OCSP responses about those CAs' certificates. Delegate returns once the certificate is stored and in use. A rejection
// is a *reason.Error.
type Delegations interface {
	Delegate(ctx context.Context, certificate []byte) (*Delegated, error)
}

// Delegated describes the responder certificate that the node now uses.
type Delegated struct {
	Certificate string    `json:"certificate"` // SHA-256 of the responder certificate, hex
	Until       time.Time `json:"until"`       // its expiry
}

// delegate accepts a responder certificate from any client, because the CA's signature authenticates it.
func (a *api) delegate(w http.ResponseWriter, r *http.Request) error {
	leave, err := problem.Admit(a.slots.delegations, w, r)
	if err != nil {
		return err
	}
	defer leave()
	der, err := body(w, r, ledger.MaxCertificate)
	if err != nil {
		return err
	}
	out, err := a.cfg.Delegations.Delegate(r.Context(), der)
	if err != nil {
		return err
	}
	return writeJSON(w, out)
}

// delegating lists the reasons for which a responder certificate can be rejected.
var delegating = []reason.Code{reason.TooLarge, reason.BadRequest, reason.DelegationForm, reason.DelegationKey, reason.DelegationIssuer, reason.DelegationNotNow,
	reason.DelegationTooLong, reason.DelegationEndsSooner, reason.Busy, reason.RateLimited}
