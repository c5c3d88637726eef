package batch

import (
	"context"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// withStatuses returns a copy of the results in which each certificate that was published before this run has its
// present status. A receipt stays valid after a recall, so it would make a recalled board look fit to ship. outcomes is
// nil if the results come from the receipts file.
func (u *upload) withStatuses(ctx context.Context, results []Result, outcomes []client.Outcome) ([]Result, error) {
	results = slices.Clone(results)
	var indexes []uint64
	for i, r := range results {
		if r.Code.OK() && (outcomes == nil || outcomes[i].Code == reason.AlreadyPublished) {
			indexes = append(indexes, r.LogIndex)
		}
	}
	if len(indexes) == 0 {
		return results, nil
	}
	var statuses map[uint64]*client.VerifiedStatus
	err := u.Client.Retry(ctx, func() (err error) {
		statuses, err = u.Client.VerifiedStatuses(ctx, indexes, slices.Max(indexes))
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("reading the status of the published certificates: %w", err)
	}
	for i := range results {
		r := &results[i]
		switch s := statuses[r.LogIndex]; {
		case s == nil, s.Status == r.Status:
		case s.Status != ledger.Good:
			why, _ := s.Reason()
			r.Status = s.Status
			r.Detail = fmt.Sprintf("published, but %s since (%s)", s.Status, ledger.ReasonName(why))
		case r.Status != ledger.NoStatus: // It started suspended, and has been resumed.
			r.Status = ledger.NoStatus
			r.Detail = ""
		}
	}
	return results, nil
}

// keyStates returns the state of each item's key.
func (u *upload) keyStates(ctx context.Context, items []Item) ([]client.KeyState, error) {
	queries := make([]client.KeyQuery, len(items)) // zero for an unreadable certificate, and no device has that key
	for i, it := range items {
		if cert, err := profile.Read(it.DER); err == nil {
			queries[i] = client.QueryOf(u.owner, cert)
		}
	}
	return u.keys.Read(ctx, queries, 0)
}

// forecast completes the results of a dry run with the status that each certificate has or would start with.
func (u *upload) forecast(
	ctx context.Context, items []Item, results []Result, outcomes []client.Outcome,
) ([]Result, error) {
	states, err := u.keyStates(ctx, items)
	if err != nil {
		return nil, err
	}
	for i, s := range states {
		if first := s.FirstStatus(); outcomes[i].Code == reason.Accepted && first != ledger.Good {
			results[i].Status = first
			results[i].Detail = fmt.Sprintf("would be published, but is %s in advance", first)
		}
	}
	return u.withStatuses(ctx, results, outcomes)
}

// Revivals returns the serials of the stopped devices that the batch brings back if the admins countersign it, by the
// warning that [describe.Revival] has for them.
func (f *File) Revivals(ctx context.Context, c *client.Client) (map[string][]string, error) {
	u, err := f.newUpload(ctx, &Submitter{Client: c})
	if err != nil {
		return nil, err
	}
	serials := map[string][]string{}
	seen := map[ledger.Hash]bool{}
	for _, p := range f.extents {
		part, err := f.slice(p)
		if err != nil {
			return nil, err
		}
		states, err := u.keyStates(ctx, part.Items)
		if err != nil {
			return nil, err
		}
		held := f.heldBack(part, u.repeated[p.first:])
		for i, s := range states {
			if _, isHeld := held[i]; isHeld || !s.Revives() || seen[s.Device] {
				continue
			}
			seen[s.Device] = true
			warning := describe.Revival(&s)
			serials[warning] = append(serials[warning], part.Items[i].Serial)
		}
	}
	return serials, nil
}
