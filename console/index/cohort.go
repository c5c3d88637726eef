package index

import (
	"errors"
	"fmt"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// A Status is the status of a device.
type Status string

// A device has exactly one of these statuses.
const (
	Good      Status = "good"
	Suspended Status = "suspended"
	Revoked   Status = "revoked"
	Retired   Status = "retired"
	Expired   Status = "expired" // it would be good, but its certificates have expired
)

// Statuses returns all statuses.
func Statuses() []Status { return []Status{Good, Suspended, Revoked, Retired, Expired} }

// An Identity is the status and the notAfter time, in seconds since 1970, of a certificate over a device's current key.
type Identity struct {
	Status  ledger.Status
	Expires int64
}

// StatusOf returns a device's status by the ledger's rule. The device is suspended if any of its certificates is, good
// if any is good, and otherwise revoked. It expires with the last certificate that has the device's status.
func StatusOf(certificates []Identity, retired bool) (status Status, expires int64) {
	last := map[ledger.Status]int64{}
	for _, c := range certificates {
		last[c.Status] = max(last[c.Status], c.Expires)
	}
	if retired {
		return Retired, last[ledger.Revoked]
	}
	if expires, ok := last[ledger.Suspended]; ok {
		return Suspended, expires
	}
	if expires, ok := last[ledger.Good]; ok {
		return Good, expires
	}
	return Revoked, last[ledger.Revoked]
}

// At returns Expired for a good device that has expired by now, and otherwise s. Times are seconds since 1970.
func (s Status) At(now, expires int64) Status {
	if s == Good && expires < now {
		return Expired
	}
	return s
}

// A cohortKey identifies a row of the table cohorts. The strings of ids hold raw bytes.
type cohortKey struct {
	vendor, holder, batch string
	status                Status
	kind                  profile.KeyKind
	day, since            int64
}

// A cohortChange is what a transaction changes in a cohort.
type cohortChange struct {
	id, devices     int64
	lowest, highest uint64
}

// join adds a device to a cohort or, if count is -1, removes it. It returns the cohort's id.
func (w *writer) join(k cohortKey, device uint64, count int64) (int64, error) {
	c := w.cohorts[k]
	if c == nil {
		c = &cohortChange{lowest: device, highest: device}
		_, err := w.Row(`INSERT INTO cohorts (vendor, holder, batch, status, kind, day, since, lowest, highest)
			VALUES (?1, ?2, coalesce(?3, x''), ?4, ?5, ?6, ?7, ?8, ?8) ON CONFLICT DO UPDATE SET devices = devices
			RETURNING id`,
			[]any{
				[]byte(k.vendor), []byte(k.holder), []byte(k.batch), string(k.status), int64(k.kind), k.day, k.since,
				device,
			}, &c.id)
		if err != nil {
			return 0, err
		}
		w.cohorts[k] = c
	}
	c.devices += count
	c.lowest = min(c.lowest, device)
	c.highest = max(c.highest, device)
	return c.id, nil
}

// holderOf returns the raw id of the organisation that holds the device after an operation.
func holderOf(e *ledger.Effects) string {
	if e.HolderID != nil {
		return string(e.HolderID[:])
	}
	return string(e.Owner[:])
}

func dayOf(t int64) int64 { return t - t%day }

// deviceFor returns the id of an identity certificate's device, and creates the device if it is new. It finds the
// device by its serial because serials arrive nearly in order. An index on the hash would be written all over.
func (w *writer) deviceFor(cert *profile.Certificate, e *ledger.Effects) (id uint64, err error) {
	serial, _ := Serial(cert, e)
	found, err := w.Row(`SELECT id FROM devices WHERE serial = ? AND hash = ?`, []any{serial, e.Device[:]}, &id)
	if err != nil {
		return 0, err
	}
	if found {
		return id, nil
	}
	id = w.at.size
	cohort, err := w.join(cohortKey{string(e.Owner[:]), holderOf(e), string(batchOf(e)), Good, cert.Key.Kind,
		dayOf(cert.NotAfter), dayOf(e.Time.Time().Unix())}, id, 1)
	if err != nil {
		return 0, err
	}
	return id, w.exec(`INSERT INTO devices VALUES (?1, ?2, ?3, ?4, ?1, ?5, ?6)`, id, e.Device[:], serial, cohort,
		cert.NotAfter, e.Time.Time().Unix())
}

// lifecycleStep records a device's new holder, or its retirement.
func (w *writer) lifecycleStep(step ledger.LifecycleStep, e *ledger.Effects) error {
	target, _ := step.Follows()
	key, err := record.ReadKey(record.GetterOf(w.Context(), w.source), target)
	if err != nil {
		return err
	}
	if key == nil || len(key.Certificates) == 0 || e.Owner == nil {
		return errors.New("the lifecycle step names no published key")
	}
	var id uint64
	for i := 0; id == 0 && i < len(key.Certificates); i++ { // A certificate that started revoked has no device.
		_, err := w.Row(`SELECT coalesce(device, 0) FROM certificates WHERE entry = ?`,
			[]any{key.Certificates[i].LogIndex}, &id)
		if err != nil {
			return err
		}
	}
	return w.updateDevice(id, func(d *deviceRow) {
		d.holder = holderOf(e)
		if step.Op() == ledger.OpRetire {
			d.status = Retired
		}
	})
}

// A deviceRow is the part of a device that can change.
type deviceRow struct {
	cohortKey
	keySince uint64
}

// updateDevice changes a device, derives its status from its certificates and moves it to the right cohort.
func (w *writer) updateDevice(id uint64, change func(*deviceRow)) error {
	var d deviceRow
	found, err := w.Row(`SELECT vendor, holder, batch, status, kind, day, since, key_since
		FROM devices d JOIN cohorts c ON c.id = d.cohort WHERE d.id = ?`,
		[]any{id}, &d.vendor, &d.holder, &d.batch, &d.status, &d.kind, &d.day, &d.since, &d.keySince)
	if err != nil {
		return err
	}
	if !found {
		return fmt.Errorf("%w: it lacks device %d", errRebuild, id)
	}
	if _, err := w.join(d.cohortKey, id, -1); err != nil {
		return err
	}
	change(&d)
	certificates, err := store.Collect(w.Context(), w, func(c *Identity) []any { return []any{&c.Status, &c.Expires} },
		`SELECT status, expires FROM certificates WHERE device = ? AND entry >= ?`, id, d.keySince)
	if err != nil {
		return err
	}
	status, expires := StatusOf(certificates, d.status == Retired)
	d.status = status
	d.day = dayOf(expires)
	cohort, err := w.join(d.cohortKey, id, 1)
	if err != nil {
		return err
	}
	return w.exec(`UPDATE devices SET cohort = ?, key_since = ?, expires = ? WHERE id = ?`, cohort,
		d.keySince, expires, id)
}
