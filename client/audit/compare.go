package audit

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// This file has the comparisons that need no network access.

// nodeCheckpoint is the newest checkpoint that a node returned.
type nodeCheckpoint struct {
	url  string
	note []byte         // as received; nil if the node returned none
	v    *tlog.Verified // nil if the checkpoint is not trusted
	err  error          // why v is nil
}

// limits are the tolerances from Config.
type limits struct {
	maxAge, maxLag, notice time.Duration
}

func unix(seconds uint64) time.Time {
	return time.Unix(int64(min(seconds, 253402300799)), 0).UTC()
}

// checkCheckpoints reports each node whose checkpoint is missing, untrusted, dated in the future, or smaller than one
// that it returned before.
func checkCheckpoints(all []nodeCheckpoint, before []seenNode, now time.Time) (out []problem) {
	for _, s := range all {
		switch {
		case s.note == nil:
			out = append(out, problem{
				code:    reason.NodeSilent,
				subject: s.url,
				text:    fmt.Sprintf("no checkpoint: %v", s.err),
			})
			continue
		case s.v == nil:
			code := reason.CheckpointRefused
			if codeOf(s.err) == reason.MemberSetNotCurrent {
				code = reason.OtherMemberSets
			}
			out = append(out, problem{
				code:     code,
				subject:  s.url,
				text:     s.err.Error(),
				evidence: []durablefs.File{{Name: "checkpoint", Data: s.note}},
			})
			continue
		case unix(s.v.Time).Sub(now) > verify.MaxFuture:
			out = append(out, problem{
				code:    reason.CheckpointRefused,
				subject: s.url,
				text: fmt.Sprintf("the checkpoint is dated %s, but the auditor's time is %s",
					unix(s.v.Time).Format(time.RFC3339), now.UTC().Format(time.RFC3339)),
				evidence: []durablefs.File{{Name: "checkpoint", Data: s.note}},
			})
		}
		for _, b := range before {
			if b.URL == s.url && b.Size > s.v.Size {
				out = append(out, problem{
					code:    reason.WentBack,
					subject: s.url,
					text: fmt.Sprintf("the node's checkpoint has %d entries, but an earlier one had %d",
						s.v.Size, b.Size),
					evidence: []durablefs.File{
						{Name: "checkpoint-before", Data: b.Note},
						{Name: "checkpoint", Data: s.note},
					},
				})
			}
		}
	}
	return out
}

// checkAges reports nodes that lag behind, and a log whose newest cosignatures are too old. The missing function
// returns the time of the first block that a tree of the given size lacks, or false if it lacks none.
func checkAges(
	all []nodeCheckpoint, missing func(size uint64) (time.Time, bool), l limits, now time.Time,
) (out []problem) {
	var newest uint64
	trusted := false
	for _, s := range all {
		if s.v != nil {
			trusted = true
			newest = max(newest, s.v.Time)
		}
	}
	if !trusted {
		return nil // checkCheckpoints has already reported every node.
	}
	old := func(seconds uint64) bool { return now.Sub(unix(seconds)) > l.maxAge }
	if old(newest) {
		out = append(out, problem{
			code:    reason.CosignaturesOld,
			subject: "log",
			text: fmt.Sprintf("the latest time that enough members have attested is %s",
				unix(newest).Format(time.RFC3339)),
		})
	}
	for _, s := range all {
		if s.v == nil {
			continue
		}
		if t, behind := missing(s.v.Size); behind && now.Sub(t) > l.maxLag {
			out = append(out, problem{
				code:    reason.NodeBehind,
				subject: s.url,
				text: fmt.Sprintf("the node has %d entries and still lacks a block from %s",
					s.v.Size, t.Format(time.RFC3339)),
			})
		} else if old(s.v.Time) && !old(newest) {
			out = append(out, problem{
				code:    reason.NodeBehind,
				subject: s.url,
				text: fmt.Sprintf("the node's checkpoint is dated %s, but other nodes have newer ones",
					unix(s.v.Time).Format(time.RFC3339)),
			})
		}
	}
	return out
}

// checkCosigners reports members that have not cosigned for too long. The seen list has each member's latest
// cosignature in any node's checkpoint, and begun is the time when the copy was created.
func checkCosigners(members []string, seen []seenName, begun time.Time, l limits, now time.Time) (out []problem) {
	for _, name := range members {
		last := uint64(0)
		for _, s := range seen {
			if s.Name == name {
				last = s.Time
			}
		}
		switch {
		case last == 0 && now.Sub(begun) > l.maxAge:
			out = append(out, problem{
				code:    reason.MemberSilent,
				subject: name,
				text:    "the auditor has never seen a cosignature from this member",
			})
		case last != 0 && now.Sub(unix(last)) > l.maxAge:
			out = append(out, problem{
				code:    reason.MemberSilent,
				subject: name,
				text:    "the member last cosigned at " + unix(last).Format(time.RFC3339),
			})
		}
	}
	return out
}

// checkPolicyExpiry reports a trust policy that expires soon.
func checkPolicyExpiry(p *tlog.Policy, l limits, now time.Time) []problem {
	if p.Expires == 0 || time.Unix(p.Expires, 0).Sub(now) > l.notice {
		return nil
	}
	return []problem{
		{
			code:    reason.PolicyExpiring,
			subject: "policy",
			text:    "the trust policy expires at " + time.Unix(p.Expires, 0).UTC().Format(time.RFC3339),
		},
	}
}

// splitView describes a checkpoint that conflicts with the copy in its first size entries. The proof links that
// checkpoint to a root that the copy does not have at that size. It is empty if the copy is long enough to compare the
// roots directly.
func (r *round) splitView(url string, theirs []byte, v *tlog.Verified, size uint64, proof []byte) problem {
	ours := r.copy.newestNote()
	f := problem{code: reason.SplitView, subject: url, // One alarm per node, because its forked log keeps growing.
		text: fmt.Sprintf("the checkpoint of size %d from %s conflicts with the auditor's copy within the first %d entries; cosigned both: %s", v.Size, url, size,
			strings.Join(r.signedBoth(ours, v), ", ")),
		evidence: []durablefs.File{{Name: "checkpoint-followed", Data: ours}, {Name: "checkpoint-shown", Data: theirs}}}
	if len(proof) > 0 {
		f.evidence = append(f.evidence, durablefs.File{Name: "consistency", Data: proof})
	}
	return f
}

// signedBoth returns the members that cosigned both v and the copy's checkpoint, and so signed two histories. It
// verifies the signatures again, because a name in a note proves nothing.
func (r *round) signedBoth(ours []byte, v *tlog.Verified) (out []string) {
	trusts, err := r.trusts()
	if err != nil {
		return nil // compare returns this error in the same round.
	}
	for _, t := range slices.Backward(trusts) {
		if followed, err := t.Verify(ours); err == nil {
			for _, m := range v.Members {
				if slices.Contains(followed.Members, m) {
					out = append(out, m)
				}
			}
			slices.Sort(out)
			return out
		}
	}
	return nil
}
