package node

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// keepEvidence stores a member's cosignature that contradicts this node's log. Anyone can verify it and compare it with
// the log. The node keeps at most one file per member and tree size.
func (n *Node) keepEvidence(o commit.Conflict) error {
	note := tlog.FormatNote(o.Checkpoint, []tlog.Signature{o.Signature})
	member := strings.TrimPrefix(o.Signature.Name, n.members().CosignerName(""))
	kept, err := n.keepFile(member, fmt.Sprint(o.Checkpoint.Size), note)
	if n.shouldLogEvidence(member, kept) {
		n.cfg.Log.Error("EVIDENCE: a member cosigned a checkpoint that conflicts with this node's log", "member", member, "note", string(note))
	}
	return err
}

// shouldLogEvidence reports whether to log evidence against a member. It does so for newly stored evidence, and for the
// first evidence against each member since the start even if that was not stored. Repeated evidence cannot flood the
// log.
func (n *Node) shouldLogEvidence(member string, kept bool) bool {
	first := !n.accused[member]
	n.accused[member] = true
	return kept || first
}

// maxEvidence is the number of evidence files kept per kind and member. A member that contradicts itself at every
// height can neither fill the disk nor crowd out evidence against others.
const maxEvidence = 256

// keepFile durably stores evidence under the name "<against>-<about>". Only against may contain hyphens. It writes
// nothing if the file exists or maxEvidence is reached, so repeated evidence costs only a lookup.
func (n *Node) keepFile(against, about string, data []byte) (kept bool, err error) {
	dir := path.Join(n.cfg.Dir, layout.Evidence)
	name := against + "-" + about
	if there, err := durablefs.Exists(n.cfg.FS, path.Join(dir, name)); there || err != nil {
		return false, err
	}
	if err := durablefs.MkdirAll(n.cfg.FS, n.cfg.Dir, dir); err != nil {
		return false, err
	}
	there, err := n.cfg.FS.List(dir)
	if err != nil {
		return false, fmt.Errorf("storing evidence: %w", err)
	}
	there = slices.DeleteFunc(there, func(x string) bool { return x[:max(strings.LastIndexByte(x, '-'), 0)] != against })
	if len(there) >= maxEvidence {
		return false, nil
	}
	if err := durablefs.Replace(n.cfg.FS, path.Join(dir, name), data); err != nil {
		return false, fmt.Errorf("storing evidence: %w", err)
	}
	return true, nil
}

// keepContradiction stores two contradictory statements of a member, once per fact.
func (n *Node) keepContradiction(c *ledger.Contradiction) error {
	s := n.membership.Load()
	fact, refusal := c.Check(s.channel, s.known)
	if refusal != nil {
		// The machine has already checked them, and a peer's input must not stop the node.
		n.cfg.Log.Error("ignoring evidence that proves no contradiction", "why", refusal)
		return nil
	}
	id := fact.ID()
	kept, err := n.keepFile(fmt.Sprintf("%v-%d", fact.Kind, fact.Member), fmt.Sprintf("%x", id[:8]), c.Encode())
	if n.shouldLogEvidence(fmt.Sprint("member ", fact.Member), kept) {
		n.cfg.Log.Error("EVIDENCE: a member signed contradictory statements", "member", fact.Member, "what", fact.String())
	}
	return err
}

// evidence returns the names of the completely written evidence files.
func (n *Node) evidence() ([]string, error) {
	dir := path.Join(n.cfg.Dir, layout.Evidence)
	there, err := durablefs.Exists(n.cfg.FS, dir)
	if err != nil || !there {
		return nil, err
	}
	names, err := n.cfg.FS.List(dir)
	if err != nil {
		return nil, fmt.Errorf("listing the evidence: %w", err)
	}
	return slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, layout.Temporary) }), nil
}

// readFile reads an evidence file.
func (n *Node) readFile(name string) ([]byte, error) {
	return durablefs.Read(n.cfg.FS, path.Join(n.cfg.Dir, layout.Evidence, name), 1<<16)
}
