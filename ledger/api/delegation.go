package api

import (
	"context"
	"net/http"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// Delegations stores the OCSP responder certificates that registered CAs issue for this node. The node uses them in
// OCSP responses about those CAs' certificates. Delegate returns once the certificate is stored and in use. A rejection
// is a *reason.Error.
type Delegations interface {
	Delegate(ctx context.Context, certificate []byte) (*wire.Delegated, error)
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
var delegating = []reason.Code{
	reason.TooLarge, reason.BadRequest, reason.DelegationForm, reason.DelegationKey, reason.DelegationIssuer,
	reason.DelegationNotNow, reason.DelegationTooLong, reason.DelegationEndsSooner, reason.Busy, reason.RateLimited,
}
