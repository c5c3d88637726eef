package verify

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// Trust is a trust anchor that can follow changes of the member set. It starts from a trust policy and verifies
// checkpoints against the newest member set that is proved to succeed the policy's.
//
// Once a newer set is known, older sets are no longer trusted, because their members may have left or their keys may be
// compromised. To renew a receipt that an older set signed, fetch it again from any node.
//
// A Trust is immutable and safe for concurrent use.
type Trust struct {
	file   *tlog.Policy
	newest *tlog.Policy
	before *tlog.Policy           // policy of the set before the newest; nil if there is none
	set    *ledger.MemberSet      // the newest set; nil if no links were followed
	links  []ledger.MemberSetLink // the chain from the policy file's set to the newest
	epoch  []byte                 // receipt of an epoch that names the newest set; nil if none was required
}

var _ tlog.NoteVerifier = (*Trust)(nil)

// NewTrust returns a Trust for the policy p. It fails with reason.PolicyExpired if p has expired at now. An expired
// policy cannot even be used to follow the member sets, because its keys may have been retired and then stolen.
func NewTrust(p *tlog.Policy, now time.Time) (*Trust, error) {
	if err := p.Check(); err != nil {
		return nil, err
	}
	t := &Trust{file: p, newest: p}
	if err := t.Usable(now); err != nil {
		return nil, err
	}
	return t, nil
}

// Usable returns an error with the code reason.PolicyExpired if the policy has expired at now. The other methods do not
// check the expiry, so a program that keeps a Trust must call Usable before each use. A policy that was issued more
// than a day after now counts as expired, because nobody can tell its age.
func (t *Trust) Usable(now time.Time) error {
	p := t.file
	if p.ExpiredAt(now.Unix()) {
		return reason.New(reason.PolicyExpired, "on %s", time.Unix(p.Expires, 0).UTC().Format(time.RFC3339))
	}
	if p.MisdatedAt(now.Unix()) {
		return reason.New(reason.PolicyExpired, "%s", DescribeMisdated(p, now))
	}
	return nil
}

// DescribeMisdated returns the start of an error message about a policy for which [tlog.Policy.MisdatedAt] holds.
func DescribeMisdated(p *tlog.Policy, now time.Time) string {
	return fmt.Sprintf("the trust policy is dated %s, so it is from a clock that was ahead of this one; check that today is %s",
		time.Unix(p.Issued, 0).UTC().Format(time.RFC3339), now.UTC().Format(time.DateOnly))
}

// Follow verifies a chain of member sets and returns a Trust for its last set. The chain must include the set that the
// policy file names.
//
// Signatures alone do not prove that a set took effect. Members sign a set when they vote for it, and the proposal can
// still be withdrawn or fail afterwards. The chain's epoch must therefore name the last set, unless that is the policy
// file's own set. A post-quantum policy needs that proof for every set, with the ML-DSA cosignatures of the set before;
// see [ledger.PostQuantumProofs].
func (t *Trust) Follow(way *ledger.MemberChain) (*Trust, error) {
	next, err := t.FollowValidated(way.Links)
	if err != nil {
		return nil, err
	}
	if t.file.PostQuantum() {
		if err := next.checkHandovers(way.Epoch); err != nil {
			return nil, err
		}
		next.epoch = way.Epoch
		return next, nil
	}
	if len(next.links) == 1 {
		return next, nil
	}
	if len(way.Epoch) == 0 {
		return nil, reason.New(reason.MemberSetNotCurrent,
			"the chain has no epoch to prove that member set %d took effect", next.set.Number)
	}
	e, err := LastEpoch(handover{next}, way.Epoch)
	if err != nil {
		return nil, reason.New(reason.MemberSetNotCurrent, "invalid epoch for member set %d: %v", next.set.Number, err)
	}
	if e.MemberSet != ledger.Sum(next.links[len(next.links)-1].Document) {
		return nil, reason.New(reason.MemberSetNotCurrent,
			"the epoch at index %d does not name this chain's member set %d", e.LogIndex, next.set.Number)
	}
	next.epoch = way.Epoch
	return next, nil
}

// Supersedes reports whether t knows more than old, which must have the same policy file. That is so if t has followed
// a later member set. A chain that bypasses old's newest set never supersedes it, because
// former members could have signed that chain.
func (t *Trust) Supersedes(old *Trust) bool {
	known := old.newest.Set
	if known == nil || !slices.ContainsFunc(t.links, func(l ledger.MemberSetLink) bool {
		return ledger.Sum(l.Document) == known.Hash
	}) {
		return false
	}
	return t.set.Number > known.Number
}

// handover verifies the epoch of a chain. It also accepts the previous member set, because that set cosigns the first
// epoch that names a new one.
type handover struct{ t *Trust }

func (h handover) Verify(note []byte) (*tlog.Verified, error) { return h.t.VerifyHandover(note) }

// FollowValidated is like [Trust.Follow], but does not require proof that the last set took effect. The caller must
// already know that it did, as an auditor does after validating the log.
func (t *Trust) FollowValidated(links []ledger.MemberSetLink) (*Trust, error) {
	base := t.file
	if base.Set == nil {
		return nil, reason.New(reason.PolicyUnnamed, "")
	}
	sets, refusal := ledger.Walk(base.Set.Hash, links, profile.VerifySPKI)
	if refusal != nil {
		return nil, refusal
	}
	postQuantum := base.PostQuantum()
	log, ok := sets[0].LogOf(base.Origin)
	if !ok || sets[0].Number != base.Set.Number || !base.Same(sets[0].PolicyOfKind(postQuantum, log, 0)) {
		return nil, reason.New(reason.BadPolicy, "the policy's keys do not match the member set that it names")
	}
	last := sets[len(sets)-1]
	out := &Trust{
		file:   base,
		newest: last.PolicyOfKind(postQuantum, log, base.Expires),
		set:    last,
		links:  links[len(links)-len(sets):],
	}
	out.newest.Issued = base.Issued
	if len(sets) > 1 {
		out.before = sets[len(sets)-2].PolicyOfKind(postQuantum, log, 0)
	}
	return out, out.newest.Check()
}

// File returns the policy that t started from.
func (t *Trust) File() *tlog.Policy { return t.file }

// Policy returns the policy of the newest member set. It has the same expiry as the policy file.
func (t *Trust) Policy() *tlog.Policy { return t.newest }

// Members returns the newest member set, or nil if no links were followed.
func (t *Trust) Members() *ledger.MemberSet { return t.set }

// Chain returns the chain that t followed, starting at the policy file's member set. An offline verifier with the same
// policy file can pass it to [Trust.Follow].
func (t *Trust) Chain() *ledger.MemberChain {
	return &ledger.MemberChain{Version: 1, Links: t.links, Epoch: append([]byte{}, t.epoch...)}
}

// Verify implements [tlog.NoteVerifier] with the policy of the newest member set.
func (t *Trust) Verify(note []byte) (*tlog.Verified, error) { return t.newest.Verify(note) }

// VerifyHandover is like Verify, but also accepts a checkpoint that the previous member set cosigned. The previous set
// makes the block that changes the members final, and its checkpoint remains the latest until a quorum of the new set
// has cosigned.
//
// Use it only to verify that block's epoch, or for a limited time when querying nodes for the current state, as
// client.Client.Verify does.
func (t *Trust) VerifyHandover(note []byte) (*tlog.Verified, error) {
	v, err := t.Verify(note)
	if err != nil && t.before != nil {
		if w, otherErr := t.before.Verify(note); otherErr == nil {
			return w, nil
		}
	}
	return v, err
}

// Portable prepares a receipt for an offline verifier that has only the policy file. If that file cannot verify the
// receipt or one of the proofs in with, such as a status proof, Portable embeds the chain of member sets in the
// receipt.
//
// It returns the receipt unchanged if the chain is not needed or does not fit. A chain that does not fit must be
// delivered separately (see [Trust.Chain]).
func (t *Trust) Portable(receipt []byte, with ...[]byte) []byte {
	if len(t.epoch) == 0 {
		return receipt
	}
	proof, err := tlog.ParseProof(receipt)
	if err != nil {
		return receipt
	}
	later := func(raw []byte) bool {
		p, err := tlog.ParseProof(raw)
		if err != nil {
			return true
		}
		_, err = t.file.Verify(p.Note)
		return err != nil
	}
	if !later(receipt) && !slices.ContainsFunc(with, later) {
		return receipt
	}
	extra, err := ledger.ParseReceiptExtra(proof.Extra)
	if err != nil {
		return receipt
	}
	extra.SetMemberChain(t.Chain())
	proof.Extra = ledger.Encode(extra)
	if len(proof.Extra) > tlog.MaxExtra {
		return receipt
	}
	return proof.Format()
}

// FollowReceipt returns the Trust that results from following the member sets embedded in a receipt. It returns t if
// the receipt has no valid, newer sets. Use the result to verify a status proof that accompanies the receipt.
func (t *Trust) FollowReceipt(receipt []byte) *Trust {
	proof, err := tlog.ParseProof(receipt)
	if err != nil {
		return t
	}
	extra, err := ledger.ParseReceiptExtra(proof.Extra)
	if err != nil {
		return t
	}
	next, newer, err := followEmbedded(t, extra)
	if err != nil || !newer {
		return t
	}
	return next
}

// followEmbedded follows the member sets embedded in a receipt. It reports false if p is not a *Trust or the receipt
// has no newer set.
func followEmbedded(p tlog.NoteVerifier, extra *ledger.ReceiptExtra) (next *Trust, newer bool, err error) {
	t, ok := p.(*Trust)
	if !ok || len(extra.MemberSets) == 0 {
		return nil, false, nil
	}
	way, err := extra.MemberChain()
	if err != nil {
		return nil, false, reason.New(reason.BadExtra, "%v", err)
	}
	next, err = t.Follow(way)
	if err != nil {
		return nil, false, err
	}
	if !next.Supersedes(t) {
		return nil, false, nil
	}
	return next, true, nil
}
