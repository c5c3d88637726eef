package node

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// evidence stores the proofs that members have misbehaved, and excludes the leaders among them. It writes on the loop.
type evidence struct {
	cfg    *Config
	store  *final.Store
	loop   *loop
	tasks  *tasks
	roster *roster
	peers  *peers

	excluded atomic.Pointer[map[ledger.Hash]bool] // block keys that provably equivocated
	accused  map[string]bool                      // members against which evidence was logged; owned by the loop

	processing sync.Mutex           // guards the fields below
	completed  map[string]bool      // files that completeAll has finished
	warned     map[string]time.Time // when each proof was last sent, by file and member
}

// keepConflict stores a member's cosignature that contradicts this node's log. Anyone can verify it and compare it with
// the log. The node keeps at most one file per key and tree size.
func (e *evidence) keepConflict(o commit.Conflict) error {
	note := tlog.FormatNote(o.Checkpoint, []tlog.Signature{o.Signature})
	member := strings.TrimPrefix(o.Signature.Name, e.roster.members().CosignerName(""))
	kept, err := e.keepFile(fmt.Sprintf("%s-%08x", member, o.Signature.ID), fmt.Sprint(o.Checkpoint.Size), note)
	if e.shouldLog(member, kept) {
		e.cfg.Log.Error("EVIDENCE: a member cosigned a checkpoint that conflicts with this node's log", "member",
			member, "note", string(note))
	}
	return err
}

// shouldLog reports whether to log evidence against a member. It does so for newly stored evidence, and for the
// first evidence against each member since the start even if that was not stored. Repeated evidence cannot flood the
// log.
func (e *evidence) shouldLog(member string, kept bool) bool {
	first := !e.accused[member]
	e.accused[member] = true
	return kept || first
}

// maxEvidence is the number of evidence files kept per kind and key. A key that contradicts itself at every height can
// neither fill the disk nor crowd out evidence against other keys, not even the next key of the same member.
const maxEvidence = 256

// keepFile durably stores evidence under the name "<against>-<about>". Only against may contain hyphens. It writes
// nothing if the file exists or maxEvidence is reached, so repeated evidence costs only a lookup.
func (e *evidence) keepFile(against, about string, data []byte) (kept bool, err error) {
	dir := path.Join(e.cfg.Dir, layout.Evidence)
	name := against + "-" + about
	exists, err := durablefs.Exists(e.cfg.FS, path.Join(dir, name))
	if err != nil {
		return false, err
	}
	if exists {
		return false, nil
	}
	if err := durablefs.MkdirAll(e.cfg.FS, e.cfg.Dir, dir); err != nil {
		return false, err
	}
	there, err := e.cfg.FS.List(dir)
	if err != nil {
		return false, fmt.Errorf("storing evidence: %w", err)
	}
	there = slices.DeleteFunc(there, func(x string) bool {
		return x[:max(strings.LastIndexByte(x, '-'), 0)] != against
	})
	if len(there) >= maxEvidence {
		return false, nil
	}
	if err := durablefs.Replace(e.cfg.FS, path.Join(dir, name), data); err != nil {
		return false, fmt.Errorf("storing evidence: %w", err)
	}
	return true, nil
}

// keepContradiction stores two contradictory statements of a member, once per fact.
func (e *evidence) keepContradiction(c *ledger.Contradiction) error {
	s := e.roster.sets.Load()
	fact, refusal := c.Check(s.channel, s.known)
	if refusal != nil {
		// The machine has already checked them, and a peer's input must not stop the node.
		e.cfg.Log.Error("ignoring evidence that proves no contradiction", "why", refusal)
		return nil
	}
	id := fact.ID()
	against := fmt.Sprintf("%v-%d-%x", fact.Kind, fact.Member, fact.Key[:8])
	kept, err := e.keepFile(against, fmt.Sprintf("%x", id[:8]), c.Encode())
	if e.shouldLog(fmt.Sprint("member ", fact.Member), kept) {
		e.cfg.Log.Error("EVIDENCE: a member signed contradictory statements", "member", fact.Member, "what",
			fact.String())
	}
	return err
}

// files returns the names of the completely written evidence files.
func (e *evidence) files() ([]string, error) {
	dir := path.Join(e.cfg.Dir, layout.Evidence)
	there, err := durablefs.Exists(e.cfg.FS, dir)
	if err != nil {
		return nil, err
	}
	if !there {
		return nil, nil
	}
	names, err := e.cfg.FS.List(dir)
	if err != nil {
		return nil, fmt.Errorf("listing the evidence: %w", err)
	}
	return slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, layout.Temporary) }), nil
}

// readFile reads an evidence file.
func (e *evidence) readFile(name string) ([]byte, error) {
	return durablefs.Read(e.cfg.FS, path.Join(e.cfg.Dir, layout.Evidence, name), 1<<16)
}

// equivocated handles the proof that a member signed two headers for the same log, height and view.
func (e *evidence) equivocated(o commit.Equivocation) error {
	h, err := o.A.Decode()
	if err != nil {
		return err
	}
	return e.excludeProposer(h.Proposer, ledger.Contradict(ledger.TwoHeaders, ledger.Encode(o.A), ledger.Encode(o.B)))
}

// excludeProposer stores the proof that a block key equivocated, and stops accepting its owner as leader. It runs on
// the loop.
func (e *evidence) excludeProposer(key ledger.Hash, proof *ledger.Contradiction) error {
	if err := e.keepContradiction(proof); err != nil {
		return err
	}
	e.exclude(key)
	return nil
}

// votedTwice stores the proof that a member cast two conflicting votes.
func (e *evidence) votedTwice(o commit.DoubleVote) error {
	return e.keepContradiction(ledger.Contradict(ledger.TwoVotes, ledger.Encode(o.A), ledger.Encode(o.B)))
}

func (e *evidence) exclude(key ledger.Hash) {
	next := map[ledger.Hash]bool{key: true}
	if old := e.excluded.Load(); old != nil {
		maps.Copy(next, *old)
	}
	e.excluded.Store(&next)
}

func (e *evidence) isExcluded(key ledger.Hash) bool {
	b := e.excluded.Load()
	return b != nil && (*b)[key]
}

// isExcludedMember reports whether a member's current block key has provably equivocated. Such a member may not lead
// until it rotates the key.
func (e *evidence) isExcludedMember(member string) bool {
	row := e.roster.members().ByName(member)
	return row != nil && e.isExcluded(ledger.Sum(row.Keys[ledger.KeyBlock]))
}

// load rebuilds the set of excluded block keys from the evidence files. It skips files that prove nothing.
func (e *evidence) load() error {
	names, err := e.files()
	if err != nil {
		return err
	}
	for _, name := range names {
		if !strings.HasPrefix(name, ledger.TwoHeaders.String()+"-") {
			continue
		}
		raw, err := e.readFile(name)
		if err != nil {
			return err
		}
		key, err := e.equivocatingKey(raw)
		if err != nil {
			e.cfg.Log.Warn("ignoring an invalid evidence file", "file", name, "err", err)
			continue
		}
		e.exclude(key)
	}
	return nil
}

// equivocatingKey verifies a proof that a block key signed two headers for the same log, height and view, and returns
// the key's id.
func (e *evidence) equivocatingKey(raw []byte) (ledger.Hash, error) {
	c, err := ledger.ParseContradiction(raw)
	if err != nil {
		return ledger.Hash{}, err
	}
	s := e.roster.sets.Load()
	fact, refusal := c.Check(s.channel, s.known)
	if refusal != nil {
		return ledger.Hash{}, refusal
	}
	if fact.Kind != ledger.TwoHeaders {
		return ledger.Hash{}, errors.New("the evidence is not two headers for the same log, height and view")
	}
	return fact.Key, nil
}
