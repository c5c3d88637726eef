package enroll

import (
	"context"

	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/ledger"
)

// repairJournal compares the journal with a mirror that has just read the whole log. After a lost quorum, the log may
// lack certificates and revocations that the journal has, and uses their log indexes for other entries. The service
// then publishes and revokes them again. That is harmless if the mirror was merely behind.
func (s *Service) repairJournal(ctx context.Context) error {
	err := s.journal.eachPage(ctx, s.cfg.Mirror, func(state *mirror.State, entries []*entry) error {
		return s.repairEntries(ctx, state, entries)
	}, `state = 'published' AND log_index + 0 > 0 AND created < $2 AND not_after > $2`, s.cfg.Mirror.AsOf().UnixMilli())
	if err != nil {
		return err
	}
	return s.journal.write(ctx, func(t *store.Tx) { // These log indexes may be in the lost part.
		t.Change(`UPDATE enroll_requests SET recheck = log_index WHERE recheck > 0 AND state = 'published'`)
		t.Change(`UPDATE enroll_position SET size = 0`)
	})
}

// eachPage passes the entries that meet a condition to f, a few at a time and with the mirror's state. In the
// condition, $2 stands for value.
func (j journal) eachPage(
	ctx context.Context, m *mirror.Mirror, f func(*mirror.State, []*entry) error, where string, value any,
) error {
	for after := ""; ; {
		entries, err := j.list(ctx, `id > $1 AND `+where+` ORDER BY id`, after, value)
		if len(entries) == 0 {
			return err
		}
		after = entries[len(entries)-1].id
		if err := m.Read(func(state *mirror.State) error { return f(state, entries) }); err != nil {
			return err
		}
	}
}

// repairEntries schedules the publications and revocations of the entries that the state lacks.
func (s *Service) repairEntries(ctx context.Context, state *mirror.State, entries []*entry) error {
	var unpublished, unrevoked []*entry
	for _, e := range entries {
		c, err := state.Lookup(ledger.Sum(e.der))
		if err != nil {
			return err
		}
		if c == nil || c.Index != e.logIndex {
			unpublished = append(unpublished, e)
		}
		if e.revoked && (c == nil || c.Status != ledger.Revoked) {
			unrevoked = append(unrevoked, e)
		}
	}
	if len(unpublished)+len(unrevoked) == 0 {
		return nil
	}
	s.cfg.Logger.Warn("the log lacks entries that the journal has; submitting them again",
		"certificates", len(unpublished), "revocations", len(unrevoked))
	return s.journal.write(ctx, func(t *store.Tx) {
		for _, e := range unrevoked {
			t.Change(`UPDATE enroll_requests SET revoked = 0, revoke_for = $2 WHERE id = $1`,
				e.id, reasonPrivilegeWithdrawn)
		}
		for _, e := range unpublished { // A client that has confirmed its certificate does not do so again.
			t.Change(`UPDATE enroll_requests SET state = 'signed', log_index = NULL, recheck = 0,
				confirm_within = CASE WHEN confirm_by > 0 THEN confirm_within ELSE 0 END WHERE id = $1`, e.id)
		}
	})
}
