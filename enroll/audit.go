package enroll

import (
	"context"
	"crypto/x509"
	"fmt"
	"math/big"
	"strings"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

// actorOf names a requester for the audit trail. A protocol that passes no client names its own with
// audittrail.WithActor.
func actorOf(ctx context.Context, c *Client) string {
	switch {
	case c == nil:
	case c.Device != nil && c.Device.record != nil:
		return "device:" + hashText(c.Device.record.ID)
	case c.Credential != "":
		return "credential:" + c.Credential
	case c.Certificate != nil:
		return certificateTarget(c.Certificate.SerialNumber)
	}
	return audittrail.ActorOf(ctx)
}

func certificateTarget(serial *big.Int) string { return "certificate:" + serial.Text(16) }

// target names an entry's certificate for the audit trail, or returns "" if it has none.
func (e *entry) target() string {
	cert := e.cert
	if cert == nil {
		var err error
		if cert, err = x509.ParseCertificate(e.der); err != nil {
			return ""
		}
	}
	return certificateTarget(cert.SerialNumber)
}

// recordIssuance records the outcome of a request that t moves to its next state.
func (j journal) recordIssuance(t *store.Tx, e *entry) {
	event := audittrail.Event{
		Actor:  e.actor,
		Action: "certificate.issue",
		Detail: "request=" + e.id + " template=" + e.template,
		Change: e.change,
	}
	switch e.next {
	case statePublished:
		event.Detail += fmt.Sprintf(" log_index=%d", e.logIndex)
	case stateRefused:
		event.Result = reason.Of(e.refusal).Slug
	default:
		return
	}
	if len(e.names.DNS) > 0 {
		event.Detail += " dns=" + strings.Join(e.names.DNS, ",")
	}
	event.Target = e.target()
	j.trail.Record(t, event)
}

// recordRevocation records the ledger's answer to a revocation that the actor of t's context requested.
func (j journal) recordRevocation(t *store.Tx, e *entry, code reason.Code) {
	event := audittrail.Event{
		Action: "certificate.revoke",
		Target: e.target(),
		Detail: fmt.Sprintf("crl_reason=%d", e.revokeFor),
	}
	if code != reason.Accepted {
		event.Result = reason.Of(code).Slug
	}
	j.trail.Record(t, event)
}

// markRevoked marks and records a certificate that the ledger shows as revoked, unless the journal knows that already.
func (j journal) markRevoked(t *store.Tx, logIndex uint64, target string) {
	if setRevoked(t, `log_index = $1 AND revoked = 0`, int64(logIndex)) {
		j.trail.Record(t, audittrail.Event{Actor: "ledger", Action: "certificate.revoke", Target: target})
	}
}
