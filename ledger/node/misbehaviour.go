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

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// Accuse records evidence of a contradiction on the ledger as a misbehaviour report, and returns the
// report's log index once it is final. Anyone may submit evidence, because the node verifies it before queueing
// anything.
//
// The node signs the transaction with its block key, because it does not have the governance key. The limits on that
// key's reports bound what strangers can write to the log. A *reason.Error explains why the evidence was rejected. For
// evidence that is already recorded, it names the log index.
func (n *Node) Accuse(ctx context.Context, evidence []byte) (uint64, error) {
	c, err := ledger.ParseContradiction(evidence)
	if err != nil {
		return 0, err
	}
	s := n.membership.Load()
	var fact *ledger.Fact
	err = n.inTurn(ctx, len(evidence), func() error {
		var refusal *reason.Error
		fact, refusal = c.Check(s.channel, slices.Clone(s.known))
		return refusalOr(refusal, nil)
	})
	if err != nil {
		return 0, err
	}
	submission, err := onLoop(ctx, n, func() ([]byte, error) { return n.report(fact, evidence) })
	if err != nil {
		return 0, err
	}
	res, err := n.Submit(ctx, submission)
	if err != nil {
		return 0, err
	}
	switch v := res.Verdicts[0]; {
	case v.Code == reason.EvidenceKnown: // another node reported it in the meantime
		return 0, n.alreadyReported(ctx, fact)
	case !v.Code.OK():
		return 0, reason.New(v.Code, "")
	default:
		return v.LogIndex, nil
	}
}

// report builds the transaction that records a new fact. The same evidence yields the same transaction within one clock
// hour. It runs on the loop.
func (n *Node) report(fact *ledger.Fact, evidence []byte) ([]byte, error) {
	head := n.machine.Head()
	if old, err := head.Misbehaviour(fact); err != nil {
		return nil, err
	} else if old != nil {
		return nil, reason.New(reason.EvidenceKnown, "recorded at log index %d", old.LogIndex)
	}
	if refusal := head.CheckReportLimit(fact.Member); refusal != nil {
		return nil, refusal // otherwise each rejected report would still add a transaction to the log
	}
	members, err := head.Members()
	if err != nil {
		return nil, err
	}
	key := n.keyIn(members, ledger.KeyBlock)
	if key == nil {
		return nil, reason.New(reason.NotAuthenticated, "this node has no block key in the current member set; submit the evidence to another member's node")
	}
	signer, err := ledger.NewSigner(key, ledger.Ed25519SPKI(key.Public().(ed25519.PublicKey)))
	if err != nil {
		return nil, err
	}
	id := fact.ID()
	until := n.cfg.Now().Truncate(time.Hour).Add(2 * time.Hour)
	tx := ledger.Tx{Channel: head.Channel().Channel, Expires: ledger.MillisOf(until), Nonce: [16]byte(id[:16])}
	sub, err := ledger.SignTx(tx, [][]byte{ledger.EncodeBody(ledger.OpMisbehaviour, ledger.Misbehaviour{Evidence: evidence})}, ledger.ForLedger, signer)
	if err != nil {
		return nil, fmt.Errorf("signing the misbehaviour report: %w", err)
	}
	return sub.Encode(), nil
}

// alreadyReported returns the error for a fact that is already recorded, with the log index of its report.
func (n *Node) alreadyReported(ctx context.Context, fact *ledger.Fact) error {
	var rec record.Misbehaviour
	id := fact.ID()
	ok, err := record.GetterOf(ctx, n).Into(record.KindMisbehaviour, id[:], &rec)
	if err != nil {
		return err
	}
	if !ok {
		return reason.New(reason.EvidenceKnown, "")
	}
	return reason.New(reason.EvidenceKnown, "recorded at log index %d", rec.LogIndex)
}

// permanentRefusals are the reason codes after which the node does not report the same evidence again.
var permanentRefusals = []reason.Code{reason.EvidenceKnown, reason.EvidenceOfNobody, reason.EvidenceProvesNothing, reason.BadEvidence, reason.TooManyReports}

// reportEvidence reports stored evidence to the ledger, and sends proofs of equivocation to the other members. The two
// run concurrently, because a dishonest leader can keep a report from becoming final. After a restart the node
// processes all evidence again. It runs on the loop, once per tick.
func (n *Node) reportEvidence() {
	n.processEvidence(&n.reporting, n.reportAll)
	if n.exchange != nil {
		n.processEvidence(&n.warning, n.warnAll)
	}
}

// processEvidence calls do with the names of the evidence files in a new goroutine, unless busy shows that the previous
// call is still running.
func (n *Node) processEvidence(busy *atomic.Bool, do func(ctx context.Context, names []string) error) {
	if !busy.CompareAndSwap(false, true) {
		return
	}
	n.views.Add(1) // Close waits for this goroutine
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

func (n *Node) reportAll(ctx context.Context, names []string) error {
	var errs []error
	for _, name := range names {
		if n.reported[name] {
			continue
		}
		raw, err := n.readFile(name)
		if err != nil {
			return err
		}
		done, err := n.reportOne(ctx, raw)
		if code, _ := reason.CodeOf(err); code == reason.RateLimited {
			break // the node's block key is rate-limited, so the rest must wait too
		}
		errs = append(errs, err)
		n.reported[name] = done
	}
	return errors.Join(errs...)
}

// warnAgain is the interval at which a proof is resent to a member. The member may have been wiped since, or may not
// have known the key in the proof.
const warnAgain = 5 * time.Minute

// warnAll sends every proof of equivocation to every other member. Waiting for the ledger would not work: while only
// some members refuse to follow the leader, those members cannot submit transactions.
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

// warn sends a proof of equivocation to a peer, and reports whether the peer gave a definite answer.
func (n *Node) warn(ctx context.Context, peer string, proof []byte) bool {
	ctx, cancel := context.WithTimeout(ctx, peerPostTimeout)
	defer cancel()
	_, err := n.exchange.post(ctx, peer, pathEvidence, proof, 1<<10)
	code, answered := reason.CodeOf(err)
	if err != nil {
		n.cfg.Log.Debug("cannot send evidence to peer", "peer", peer, "err", err)
	}
	return err == nil || answered && code != reason.Busy && code != reason.Stopping
}

// reportOne reports one piece of evidence, if it already proves a contradiction. It returns done if no retry is needed.
func (n *Node) reportOne(ctx context.Context, raw []byte) (done bool, err error) {
	evidence := raw
	if cp, sigs, err := tlog.ParseNote(raw); err == nil && len(sigs) == 1 {
		c, err := n.contradict(ctx, cp, sigs[0])
		if c == nil || err != nil {
			return false, err
		}
		evidence = c.Encode()
	}
	index, err := n.Accuse(ctx, evidence)
	if err == nil {
		n.cfg.Log.Warn("evidence is recorded in the log", "log_index", index)
		return true, nil
	}
	if code, ok := reason.CodeOf(err); ok && slices.Contains(permanentRefusals, code) {
		return true, nil
	}
	return false, err
}

// contradict builds a contradiction from a member's cosignature on cp, which is not a checkpoint of this log, and the
// same member's cosignature on the final checkpoint. It returns nil if the final checkpoint lacks that cosignature or
// is smaller than cp.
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
