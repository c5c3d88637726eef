package admin

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"sync"

	"github.com/quorate-pki/quorate/reason"
)

// This file keeps two clients that each read some settings, change them and write them back from undoing each other's
// change. The second writer is refused.

// unchangedHeader has the digest of the settings that the client has read.
const unchangedHeader = "Quorate-If-Unchanged"

func digest(settings any) string {
	data, _ := json.Marshal(settings) // Settings travel as JSON, so they encode.
	return fmt.Sprintf("%x", sha256.Sum256(data))
}

// IfUnchanged returns a client for writing back settings that the caller has read. If they have changed since then, a
// route with a [Guard] refuses the request with reason.SettingsChanged.
func (c *Client) IfUnchanged(settings any) *Client {
	return &Client{path: c.path, file: c.file, http: c.http, unchanged: digest(settings)}
}

// Guard returns a handler that runs one update at a time on all instances, and checks the condition of
// [Client.IfUnchanged] before it. current returns the settings that a request would change, in the form that clients
// pass to IfUnchanged. It must not read them from a cache, because another instance may just have changed them.
func Guard[In, Out any](
	current func(context.Context, In) (any, error), update func(context.Context, In) (Out, error),
) func(context.Context, In) (Out, error) {
	var mu sync.Mutex
	return func(ctx context.Context, in In) (out Out, err error) {
		mu.Lock()
		defer mu.Unlock()
		c := ctx.Value(callKey{}).(*call)
		err = c.api.cfg.Exclusive(ctx, c.event.Action, func(ctx context.Context) (err error) {
			if c.unchanged != "" {
				settings, err := current(ctx, in)
				if err != nil {
					return err
				}
				if digest(settings) != c.unchanged {
					return reason.New(reason.SettingsChanged, "")
				}
			}
			out, err = update(ctx, in)
			return err
		})
		return out, err
	}
}
