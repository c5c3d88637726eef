package offer

import (
	"context"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// lookUpRevivals finds the publications of an offer that bring a stopped device back, because its owner's admins sign.
// Admins also countersign for a revoked line key, and its thief could slip a recalled device into the file.
func (d *Directory) lookUpRevivals(ctx context.Context, c *client.Client, f *File) error {
	var owners []ledger.OrgID
	for _, o := range d.orgs {
		if slices.ContainsFunc(adminIDs(&o), func(id ledger.Hash) bool { return slices.Contains(f.Signers, id) }) {
			owners = append(owners, o.ID)
		}
	}
	var queries []client.KeyQuery
	var publications []*ledger.Publish // parallel to queries
	for _, op := range f.Operations {
		p, ok := op.(*ledger.Publish)
		if !ok {
			continue
		}
		cert, err := profile.Read(p.Certificate)
		if err != nil {
			return err
		}
		for _, owner := range owners {
			queries = append(queries, client.QueryOf(owner, cert))
			publications = append(publications, p)
		}
	}
	states, err := c.KeyReader().Read(ctx, queries, 0)
	if err != nil {
		return err
	}
	d.revivals = map[*ledger.Publish]string{}
	for i, s := range states {
		if s.Revives() {
			d.revivals[publications[i]] = describe.Revival(&s)
		}
	}
	return nil
}

// revival returns the warning for an operation that may bring a stopped device back, or "".
func (d *Directory) revival(op any) string {
	switch op := op.(type) {
	case *ledger.Publish:
		if d.revivals == nil {
			return "may revive a revoked device, which only a review with a node can show"
		}
		return d.revivals[op]
	case *ledger.Rekey:
		if device := d.devices[op.Target]; device != nil && device.Status == ledger.Revoked {
			return "revives a revoked device"
		}
	}
	return ""
}

// Revives reports whether a publication of the offer brings a stopped device back.
func (d *Directory) Revives() bool { return len(d.revivals) > 0 }

// CanRevive reports whether encoded operations include one by which admins can bring a stopped device back.
func CanRevive(bodies [][]byte) bool {
	return slices.ContainsFunc(bodies, func(body []byte) bool {
		op, _, _ := ledger.ParseBody(body)
		return op == ledger.OpPublish || op == ledger.OpRekey
	})
}

// catchUpTime is how long a review waits for any node to reach the log size that an offer names. A further node is
// asked each second.
const catchUpTime = 5 * time.Second

// checkBefore refuses an offer that names a log index of the future. Its author could otherwise keep the signed offer,
// and use it to undo a revocation that comes after the review.
func (f *File) checkBefore(ctx context.Context, c *client.Client) error {
	before := f.Before
	for _, op := range f.Operations {
		if rework, ok := op.(*ledger.Rework); ok {
			before = max(before, rework.Before)
		}
	}
	if before == 0 {
		return nil
	}
	wait, cancel := context.WithTimeout(ctx, catchUpTime)
	defer cancel()
	_ = c.AwaitSize(wait, before, time.Second) // This only gives a slow node time. The checkpoint decides.
	_, head, err := c.Checkpoint(ctx)
	if err != nil {
		return err
	}
	if before > head.Size {
		return reason.New(reason.OfferUnsupported,
			"it claims to be from a log of %d entries, but the node has %d; write a new offer", before, head.Size)
	}
	return nil
}
