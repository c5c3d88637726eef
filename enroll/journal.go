package enroll

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

const (
	signingLease    = time.Minute     // after this time, a request that has no certificate is abandoned
	publishingLease = 5 * time.Second // after this time, any instance sends a signed certificate again
)

// A state is the progress of a request. It moves forward by a conditional update. Only repairJournal moves it back.
type state string

const (
	stateAccepted  state = "accepted"
	stateSigned    state = "signed"
	statePublished state = "published"
	stateRefused   state = "refused"
)

// A journal stores requests in SQL. Its methods report every failure of the database as ErrUnavailable.
type journal struct {
	db    *store.DB
	reads *store.Statements
	trail *audittrail.Trail
}

// write commits the statements of fill in one transaction.
func (j journal) write(ctx context.Context, fill func(*store.Tx)) error {
	ctx, cancel := context.WithTimeout(ctx, sqlTimeout)
	defer cancel()
	return unavailable(j.reads.Transact(ctx, func(t *store.Tx) error {
		fill(t)
		return nil
	}))
}

// accept records new requests. It returns nil or a refusal for each.
func (j journal) accept(ctx context.Context, orders []*order, limits Limits, now time.Time) ([]error, error) {
	credentials := make([]string, len(orders))
	for i, o := range orders {
		credentials[i] = o.permit.credential
	}
	refusals := make([]error, len(orders))
	err := j.write(ctx, func(t *store.Tx) {
		revoked := lockCredentials(t, credentials)
		for i, o := range orders {
			refusals[i] = o.accept(t, revoked, limits, now)
		}
	})
	return refusals, err
}

// accept records one new request, or returns its refusal. revoked is the result of lockCredentials.
func (o *order) accept(t *store.Tx, revoked map[string]error, limits Limits, now time.Time) error {
	id := o.request.ID
	countsAsOpen, refusal := o.checkHistory(t, limits, now)
	if refusal != nil {
		// A replay is refused as such, whatever else is wrong with it, because the protocols then return the first
		// request's result.
		if hasRequest(t, id) {
			return replayed()
		}
		return refusal
	}
	if o.from.isRenewal() {
		if hasRequest(t, id) {
			return replayed() // A replay must not make room, because that revokes a certificate.
		}
		if err := o.from.makeRoom(t, now); err != nil {
			return err
		}
	}

	if !o.insert(t, countsAsOpen, now) {
		return replayed()
	}
	if err := o.permit.charge(t, revoked, now); err != nil {
		t.Change(`DELETE FROM enroll_requests WHERE id = $1`, id)
		return err
	}
	o.claim.Record(t, id)
	if d := o.from.device; d != nil && d.foreign != nil {
		d.foreign.Watch(t, now)
	}
	return nil
}

// checkHistory makes the checks that depend on earlier requests. It reports whether the order counts towards
// Limits.Open.
func (o *order) checkHistory(t *store.Tx, limits Limits, now time.Time) (countsAsOpen bool, _ error) {
	if err := o.from.checkKeys(t, o.request.ID, o.key); err != nil {
		return false, err
	}
	if err := o.from.checkImports(t, o.key); err != nil {
		return false, err
	}
	if err := o.from.checkLimits(t, o.templateLife, limits, now); err != nil {
		return false, err
	}
	return o.permit.checkOpenLimit(t, o.from.party, o.templateLife, limits, now)
}

// insert adds the row of a new request. It reports false if the id is taken.
func (o *order) insert(t *store.Tx, countsAsOpen bool, now time.Time) bool {
	names, _ := json.Marshal(o.permit.names) // strings cannot fail
	var openLimit int64
	if countsAsOpen {
		openLimit = 1
	}
	var deviceKey ledger.Hash
	var publication []byte
	if d := o.from.device; d != nil {
		deviceKey = d.record.Key
		publication = d.publication
	}
	return t.Change(`INSERT INTO enroll_requests (
			id, state, created, retry_at, key_id,
			protocol_state, evidence, account, confirm_within,
			requester, actor, party, parent, family,
			device, device_key, publication,
			template, names, credential, credential_uses, open_limit)
		VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16, $17, $18, $19, $20, $21, $22)
		ON CONFLICT (id) DO NOTHING`,
		o.request.ID, string(stateAccepted), now.UnixMilli(), now.Add(signingLease).UnixMilli(), hashText(o.key),
		o.request.State, o.request.Evidence, o.request.Account, o.request.ConfirmWithin.Milliseconds(),
		hashText(o.from.key), o.from.actor, o.from.party, o.from.parent, o.from.family,
		hashText(o.from.deviceID()), hashText(deviceKey), publication,
		o.permit.signing.Program.Name, string(names), o.permit.credential, o.permit.uses, openLimit)
}

func hasRequest(t *store.Tx, id string) bool {
	known, _ := t.Row(`SELECT 1 FROM enroll_requests WHERE id = $1`, []any{id}, new(int)) // t keeps the error.
	return known
}

func replayed() error {
	return reason.New(reason.RequestReplayed, "a request with this id was received before")
}

// markSigned stores the certificate of an accepted request. It reports false if another instance has moved the request
// first.
func markSigned(t *store.Tx, id string, cert *x509.Certificate, issuer ledger.Hash, isDevice bool, now time.Time) bool {
	moved := t.Change(`UPDATE enroll_requests SET state = $3, serial = $4, certificate = $5, not_after = $6,
		retry_at = $7, issuer = $8, holder = $9,
		due = CASE WHEN account = '' AND parent = '' THEN 0 ELSE CAST($10 AS BIGINT) END
		WHERE id = $1 AND state = $2`,
		id, string(stateAccepted), string(stateSigned), cert.SerialNumber.Text(16), cert.Raw, cert.NotAfter.UnixMilli(),
		now.Add(publishingLease).UnixMilli(), hashText(issuer), imported.Holder(cert), imported.Due(cert))
	if moved {
		indexTerms(t, id, cert, isDevice)
	}
	return moved
}

// A decision ends a request, as published or as refused.
type decision struct {
	id     string
	change string // as in order
	state  state  // statePublished or stateRefused

	refusal  reason.Code // with stateRefused
	logIndex uint64      // with statePublished
	recheck  bool        // with statePublished: the status may have changed since the publication
}

// decideAll calls decide for each decision in one transaction, and returns what it has reported.
func (j journal) decideAll(ctx context.Context, decisions []decision, from state, now time.Time) ([]bool, error) {
	moved := make([]bool, len(decisions))
	if len(decisions) == 0 {
		return moved, nil
	}
	err := j.write(ctx, func(t *store.Tx) {
		for i, d := range decisions {
			moved[i] = j.decide(t, d, from, now)
		}
	})
	return moved, err
}

// decide ends a request that is in the state from, and records that in the audit trail. It reports false if another
// instance has moved the request first.
func (j journal) decide(t *store.Tx, d decision, from state, now time.Time) bool {
	if !d.update(t, from, now) {
		return false
	}
	var summary requestSummary
	var holder string
	_, err := t.Row(`SELECT actor, template, names, COALESCE(serial, ''), COALESCE(holder, '')
		FROM enroll_requests WHERE id = $1`, []any{d.id},
		&summary.actor, &summary.template, store.JSON(&summary.names), &summary.serial, &holder)
	if err != nil {
		return false // t keeps the error.
	}
	j.recordIssuance(t, d, summary)
	if d.state == stateRefused {
		refund(t, d.id)
	} else {
		imported.MarkRenewed(t, holder)
	}
	return true
}

// update writes a decision to its request's row, and reports whether that row was in the state from.
func (d decision) update(t *store.Tx, from state, now time.Time) bool {
	if d.state == stateRefused {
		// After a restore, the ledger may refuse a certificate that a client has. The CRLs must still list its
		// revocation.
		return t.Change(`UPDATE enroll_requests SET state = $3, refusal = $4,
			revoked = CASE WHEN revoke_for > 0 THEN 1 ELSE revoked END, revoke_for = 0
			WHERE id = $1 AND state = $2`, d.id, string(from), string(d.state), int64(d.refusal))
	}
	if d.recheck {
		t.Change(`UPDATE enroll_requests SET recheck = $2 WHERE id = $1 AND recheck < $2`, d.id, int64(d.logIndex))
	}
	return t.Change(`UPDATE enroll_requests SET state = $3, log_index = $4, retry_at = 0,
		confirm_by = CASE WHEN confirm_within > 0 THEN confirm_within + $5 ELSE 0 END
		WHERE id = $1 AND state = $2`, d.id, string(from), string(d.state), int64(d.logIndex), now.UnixMilli())
}

// confirm cancels the confirmation deadlines of requests. It reports for each whether its certificate is still good.
func (j journal) confirm(ctx context.Context, ids []string) ([]bool, error) {
	confirmed := make([]bool, len(ids))
	return confirmed, j.write(ctx, func(t *store.Tx) {
		for i, id := range ids {
			confirmed[i] = t.Change(`UPDATE enroll_requests SET confirm_by = 0
				WHERE id = $1 AND state = 'published' AND revoked = 0 AND revoke_for = 0`, id)
		}
	})
}

// setRevoked records a revocation which is on the ledger, and reports whether a request meets the condition.
func setRevoked(t *store.Tx, where string, arg any) bool {
	var holder string
	// t keeps the error.
	found, _ := t.Row(`UPDATE enroll_requests SET revoked = 1, revoke_for = 0, confirm_by = 0, recheck = 0,
		vendor_status = 0 WHERE `+where+` RETURNING CASE WHEN renewed = 0 THEN COALESCE(holder, '') ELSE '' END`,
		[]any{arg}, &holder)
	if holder != "" {
		imported.UnmarkRenewed(t, holder)
	}
	return found
}
