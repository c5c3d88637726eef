package mirror

import (
	"cmp"
	"crypto/x509"
	"maps"
	"math/big"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/ledger"
)

// A Tracker lists the revoked and suspended certificates in a mirror. It stores nothing itself, and is safe for
// concurrent use.
type Tracker struct {
	mirror *Mirror
	caKey  ledger.Hash // zero for all certificates in the mirror

	mu      sync.Mutex
	state   crl.State
	listed  map[uint64]crl.Entry // by Index
	serials map[string]bool      // of listed, in hexadecimal

	unpublished []crl.Entry // the certificates that have only a status in advance
}

// NewTracker returns a Tracker for a mirror that is limited to one CA with [Config.CAs].
func NewTracker(m *Mirror) *Tracker { return &Tracker{mirror: m, listed: map[uint64]crl.Entry{}} }

// NewTrackerOf returns a Tracker for one CA in a mirror that is limited with [Config.Owner].
func NewTrackerOf(m *Mirror, ca *x509.Certificate) *Tracker {
	t := NewTracker(m)
	t.caKey = ledger.Sum(ca.RawSubjectPublicKeyInfo)
	return t
}

// State returns the mirror's newest state. It is nil until the mirror has reached the end of the log for the first
// time.
func (t *Tracker) State() (*crl.State, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	asOf := t.mirror.AsOf() // read first, so that the entries are at least as new
	if asOf.IsZero() {
		return nil, nil
	}
	if err := t.mirror.Read(func(s *State) error { return t.update(s, asOf) }); err != nil {
		return nil, err
	}
	return new(t.state), nil
}

// Lists reports whether the newest state has a published certificate with the serial number. After an error, the
// result comes from what the tracker has read so far.
func (t *Tracker) Lists(serial *big.Int) (bool, error) {
	_, err := t.State()
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.serials[serial.Text(16)], err
}

// update applies the changes since the last update. It forgets the certificates that no CRL would list any more.
func (t *Tracker) update(s *State, asOf time.Time) error {
	if asOf.Before(t.state.AsOf) { // The mirror has started again, and the later time may have hidden revocations.
		t.state.Size = 0
	}
	if s.LastChange >= t.state.Size {
		unpublished, err := s.unpublished(t.caKey)
		if err != nil {
			return err
		}
		sameIndex := func(a, b crl.Entry) bool { return a.Index == b.Index }
		changed := !slices.EqualFunc(unpublished, t.unpublished, sameIndex)
		for c, err := range s.Changes(t.state.Size) {
			if err != nil {
				return err
			}
			if t.caKey != (ledger.Hash{}) && c.CAKey != t.caKey {
				continue
			}
			changed = true
			if c.Status == ledger.Good {
				delete(t.listed, c.Index)
			} else if c.NotAfter.Add(crl.MaxLifetime).After(asOf) {
				t.listed[c.Index] = crl.Entry{
					Index:    c.Index,
					Serial:   c.SerialNumber,
					NotAfter: c.NotAfter,
					Since:    c.Since,
					Reason:   int(c.Reason),
				}
			}
		}
		if changed {
			maps.DeleteFunc(t.listed, func(_ uint64, e crl.Entry) bool {
				return e.NotAfter.Add(crl.MaxLifetime).Before(asOf)
			})
			t.state.Entries = slices.AppendSeq(slices.Clone(unpublished), maps.Values(t.listed))
			slices.SortFunc(t.state.Entries, func(a, b crl.Entry) int { return cmp.Compare(a.Index, b.Index) })
			t.unpublished = unpublished
			t.serials = make(map[string]bool, len(t.listed))
			for _, e := range t.listed {
				t.serials[e.Serial.Text(16)] = true
			}
		}
	}
	t.state.Size = s.Size
	t.state.BlockTime = uint64(s.blockTime)
	t.state.AsOf = asOf
	return nil
}
