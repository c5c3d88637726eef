package client

import (
	"context"

	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Checkpoint fetches and verifies the newest checkpoint. If verification fails, it still returns the signed note, as
// evidence of what the node sent.
func (c *Client) Checkpoint(ctx context.Context) (note []byte, v *tlog.Verified, err error) {
	type shown struct {
		note []byte
		v    *tlog.Verified
	}
	s, err := withFailover(c, func() (s shown, err error) {
		s.note, err = c.transport.get(ctx, c.transport.v1("/checkpoint"))
		if err != nil {
			return s, err
		}
		s.v, err = c.Following(ctx).Verify(s.note)
		return s, err
	})
	return s.note, s.v, err
}
