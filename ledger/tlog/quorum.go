package tlog

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/quorate-pki/quorate/reason"
)

// Verified is a checkpoint whose signatures satisfy a policy.
type Verified struct {
	Checkpoint

	// Members lists the policy's names of the witnesses that cosigned. They are distinct and form a quorum. Times[i] is
	// the time in the cosignature of Members[i], in seconds since 1970. Both lists are sorted newest first.
	Members []string
	Times   []uint64

	// Time is the q-th latest of Times, where q is the quorum. No larger tree was final before Time: two quorums share
	// an honest member, and that member never cosigns a smaller tree after a larger one. Fewer members would not do,
	// because an honest member that is behind also cosigns an old tree with the current time.
	Time uint64
}

// Verify checks a signed checkpoint against the policy. The checkpoint must belong to a log of the policy's channel, be
// signed by a log key, and be cosigned by a quorum of distinct members. A post-quantum policy ignores log
// signatures, because they are classical.
//
// Verify ignores signatures by unknown keys. It rejects the whole note if a key in the policy has an invalid signature
// or more than one. It checks neither the checkpoint's age nor the policy's expiry.
//
// The error is that of [Policy.Check], or has one of the reason codes BadCheckpoint, WrongOrigin, NoLogSignature,
// NotPostQuantum, QuorumNotReached and DuplicateCosigner.
func (p *Policy) Verify(note []byte) (*Verified, error) {
	if err := p.Check(); err != nil {
		return nil, err
	}
	c, sigs, err := ParseNote(note)
	if err != nil {
		return nil, err
	}
	if !p.Covers(c.Origin) {
		return nil, reason.New(reason.WrongOrigin, "checkpoint of %q, want %q or another log of that channel",
			c.Origin, p.Origin)
	}
	if !p.PostQuantum() {
		err = p.verifyLog(c, sigs)
	} else if !slices.ContainsFunc(sigs, isMLDSA) {
		err = reason.New(reason.NotPostQuantum, "")
	}
	if err != nil {
		return nil, err
	}
	votes, err := p.cosignatures(c, sigs)
	if err != nil {
		return nil, err
	}
	if len(votes) == 0 && !p.PostQuantum() && slices.ContainsFunc(sigs, isMLDSA) {
		return nil, reason.New(reason.QuorumNotReached, "the proof is post-quantum, but the trust policy is classical")
	}
	if len(votes) < p.Quorum {
		return nil, reason.New(reason.QuorumNotReached, "%d of %d members, want %d", len(votes), p.N(), p.Quorum)
	}
	v := &Verified{Checkpoint: c}
	for _, vote := range votes {
		v.Members = append(v.Members, vote.member)
		v.Times = append(v.Times, vote.time)
	}
	v.Time = v.Times[p.Quorum-1]
	return v, nil
}

// Knows reports whether the name and key id of s match a key in the policy. It does not verify the signature. origin is
// the checkpoint's origin, which log keys use as their name.
func (p *Policy) Knows(origin string, s Signature) bool {
	return slices.ContainsFunc(p.Logs, func(l PolicyLog) bool {
		key := l.Key
		key.Name = origin
		return key.Name == s.Name && key.ID() == s.ID
	}) ||
		slices.ContainsFunc(p.Witnesses, func(w PolicyWitness) bool {
			return w.Key.Name == s.Name && w.Key.ID() == s.ID
		})
}

// A NoteVerifier verifies signed checkpoints. [Policy] is the basic implementation.
type NoteVerifier interface {
	Verify(note []byte) (*Verified, error)
}

// CachingVerifier returns a verifier that wraps v and caches the last note that v accepted. It speeds up the
// verification of many proofs under one checkpoint. The result is not safe for concurrent use.
func CachingVerifier(v NoteVerifier) NoteVerifier { return &cachingVerifier{policy: v} }

type cachingVerifier struct {
	policy NoteVerifier
	note   []byte
	last   *Verified
}

// Verify implements NoteVerifier. It does not cache errors.
func (r *cachingVerifier) Verify(note []byte) (*Verified, error) {
	if r.last != nil && bytes.Equal(note, r.note) {
		return r.last, nil
	}
	v, err := r.policy.Verify(note)
	if err != nil {
		return nil, err
	}
	r.note = bytes.Clone(note)
	r.last = v
	return v, nil
}

// verifyLog checks that there is at least one valid log signature, and none that is invalid or repeated.
//
// A key id is only 32 bits of a hash that includes the origin. A dishonest member could therefore choose a key whose id
// collides with another member's in a later log. To keep that log verifiable, a signature counts if any key with its id
// made it.
func (p *Policy) verifyLog(c Checkpoint, sigs []Signature) error {
	signed := 0
	for _, l := range p.Logs {
		key := l.keyFor(c.Origin)
		s, n := key.find(sigs)
		switch {
		case n == 0:
			continue
		case n > 1:
			return reason.New(reason.BadCheckpoint, "%d signatures by the log key %08x", n, s.ID)
		case !VerifyLogSignature(c, key, s) && !slices.ContainsFunc(p.Logs, func(o PolicyLog) bool {
			return VerifyLogSignature(c, o.keyFor(c.Origin), s)
		}):
			return reason.New(reason.BadCheckpoint, "the signature by the log key %08x is invalid", s.ID)
		}
		signed++
	}
	if signed == 0 {
		return reason.New(reason.NoLogSignature, "none of the policy's %d log keys signed the checkpoint", len(p.Logs))
	}
	return nil
}

// keyFor returns the log key with the given origin as its name. The origin may have another log number than the
// policy's.
func (l PolicyLog) keyFor(origin string) VKey {
	key := l.Key
	key.Name = origin
	return key
}

// vote is one member's valid cosignature.
type vote struct {
	member string
	time   uint64 // seconds since 1970
}

// cosignatures verifies the witnesses' cosignatures and returns them newest first. Those with equal times are in the
// policy's order.
func (p *Policy) cosignatures(c Checkpoint, sigs []Signature) ([]vote, error) {
	var votes []vote
	for _, w := range p.Witnesses {
		s, n := w.Key.find(sigs)
		if n == 0 {
			continue
		}
		if n > 1 {
			return nil, reason.New(reason.DuplicateCosigner, "%d cosignatures by %s", n, w.Name)
		}
		time, ok := VerifyCosignature(c, w.Key, s)
		if !ok {
			return nil, reason.New(reason.BadCheckpoint, "the cosignature by %s is invalid", w.Name)
		}
		votes = append(votes, vote{w.Name, time})
	}
	slices.SortStableFunc(votes, func(a, b vote) int { return cmp.Compare(b.time, a.time) })
	return votes, nil
}

// find returns the first signature in sigs that has the name and id of v, and the number of such signatures.
func (v VKey) find(sigs []Signature) (first Signature, n int) {
	id := v.ID()
	for _, s := range sigs {
		if s.ID != id || s.Name != v.Name {
			continue
		}
		if n == 0 {
			first = s
		}
		n++
	}
	return first, n
}
