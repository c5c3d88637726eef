package enroll

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// This file moves the journal to another ledger. The journal keeps the old ledger's ids and log indexes until [Switch],
// so a frozen service can go on reading that ledger. The tables moved_requests and moved_ids collect the new ones.

// A Destination is the ledger to which the operator moves. A service that has one is frozen: it issues nothing, writes
// nothing to its old ledger, and sends its revocations to the destination.
type Destination struct {
	Ledger   *client.Client
	Operator ledger.OrgID // the id on that ledger
	// Admins sign the revocations. Without them, the service lists a revocation in its CRLs and keeps it scheduled, but
	// does not acknowledge it.
	Admins []ledger.Signer
}

// A Move has the steps that take a service with a [Config.Destination] there.
type Move struct{ s *Service }

// MoveOf returns the Move of a service.
func MoveOf(s *Service) Move { return Move{s} }

// errFrozen refuses a request for a certificate during a move.
var errFrozen = fmt.Errorf("%w: the operator is moving to another ledger", ErrUnavailable)

// errNoAdmins is why a frozen service without admin keys cannot finish a revocation that it has listed.
var errNoAdmins = fmt.Errorf("%w: only quorate join has the admin keys that revoke on the new ledger; run it again",
	ErrUnavailable)

// revokeThere revokes certificates at the destination, whether it has them or not. The advance status comes first,
// because it binds a publication that is on its way.
func (m Move) revokeThere(ctx context.Context, entries []*entry) error {
	to := m.s.cfg.Destination
	if len(to.Admins) == 0 {
		return errNoAdmins
	}
	bodies := make([][]byte, len(entries))
	for i, e := range entries {
		bodies[i] = ledger.EncodeBody(ledger.OpAdvanceStatus, ledger.AdvanceStatus{Owner: to.Operator,
			Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Target: ledger.Sum(e.cert.RawTBSCertificate),
			Reason: e.revokeFor})
	}
	result, err := to.Ledger.Operate(ctx, bodies, ledger.EachAlone, m.s.cfg.Now(), to.Admins...)
	if err != nil {
		return err
	}
	var changes []client.StatusChange
	for i, e := range entries {
		found, err := to.Ledger.Find(ctx, e.der)
		switch code := result.Verdicts[i].Code; {
		case err == nil:
			changes = append(changes, client.StatusChange{Of: found.LogIndex, StatusChange: ledger.StatusChange{
				Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Target: e.key, LogIndex: &found.LogIndex,
				Reason: e.revokeFor}})
		case !errors.Is(err, ledger.ErrNotFound):
			return err
		case !isRevoked(code):
			return reason.New(code, "the new ledger refused to revoke certificate %x", e.cert.SerialNumber)
		}
	}
	if len(changes) == 0 {
		return nil
	}
	changed, err := to.Ledger.Change(ctx, changes, m.s.cfg.Now(), to.Admins...)
	for _, c := range changed {
		if !isRevoked(c.Code) {
			return reason.New(c.Code, "the new ledger refused a revocation")
		}
	}
	return err
}

// Settle records in the journal what the mirror has, and schedules the revocations that follow from it. A signed
// certificate that the old ledger lacks stays pending, and the service publishes it after the move.
func (m Move) Settle(ctx context.Context) error {
	err := m.s.journal.eachPage(ctx, m.s.cfg.Mirror, func(state *mirror.State, entries []*entry) error {
		var published []*entry
		for _, e := range entries {
			c, err := state.Lookup(ledger.Sum(e.der))
			if err != nil {
				return err
			}
			if c != nil {
				e.next, e.logIndex, e.recheck = statePublished, c.Index, true
				published = append(published, e)
			}
		}
		return m.s.journal.advance(ctx, published, stateSigned, m.s.cfg.Now())
	}, `state = $2`, string(stateSigned))
	if err != nil {
		return err
	}
	err = m.s.cfg.Mirror.Read(func(state *mirror.State) error { return m.s.recordChanges(ctx, state) })
	if err != nil {
		return err
	}
	return drain(ctx, m.s.recheckCertificates)
}

// Copy publishes the valid certificates at the destination, which has the devices, the CAs and the old ledger's
// suspensions already. The others leave the ledger, and the service keeps their status as it does for imported ones.
// left receives each valid certificate that the destination has refused. to must not activate devices.
//
// Call Settle first. Copy can be repeated, and then tries the refused certificates again.
func (m Move) Copy(ctx context.Context, to Publisher, left func(what, why string)) error {
	if err := cmp.Or(m.translateDevices(ctx), m.s.journal.write(ctx, forgetRefusals)); err != nil {
		return fmt.Errorf("preparing the journal: %w", err)
	}
	err := m.s.journal.eachPage(ctx, m.s.cfg.Mirror, func(state *mirror.State, entries []*entry) error {
		valid, err := m.keepRevoked(ctx, state, entries)
		if err != nil {
			return err
		}
		return m.publishThere(ctx, to, valid)
	}, `state = 'published' AND not_after > $2
		AND NOT EXISTS (SELECT 1 FROM moved_requests m WHERE m.id = enroll_requests.id)`,
		m.s.cfg.Now().Add(-crl.MaxLifetime).UnixMilli()) // A CRL lists a certificate once more after its expiry.
	for after, more := "", err == nil; more; {
		var rows [][3]string
		rows, err = store.Collect(ctx, m.s.cfg.DB, func(r *[3]string) []any { return []any{&r[0], &r[1], &r[2]} },
			`SELECT id, serial, why FROM moved_requests JOIN enroll_requests USING (id)
			WHERE id > $1 AND why <> '' ORDER BY id LIMIT $2`, after, store.MaxBatch)
		for _, r := range rows {
			left("operator certificate "+r[1], r[2])
			after = r[0]
		}
		more = len(rows) > 0
	}
	return err
}

// forgetRefusals undoes what an earlier run has recorded for the certificates that the destination refused, because the
// owner may have removed the cause. Until the switch, the old ledger has their status.
func forgetRefusals(t *store.Tx) {
	const refused = `FROM moved_requests m JOIN enroll_requests e USING (id) WHERE why <> '' AND revoked = 0`
	t.Change(`DELETE FROM imported_revocations WHERE reason = $1 AND serial IN (SELECT serial `+refused+`)`,
		ledger.CertificateHold)
	t.Change(`DELETE FROM moved_requests WHERE id IN (SELECT id ` + refused + ` AND m.revoke_for = 0)`)
}

// translateDevices records the new id of every device that the database names. An id contains that of the owner.
func (m Move) translateDevices(ctx context.Context) error {
	_, err := m.s.cfg.DB.ExecContext(ctx, `INSERT INTO moved_ids (old_id) SELECT device FROM enroll_requests
		WHERE device <> '' UNION SELECT device FROM enroll_compromised_keys WHERE device <> '' ON CONFLICT DO NOTHING`)
	for after := ""; err == nil; {
		var ids []ledger.Hash
		ids, err = store.Collect(ctx, m.s.cfg.DB, func(id *ledger.Hash) []any { return []any{(*hashColumn)(id)} },
			`SELECT old_id FROM moved_ids WHERE old_id > $1 AND new_id = '' ORDER BY old_id LIMIT $2`,
			after, store.MaxBatch)
		if len(ids) == 0 {
			break
		}
		var devices []*client.Device
		if devices, err = m.s.cfg.Ledger.Devices(ctx, ids); err != nil {
			break
		}
		after, err = hashText(ids[len(ids)-1]), m.s.journal.write(ctx, func(t *store.Tx) {
			for i, d := range devices {
				t.Change(`UPDATE moved_ids SET new_id = $2 WHERE old_id = $1`,
					hashText(ids[i]), hashText(deviceUnder(m.s.cfg.Destination.Operator, ids[i], d)))
			}
		})
	}
	return err
}

// deviceUnder returns the id that a device has under another owner. A device that was never published keeps its id.
func deviceUnder(owner ledger.OrgID, id ledger.Hash, d *client.Device) ledger.Hash {
	switch {
	case d == nil:
		return id
	case d.Foreign:
		return ledger.Device(owner, ledger.DeviceForeign, d.Vendor+"/"+d.Serial)
	case id == ledger.Device(d.Owner, ledger.DeviceInstance, d.Serial):
		return ledger.Device(owner, ledger.DeviceInstance, d.Serial)
	}
	return ledger.Device(owner, ledger.DeviceSerial, d.Serial)
}

// A candidate is a certificate that the old ledger has as good or suspended.
type candidate struct {
	*entry
	old *mirror.Certificate
}

// keepRevoked stores the revocations among some entries, with the old ledger's dates and reasons. It returns the
// certificates that are neither revoked nor expired.
func (m Move) keepRevoked(ctx context.Context, state *mirror.State, entries []*entry) ([]candidate, error) {
	var valid, revoked []candidate
	var scheduled []*entry
	now := m.s.cfg.Now()
	for _, e := range entries {
		old, err := state.Lookup(ledger.Sum(e.der))
		if err == nil {
			e.cert, err = x509.ParseCertificate(e.der)
		}
		switch {
		case err != nil:
			return nil, fmt.Errorf("reading the certificate of request %s: %w", e.id, err)
		case old != nil && old.Status == ledger.Revoked:
			revoked = append(revoked, candidate{e, old})
		case e.revoked || e.revokeFor != 0:
			scheduled = append(scheduled, e)
		case old != nil && now.Before(old.NotAfter):
			valid = append(valid, candidate{e, old})
		}
	}
	if len(scheduled) > 0 { // An interrupted run may have published one of them.
		if _, err := m.s.revoke(ctx, scheduled); err != nil {
			return nil, err
		}
	}
	return valid, m.s.journal.write(ctx, func(t *store.Tx) {
		for _, c := range revoked {
			m.s.local.list(t, c.entry, c.old.Reason, c.old.Since)
			setRevoked(t, `id = $1`, c.id)
		}
	})
}

// publishThere publishes certificates at the destination, and records the log index of each or why it has none. A node
// can deny a device, so only the ledger's verified results decide.
func (m Move) publishThere(ctx context.Context, to Publisher, all []candidate) error {
	ids := make([]ledger.Hash, len(all))
	for i, c := range all {
		ids[i] = c.device
	}
	devices, err := m.s.cfg.Ledger.Devices(ctx, ids)
	if err != nil {
		return err
	}
	outcomes, keys := make([]client.Outcome, len(all)), make([]ledger.Hash, len(all))
	for attempt := range 2 {
		var items []client.Issuance
		var at []int
		for i, c := range all {
			if attempt == 0 || outcomes[i].Code == reason.UnknownTarget || outcomes[i].Code == reason.NotTheHolder {
				keys[i] = keysUnder(m.s.cfg.Destination.Operator, c.device, devices[i])[attempt]
				items, at = append(items, client.Issuance{
					Certificate: c.der, CA: c.issuer, Evidence: ledger.Sum(c.evidence), Device: keys[i],
				}), append(at, i)
			}
		}
		answers, err := to.Issue(ctx, items)
		for k, answer := range answers {
			outcomes[at[k]], err = answer, cmp.Or(err, undecided(answer))
		}
		if err != nil {
			return fmt.Errorf("publishing operator certificates: %w", err)
		}
	}
	if err := m.noteEndedDevices(ctx, keys, outcomes); err != nil {
		return err
	}
	return m.s.journal.write(ctx, func(t *store.Tx) {
		for i, c := range all {
			m.recordMove(t, c, outcomes[i], keys[i])
		}
	})
}

// noteEndedDevices changes a refusal into reason.NoValidCertificate if the destination proves that the device is
// revoked. The ledger names only the first fault of a certificate, and checks the device after the CA and the names.
func (m Move) noteEndedDevices(ctx context.Context, keys []ledger.Hash, outcomes []client.Outcome) error {
	if !slices.ContainsFunc(outcomes, func(o client.Outcome) bool { return !o.Code.OK() }) {
		return nil
	}
	devices, err := m.s.cfg.Destination.Ledger.Devices(ctx, keys)
	for i, d := range devices {
		if d != nil && d.Status == ledger.Revoked && !outcomes[i].Code.OK() {
			outcomes[i].Code = reason.NoValidCertificate
		}
	}
	return err
}

// keysUnder returns the two ids that a device's key can have under another owner, the likelier one first. Which one it
// has depends on whether its first publication there has proved possession. Both are zero if d is nil.
func keysUnder(owner ledger.OrgID, id ledger.Hash, d *client.Device) [2]ledger.Hash {
	switch {
	case d == nil:
		return [2]ledger.Hash{}
	case d.Foreign:
		key := ledger.ForeignID(deviceUnder(owner, id, d), d.KeyID)
		return [2]ledger.Hash{key, key}
	case d.Key != d.KeyID:
		return [2]ledger.Hash{ledger.UnprovenID(owner, d.KeyID), d.KeyID}
	}
	return [2]ledger.Hash{d.KeyID, ledger.UnprovenID(owner, d.KeyID)}
}

// undecided returns an error for an outcome that says nothing about the certificate. The move must then be repeated.
func undecided(o client.Outcome) error {
	switch o.Code {
	case reason.QuotaDay, reason.QuotaTotal, reason.AllowanceUsed, reason.OrganisationState, reason.NotApplied,
		reason.LineKeyNotActive, reason.NotTheIssuer, reason.RightMissing:
		return reason.New(o.Code, "the new ledger refused an operator certificate")
	}
	return o.Err
}

// recordMove records what the destination has decided about a certificate. key names its device there.
func (m Move) recordMove(t *store.Tx, c candidate, o client.Outcome, key ledger.Hash) {
	index, why := uint64(0), ""
	switch {
	case o.Code.OK():
		if index = o.Found.LogIndex; c.isDevice() {
			t.Change(`INSERT INTO moved_ids (old_id, new_id) VALUES ($1, $2) ON CONFLICT DO NOTHING`,
				hashText(c.deviceKey), hashText(key))
		}
	case o.Code == reason.KeyBlocklisted:
		why = "the new ledger has its key as compromised, so the service has revoked it"
		m.s.local.list(t, c.entry, reasonKeyCompromise, m.s.cfg.Now())
		setRevoked(t, `id = $1`, c.id)
	case c.old.Status == ledger.Suspended:
		why = fmt.Sprintf("the new ledger refuses it (%s), so its suspension cannot be lifted", o.Code)
		m.s.local.list(t, c.entry, ledger.CertificateHold, c.old.Since)
	case concernsDevice(o.Code): // The device can still enrol anew.
		why = "its device is not good and activated on the new ledger, so the service has suspended it"
		m.s.local.list(t, c.entry, ledger.CertificateHold, m.s.cfg.Now())
	default:
		why = fmt.Sprintf("the new ledger refuses it (%s); it stays valid in CRLs and OCSP", o.Code)
	}
	t.Change(`INSERT INTO moved_requests (id, log_index, why) VALUES ($1, $2, $3)
		ON CONFLICT (id) DO UPDATE SET log_index = $2, why = $3`, c.id, int64(index), why)
}

// concernsDevice reports whether the ledger has refused a certificate because its device is missing, not good or not
// activated.
func concernsDevice(code reason.Code) bool {
	return slices.Contains([]reason.Code{
		reason.UnknownTarget, reason.KeySuperseded, reason.DeviceRetired, reason.NotTheHolder, reason.NotTheDevice,
		reason.KeySuspended, reason.NoValidCertificate, reason.NotActivated, reason.ActivationRevoked,
		reason.ActivationSuspended,
	}, code)
}

// Switch gives the journal of a stopped service the ids and log indexes that [Move.Copy] has recorded. It must run
// exactly once.
func Switch(t *store.Tx) {
	moved := func(column string) string {
		return `COALESCE((SELECT new_id FROM moved_ids WHERE old_id = ` + column + ` AND new_id <> ''), ` + column + `)`
	}
	// A foreign device's publication names the old operator, and the new ledger has the device already.
	t.Change(`UPDATE enroll_requests SET recheck = 0, publication = NULL,
		log_index = CASE WHEN state = 'published' THEN
			COALESCE((SELECT log_index FROM moved_requests m WHERE m.id = enroll_requests.id), 0) END,
		party = CASE WHEN device = '' THEN party ELSE '` + devicePrefix + `' || ` + moved("device") + ` END,
		device = ` + moved("device") + `, device_key = ` + moved("device_key"))
	t.Change(`UPDATE enroll_compromised_keys SET device = ` + moved("device"))
	t.Change(`UPDATE foreign_devices SET id = ` + moved("id"))
	t.Change(`DELETE FROM enroll_position`)
	forgetMove(t)
}

// Stay undoes a move that the owner has given up before anything was published. It schedules the revocations that only
// the destination has got. It does nothing if there was no such move.
func Stay(t *store.Tx) {
	t.Change(`UPDATE enroll_requests SET revoked = 0, retry_at = 0,
		revoke_for = (SELECT revoke_for FROM moved_requests m WHERE m.id = enroll_requests.id)
		WHERE id IN (SELECT id FROM moved_requests WHERE revoke_for > 0)`)
	forgetMove(t)
}

func forgetMove(t *store.Tx) {
	t.Change(`DELETE FROM moved_requests`)
	t.Change(`DELETE FROM moved_ids`)
}
