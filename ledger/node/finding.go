package node

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Accuse records evidence of a contradiction as a finding, and returns its leaf once that is final. Anybody may bring
// evidence: it proves itself, and is checked before anything queues. The node's own block key signs the transaction,
// because the governance key is not here; what that key may report, and how often, bounds what strangers can have
// written. A *reason.Error says why it is no finding, and of one that is known already which leaf has it.
func (n *Node) Accuse(ctx context.Context, evidence []byte) (uint64, error) {
	c, err := ledger.ParseContradiction(evidence)
	if err != nil {
		return 0, err
	}
	s := n.stands.Load()
	fact, no := c.Check(s.channel, slices.Clone(s.known))
	if no != nil {
		return 0, no
	}
	submission, err := look(ctx, n, func() ([]byte, error) { return n.report(fact, evidence) })
	if err != nil {
		return 0, err
	}
	res, err := n.Submit(ctx, submission)
	if err != nil {
		return 0, err
	}
	switch v := res.Verdicts[0]; {
	case v.Code == reason.EvidenceKnown: // reported elsewhere meanwhile
		return 0, n.known(ctx, fact)
	case !v.Code.OK():
		return 0, reason.New(v.Code, "")
	default:
		return v.Leaf, nil
	}
}

// report makes the transaction that records a fact, if it is new; on the loop. The same within an hour is the same
// transaction.
func (n *Node) report(fact *ledger.Fact, evidence []byte) ([]byte, error) {
	head := n.machine.Head()
	if old, err := head.Found(fact); err != nil {
		return nil, err
	} else if old != nil {
		return nil, reason.New(reason.EvidenceKnown, "in leaf %d", old.Leaf)
	}
	if no := head.RoomForFindings(fact.Member); no != nil {
		return nil, no // else each would be a transaction that says so
	}
	members, err := head.Members()
	if err != nil {
		return nil, err
	}
	key := n.keyIn(members, ledger.KeyBlock)
	if key == nil {
		return nil, reason.New(reason.NotAuthenticated, "this node's member is none; bring it to another's")
	}
	signer, err := ledger.NewSigner(key, ledger.Ed25519SPKI(key.Public().(ed25519.PublicKey)))
	if err != nil {
		return nil, err
	}
	id := fact.ID()
	until := n.cfg.Now().Truncate(time.Hour).Add(2 * time.Hour)
	tx := ledger.Tx{Channel: head.Channel().Channel, Expiry: ledger.MillisOf(until), Nonce: [16]byte(id[:16])}
	sub, err := ledger.SignTx(tx, [][]byte{ledger.EncodeBody(ledger.OpFinding, ledger.Finding{Evidence: evidence})}, ledger.ForLedger, signer)
	if err != nil {
		return nil, fmt.Errorf("signing a finding: %w", err)
	}
	return sub.Encode(), nil
}

// known names the finding of a fact.
func (n *Node) known(ctx context.Context, fact *ledger.Fact) error {
	var rec ledger.FindingRecord
	id := fact.ID()
	ok, err := ledger.RecordsOf(ctx, n).Into(ledger.RecordFinding, id[:], &rec)
	if err != nil {
		return err
	}
	if !ok {
		return reason.New(reason.EvidenceKnown, "")
	}
	return reason.New(reason.EvidenceKnown, "in leaf %d", rec.Leaf)
}

// settled are answers after which a piece of evidence is not reported again.
var settled = []reason.Code{reason.EvidenceKnown, reason.EvidenceOfNobody, reason.EvidenceProvesNothing, reason.BadEvidence, reason.TooManyFindings}

// inform reports what evidence is in this node's directory and on no log yet, and shows the others who must not lead;
// on the loop, at a tick. A restart looks at all of it again. A report waits until it is final, and the leader may see
// to it that it never is: the others are told beside it.
func (n *Node) inform() {
	n.besides(&n.informing, n.informAll)
	if n.exchange != nil {
		n.besides(&n.warning, n.warnAll)
	}
}

// besides does something with what evidence there is, beside the loop, unless it is being done.
func (n *Node) besides(busy *atomic.Bool, do func(ctx context.Context, names []string) error) {
	if !busy.CompareAndSwap(false, true) {
		return
	}
	n.views.Add(1) // what the node waits for when it closes
	go func() {
		defer n.views.Done()
		defer busy.Store(false)
		names, err := n.evidence()
		if err == nil {
			err = do(n.running, names)
		}
		if err != nil && n.running.Err() == nil {
			n.cfg.Log.Warn("reporting evidence", "err", err)
		}
	}()
}

func (n *Node) informAll(ctx context.Context, names []string) error {
	var errs []error
	for _, name := range names {
		if n.informed[name] {
			continue
		}
		raw, err := n.readFile(name)
		if err != nil {
			return err
		}
		done, err := n.informOf(ctx, raw)
		if code, _ := reason.CodeOf(err); code == reason.RateLimited {
			break // by this node's block key: the rest waits for its turn, too
		}
		errs = append(errs, err)
		n.informed[name] = done
	}
	return errors.Join(errs...)
}

// warnAgain is when a member is shown a proof again: it may have been wiped since, or not have known whose key it is
// about.
const warnAgain = 5 * time.Minute

// warnAll shows every other member each proof that somebody must not lead. The log tells too late: while some shun the
// leader and others do not, nobody takes a transaction from those who do.
func (n *Node) warnAll(ctx context.Context, names []string) error {
	now := n.cfg.Now()
	for _, name := range names {
		if !strings.HasPrefix(name, ledger.TwoHeaders.String()+"-") {
			continue
		}
		unaware := slices.DeleteFunc(n.others(), func(peer string) bool {
			age := now.Sub(n.warned[name+"/"+peer])
			return age >= 0 && age < warnAgain
		})
		if len(unaware) == 0 {
			continue
		}
		raw, err := n.readFile(name)
		if err != nil {
			return err
		}
		for _, peer := range unaware {
			if n.warn(ctx, peer, raw) {
				n.warned[name+"/"+peer] = now
			}
		}
	}
	return nil
}

// warn shows a member a proof that another must not lead, and reports whether that needs no repeating.
func (n *Node) warn(ctx context.Context, peer string, proof []byte) bool {
	ctx, cancel := context.WithTimeout(ctx, spreadWait)
	defer cancel()
	_, err := n.exchange.post(ctx, peer, pathEvidence, proof, 1<<10)
	code, answered := reason.CodeOf(err)
	if err != nil {
		n.cfg.Log.Debug("a peer does not take evidence", "peer", peer, "err", err)
	}
	return err == nil || answered && code != reason.Busy && code != reason.Stopping
}

// informOf reports one piece, if it proves something by now.
func (n *Node) informOf(ctx context.Context, raw []byte) (done bool, err error) {
	evidence := raw
	if cp, sigs, err := tlog.ParseNote(raw); err == nil && len(sigs) == 1 {
		c, err := n.contradict(ctx, cp, sigs[0])
		if c == nil || err != nil {
			return false, err
		}
		evidence = c.Encode()
	}
	leaf, err := n.Accuse(ctx, evidence)
	if err == nil {
		n.cfg.Log.Warn("evidence is on the log", "leaf", leaf)
		return true, nil
	}
	if code, ok := reason.CodeOf(err); ok && slices.Contains(settled, code) {
		return true, nil
	}
	return false, err
}

// contradict finds what contradicts a checkpoint that a member cosigned and that is not this log's: its cosignature on
// the final checkpoint. Nil when that does not have one, or is smaller.
func (n *Node) contradict(ctx context.Context, cp tlog.Checkpoint, sig tlog.Signature) (*ledger.Contradiction, error) {
	head, err := n.Head(ctx)
	if err != nil {
		return nil, err
	}
	final, cosigners, err := tlog.ParseNote(head.Note)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(cosigners, func(s tlog.Signature) bool { return s.Name == sig.Name && s.ID == sig.ID })
	if i < 0 || final.Origin != cp.Origin || final.Size < cp.Size {
		return nil, nil
	}
	a, b := tlog.FormatNote(cp, []tlog.Signature{sig}), tlog.FormatNote(final, cosigners[i:i+1])
	if final.Size == cp.Size {
		return ledger.Contradict(ledger.TwoCheckpoints, a, b), nil
	}
	root, err := tlog.TreeRoot(n.tiles, cp.Size)
	if err != nil {
		return nil, err
	}
	path, err := tlog.ConsistencyProof(n.tiles, cp.Size, final.Size)
	if err != nil {
		return nil, err
	}
	return &ledger.Contradiction{Version: 1, Kind: ledger.TwoCheckpoints, First: a, Second: b, Root: &root, Consistency: path}, nil
}
