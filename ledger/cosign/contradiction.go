package cosign

import (
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// allowed checks that a request contradicts neither the signer memory nor the promises stored with the request. A
// correct commit.Machine never makes such a request, so this is a second line of defence against bugs.
func (s *Signer) allowed(o *commit.Sign) error {
	p := s.promises
	if o.Promises != nil {
		if err := checkPromisesKept(p, o.Promises); err != nil {
			return err
		}
		p = o.Promises
	}
	if p == nil {
		p = &commit.Promises{}
	}
	if st := o.Statement; st.Size > 0 {
		if err := s.consistent(st, o.Key); err != nil {
			return err
		}
		if st.Log < p.Sealed {
			return fmt.Errorf("log %d is sealed: %w", st.Log, ErrContradiction)
		}
	}
	for _, v := range o.Votes {
		if err := checkPromised(p, v); err != nil {
			return err
		}
	}
	if seal := o.Seal; seal != nil && (p.Sealed != seal.Log+1 || p.Position == nil || *p.Position != seal.Position) {
		return fmt.Errorf("the seal of log %d is not recorded in the promises: %w", seal.Log, ErrContradiction)
	}
	return nil
}

// consistent checks a statement that a key is to sign against the newest signed one. A later log may start at a smaller
// size, because it abandons only blocks that no quorum cosigned. Another key may sign an earlier time, because the last
// time may come from the thief of the previous key.
func (s *Signer) consistent(st commit.Statement, key tlog.VKey) error {
	l := s.last
	switch {
	case l == nil:
		return nil
	case st.Time < l.Time && l.Signature.ID == key.ID(),
		st.Log < l.Log,
		st.Log == l.Log && (st.Size < l.Size || st.Height < l.Height):
		return fmt.Errorf("size %d of log %d at time %d: %w", st.Size, st.Log, st.Time, ErrContradiction)
	case st.Log == l.Log && st.Size == l.Size && (st.Root != l.Root || st.Header != l.Header):
		return fmt.Errorf("a different root at size %d: %w", st.Size, ErrContradiction)
	case st.Log == l.Log && (st.Height == l.Height) != (st.Size == l.Size):
		return fmt.Errorf("size %d at height %d: %w", st.Size, st.Height, ErrContradiction)
	}
	return nil
}

// checkPromised checks that a vote is recorded in the promises and that its log is not sealed.
func checkPromised(p *commit.Promises, v *ledger.LogVote) error {
	switch {
	case v.Log < p.Sealed:
		return fmt.Errorf("a vote in log %d, which is sealed: %w", v.Log, ErrContradiction)
	case v.Log != p.Log,
		v.Opening != nil && (p.Opening == nil || *p.Opening != *v.Opening),
		v.Opening == nil && !slices.Contains(p.Votes, commit.Voted{Height: v.Height, Header: v.Header}):
		return fmt.Errorf("the vote at height %d of log %d is not recorded in the promises: %w",
			v.Height, v.Log, ErrContradiction)
	}
	return nil
}

// checkPromisesKept checks that new promises preserve the old ones. Only the lowest votes may be dropped, which happens
// when their blocks become final.
func checkPromisesKept(old, next *commit.Promises) error {
	if err := checkForm(next); err != nil {
		return err
	}
	if old == nil {
		return nil
	}
	switch {
	case next.Sealed < old.Sealed, next.Log < old.Log:
		return fmt.Errorf("the promises go back to sealed=%d, log=%d from sealed=%d, log=%d: %w",
			next.Sealed, next.Log, old.Sealed, old.Log, ErrContradiction)
	case next.Sealed == old.Sealed && old.Position != nil && (next.Position == nil || *next.Position != *old.Position):
		return fmt.Errorf("a second seal of log %d: %w", old.Sealed-1, ErrContradiction)
	case old.Certificate != nil &&
		(next.Certificate == nil || next.Certificate.Position().Compare(old.Certificate.Position()) < 0):
		return fmt.Errorf("the quorum certificate is older than the stored one: %w", ErrContradiction)
	case next.Log > old.Log:
		return nil
	case old.Opening != nil && (next.Opening == nil || *next.Opening != *old.Opening):
		return fmt.Errorf("a vote for a second opening of log %d: %w", old.Log, ErrContradiction)
	}
	return checkVotesKept(old.Votes, next.Votes)
}

func checkVotesKept(old, next []commit.Voted) error {
	for len(old) > 0 && (len(next) == 0 || old[0].Height < next[0].Height) {
		old = old[1:]
	}
	if len(next) < len(old) || !slices.Equal(old, next[:len(old)]) {
		return fmt.Errorf("the votes differ from those already cast: %w", ErrContradiction)
	}
	return nil
}
