package enroll

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/ledger"
)

const (
	followPause    = 250 * time.Millisecond // between two looks at the mirror
	maxRevocations = 1000                   // recorded in one SQL transaction
)

// markLive marks the certificates that are not revoked and not expired at $2, for a check as of the log index $1.
const markLive = `UPDATE enroll_requests SET recheck = $1 WHERE recheck < $1 AND revoked = 0 AND refusal = 0
	AND (state <> 'published' OR not_after > $2 AND log_index + 0 > 0)`

// follow records in the journal what the mirror says about the CA's certificates.
func (s *Service) follow(ctx context.Context) {
	daemon.Every(ctx, s.cfg.Logger, "record revocations", followPause, func(ctx context.Context) error {
		if s.cfg.Mirror.AsOf().IsZero() {
			return nil // The mirror has not reached the end of the log yet.
		}
		if err := s.cfg.Mirror.Once("repair the journal", func() error { return s.repairJournal(ctx) }); err != nil {
			return err
		}
		return s.cfg.Mirror.Read(func(state *mirror.State) error { return s.recordChanges(ctx, state) })
	})
}

// recordChanges applies the revocations after the journal's position, and stores the new position in the same
// transaction. The instances share that position, so one whose mirror is behind it has nothing to do. No instance
// keeps the position in memory, because a restore or a failover can set it back.
func (s *Service) recordChanges(ctx context.Context, state *mirror.State) error {
	var from uint64
	err := s.cfg.DB.QueryRowContext(ctx, `SELECT COALESCE(MAX(size), 0) FROM enroll_position`).Scan(&from)
	if err != nil {
		return err
	}
	if state.LastChange < from {
		return nil
	}
	var revoked []*mirror.Certificate
	for c, err := range state.Changes(from) {
		if err != nil {
			return err
		}
		if c.Status == ledger.Revoked {
			revoked = append(revoked, c)
		}
	}
	reports, err := reportsOf(state, revoked)
	if err != nil {
		return err
	}
	var devices []ledger.Hash
	for device, err := range state.HeldChanges(from) {
		if err != nil {
			return err
		}
		devices = append(devices, device)
	}
	for some := range slices.Chunk(devices, maxRevocations) {
		err := s.journal.write(ctx, func(t *store.Tx) {
			for _, device := range some {
				t.Change(markLive+` AND party = $3`, int64(state.Size-1), s.cfg.Now().UnixMilli(),
					devicePrefix+hashText(device))
			}
		})
		if err != nil {
			return err
		}
	}
	for ; len(revoked) > maxRevocations; revoked = revoked[maxRevocations:] { // Repeating these is harmless.
		err := s.journal.write(ctx, func(t *store.Tx) { s.markRevoked(t, revoked[:maxRevocations], reports) })
		if err != nil {
			return err
		}
	}
	return s.journal.write(ctx, func(t *store.Tx) {
		s.markRevoked(t, revoked, reports)
		// A bulk revocation of devices leaves their operator certificates good, so every live one is checked again.
		if bulk := state.LastBulkRevocation(); bulk > 0 && bulk >= from {
			t.Change(markLive, int64(bulk), s.cfg.Now().UnixMilli())
		}
		t.Change(`INSERT INTO enroll_position (id, size) VALUES (1, $1)
			ON CONFLICT (id) DO UPDATE SET size = $1 WHERE enroll_position.size < $1`, int64(state.Size))
	})
}

// markRevoked records revocations, and the compromised keys that reportsOf has found among them.
func (s *Service) markRevoked(t *store.Tx, revoked []*mirror.Certificate, reports map[uint64]report) {
	for _, c := range revoked {
		s.journal.markRevoked(t, c.Index, certificateTarget(c.SerialNumber))
		r, compromised := reports[c.Index]
		if !compromised {
			continue
		}
		inJournal := recordCompromise(t, `log_index = $1`, int64(c.Index), s.cfg.Now())
		if !inJournal {
			r.record(t, s.cfg.Now())
		}
	}
}

// recheckCertificates reads the status of the marked certificates and of their devices. It schedules the revocation of
// each certificate whose device is revoked. If the device's activation is independent, it records the vendor's decision
// instead.
func (s *Service) recheckCertificates(ctx context.Context) (int, error) {
	var mark uint64
	err := s.cfg.Mirror.Read(func(state *mirror.State) error { // Another instance's mirror may be ahead.
		return s.cfg.DB.QueryRowContext(ctx,
			`SELECT COALESCE(MAX(recheck), 0) FROM enroll_requests WHERE recheck > 0 AND recheck < $1`,
			int64(state.Size)).Scan(&mark)
	})
	if err != nil {
		return 0, err
	}
	if mark == 0 {
		return 0, nil
	}
	rows, err := s.journal.certificates(ctx, `recheck > 0 AND recheck <= $1 AND state = 'published'`, int64(mark))
	if err != nil {
		return 0, err
	}
	if len(rows) == 0 {
		return 0, nil
	}
	statuses, devices, err := s.currentState(ctx, rows, mark)
	if err != nil {
		return 0, err
	}
	if err := followSuspensions(ctx, s, rows, statuses, devices); err != nil {
		return 0, err
	}
	return len(rows), s.journal.write(ctx, func(t *store.Tx) {
		for _, row := range rows {
			switch {
			case statuses[row.logIndex].Status == ledger.Revoked:
				s.journal.markRevoked(t, row.logIndex, row.target())
				// This also ends the check of a certificate that was marked before.
				setRevoked(t, `id = $1`, row.id)
			case row.isDevice() && devices[row.device].Status == ledger.Revoked && !s.independent(devices[row.device]):
				t.Change(`UPDATE enroll_requests SET revoke_for = $2, recheck = 0 WHERE id = $1 AND revoked = 0`,
					row.id, reasonPrivilegeWithdrawn)
			default: // A mark from a later bulk revocation stays.
				t.Change(`UPDATE enroll_requests SET recheck = 0, vendor_status = $3 WHERE id = $1 AND recheck > 0
					AND recheck <= $2`,
					row.id, int64(mark), int64(vendorStatus(devices[row.device])))
			}
		}
	})
}

// currentState returns the statuses of certificates and their devices, in a state that includes the log entry at. A
// node that is behind would hide a bulk revocation, so the devices are compared with status proofs that are new enough.
func (s *Service) currentState(ctx context.Context, rows []certRow, at uint64) (
	map[uint64]*client.VerifiedStatus, map[ledger.Hash]*client.Device, error) {
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	var ids []ledger.Hash
	var indexes []uint64
	for _, row := range rows {
		indexes = append(indexes, row.logIndex)
		if row.isDevice() && !slices.Contains(ids, row.device) {
			ids = append(ids, row.device)
		}
	}
	var found []*client.Device
	var err error
	if len(ids) > 0 {
		if found, err = s.cfg.Ledger.Devices(ctx, ids); err != nil {
			return nil, nil, err
		}
	}
	devices := map[ledger.Hash]*client.Device{}
	for i, d := range found {
		if d == nil {
			return nil, nil, fmt.Errorf("the node does not know device %x", ids[i])
		}
		devices[ids[i]] = d
		if d.Independent {
			indexes = append(indexes, d.ActivationIndex)
		}
		for _, c := range d.Certificates {
			indexes = append(indexes, c.LogIndex)
		}
	}
	statuses, err := s.cfg.Ledger.VerifiedStatuses(ctx, distinct(indexes), max(at, slices.Max(indexes)))
	if err != nil {
		return nil, nil, err
	}
	for _, row := range rows {
		d := devices[row.device]
		if d == nil || statuses[row.logIndex].Status == ledger.Revoked {
			continue
		}
		// The certificate would have ended with its activation, so a node cannot hide an independent one.
		inactive := !d.Foreign && (d.Activation == ledger.NoStatus || d.Activation == ledger.Revoked)
		if inactive || d.Independent && statuses[d.ActivationIndex].Status != d.Activation ||
			slices.ContainsFunc(d.Certificates, func(c client.DeviceCertificate) bool {
				return statuses[c.LogIndex].Status != c.Status
			}) {
			return nil, nil, fmt.Errorf("the node's record of device %x is out of date", d.ID)
		}
	}
	return statuses, devices, nil
}
