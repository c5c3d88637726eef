package trustpolicy

import (
	"context"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/verify"
)

// ConfirmsTime reports whether a node has a checkpoint that a quorum has dated within a few minutes of now. A daemon
// that finds a later date in its own data then knows that this date is wrong, and not its clock.
func ConfirmsTime(ctx context.Context, c *client.Client, now time.Time) bool {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	_, checkpoint, err := c.Checkpoint(ctx)
	if err != nil {
		return false
	}
	return now.Sub(time.Unix(int64(checkpoint.Time), 0)).Abs() <= verify.MaxFuture
}
