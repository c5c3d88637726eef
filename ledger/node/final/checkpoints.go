package final

import (
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// SetsOf returns the member set whose quorum makes st final, and the set that makes later states final. They differ
// only if st changes the members.
func SetsOf(st *state.State) (electors, after *ledger.MemberSet, err error) {
	if electors, err = st.Electors(); err != nil {
		return nil, nil, err
	}
	after, err = st.Members()
	return electors, after, err
}

// Verify verifies a checkpoint of st against the member set before or after st. If both sets have cosigned it, the
// result has the later time, because the new set renews the checkpoint after a membership change.
func Verify(note []byte, st *state.State) (v *tlog.Verified, err error) {
	electors, after, err := SetsOf(st)
	if err != nil {
		return nil, err
	}
	v, err = VerifyBy(electors, note)
	if electors == after {
		return v, err
	}
	renewed, renewedErr := VerifyBy(after, note)
	if renewedErr == nil && (err != nil || renewed.Time > v.Time) {
		return renewed, nil
	}
	return v, err
}

// StripForeignSignatures removes the signatures of non-members from a verified checkpoint. A peer can append arbitrary
// signatures, and the node must not store them.
func StripForeignSignatures(note []byte, st *state.State) ([]byte, error) {
	cp, sigs, err := tlog.ParseNote(note)
	if err != nil {
		return nil, err
	}
	electors, after, err := SetsOf(st)
	if err != nil {
		return nil, err
	}
	return tlog.FormatNote(cp, slices.DeleteFunc(sigs, func(s tlog.Signature) bool {
		return !slices.ContainsFunc([]*ledger.MemberSet{electors, after}, func(m *ledger.MemberSet) bool {
			p, err := policyOf(m, cp)
			return err == nil && p.Knows(cp.Origin, s)
		})
	})), nil
}

// VerifyBy verifies a checkpoint of any of the channel's logs against a member set.
func VerifyBy(m *ledger.MemberSet, note []byte) (*tlog.Verified, error) {
	cp, _, err := tlog.ParseNote(note)
	if err != nil {
		return nil, err
	}
	p, err := policyOf(m, cp)
	if err != nil {
		return nil, err
	}
	return p.Verify(note)
}

// policyOf returns a member set's trust policy for the log that cp belongs to.
func policyOf(m *ledger.MemberSet, cp tlog.Checkpoint) (*tlog.Policy, error) {
	log, ok := m.LogOf(cp.Origin)
	if !ok {
		return nil, fmt.Errorf("the checkpoint has the unknown origin %q", cp.Origin)
	}
	return m.Policy(log), nil
}

// SameTree reports whether two final heads have the same log and size.
func SameTree(a, b ledger.Head) bool { return a.Origin == b.Origin && a.Size == b.Size }
