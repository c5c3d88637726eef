package signing

import (
	"fmt"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
)

// UnpublishedUnchecked returns the warning about a batch that was revoked without its file.
func UnpublishedUnchecked(id ledger.BatchID) string {
	return fmt.Sprintf("only the file shows whether batch %s has unpublished boards, which this does not stop; to list them, run: quorate batch revoke --dry-run FILE", id)
}

// checkStopped reads the state of the devices that a submitted offer has revoked, and adds those that can still be used
// to the report. A device can get another key or certificate while the admins are signing.
func (r *Review) checkStopped(x *Report, verdicts []ledger.Verdict) error {
	var at uint64
	for _, v := range verdicts {
		at = max(at, v.LogIndex)
	}
	var queries []client.KeyQuery
	var decided []ledger.Verdict // parallel to queries
	seen := map[ledger.Hash]bool{}
	for i, v := range verdicts {
		if v.Code != reason.Accepted && v.Code != reason.AlreadyRevoked && v.Code != reason.AlreadyBulkRevoked {
			continue
		}
		switch op := r.File.Operations[i].(type) {
		case *ledger.StatusChange:
			if op.Action == ledger.Revoke && op.Scope != ledger.ScopeCustody && !seen[op.Target] {
				seen[op.Target] = true
				queries = append(queries, client.KeyQuery{Key: op.Target, Revoked: v.Code == reason.Accepted})
				decided = append(decided, v)
			}
		case *ledger.BulkRevocation:
			if op.Scope != ledger.ScopeBatch {
				continue
			}
			if err := r.checkBatch(x, ledger.BatchID(op.Target), at); err != nil {
				return err
			}
		}
	}
	keys := r.client.KeyReader()
	states, err := keys.Read(r.cmd.Context(), queries, at)
	if err != nil {
		return err
	}
	cli.WarnOfSkipped(r.cmd.ErrOrStderr(), keys)
	for i, s := range states {
		name := r.Names.DeviceName(queries[i].Key)
		if s.Stopped() {
			if s.Independent {
				x.Warnings = append(x.Warnings, name+": the device "+describe.Independent)
			}
			continue
		}
		ofIdentity, err := r.revokesIdentity(decided[i], &s)
		if err != nil {
			return err
		}
		if ofIdentity {
			x.NotStopped = append(x.NotStopped, name+": the device "+describe.NotStopped(&s))
		}
	}
	return nil
}

// revokesIdentity reports whether a revocation concerns a device's identity. It may also concern an operator
// certificate, which can have the same key.
func (r *Review) revokesIdentity(v ledger.Verdict, s *client.KeyState) (bool, error) {
	if v.Code != reason.Accepted {
		return s.Known, nil
	}
	event, err := r.client.Event(r.cmd.Context(), v.LogIndex)
	if err != nil {
		return false, err
	}
	entry, err := ledger.ParseEntry(event.Entry)
	if err != nil {
		return false, err
	}
	return entry.Op != nil && entry.Op.Effects.Profile != ledger.OperatorProfile, nil
}

// checkBatch is the part of checkStopped for the devices that a batch has published.
func (r *Review) checkBatch(x *Report, id ledger.BatchID, at uint64) error {
	boards := batch.NewBoards(r.client, ledger.OrgID{}, nil)
	if err := boards.AddPublished(r.cmd.Context(), id); err != nil {
		return err
	}
	x.Warnings = append(x.Warnings, UnpublishedUnchecked(id))
	recall := batch.NewRecall(boards, ledger.Unspecified)
	defer cli.WarnOfSkipped(r.cmd.ErrOrStderr(), recall.Keys)
	return recall.Check(r.cmd.Context(), at, nil, func(res batch.Result) error {
		if res.Code != reason.Accepted {
			x.NotStopped = append(x.NotStopped, res.Serial+": "+res.Detail)
		}
		if res.Warning != "" {
			x.Warnings = append(x.Warnings, res.Serial+": "+res.Warning)
		}
		return nil
	})
}
