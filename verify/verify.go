// Package verify checks receipts and status proofs offline. It is for relying parties written in Go.
//
// To check a certificate, parse the trust policy with [tlog.ParsePolicy] and pass it to [NewTrust]. Then call [Receipt]
// to verify that the certificate is published, [Status] to verify its status proof, and [Verdict] for the decision.
// [Evidence.Verify] performs these three steps in one call, and [Peers] performs them in TLS handshakes. Package
// client/online fetches the proofs.
//
// The package trusts only the policy and the member sets that are proved to succeed it (see [Trust]). It accepts a
// certificate only if a quorum of distinct members cosigned a tree that contains it. It does not use the network, and
// the caller supplies the time.
//
// A failed check returns an error with a stable reason code, which [CodeOf] extracts. docs/reference/formats specifies
// the checks and their order.
//
// In this package, f is the number of members that may be dishonest ([tlog.Policy.F]).
//
// The directories python and javascript have independent verifiers, which must agree with this one on every test
// vector.
package verify

import (
	"crypto/sha256"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// MaxFuture is how far ahead of the verifier's clock a cosignature time may be.
const MaxFuture = 5 * time.Minute

// Published describes a certificate's publication, as proved by its receipt.
type Published struct {
	LogIndex  uint64
	Profile   uint64
	Effects   ledger.Effects
	Log       uint64    // log number of the receipt's checkpoint
	Size      uint64    // tree size of the receipt's checkpoint
	CheckedAt time.Time // the time of that checkpoint; see [tlog.Verified]
	DER       [32]byte  // SHA-256 of the certificate
}

// VerifiedStatus is the verified status of a log entry, from a status proof or a snapshot.
type VerifiedStatus struct {
	LogIndex uint64
	Status   ledger.Status
	Size     uint64
	AsOf     time.Time // the checkpoint's time, which Fresh checks; see [tlog.Verified]
	// the entry that last changed the status; nil if none did, or if from a snapshot
	Cause  *ledger.StatusCause
	Change *ledger.StatusChange // the status change that Cause made or implied
	// set instead of Change if Cause is a bulk revocation; see CheckCause
	BulkRevocation *ledger.BulkRevocationEffect
	InAdvance      bool      // Cause is a [ledger.AdvanceStatus], so the entry has never been good
	Since          time.Time // block time of the change
	By             ledger.Authority

	bulkRevocations []ledger.BulkRevocationEffect // all bulk revocations that Cause enacted
	position        *ledger.EpochPosition         // nil if the caller has built the status itself

	MemberSet ledger.Hash // hash of the member-set document that was active at the epoch
}

// Entry verifies the receipt of any log entry. It returns the parsed proof, the verified checkpoint and the encoded
// entry. der must be the DER certificate if the entry is a publication, and nil otherwise. If p is a *Trust, Entry can
// follow member sets that are embedded in the receipt.
func Entry(p tlog.NoteVerifier, receipt, der []byte) (*tlog.Proof, *tlog.Verified, []byte, error) {
	proof, err := tlog.ParseProof(receipt)
	if err != nil {
		return nil, nil, nil, err
	}
	extra, err := ledger.ParseReceiptExtra(proof.Extra)
	if err != nil {
		return nil, nil, nil, reason.New(reason.BadExtra, "%v", err)
	}
	entry := append(append(append([]byte{}, extra.Before...), der...), extra.After...)
	v, err := proof.Verify(p, tlog.LeafHash(entry))
	if err != nil {
		// Use the embedded member sets only after a failure, so that a bad chain cannot invalidate a receipt that
		// verifies without it.
		next, newer, otherErr := followEmbedded(p, extra)
		if otherErr != nil {
			return nil, nil, nil, otherErr
		}
		if newer {
			v, err = proof.Verify(next, tlog.LeafHash(entry))
		}
	}
	if err != nil {
		return nil, nil, nil, err
	}
	return proof, v, entry, nil
}

// Receipt verifies that the DER certificate der was published. It does not show that the certificate is still valid.
// Use [Status] and [Verdict] for that.
func Receipt(p tlog.NoteVerifier, receipt, der []byte) (*Published, error) {
	if len(der) == 0 || len(der) > ledger.MaxCertificate {
		return nil, reason.New(reason.BadCertificateFile, "%d bytes", len(der))
	}
	proof, v, raw, err := Entry(p, receipt, der)
	if err != nil {
		return nil, err
	}
	entry, err := ledger.ParseEntry(raw)
	if err != nil || entry.Op == nil {
		return nil, reason.New(reason.NotAPublication, "entry %d is not an operation", proof.Index)
	}
	pub := ledger.PublicationOf(arguments(entry.Op))
	if pub == nil {
		return nil, reason.New(reason.NotAPublication, "entry %d is a different kind of operation", proof.Index)
	}
	// The proof shows only that der is somewhere in the entry. Check that it is the published certificate, and not
	// bytes hidden in another field.
	if string(pub.Certificate) != string(der) {
		return nil, reason.New(reason.WrongCertificate, "entry %d", proof.Index)
	}
	return &Published{
		LogIndex:  proof.Index,
		Profile:   pub.Profile,
		Effects:   entry.Op.Effects,
		Log:       v.Log(),
		Size:      v.Size,
		CheckedAt: unix(v.Time),
		DER:       sha256.Sum256(der),
	}, nil
}

// arguments returns the decoded arguments of an operation entry, or nil if its body is malformed.
func arguments(op *ledger.OpEntry) any {
	if len(op.Body) > ledger.MaxBody {
		return nil
	}
	_, args, err := ledger.ParseBody(op.Body)
	if err != nil {
		return nil
	}
	return args
}

// Status verifies a status proof for the entry at the given log index, which is usually Published.LogIndex. A nil error
// means only that the proof is valid. The status may be revoked or suspended, and the proof may be old. [Verdict]
// checks both, and that the status describes the receipt's entry.
func Status(p tlog.NoteVerifier, status []byte, index uint64) (*VerifiedStatus, error) {
	proof, err := tlog.ParseProof(status)
	if err != nil {
		return nil, err
	}
	x, err := ledger.ParseStatusExtra(proof.Extra)
	if err != nil {
		return nil, reason.New(reason.BadExtra, "%v", err)
	}
	v, err := proof.Verify(p, tlog.LeafHash(x.Epoch))
	if err != nil {
		return nil, err
	}
	epoch, err := lastEpoch(proof, v, x.Epoch)
	if err != nil {
		return nil, err
	}
	if index >= proof.Index {
		return nil, reason.New(reason.IndexNotCovered, "entry %d is not before the epoch at index %d",
			index, proof.Index)
	}
	s := epoch.statusOf(index)
	if s.Status, err = chunkStatus(x, epoch.StatusRoot, proof.Index, index); err != nil {
		return nil, err
	}
	if s.Status == ledger.NoStatus {
		return nil, reason.New(reason.NoStatus, "entry %d", index)
	}
	return s, s.cause(x.Cause, v)
}

// StatusOf verifies the receipt of any log entry, as [Entry] does, and then the status proof of that entry. It makes
// the check of [VerifiedStatus.Describes]. If p is a [tlog.CachingVerifier], a receipt that the caller has just
// verified costs no further signature checks.
func StatusOf(p tlog.NoteVerifier, status, receipt, der []byte) (*VerifiedStatus, error) {
	proof, v, raw, err := Entry(p, receipt, der)
	if err != nil {
		return nil, err
	}
	entry, err := ledger.ParseEntry(raw)
	if err != nil {
		return nil, reason.New(reason.NoStatus, "entry %d: %v", proof.Index, err)
	}
	return statusAt(p, status, entry.Position(proof.Index, v))
}

// statusAt verifies a status proof, and that it describes the entry at a position.
func statusAt(p tlog.NoteVerifier, status []byte, entry ledger.EntryPosition) (*VerifiedStatus, error) {
	s, err := Status(p, status, entry.Index)
	if err != nil {
		return nil, err
	}
	if err := s.position.Covers(entry); err != nil {
		return nil, err
	}
	return s, nil
}

// Describes checks that s is the status of the published certificate. An equal log index does not show that, because a
// channel uses log indexes again after it has lost entries. [Verdict] makes this check. The error has the code
// reason.ReceiptMismatch or reason.IndexNotCovered; see [ledger.EpochPosition.Covers].
func (s *VerifiedStatus) Describes(pub *Published) error {
	if s.LogIndex != pub.LogIndex {
		return reason.New(reason.ReceiptMismatch, "the receipt is for entry %d, but the status is for entry %d",
			pub.LogIndex, s.LogIndex)
	}
	if s.position == nil {
		return nil
	}
	return s.position.Covers(ledger.EntryPosition{Index: pub.LogIndex, BlockTime: pub.Effects.Time,
		Log: pub.Log, Cosigned: uint64(pub.CheckedAt.Unix())})
}

// lastEpoch decodes the proved entry and checks that it is an epoch and the last entry of the checkpoint's tree.
func lastEpoch(proof *tlog.Proof, v *tlog.Verified, raw []byte) (*Epoch, error) {
	if proof.Index != v.Size-1 {
		return nil, reason.New(reason.EpochNotLast, "index %d in a tree of %d", proof.Index, v.Size)
	}
	entry, err := ledger.ParseEntry(raw)
	if err != nil || entry.Epoch == nil {
		return nil, reason.New(reason.NotAnEpoch, "entry %d", proof.Index)
	}
	e := entry.Epoch
	if e.First > proof.Index { // equal if no transaction in the block has a log entry
		return nil, reason.New(reason.EpochMismatch, "the epoch's block begins after it, at index %d", e.First)
	}
	h, err := ledger.ParseHeader(e.Header.Header)
	if err != nil {
		return nil, reason.New(reason.NotAnEpoch, "entry %d: invalid block header: %v", proof.Index, err)
	}
	// An earlier log is valid, because a new log starts by cosigning the existing tree under its own number, and it may
	// be sealed before it has a block.
	if h.Log > v.Log() {
		return nil, reason.New(reason.EpochOfLaterLog,
			"the epoch's block is in log %d, but the checkpoint is for log %d", h.Log, v.Log())
	}
	return &Epoch{Origin: v.Origin, LogIndex: proof.Index, Size: v.Size, Root: v.Root, AsOf: unix(v.Time),
		StatusRoot: e.StatusRoot, MemberSet: e.MemberSet,
		QuorumRevocations: e.QuorumRevocations,
		position:          ledger.EpochPosition{Log: v.Log(), BlockTime: h.Time, Continuations: e.Continuations}}, nil
}

// chunkStatus verifies the chunk against the status root and returns the status of the entry at the given log index.
func chunkStatus(x *ledger.StatusExtra, root ledger.Hash, epoch, index uint64) (ledger.Status, error) {
	if len(x.Chunk) != ledger.ChunkSize {
		return 0, reason.New(reason.BadChunk, "%d bytes", len(x.Chunk))
	}
	if x.Number != index/ledger.ChunkEntries {
		return 0, reason.New(reason.WrongChunk, "chunk %d does not cover entry %d", x.Number, index)
	}
	if tlog.VerifyInclusion(x.Path, x.Number, ledger.Chunks(epoch), tlog.LeafHash(x.Chunk), root) != nil {
		return 0, reason.New(reason.ChunkNotInRoot, "chunk %d of %d", x.Number, ledger.Chunks(epoch))
	}
	chunk := ledger.Chunk(x.Chunk)
	return chunk.Get(index), nil
}

// cause verifies the entry that changed the status, under the same checkpoint, and records it in s. Only the status
// Good may have no cause.
func (s *VerifiedStatus) cause(c *ledger.StatusCause, v *tlog.Verified) error {
	if c == nil {
		if s.Status != ledger.Good {
			return reason.New(reason.BadCause, "%s without a cause", s.Status)
		}
		return nil
	}
	if tlog.VerifyInclusion(c.Path, c.Index, v.Size, tlog.LeafHash(c.Entry), v.Root) != nil {
		return reason.New(reason.BadCause, "the inclusion proof of entry %d is invalid", c.Index)
	}
	entry, err := ledger.ParseEntry(c.Entry)
	if err != nil {
		return reason.New(reason.BadCause, "entry %d is not an operation", c.Index)
	}
	if entry.Write != nil {
		return s.overwritten(c, entry.Write)
	}
	if entry.Op == nil {
		return reason.New(reason.BadCause, "entry %d is not an operation", c.Index)
	}
	if c.Index == s.LogIndex { // a rekey sets its own entry to good, which is not a change
		return reason.New(reason.BadCause, "entry %d cannot be the cause of its own status", c.Index)
	}
	args := arguments(entry.Op)
	if a, ok := args.(*ledger.AdvanceStatus); ok {
		return s.inAdvance(c, a, &entry.Op.Effects)
	}
	change := ledger.ChangeOf(args)
	if change == nil {
		return s.bulkRevocation(c, entry.Op)
	}
	for _, r := range entry.Op.Effects.Runs {
		if s.LogIndex < r.First || s.LogIndex-r.First >= r.Count {
			continue
		}
		if r.Status != s.Status {
			return reason.New(reason.CauseStatusMismatch,
				"entry %d sets the status to %s, but the status chunk says %s", c.Index, r.Status, s.Status)
		}
		s.Cause = c
		s.Change = change
		s.Since = entry.Op.Effects.Time.Time()
		s.By = entry.Op.Effects.Authority
		return nil
	}
	return reason.New(reason.BadCause, "entry %d does not change the status of entry %d", c.Index, s.LogIndex)
}

// inAdvance checks that a status in advance precedes s.LogIndex and gives its status. It records it as the cause.
func (s *VerifiedStatus) inAdvance(c *ledger.StatusCause, a *ledger.AdvanceStatus, e *ledger.Effects) error {
	if c.Index > s.LogIndex {
		return reason.New(reason.BadCause, "entry %d is not in advance of entry %d", c.Index, s.LogIndex)
	}
	if a.Action.Status() != s.Status {
		return reason.New(reason.CauseStatusMismatch,
			"entry %d sets the status to %s, but the status chunk says %s", c.Index, a.Action.Status(), s.Status)
	}
	s.Cause = c
	s.Change = a.Change()
	s.InAdvance = true
	s.Since = e.Time.Time()
	s.By = e.Authority
	return nil
}

// bulkRevocation checks that op is a bulk revocation, or a vote that enacted one, whose range includes s.LogIndex. It
// records op as the cause.
func (s *VerifiedStatus) bulkRevocation(c *ledger.StatusCause, op *ledger.OpEntry) error {
	switch arguments(op).(type) {
	case *ledger.BulkRevocation, *ledger.Vote:
	default:
		return reason.New(reason.BadCause, "entry %d changes no status", c.Index)
	}
	revocation := op.Effects.BulkRevocationSpanning(s.LogIndex, c.Index)
	if revocation == nil {
		return reason.New(reason.BadCause, "entry %d does not change the status of entry %d", c.Index, s.LogIndex)
	}
	if s.Status != ledger.Revoked {
		return reason.New(reason.CauseStatusMismatch, "entry %d is a revocation, but the status chunk says %s",
			c.Index, s.Status)
	}
	s.Cause = c
	s.BulkRevocation = revocation
	s.bulkRevocations = op.Effects.BulkRevocations
	s.Since = op.Effects.Time.Time()
	s.By = op.Effects.Authority
	return nil
}

// Reason returns the reason code (RFC 5280 section 5.3.1) of the last status change, and false if none is known.
func (s *VerifiedStatus) Reason() (uint64, bool) {
	switch {
	case s.Change != nil:
		return s.Change.Reason, true
	case s.BulkRevocation != nil:
		return s.BulkRevocation.Reason, true
	}
	return 0, false
}

// unix converts a cosignature's timestamp to a time. It clamps the value to the end of the year 9999, because time.Time
// could otherwise overflow into the past.
func unix(seconds uint64) time.Time { return time.Unix(int64(min(seconds, 253402300799)), 0).UTC() }

// Fresh checks the age of the status. The error has the code reason.Stale if s.AsOf is more than maxAge before now, and
// reason.FromTheFuture if it is more than MaxFuture after now.
func (s *VerifiedStatus) Fresh(now time.Time, maxAge time.Duration) error {
	return fresh(s.AsOf, now, maxAge)
}

func fresh(asOf, now time.Time, maxAge time.Duration) error {
	switch age := now.Sub(asOf); {
	case age > maxAge:
		return reason.New(reason.Stale, "as of %s, %s ago", asOf.Format(time.RFC3339), age.Round(time.Second))
	case age < -MaxFuture:
		return reason.New(reason.FromTheFuture, "as of %s", asOf.Format(time.RFC3339))
	}
	return nil
}

// when describes the time of the status for an error message. Without a cause, only the time of the proof is known.
func (s *VerifiedStatus) when() string {
	if s.Cause == nil {
		return "as of " + s.AsOf.Format(time.RFC3339)
	}
	return "since " + s.Since.Format(time.RFC3339)
}

// CheckCause checks that a bulk revocation or a status in advance that is given as the cause really targets this
// publication, whose effects e come from its receipt. If one vote enacted several bulk revocations, CheckCause sets
// s.BulkRevocation to the matching one. It returns nil for any other cause.
//
// An error has the code reason.BadCause. It means that the stated cause is wrong, but the status still holds.
func (s *VerifiedStatus) CheckCause(e *ledger.Effects) error {
	if s.InAdvance && (e.Advance == nil || e.Advance.LogIndex != s.Cause.Index) {
		return reason.New(reason.BadCause, "the status in advance in entry %d does not apply to this certificate",
			s.Cause.Index)
	}
	if s.BulkRevocation == nil {
		return nil
	}
	for i := range s.bulkRevocations {
		if s.bulkRevocations[i].Covers(s.LogIndex, s.Cause.Index, e) {
			s.BulkRevocation = &s.bulkRevocations[i]
			return nil
		}
	}
	return reason.New(reason.BadCause, "the bulk revocation in entry %d does not apply to this certificate",
		s.Cause.Index)
}

// Verdict decides whether to accept the DER certificate der, given the results of [Receipt] and [Status]. It returns
// nil only if the certificate is within its validity period at now, and was neither revoked nor suspended at most
// maxAge ago. The caller does not need to call Fresh. If status is nil, the error has the code
// reason.StatusNotChecked.
func Verdict(pub *Published, status *VerifiedStatus, der []byte, now time.Time, maxAge time.Duration) error {
	if pub.DER != sha256.Sum256(der) {
		return reason.New(reason.WrongCertificate, "")
	}
	if status == nil {
		return reason.New(reason.StatusNotChecked, "")
	}
	if err := status.Describes(pub); err != nil {
		return err
	}
	if err := status.CheckCause(&pub.Effects); err != nil {
		return err
	}
	switch status.Status {
	case ledger.Revoked: // a revocation is permanent, so the proof's age does not matter
		return reason.New(reason.RevokedCertificate, "%s", status.when())
	case ledger.Suspended:
		if err := status.Fresh(now, maxAge); err != nil {
			return err
		}
		return reason.New(reason.SuspendedCert, "%s", status.when())
	}
	if err := status.Fresh(now, maxAge); err != nil {
		return err
	}
	return Validity(der, now)
}

// Validity checks that now is within the validity period of the DER certificate der. The error has the code
// reason.BeforeValidity, reason.AfterValidity or reason.BadCertificateFile.
func Validity(der []byte, now time.Time) error {
	cert, err := profile.Read(der)
	if err != nil {
		return reason.New(reason.BadCertificateFile, "%v", err)
	}
	switch t := now.Unix(); {
	case t < cert.NotBefore:
		return reason.New(reason.BeforeValidity, "from %s", time.Unix(cert.NotBefore, 0).UTC().Format(time.RFC3339))
	case t > cert.NotAfter:
		return reason.New(reason.AfterValidity, "until %s", time.Unix(cert.NotAfter, 0).UTC().Format(time.RFC3339))
	}
	return nil
}
