package operator

import (
	"context"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
)

// correctDates keeps repairing the rows that an instance has written while its clock was ahead, until ctx ends.
func (s *Service) correctDates(ctx context.Context) {
	daemon.Every(ctx, s.Log, "correct future dates", 15*time.Second, func(ctx context.Context) error {
		now := s.Now()
		confirmed := func() bool { return trustpolicy.ConfirmsTime(ctx, s.Env.Ledger, now) }
		tables, err := servicedb.CorrectDates(ctx, s.Env.DB, now, confirmed)
		if len(tables) > 0 {
			s.Log.Warn("corrected dates from a clock that was ahead", "tables", tables)
		}
		return err
	})
}
