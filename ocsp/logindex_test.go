package ocsp

import (
	"context"
	"crypto"
	"slices"
	"testing"
	"time"
)

// finder is a Source that supports lookups by log index, and records them.
type finder struct {
	*fakeLedger
	indexes []uint64
}

func (f *finder) StatusOf(_ context.Context, index uint64) (CertStatus, error) {
	f.indexes = append(f.indexes, index)
	for _, s := range f.statuses {
		if s.LogIndex == index {
			return s, nil
		}
	}
	return CertStatus{}, errBroken
}

// TestResponderRemembersIndex checks that the responder reads a known certificate by its log index.
func TestResponderRemembersIndex(t *testing.T) {
	source, cert := &finder{fakeLedger: newLedger(t, time.Now())}, device(t, "a", 1)
	source.publish(cert, CertStatus{Known: true, State: Good, LogIndex: 5})
	r := responder(t, source, nil)
	ask := func() {
		t.Helper()
		a, err := r.answer(t.Context(), newRequest(t, nil, certID(t, crypto.SHA1, cert)))
		if err != nil || a.data.responses[0].status != statusGood {
			t.Errorf("%+v, %v, want good", a, err)
		}
	}
	ask()
	source.publish(device(t, "b", 2), CertStatus{Known: true, State: Good, LogIndex: 6}) // a new state
	ask()
	if !slices.Equal(source.indexes, []uint64{5}) {
		t.Errorf("lookups by log index: %d", source.indexes)
	}
}
