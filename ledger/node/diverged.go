package node

import (
	"errors"
	"fmt"
	"path"

	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// A member that computed or signed another log than a quorum cannot say which of its statements were right. It signs
// nothing any more, restarts included, and serves what is final in its directory.

// diverges makes it durable, and then tells it. On the loop.
func (n *Node) diverges(why error) error {
	// A crash before this: nobody was told. The next start finds it in the signer memory, or by the same cosignatures
	// as long as peers send them.
	if err := durable.Replace(n.cfg.FS, path.Join(n.cfg.Dir, layout.Diverged), []byte(why.Error())); err != nil {
		return fmt.Errorf("remembering that this member diverged: %w", err)
	}
	n.diverged.Store(true)
	n.cfg.Log.Error("DIVERGED: this node signs nothing any more and serves what is final", "why", why,
		"then", "compare its build with the other members', install the right one, and bring the member back as docs/guides/member/operations.md says")
	no := reason.New(reason.Diverged, "%v", why)
	n.answerAll(no)
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.view == nil {
		return no // it has nothing to serve: it was wiped, or stopped in the midst of catching up
	}
	return nil
}

// divergence is why this member signs nothing any more, as it found before or as its signer memory shows; nil when it
// may sign.
func (n *Node) divergence(st *state.State, f *layout.Final) (why, err error) {
	name := path.Join(n.cfg.Dir, layout.Diverged)
	if there, err := durable.Exists(n.cfg.FS, name); err != nil {
		return nil, err
	} else if there {
		raw, err := durable.Read(n.cfg.FS, name, layout.MaxDiverged)
		return errors.New(string(raw)), err
	}
	m := n.signer.Last()
	if m == nil || m.Size >= f.Size {
		return nil, nil
	}
	if over, err := n.replaced(*m, st); over || err != nil {
		return nil, err
	}
	root, err := tlog.TreeRoot(n.tiles, m.Size)
	if err == nil && root != m.Root {
		why = fmt.Errorf("this member signed another root at size %d than its log has", m.Size)
	}
	return why, err
}
