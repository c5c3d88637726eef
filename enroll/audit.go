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

// target names the certificate for the audit trail, or returns "" if it is unreadable.
func (r *certRow) target() string {
	cert, err := x509.ParseCertificate(r.der)
	if err != nil {
		return ""
	}
	return certificateTarget(cert.SerialNumber)
}

// A requestSummary is what the audit trail says about a request.
type requestSummary struct {
	actor    string
	template string
	names    Names
	serial   string // in hex; empty if no certificate was signed
}

// recordIssuance records the decision with which t ends a request.
func (j journal) recordIssuance(t *store.Tx, d decision, r requestSummary) {
	event := audittrail.Event{
		Actor:  r.actor,
		Action: "certificate.issue",
		Detail: "request=" + d.id + " template=" + r.template,
		Change: d.change,
	}
	if d.state == stateRefused {
		event.Result = reason.Of(d.refusal).Slug
	} else {
		event.Detail += fmt.Sprintf(" log_index=%d", d.logIndex)
	}
	if len(r.names.DNS) > 0 {
		event.Detail += " dns=" + strings.Join(r.names.DNS, ",")
	}
	if r.serial != "" {
		event.Target = "certificate:" + r.serial
	}
	j.trail.Record(t, event)
}

// recordRevocation records the ledger's answer to a revocation that the actor of t's context requested.
func (j journal) recordRevocation(t *store.Tx, serial *big.Int, crlReason uint64, code reason.Code) {
	event := audittrail.Event{
		Action: "certificate.revoke",
		Target: certificateTarget(serial),
		Detail: fmt.Sprintf("crl_reason=%d", crlReason),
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
