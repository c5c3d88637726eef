package verify

import (
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// Members parses a member-set document and checks that it was the active one at the epoch. An error has the code
// reason.BadMemberSet.
func (e *Epoch) Members(document []byte) (*ledger.MemberSet, error) {
	return members(e.MemberSet, document)
}

// Members parses a member-set document and checks that it was the active one at the epoch of the status proof. An error
// has the code reason.BadMemberSet.
func (s *VerifiedStatus) Members(document []byte) (*ledger.MemberSet, error) {
	return members(s.MemberSet, document)
}

func members(inForce ledger.Hash, document []byte) (*ledger.MemberSet, error) {
	set, err := ledger.ParseMemberSet(document)
	if err != nil {
		return nil, reason.New(reason.BadMemberSet, "%v", err)
	}
	if ledger.Sum(document) != inForce {
		return nil, reason.New(reason.BadMemberSet, "a different member set was active at that epoch")
	}
	return set, nil
}

// Absent is one member's signed statement that some certificates were not published as of an epoch. It is not a proof.
// Treat a certificate as unknown only if f+1 current members report it absent, because at least one of them is then
// honest. f is [tlog.Policy.F].
type Absent struct {
	Member *ledger.Member
	absent []ledger.CertificateName
}

// Absence verifies an encoded [ledger.Absence] (docs/reference/formats). The statement must be about the tree of e and
// be signed by a member of set, which must be the member set at that epoch (see [Epoch.Members]). An error has the code
// reason.BadAbsence.
func Absence(e *Epoch, set *ledger.MemberSet, raw []byte) (*Absent, error) {
	a, s, err := ledger.ParseAbsence(raw)
	if err != nil {
		return nil, reason.New(reason.BadAbsence, "%v", err)
	}
	if s.Size != e.Size || s.Root != e.Root {
		return nil, reason.New(reason.BadAbsence,
			"the statement is about a different tree (size %d) than the epoch (size %d)", s.Size, e.Size)
	}
	i := slices.IndexFunc(set.Members, func(m ledger.Member) bool { return m.Number == s.Member })
	if i < 0 {
		return nil, reason.New(reason.BadAbsence, "there is no member %d", s.Member)
	}
	if !profile.VerifySPKI(set.Members[i].Keys[ledger.KeyResponder], a.Signed(), a.Signature) {
		return nil, reason.New(reason.BadAbsence, "not signed by %s", set.Members[i].Name)
	}
	return &Absent{Member: &set.Members[i], absent: s.Absent}, nil
}

// Contains reports whether the member stated that the certificate n is absent.
func (a *Absent) Contains(n ledger.CertificateName) bool {
	_, ok := slices.BinarySearchFunc(a.absent, n, ledger.CertificateName.Compare)
	return ok
}
