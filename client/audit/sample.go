package audit

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/online"
	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// sampled is a published certificate and its status in the copy.
type sampled struct {
	logIndex uint64
	der      []byte
	issuer   []byte // the issuing CA's certificate; nil if self-issued
	status   ledger.Status
	cause    uint64    // log index of the entry that set the status
	since    time.Time // block time of that entry
}

// ocspResponse is a responder's answer about a sampled certificate.
type ocspResponse struct {
	url    string
	status verify.OCSPStatus
	update time.Time // thisUpdate
	signed error     // not nil unless a member's responder key signed the response
	shown  uint64    // size of the checkpoint that the node returned earlier in this round
	later  bool      // the response proves its status in a tree that extends the copy
}

// assessment is the result of comparing an OCSP response with the copy.
type assessment uint8

const (
	agrees assessment = iota + 1
	tooEarly
	wrong
)

// assess compares an OCSP response with the copy. For a wrong response it also returns the alarm's code and text.
//
// A mismatch is tolerated in two cases:
//
//   - The status changed after the node's checkpoint, and the response is dated at most maxLag after the change.
//   - The response proves that the status changed after the end of the copy.
func assess(s *sampled, t *ocspResponse, l limits, now time.Time) (assessment, reason.Code, string) {
	switch {
	case t.signed != nil:
		return wrong, reason.AnswerRefused, t.signed.Error()
	case now.Sub(t.update) > l.maxAge:
		return wrong, reason.AnswerRefused, "the OCSP response is too old: it is dated " + t.update.Format(time.RFC3339)
	case t.update.Sub(now) > verify.MaxFuture:
		return wrong, reason.AnswerRefused, "the OCSP response is dated in the future: " + t.update.Format(time.RFC3339)
	}
	statusName := map[verify.OCSPStatus]string{
		verify.OCSPGood:    "good",
		verify.OCSPRevoked: "revoked",
		verify.OCSPUnknown: "unknown",
	}[t.status]
	text := fmt.Sprintf("the responder reported %s at %s for entry %d, but entry %d (%s) set its status to %s",
		statusName, t.update.Format(time.RFC3339), s.logIndex, s.cause, s.since.Format(time.RFC3339), s.status)
	switch {
	case t.status == answerOf(s.status):
		return agrees, 0, ""
	case t.later, s.cause >= t.shown && t.update.Sub(s.since) <= l.maxLag:
		return tooEarly, 0, ""
	case t.status == verify.OCSPGood:
		return wrong, reason.WrongGood, text
	}
	return wrong, reason.WrongAnswer, text
}

// answerOf returns the OCSP status that corresponds to a ledger status.
func answerOf(s ledger.Status) verify.OCSPStatus {
	if s == ledger.Good {
		return verify.OCSPGood
	}
	return verify.OCSPRevoked
}

// sample requests OCSP responses and status proofs from every node, for random and recently changed certificates.
func (r *round) sample(ctx context.Context) error {
	set, err := r.copy.state.Members()
	if err != nil || r.cfg.Samples < 0 {
		return nil // The copy is empty, or sampling is disabled.
	}
	chosen, err := r.copy.choose(r.cfg.Random, r.cfg.Samples)
	if err != nil {
		return fmt.Errorf("choosing certificates to sample: %w", err)
	}
	for i, n := range r.nodes {
		s := r.all[i]
		if s.v == nil || r.forked[s.url] {
			continue
		}
		if err := r.sampleNode(ctx, n, s, set, chosen); err != nil {
			return err
		}
	}
	return nil
}

// sampleTime is the time limit for sampling one node, so that a slow node cannot stall the round.
const sampleTime = time.Minute

func (r *round) sampleNode(
	ctx context.Context, n *node, s nodeCheckpoint, set *ledger.MemberSet, chosen []uint64,
) error {
	short, cancel := context.WithTimeout(ctx, sampleTime)
	defer cancel()
	tiles := n.tiles(short)
	for i, index := range chosen {
		if index >= s.v.Size {
			continue // The node may not have this entry yet.
		}
		x, err := r.copy.sampled(index)
		if errors.Is(err, errActivation) {
			r.copy.Checked.Skipped++
			continue
		}
		if err != nil {
			return err
		}
		err = r.checkAnswers(short, tiles, x, s, set)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case short.Err() != nil:
			return r.raise(problem{
				code:    reason.AnswerRefused,
				subject: n.url,
				text: fmt.Sprintf("the node answered for only %d of %d certificates within %s",
					i, len(chosen), sampleTime),
			})
		case err != nil:
			return err
		}
	}
	return nil
}

// checkAnswers checks one node's OCSP response and status proof for a certificate.
func (r *round) checkAnswers(
	ctx context.Context, tiles *remoteTiles, x *sampled, s nodeCheckpoint, set *ledger.MemberSet,
) error {
	if err := r.checkOCSP(ctx, tiles, x, s, set); err != nil {
		return err
	}
	return r.checkStatusProof(ctx, tiles, x, s)
}

// checkOCSP requests one certificate's status from one responder, and checks the response.
func (r *round) checkOCSP(
	ctx context.Context, tiles *remoteTiles, x *sampled, s nodeCheckpoint, set *ledger.MemberSet,
) error {
	c := r.copy
	n := tiles.n
	if cert, err := profile.ParseIssued(x.der); err == nil && cert.SharesSerialNumber() {
		return nil
	}
	raw, a, err := online.Ask(ctx, n.client.HTTP(), n.secretURL, online.Question{
		Certificate: x.der,
		Issuer:      x.issuer,
		Channel:     r.cfg.Channel,
	})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	evidence := func() []durablefs.File {
		return []durablefs.File{
			{Name: "answer.ocsp", Data: raw},
			{Name: "certificate.der", Data: x.der},
			{Name: "checkpoint", Data: c.newestNote()},
		}
	}
	if x.issuer != nil && verify.Unauthorized(raw) {
		c.Checked.Skipped++ // A member need not have a delegation from every CA.
		return nil
	}
	if err != nil {
		c.Checked.Silent++
		f := problem{code: reason.AnswerRefused, subject: n.url, text: fmt.Sprintf("entry %d: %v", x.logIndex, err)}
		if len(raw) > 0 {
			f.evidence = evidence()
		}
		return r.raise(f)
	}
	c.Checked.Answers++
	_, signed := a.Signer(set)
	t := &ocspResponse{url: n.url, status: a.Reported, update: a.ThisUpdate, signed: signed, shown: s.v.Size}
	trust := &recordingVerifier{NoteVerifier: n.client.Following(ctx)}
	if proved, err := verify.Status(trust, a.Status, x.logIndex); err == nil {
		other, err := r.checkProofTree(ctx, tiles, trust, a.Status)
		if err != nil {
			return err
		}
		same := answerOf(proved.Status) == a.Reported // If the proof contradicts the response, only the copy counts.
		if other != nil && other.noResponse && same {
			c.Checked.NotCompared++ // A request failed. compareUnproven checks the proof's tree later.
			return nil
		}
		t.later = other == nil && proved.Size > c.Size && same
	} else if ctx.Err() != nil {
		return ctx.Err()
	}
	now := r.cfg.Now() // The round may have started long ago.
	switch w, code, text := assess(x, t, r.limits(), now); w {
	case tooEarly:
		c.Checked.NotCompared++
	case wrong:
		f := problem{code: code, subject: n.url, text: text, evidence: evidence()}
		if code != reason.AnswerRefused {
			f.subject = fmt.Sprintf("%s, entry %d", n.url, x.logIndex)
			f.logIndex = &x.logIndex
		}
		return r.raise(f)
	}
	return nil
}

// recordingVerifier is a checkpoint verifier that records the last checkpoint passed to it.
type recordingVerifier struct {
	tlog.NoteVerifier
	note []byte
	last *tlog.Verified
}

// Verify implements tlog.NoteVerifier.
func (m *recordingVerifier) Verify(note []byte) (*tlog.Verified, error) {
	v, err := m.NoteVerifier.Verify(note)
	m.note = note
	m.last = v
	return v, err
}

// checkProofTree checks the tree of a status proof against the copy. If they are not shown to be consistent, it raises
// an alarm and returns the problem. Otherwise it returns nil.
func (r *round) checkProofTree(
	ctx context.Context, tiles *remoteTiles, by *recordingVerifier, proof []byte,
) (*problem, error) {
	if r.continues[by.last.Root] {
		return nil, nil
	}
	f, err := r.compareOne(tiles, nodeCheckpoint{url: tiles.n.url, note: by.note, v: by.last})
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if err != nil {
		return nil, err
	}
	if f != nil {
		f.evidence = append(f.evidence, durablefs.File{Name: "status.tlog-proof", Data: proof})
		return f, r.raise(*f)
	}
	r.continues[by.last.Root] = true
	return nil, nil
}

// checkStatusProof requests a status proof from a node, verifies it, and checks its tree against the copy. That is
// enough, because a valid proof in the copy's own tree cannot show a different status. The tree must be at least as new
// as the node's checkpoint in this round, or the node could hide later changes.
func (r *round) checkStatusProof(ctx context.Context, tiles *remoteTiles, x *sampled, before nodeCheckpoint) error {
	n := tiles.n
	answer, err := n.client.Status(ctx, x.logIndex)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	subject := fmt.Sprintf("%s, entry %d", n.url, x.logIndex)
	evidence := []durablefs.File{
		{Name: "status.tlog-proof", Data: answer.Proof[:min(len(answer.Proof), tlog.MaxProof)]},
		{Name: "checkpoint", Data: r.copy.newestNote()},
	}
	if err != nil {
		return r.raise(problem{
			code:    reason.AnswerRefused,
			subject: n.url + ", status proofs",
			text:    fmt.Sprintf("entry %d: %v", x.logIndex, err),
		})
	}
	r.copy.Checked.Proofs++
	// The member set may have changed since the node returned its checkpoint.
	trust := &recordingVerifier{NoteVerifier: n.client.Following(ctx)}
	s, err := verify.Status(trust, answer.Proof, x.logIndex)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		return r.raise(problem{
			code:     reason.WrongStatusProof,
			subject:  subject,
			text:     err.Error(),
			logIndex: &x.logIndex,
			rule:     codeOf(err),
			evidence: evidence,
		})
	}
	other, err := r.checkProofTree(ctx, tiles, trust, answer.Proof)
	if err != nil {
		return err
	}
	if other != nil {
		return nil
	}
	old := func(t time.Time) bool { return r.now.Sub(t) > r.cfg.MaxAge }
	if s.Size < before.v.Size || old(s.AsOf) && !old(unix(before.v.Time)) {
		return r.raise(problem{
			code:    reason.WrongStatusProof,
			subject: subject,
			text: fmt.Sprintf("the proof is for size %d at %s, but the node had already returned size %d at %s",
				s.Size, s.AsOf.Format(time.RFC3339),
				before.v.Size, unix(before.v.Time).Format(time.RFC3339)),
			logIndex: &x.logIndex,
			evidence: append(evidence, durablefs.File{Name: "checkpoint-shown", Data: before.note}),
		})
	}
	return nil
}

// maxTries is the number of random draws to find a publication. If all miss, choose takes the next publication after
// the last draw.
const maxTries = 8

// choose returns the sorted log indexes of up to n random publications, plus recently changed ones, at most 2n in
// total. The random choice is uniform if most entries are publications.
func (c *ledgerCopy) choose(random io.Reader, n int) ([]uint64, error) {
	var out []uint64
	for range n {
		var at uint64
		for range maxTries {
			var b [8]byte
			if _, err := io.ReadFull(random, b[:]); err != nil {
				return nil, fmt.Errorf("choosing a sample: %w", err)
			}
			at = binary.BigEndian.Uint64(b[:]) % c.Size
			raw, err := c.index.record(record.KindPublication, record.PublicationKey(at))
			if err != nil {
				return nil, err
			}
			if raw != nil {
				break
			}
		}
		index, ok, err := c.publishedFrom(at)
		if err != nil {
			return nil, err
		}
		if ok {
			out = append(out, index)
		}
	}
	for _, index := range slices.Backward(c.Recent) {
		if len(out) >= 2*n {
			break
		}
		out = append(out, index)
	}
	slices.Sort(out)
	return slices.Compact(out), nil
}

// publishedFrom returns the log index of the first publication at or after at. It wraps around at the end of the log.
func (c *ledgerCopy) publishedFrom(at uint64) (uint64, bool, error) {
	for _, from := range []uint64{at, 0} {
		for rec, err := range c.index.walk(append([]byte{byte(record.KindPublication)}, record.PublicationKey(from)...),
			[]byte{byte(record.KindPublication) + 1}, 0) {
			if err != nil {
				return 0, false, err
			}
			return binary.BigEndian.Uint64(rec.Key), true, nil
		}
	}
	return 0, false, nil
}

// errActivation means that an entry is an activation or a foreign device, which has a status but no certificate.
var errActivation = errors.New("the entry is an activation")

// sampled reads a published certificate and its status from the copy.
func (c *ledgerCopy) sampled(index uint64) (*sampled, error) {
	bad := func(err error) (*sampled, error) { return nil, fmt.Errorf("entry %d of the copy: %w", index, err) }
	raw, err := c.tiles.Entry(index)
	if err != nil {
		return bad(err)
	}
	published := ledger.PublicationOf(ledger.OperationIn(raw))
	if published == nil {
		return nil, errActivation
	}
	x := &sampled{logIndex: index, der: published.Certificate}
	if published.CA != nil {
		if x.issuer, err = c.authority(*published.CA); err != nil {
			return bad(err)
		}
	}
	operator, err := c.state.OperatorCertificate(index)
	if err != nil {
		return bad(err)
	}
	if operator != nil {
		x.status = operator.Status
		x.cause = operator.Cause
		x.since = operator.Since.Time()
		return x, nil
	}
	p, err := record.ReadPublication(c.index.record, index)
	if err != nil {
		return bad(err)
	}
	k, err := c.state.Key(p.Key)
	if err != nil || k == nil {
		return bad(fmt.Errorf("cannot read its key record (%v)", err))
	}
	for _, info := range k.Certificates {
		if info.LogIndex == index {
			x.status = info.Status
			x.cause = info.Cause
			x.since = info.Since.Time()
			return x, nil
		}
	}
	return bad(errors.New("its key record does not list it"))
}

// authority returns the most recently registered certificate of a CA.
func (c *ledgerCopy) authority(id ledger.Hash) ([]byte, error) {
	raw, err := c.index.record(record.KindCA, id[:])
	if err != nil {
		return nil, err
	}
	var rec record.CA
	if err := ledger.Decode(raw, &rec); err != nil {
		return nil, fmt.Errorf("reading CA %x: %w", id[:8], err)
	}
	entry, err := c.tiles.Entry(rec.LogIndex)
	if err != nil {
		return nil, err
	}
	ca, ok := ledger.OperationIn(entry).(*ledger.CA)
	if !ok {
		return nil, fmt.Errorf("entry %d does not register a CA", rec.LogIndex)
	}
	return ca.Certificate, nil
}
