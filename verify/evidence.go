package verify

import (
	"cmp"
	"context"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// Evidence holds the unverified proofs for a certificate. [Evidence.Verify] verifies them.
type Evidence struct {
	Receipt []byte // tlog-proof of the certificate's publication
	Status  []byte // status proof; may be nil if a snapshot provides the status
}

// A Source fetches the evidence for a DER certificate. Package client/online has a Source that queries members by OCSP.
// A Source must be safe for concurrent use. It need not be trusted, because the caller verifies the proofs that it
// returns.
type Source interface {
	Evidence(ctx context.Context, der []byte) (*Evidence, error)
}

// Verify verifies the evidence for the DER certificate der. It returns a nil error only if the certificate is
// published, is within its validity period at now, and was neither revoked nor suspended at most maxAge ago.
// With an error, it also returns the results that it had already verified.
//
// more is optional. It returns a verified status from another source, such as a snapshot, for the certificate's log
// index. If either status is revoked, Verify uses that one, and otherwise it uses the newer one. If more returns
// [ErrNotCovered] or a status from before the certificate, Verify uses e.Status alone.
func (e *Evidence) Verify(
	p tlog.NoteVerifier,
	der []byte,
	now time.Time,
	maxAge time.Duration,
	more func(index uint64) (*VerifiedStatus, error),
) (*Published, *VerifiedStatus, error) {
	if len(e.Receipt) == 0 {
		return nil, nil, reason.New(reason.NoEvidence, "no receipt")
	}
	pub, err := Receipt(p, e.Receipt, der)
	if err != nil {
		return nil, nil, err
	}
	if t, ok := p.(*Trust); ok {
		p = t.FollowReceipt(e.Receipt)
	}
	status, err := e.chooseStatus(p, pub, more)
	if err != nil {
		return pub, status, err
	}
	return pub, status, Verdict(pub, status, der, now, maxAge)
}

// chooseStatus returns the status that decides about a certificate, or nil if there is none. It joins each status with
// the receipt before it chooses, so that the status of a lost entry can never displace the right one.
func (e *Evidence) chooseStatus(p tlog.NoteVerifier, pub *Published,
	more func(index uint64) (*VerifiedStatus, error)) (status *VerifiedStatus, err error) {
	if len(e.Status) > 0 {
		status, err = Status(p, e.Status, pub.LogIndex)
		if err != nil {
			return nil, err
		}
		if err := status.Describes(pub); err != nil {
			return nil, err
		}
	}
	if more == nil {
		return status, nil
	}
	other, err := statusFrom(more, pub)
	switch code, _ := reason.CodeOf(err); {
	case code == reason.IndexNotCovered && status != nil: // the certificate is newer than the other source
		return status, nil
	case err != nil:
		return status, err
	case status == nil || other.Status == ledger.Revoked || status.Status != ledger.Revoked && other.newer(status):
		return other, nil
	}
	return status, nil
}

// statusFrom asks a source for the status of a certificate, and checks that the answer describes it.
func statusFrom(source func(index uint64) (*VerifiedStatus, error), pub *Published) (*VerifiedStatus, error) {
	status, err := source(pub.LogIndex)
	if err != nil {
		return nil, err
	}
	if err := status.Describes(pub); err != nil {
		return nil, err
	}
	return status, nil
}

// newer reports whether s describes a later state than the other status. The tree after a loss can be smaller than the
// one before it, so sizes count only within one history. Times only break ties, because they depend on the members'
// clocks.
func (s *VerifiedStatus) newer(than *VerifiedStatus) bool {
	history := 0
	if s.position != nil && than.position != nil {
		history = s.position.Compare(*than.position)
	}
	return cmp.Or(history, cmp.Compare(s.Size, than.Size), s.AsOf.Compare(than.AsOf)) > 0
}
