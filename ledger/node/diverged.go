package node

import (
	"errors"
	"fmt"
	"path"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// A member has diverged if it computed or signed a different log than a quorum did. It cannot know which of its
// statements were correct. It therefore stops signing, even across restarts, and only serves the final state on its
// disk.

// markDiverged durably records that this member has diverged, then logs it and fails all waiting clients. It runs on
// the loop.
func (d *driver) markDiverged(why error) error {
	// After a crash before this write, the next start detects the divergence again, either from the signer memory or
	// from the cosignatures that peers resend.
	if err := durablefs.Replace(d.cfg.FS, path.Join(d.cfg.Dir, layout.Diverged), []byte(why.Error())); err != nil {
		return fmt.Errorf("recording that this member diverged: %w", err)
	}
	d.diverged.Store(true)
	d.cfg.Log.Error("DIVERGED: this node has stopped signing and only serves its final state", "why", why,
		"then", "compare this build with the other members' builds, install the right one, and recover the member; see docs/guides/member/operations.md")
	refusal := reason.New(reason.Diverged, "%v", why)
	d.waiters.answerAll(refusal)
	if d.store.Origin() == "" {
		return refusal // nothing to serve: the directory was wiped, or the node stopped while catching up
	}
	return nil
}

// divergence returns why this member must not sign, or nil if it may. It checks for a recorded divergence, then
// compares the signer memory with the log.
func (d *driver) divergence(st *state.State, f *layout.Final) (why, err error) {
	name := path.Join(d.cfg.Dir, layout.Diverged)
	there, err := durablefs.Exists(d.cfg.FS, name)
	if err != nil {
		return nil, err
	}
	if there {
		raw, err := durablefs.Read(d.cfg.FS, name, layout.MaxDiverged)
		if err != nil {
			return nil, err
		}
		return errors.New(string(raw)), nil
	}
	m := d.signer.Last()
	if m == nil || m.Size >= f.Size {
		return nil, nil
	}
	over, err := d.store.Replaced(*m, st)
	if err != nil {
		return nil, err
	}
	if over {
		return nil, nil
	}
	root, err := tlog.TreeRoot(d.store.Tiles(), m.Size)
	if err != nil {
		return nil, err
	}
	if root != m.Root {
		why = fmt.Errorf("this member's signed root at size %d differs from the root of its own log", m.Size)
	}
	return why, nil
}
