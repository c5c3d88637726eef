package enroll

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math/big"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/enroll/catalog"
	"github.com/quorate-pki/quorate/enroll/foreign"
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

// An entry is a row of enroll_requests. The migration describes the columns.
type entry struct {
	id                string
	state             state // as the database has it
	next              state // for journal.advance
	requester         ledger.Hash
	actor             string // the requester as the audit trail names it
	change            string // the admin request that the issuance is a step of, for the audit trail; not stored
	protocolState     []byte
	evidence          []byte
	template          string
	names             Names
	device, deviceKey ledger.Hash
	key               ledger.Hash
	identity          ledger.Hash     // for journal.accept: the key id of the device's identity
	foreign           *foreign.Device // for journal.accept
	publication       []byte
	party             string
	openLimit         bool          // for journal.accept: the request counts towards Limits.Open
	templateLife      time.Duration // for journal.accept: the validity that the template gives
	parent, family    string
	account           string
	credential        string
	credentialUses    int64
	confirmWithin     time.Duration
	der               []byte
	claim             catalog.Claim     // for journal.accept
	cert              *x509.Certificate // der, if this process has signed it
	issuer            ledger.Hash       // SHA-256 of the certificate of the CA that signed der
	logIndex          uint64
	refusal           reason.Code
	revoked           bool
	unconfirmed       bool
	revokeFor         uint64
	recheck           bool // for journal.advance: the status may have changed since the publication

	imported *imported.Record // set if the entry stands for an imported certificate, and is not a row
	renews   *imported.Record // for journal.accept: the imported certificate that authenticated the request
}

func (e *entry) isDevice() bool { return e.device != ledger.Hash{} }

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
func (j journal) accept(ctx context.Context, entries []*entry, limits Limits, now time.Time) ([]error, error) {
	refusals := make([]error, len(entries))
	return refusals, j.write(ctx, func(t *store.Tx) {
		revoked := lockCredentials(t, entries)
		for i, e := range entries {
			refusals[i] = e.admit(t, limits, now)
			if refusals[i] != nil {
				continue
			}
			names, _ := json.Marshal(e.names) // strings cannot fail
			isNew := t.Change(`INSERT INTO enroll_requests (id, state, created, requester, protocol_state,
				evidence, template,
				names, device, device_key, confirm_within, retry_at, key_id, party, parent, family, actor,
				account, credential,
				credential_uses, publication)
				VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16, $17, $18, $19, $20, $21)
				ON CONFLICT (id) DO NOTHING`,
				e.id, string(stateAccepted), now.UnixMilli(), hashText(e.requester), e.protocolState,
				e.evidence, e.template,
				string(names), hashText(e.device), hashText(e.deviceKey), e.confirmWithin.Milliseconds(),
				now.Add(signingLease).UnixMilli(), hashText(e.key), e.party, e.parent, e.family, e.actor,
				e.account, e.credential,
				e.credentialUses, e.publication)
			if !isNew {
				refusals[i] = replayed()
			} else {
				refusals[i] = e.charge(t, revoked, now)
			}
			if refusals[i] == nil {
				e.claim.Record(t, e.id)
				e.recordOpenLimit(t)
			}
			if refusals[i] == nil && e.foreign != nil {
				e.foreign.Watch(t, now)
			}
		}
	})
}

// admit makes the checks that depend on earlier requests. A replay is refused as such, whatever else is wrong with it,
// because the protocols then return the first request's result.
func (e *entry) admit(t *store.Tx, limits Limits, now time.Time) error {
	refusal := cmp.Or(e.checkKeys(t), e.checkImports(t), e.checkLimits(t, limits, now),
		e.checkOpenLimit(t, limits, now))
	if refusal == nil && e.parent == "" {
		return nil
	}
	if known, _ := t.Row(`SELECT 1 FROM enroll_requests WHERE id = $1`, []any{e.id}, new(int)); known {
		return replayed()
	}
	if refusal != nil {
		return refusal
	}
	return e.makeRoom(t, now)
}

func replayed() error {
	return reason.New(reason.RequestReplayed, "a request with this id was received before")
}

// advance moves entries from their current state to their next one. If another instance has moved an entry first,
// advance reloads that entry from the database.
func (j journal) advance(ctx context.Context, entries []*entry, from state, now time.Time) error {
	if len(entries) == 0 {
		return nil
	}
	moved := make([]bool, len(entries))
	err := j.write(ctx, func(t *store.Tx) {
		for i, e := range entries {
			moved[i] = e.move(t, from, now)
			if moved[i] {
				j.recordIssuance(t, e)
				if e.next == stateRefused {
					e.refund(t)
				} else if e.next == stateSigned {
					e.index(t)
				} else {
					e.markRenewed(t)
				}
			}
		}
	})
	if err != nil {
		return err
	}
	for i, e := range entries {
		if moved[i] {
			e.state = e.next
			continue
		}
		current, err := j.byID(ctx, e.id)
		if err != nil {
			return err
		}
		*e = *current
	}
	return nil
}

func (e *entry) move(t *store.Tx, from state, now time.Time) bool {
	const update, where = `UPDATE enroll_requests SET state = $3, `, ` WHERE id = $1 AND state = $2`
	args := func(more ...any) []any { return append([]any{e.id, string(from), string(e.next)}, more...) }
	switch e.next {
	case stateSigned:
		return t.Change(update+`serial = $4, certificate = $5, not_after = $6, retry_at = $7, issuer = $8,
			holder = $9, due = CASE WHEN account = '' AND parent = '' THEN 0 ELSE CAST($10 AS BIGINT) END`+where,
			args(e.cert.SerialNumber.Text(16), e.der, e.cert.NotAfter.UnixMilli(), now.Add(publishingLease).UnixMilli(),
				hashText(e.issuer), imported.Holder(e.cert), imported.Due(e.cert))...)
	case statePublished:
		var confirmBy int64
		if e.confirmWithin > 0 {
			confirmBy = now.Add(e.confirmWithin).UnixMilli()
		}
		if e.recheck {
			t.Change(`UPDATE enroll_requests SET recheck = $2 WHERE id = $1 AND recheck < $2`, e.id, int64(e.logIndex))
		}
		return t.Change(update+`log_index = $4, confirm_by = $5, retry_at = 0`+where,
			args(int64(e.logIndex), confirmBy)...)
	}
	// After a restore, the ledger may refuse a certificate that a client has. The CRLs must still list its revocation.
	return t.Change(update+`refusal = $4, revoked = CASE WHEN revoke_for > 0 THEN 1 ELSE revoked END,
		revoke_for = 0`+where, args(int64(e.refusal))...)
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

// markRenewed marks the certificates that a published one renews.
func (e *entry) markRenewed(t *store.Tx) {
	var holder string
	// t keeps the error.
	if found, _ := t.Row(`SELECT holder FROM enroll_requests WHERE id = $1`, []any{e.id}, &holder); found {
		imported.MarkRenewed(t, holder)
	}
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

func (j journal) byID(ctx context.Context, id string) (*entry, error) {
	return j.one(ctx, `id = $1`, id)
}

// bySerial returns the entry of a published certificate.
func (j journal) bySerial(ctx context.Context, serial *big.Int) (*entry, error) {
	return j.one(ctx, `serial = $1 AND state = 'published'`, serial.Text(16))
}

func (j journal) one(ctx context.Context, where string, args ...any) (*entry, error) {
	entries, err := j.list(ctx, where, args...)
	if err != nil {
		return nil, err
	}
	if len(entries) == 0 {
		return nil, ErrNotFound
	}
	return entries[0], nil
}

// list returns at most store.MaxBatch entries that meet a condition.
func (j journal) list(ctx context.Context, where string, args ...any) ([]*entry, error) {
	entries, err := store.Collect(ctx, j.reads, newEntry,
		fmt.Sprintf(`SELECT id, state, actor, requester, protocol_state, evidence,
		template, names, device, device_key, confirm_within * 1000000, certificate, COALESCE(log_index, 0),
		refusal, revoked,
		revoke_for, issuer, key_id, party, family, account, credential, credential_uses, confirm_by > 0, publication
		FROM enroll_requests WHERE %s LIMIT %d`, where, store.MaxBatch), args...)
	return entries, unavailable(err)
}

// newEntry allocates an entry, and returns the destinations of the columns that list selects.
func newEntry(into **entry) []any {
	e := new(entry)
	*into = e
	return []any{
		&e.id, &e.state, &e.actor, (*hashColumn)(&e.requester), &e.protocolState, &e.evidence, &e.template,
		store.JSON(&e.names), (*hashColumn)(&e.device), (*hashColumn)(&e.deviceKey), &e.confirmWithin, &e.der,
		&e.logIndex, &e.refusal, &e.revoked, &e.revokeFor, (*hashColumn)(&e.issuer), (*hashColumn)(&e.key), &e.party,
		&e.family, &e.account, &e.credential, &e.credentialUses, &e.unconfirmed, &e.publication,
	}
}

// hashText returns a hash in hex, or an empty string for the zero hash.
func hashText(h ledger.Hash) string {
	if h == (ledger.Hash{}) {
		return ""
	}
	return hex.EncodeToString(h[:])
}

// A hashColumn scans what hashText returns.
type hashColumn ledger.Hash

func (h *hashColumn) Scan(value any) error {
	text, _ := value.(string)
	if text == "" {
		return nil
	}
	parsed, err := ledger.ParseHash(text)
	*h = hashColumn(parsed)
	return err
}
