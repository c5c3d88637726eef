package store

import (
	"context"
	"fmt"
	"time"
)

const (
	// maxJump is how far the time may advance between two runs of a purge. It is less than any retention.
	maxJump = 7 * 24 * time.Hour
	// doubtFor is the running time for which a purge pauses after a larger jump.
	doubtFor = 7 * 24 * time.Hour
)

// A JumpGuard pauses a purge after the time has jumped ahead. A sole member's ledger has the same clock as its service,
// so nothing else could keep a few seconds in the year 2040 from deleting the records of all valid certificates.
//
// A machine that was really off for that long looks the same. Its purge resumes after a week of running time.
type JumpGuard struct {
	DB       *DB              // It needs the table purge_times.
	Name     string           // identifies the purge
	Interval time.Duration    // the running time between two calls of Run
	Time     func() time.Time // returns the time from which Purge counts, or a later one
	Purge    func(context.Context) error
}

// Run calls g.Purge, unless the time is in doubt.
func (g JumpGuard) Run(ctx context.Context) error {
	now := g.Time()
	var believed, doubted int64
	row := g.DB.QueryRowContext(ctx, `SELECT believed, doubted FROM purge_times WHERE name = $1`, g.Name)
	found, err := Found(row, &believed, &doubted)
	if err != nil {
		return fmt.Errorf("reading the time of the last purge: %w", err)
	}
	jump := now.Sub(time.UnixMilli(believed))
	if found && jump > maxJump && doubted < doubtFor.Milliseconds() {
		_, err := g.DB.ExecContext(ctx, `UPDATE purge_times SET doubted = doubted + $2 WHERE name = $1`,
			g.Name, g.Interval.Milliseconds())
		return err
	}
	if jump.Abs() > time.Hour || doubted > 0 {
		_, err := g.DB.ExecContext(ctx, `INSERT INTO purge_times (name, believed, doubted) VALUES ($1, $2, 0)
			ON CONFLICT (name) DO UPDATE SET believed = $2, doubted = 0`, g.Name, now.UnixMilli())
		if err != nil {
			return fmt.Errorf("recording the time of the purge: %w", err)
		}
	}
	return g.Purge(ctx)
}
