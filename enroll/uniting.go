package enroll

import (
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

// This file takes the journal to another ledger when its operator unites with that ledger. The steps are Settle, Copy
// and Switch, in that order. The journal keeps the old ledger's ids and log indexes until [Switch], so a frozen service
// can go on reading that ledger. The tables moved_requests and moved_ids collect the new ones.

// A Destination is the ledger with which the operator unites. A service that has one is frozen: it issues nothing,
// writes nothing to its old ledger, and sends its revocations to the destination.
type Destination struct {
	Ledger   *client.Client
	Operator ledger.OrgID // the id on that ledger
	// Admins sign the revocations. Without them, the service lists a revocation in its CRLs and keeps it scheduled, but
	// does not acknowledge it.
	Admins []ledger.Signer
}

// A Uniting has the steps that take a service with a [Config.Destination] there.
type Uniting struct{ s *Service }

// UnitingOf returns the Uniting of a service.
func UnitingOf(s *Service) Uniting { return Uniting{s} }

// errFrozen refuses a request for a certificate during uniting.
var errFrozen = fmt.Errorf("%w: the operator is uniting with another ledger", ErrUnavailable)

// errNoAdmins is why a frozen service without admin keys cannot finish a revocation that it has listed.
var errNoAdmins = fmt.Errorf("%w: only quorate unite has the admin keys that revoke on the new ledger; run it again",
	ErrUnavailable)

// Settle records in the journal what the mirror has, and schedules the revocations that follow from it. A signed
// certificate that the old ledger lacks stays pending, and the service publishes it after uniting.
func (u Uniting) Settle(ctx context.Context) error {
	settlePage := func(state *mirror.State, rows []certRow) error { return u.markPublished(ctx, state, rows) }
	if err := u.s.journal.eachPage(ctx, u.s.cfg.Mirror, settlePage, `state = $2`, string(stateSigned)); err != nil {
		return err
	}
	err := u.s.cfg.Mirror.Read(func(state *mirror.State) error { return u.s.recordChanges(ctx, state) })
	if err != nil {
		return err
	}
	return drain(ctx, u.s.recheckCertificates)
}

// markPublished records which of some signed certificates the old ledger has.
func (u Uniting) markPublished(ctx context.Context, state *mirror.State, rows []certRow) error {
	var published []decision
	for _, row := range rows {
		c, err := state.Lookup(ledger.Sum(row.der))
		if err != nil {
			return err
		}
		if c == nil {
			continue
		}
		published = append(published, decision{id: row.id, state: statePublished, logIndex: c.Index, recheck: true})
	}
	_, err := u.s.journal.decideAll(ctx, published, stateSigned, u.s.cfg.Now())
	return err
}

// Copy publishes the valid certificates at the destination, which has the devices, the CAs and the old ledger's
// suspensions already. The others leave the ledger, and the service keeps their status as it does for imported ones.
// left receives each valid certificate that the destination has refused. to must not activate devices. next is
// a mirror of the destination with the [Hook], and Copy brings it up to date.
//
// Call Settle first. Copy can be repeated, and then tries the refused certificates again.
func (u Uniting) Copy(ctx context.Context, to Publisher, next *mirror.Mirror, left func(what, why string)) error {
	if err := u.s.journal.write(ctx, forgetRefusals); err != nil {
		return fmt.Errorf("preparing the journal: %w", err)
	}
	if err := u.translateDevices(ctx); err != nil {
		return fmt.Errorf("recording the devices' new ids: %w", err)
	}
	// This comes first, because another service key would publish the certificates of a revoked one as good.
	if err := u.restrictMissing(ctx, next, u.revokedInBulk); err != nil {
		return err
	}
	copyPage := func(state *mirror.State, rows []certRow) error {
		valid, err := u.keepRevoked(ctx, state, rows)
		if err != nil {
			return err
		}
		return u.publishThere(ctx, to, valid)
	}
	const notCopied = `state = 'published' AND not_after > $2
		AND NOT EXISTS (SELECT 1 FROM moved_requests m WHERE m.id = enroll_requests.id)`
	oldestExpiry := u.s.cfg.Now().Add(-crl.MaxLifetime) // A CRL lists a certificate once more after its expiry.
	if err := u.s.journal.eachPage(ctx, u.s.cfg.Mirror, copyPage, notCopied, oldestExpiry.UnixMilli()); err != nil {
		return err
	}
	if err := u.restrictMissing(ctx, next, u.restrictedAnywhere); err != nil {
		return err
	}
	return u.reportRefusals(ctx, left)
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
func (u Uniting) translateDevices(ctx context.Context) error {
	_, err := u.s.cfg.DB.ExecContext(ctx, `INSERT INTO moved_ids (old_id) SELECT device FROM enroll_requests
		WHERE device <> '' UNION SELECT device FROM enroll_compromised_keys WHERE device <> '' ON CONFLICT DO NOTHING`)
	if err != nil {
		return err
	}
	after := ""
	for {
		ids, err := store.Collect(ctx, u.s.cfg.DB, func(id *ledger.Hash) []any { return []any{(*hashColumn)(id)} },
			`SELECT old_id FROM moved_ids WHERE old_id > $1 AND new_id = '' ORDER BY old_id LIMIT $2`,
			after, store.MaxBatch)
		if err != nil {
			return err
		}
		if len(ids) == 0 {
			return nil
		}
		devices, err := u.s.cfg.Ledger.Devices(ctx, ids)
		if err != nil {
			return err
		}
		err = u.s.journal.write(ctx, func(t *store.Tx) {
			for i, d := range devices {
				newID := deviceUnder(u.s.cfg.Destination.Operator, ids[i], d)
				t.Change(`UPDATE moved_ids SET new_id = $2 WHERE old_id = $1`, hashText(ids[i]), hashText(newID))
			}
		})
		if err != nil {
			return err
		}
		after = hashText(ids[len(ids)-1])
	}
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
	certRow
	cert *x509.Certificate
	old  *mirror.Certificate

	evidence  []byte         // of its request
	deviceKey ledger.Hash    // named its device on the old ledger
	keyThere  ledger.Hash    // names its device at the destination; zero without a device
	outcome   client.Outcome // of its publication there
}

// keepRevoked stores the revocations among some rows, with the old ledger's dates and reasons. It returns the
// certificates that are neither revoked nor expired.
func (u Uniting) keepRevoked(ctx context.Context, state *mirror.State, rows []certRow) ([]*candidate, error) {
	var valid, revoked []*candidate
	var scheduled []certRow
	now := u.s.cfg.Now()
	for _, row := range rows {
		old, err := state.Lookup(ledger.Sum(row.der))
		if err != nil {
			return nil, fmt.Errorf("looking up the certificate of request %s: %w", row.id, err)
		}
		cert, err := parseStored(row.id, row.der)
		if err != nil {
			return nil, err
		}
		switch {
		case old != nil && old.Status == ledger.Revoked:
			revoked = append(revoked, &candidate{certRow: row, cert: cert, old: old})
		case row.revoked || row.revokeFor != 0:
			scheduled = append(scheduled, row)
		case old != nil && now.Before(old.NotAfter):
			valid = append(valid, &candidate{certRow: row, cert: cert, old: old})
		}
	}
	if len(scheduled) > 0 { // An interrupted run may have published one of them.
		if _, err := u.s.revokeScheduled(ctx, scheduled); err != nil {
			return nil, err
		}
	}
	err := u.s.journal.write(ctx, func(t *store.Tx) {
		for _, c := range revoked {
			u.s.local.list(t, c.cert, c.issuer, c.old.Reason, c.old.Since)
			setRevoked(t, `id = $1`, c.id)
		}
	})
	return valid, err
}

// publishThere publishes certificates at the destination, and records the log index of each or why it has none. A node
// can deny a device, so only the ledger's verified results decide.
func (u Uniting) publishThere(ctx context.Context, to Publisher, all []*candidate) error {
	ids := make([]ledger.Hash, len(all))
	for i, c := range all {
		ids[i] = c.device
		row := u.s.journal.reads.QueryRowContext(ctx, `SELECT evidence, device_key FROM enroll_requests WHERE id = $1`,
			c.id)
		if err := row.Scan(&c.evidence, (*hashColumn)(&c.deviceKey)); err != nil {
			return unavailable(err)
		}
	}
	devices, err := u.s.cfg.Ledger.Devices(ctx, ids)
	if err != nil {
		return err
	}
	owner := u.s.cfg.Destination.Operator
	for i, c := range all {
		c.keyThere, _ = keysUnder(owner, c.device, devices[i])
	}
	if err := submitCandidates(ctx, to, all); err != nil {
		return err
	}

	// If the destination has not found a device, its key may have the other id there.
	var again []*candidate
	for i, c := range all {
		if c.outcome.Code == reason.UnknownTarget || c.outcome.Code == reason.NotTheHolder {
			_, c.keyThere = keysUnder(owner, c.device, devices[i])
			again = append(again, c)
		}
	}
	if err := submitCandidates(ctx, to, again); err != nil {
		return err
	}

	if err := u.noteEndedDevices(ctx, all); err != nil {
		return err
	}
	return u.s.journal.write(ctx, func(t *store.Tx) {
		for _, c := range all {
			u.recordOutcome(t, c)
		}
	})
}

// keysUnder returns the two ids that a device's key can have under another owner. Which one it has depends on whether
// its first publication there has proved possession. Both are zero if d is nil.
func keysUnder(owner ledger.OrgID, id ledger.Hash, d *client.Device) (likely, other ledger.Hash) {
	switch {
	case d == nil:
		return ledger.Hash{}, ledger.Hash{}
	case d.Foreign:
		key := ledger.ForeignID(deviceUnder(owner, id, d), d.KeyID)
		return key, key
	case d.Key != d.KeyID:
		return ledger.UnprovenID(owner, d.KeyID), d.KeyID
	}
	return d.KeyID, ledger.UnprovenID(owner, d.KeyID)
}

// submitCandidates sends certificates to the destination, and sets the outcome of each.
func submitCandidates(ctx context.Context, to Publisher, all []*candidate) error {
	items := make([]client.Issuance, len(all))
	for i, c := range all {
		items[i] = client.Issuance{
			Certificate: c.der, CA: c.issuer, Evidence: ledger.Sum(c.evidence), Device: c.keyThere,
		}
	}
	outcomes, err := to.Issue(ctx, items)
	if err != nil {
		return fmt.Errorf("publishing operator certificates: %w", err)
	}
	for i, outcome := range outcomes {
		if err := undecided(outcome); err != nil {
			return fmt.Errorf("publishing operator certificates: %w", err)
		}
		all[i].outcome = outcome
	}
	return nil
}

// undecided returns an error for an outcome that says nothing about the certificate. Uniting must then be repeated.
func undecided(o client.Outcome) error {
	switch o.Code {
	case reason.QuotaDay, reason.QuotaTotal, reason.AllowanceUsed, reason.OrganisationState, reason.NotApplied,
		reason.LineKeyNotActive, reason.NotTheIssuer, reason.RightMissing, reason.ServiceKeyRevoked:
		return reason.New(o.Code, "the new ledger refused an operator certificate")
	}
	return o.Err
}

// noteEndedDevices changes a refusal into reason.NoValidCertificate if the destination proves that the device is
// revoked. The ledger names only the first fault of a certificate, and checks the device after the CA and the names.
func (u Uniting) noteEndedDevices(ctx context.Context, all []*candidate) error {
	var refused []*candidate
	var keys []ledger.Hash
	for _, c := range all {
		if !c.outcome.Code.OK() {
			refused = append(refused, c)
			keys = append(keys, c.keyThere)
		}
	}
	if len(refused) == 0 {
		return nil
	}
	devices, err := u.s.cfg.Destination.Ledger.Devices(ctx, keys)
	if err != nil {
		return err
	}
	for i, d := range devices {
		if d != nil && d.Status == ledger.Revoked {
			refused[i].outcome.Code = reason.NoValidCertificate
		}
	}
	return nil
}

// recordOutcome records what the destination has decided about a certificate.
func (u Uniting) recordOutcome(t *store.Tx, c *candidate) {
	var index uint64
	var why string
	switch o := c.outcome; {
	case o.Code.OK():
		index = o.Found.LogIndex
		if c.isDevice() {
			t.Change(`INSERT INTO moved_ids (old_id, new_id) VALUES ($1, $2) ON CONFLICT DO NOTHING`,
				hashText(c.deviceKey), hashText(c.keyThere))
		}
	case o.Code == reason.KeyBlocklisted:
		why = "the new ledger has its key as compromised, so the service has revoked it"
		u.s.local.list(t, c.cert, c.issuer, reasonKeyCompromise, u.s.cfg.Now())
		setRevoked(t, `id = $1`, c.id)
	case c.old.Status == ledger.Suspended:
		why = fmt.Sprintf("the new ledger refuses it (%s), so its suspension cannot be lifted", o.Code)
		u.s.local.list(t, c.cert, c.issuer, ledger.CertificateHold, c.old.Since)
	case concernsDevice(o.Code): // The device can still enrol anew.
		why = "its device is not good and activated on the new ledger, so the service has suspended it"
		u.s.local.list(t, c.cert, c.issuer, ledger.CertificateHold, u.s.cfg.Now())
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

// reportRefusals calls left for each certificate that the destination has refused.
func (u Uniting) reportRefusals(ctx context.Context, left func(what, why string)) error {
	type row struct{ id, serial, why string }
	after := ""
	for {
		rows, err := store.Collect(ctx, u.s.cfg.DB, func(r *row) []any { return []any{&r.id, &r.serial, &r.why} },
			`SELECT id, serial, why FROM moved_requests JOIN enroll_requests USING (id)
			WHERE id > $1 AND why <> '' ORDER BY id LIMIT $2`, after, store.MaxBatch)
		if err != nil {
			return err
		}
		if len(rows) == 0 {
			return nil
		}
		for _, r := range rows {
			left("operator certificate "+r.serial, r.why)
		}
		after = rows[len(rows)-1].id
	}
}

// Switch gives the journal of a stopped service the ids and log indexes that [Uniting.Copy] has recorded. It must run
// exactly once.
func Switch(t *store.Tx) {
	newID := func(column string) string {
		return `COALESCE((SELECT new_id FROM moved_ids WHERE old_id = ` + column + ` AND new_id <> ''), ` + column + `)`
	}
	// A foreign device's publication names the old operator, and the new ledger has the device already.
	t.Change(`UPDATE enroll_requests SET recheck = 0, publication = NULL,
		log_index = CASE WHEN state = 'published' THEN
			COALESCE((SELECT log_index FROM moved_requests m WHERE m.id = enroll_requests.id), 0) END,
		party = CASE WHEN device = '' THEN party ELSE '` + devicePrefix + `' || ` + newID("device") + ` END,
		device = ` + newID("device") + `, device_key = ` + newID("device_key"))
	t.Change(`UPDATE enroll_compromised_keys SET device = ` + newID("device"))
	t.Change(`UPDATE foreign_devices SET id = ` + newID("id"))
	t.Change(`DELETE FROM enroll_position`)
	forgetUniting(t)
}

// Stay takes the journal back to its ledger if uniting has ended before anything was published. It schedules the
// revocations that only the destination has got. It does nothing if the service was never frozen.
func Stay(t *store.Tx) {
	t.Change(`UPDATE enroll_requests SET revoked = 0, retry_at = 0,
		revoke_for = (SELECT revoke_for FROM moved_requests m WHERE m.id = enroll_requests.id)
		WHERE id IN (SELECT id FROM moved_requests WHERE revoke_for > 0)`)
	forgetUniting(t)
}

func forgetUniting(t *store.Tx) {
	t.Change(`DELETE FROM moved_requests`)
	t.Change(`DELETE FROM moved_ids`)
}

// revokeThere revokes certificates at the destination, whether it has them or not. A frozen service calls it at any
// step. The advance status comes first, because it binds a publication that is on its way.
func (u Uniting) revokeThere(ctx context.Context, revocations []revocation) error {
	to := u.s.cfg.Destination
	if len(to.Admins) == 0 {
		return errNoAdmins
	}
	bodies := make([][]byte, len(revocations))
	for i, r := range revocations {
		bodies[i] = ledger.EncodeBody(ledger.OpAdvanceStatus, ledger.AdvanceStatus{
			Owner:  to.Operator,
			Action: ledger.Revoke,
			Scope:  ledger.ScopeCertificate,
			Target: ledger.Sum(r.cert.RawTBSCertificate),
			Reason: r.reason,
		})
	}
	inAdvance, err := to.Ledger.Operate(ctx, bodies, ledger.EachAlone, u.s.cfg.Now(), to.Admins...)
	if err != nil {
		return err
	}

	// A certificate that the destination has already needs an ordinary revocation.
	var changes []client.StatusChange
	for i, r := range revocations {
		found, err := to.Ledger.Find(ctx, r.cert.Raw)
		if errors.Is(err, ledger.ErrNotFound) {
			if code := inAdvance.Verdicts[i].Code; !isRevoked(code) {
				return reason.New(code, "the new ledger refused to revoke certificate %x", r.cert.SerialNumber)
			}
			continue
		}
		if err != nil {
			return err
		}
		changes = append(changes, client.StatusChange{Of: found.LogIndex, StatusChange: ledger.StatusChange{
			Action:   ledger.Revoke,
			Scope:    ledger.ScopeCertificate,
			Target:   ledger.Sum(r.cert.RawSubjectPublicKeyInfo),
			LogIndex: &found.LogIndex,
			Reason:   r.reason,
		}})
	}
	if len(changes) == 0 {
		return nil
	}
	changed, err := to.Ledger.Change(ctx, changes, u.s.cfg.Now(), to.Admins...)
	if err != nil {
		return err
	}
	for _, c := range changed {
		if !isRevoked(c.Code) {
			return reason.New(c.Code, "the new ledger refused a revocation")
		}
	}
	return nil
}
