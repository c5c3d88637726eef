package batch

import (
	"context"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// tree returns the root of the Merkle tree over the slice's publications, and the path of each.
func (s *slice) tree() (ledger.Hash, [][]ledger.Hash) {
	leaves := s.digests()
	for i := range leaves {
		leaves[i] = ledger.ReworkLeaf(leaves[i])
	}
	return ledger.ReworkTree(leaves)
}

// Contents returns the digest of the batch's certificates that an approval of a rework names, and the path from each
// slice to it.
func (f *File) Contents() (root ledger.Hash, paths [][]ledger.Hash, err error) {
	roots := make([]ledger.Hash, max(1, len(f.extents)))
	for i, p := range f.extents {
		s, err := f.slice(p)
		if err != nil {
			return root, nil, err
		}
		roots[i], _ = s.tree()
	}
	root, paths = ledger.ReworkTree(roots)
	return root, paths, nil
}

// registration returns the record of the slice's CA, which says what identifies a device. It is zero if there is none.
func (s *slice) registration(ctx context.Context, c *client.Client) (ca record.CA, err error) {
	if id := s.caID(); id != nil {
		_, err = record.GetterOf(ctx, c).Into(record.KindCA, id[:], &ca)
	}
	return ca, err
}

// replaced returns, for each item of a slice, the owner's device whose key the item would replace, or nil. The device's
// Serial is its name on the ledger, which the item's subject need not show.
func (s *slice) replaced(ctx context.Context, c *client.Client, owner ledger.OrgID) ([]*client.Device, error) {
	ca, err := s.registration(ctx, c)
	if err != nil {
		return nil, err
	}
	ids := make([]ledger.Hash, len(s.Items))
	names := make([]string, len(s.Items))
	for i, it := range s.Items {
		cert, err := profile.Read(it.DER)
		if err != nil {
			continue
		}
		if instance, ok := cert.Instance(); ok && s.Profile == uint64(profile.NF) {
			ids[i] = ledger.Device(owner, ledger.DeviceInstance, instance.String())
			names[i] = instance.String()
		} else if serial, err := ca.Identifier.Serial(cert, ca.Key); err == nil {
			ids[i] = ledger.Device(owner, ledger.DeviceSerial, serial)
			names[i] = serial
		}
	}
	devices, err := lookUp(ctx, c, ids)
	if err != nil {
		return nil, err
	}
	for i, d := range devices {
		if d != nil && d.KeyID == keyOf(s.Items[i].DER) {
			devices[i] = nil
		} else if d != nil {
			d.Serial = names[i]
		}
	}
	return devices, nil
}

// A Review says what a batch would replace, for the admins who approve it as a rework.
type Review struct {
	Approval  ledger.Rework `json:"-"` // the operation that the admins sign
	Owner     ledger.OrgID  `json:"-"`
	Replaced  int           `json:"replaced"`  // devices that get a new key
	Sold      int           `json:"sold"`      // those of them that another organisation holds
	Activated int           `json:"activated"` // those of them that lose their activation
	Revived   int           `json:"revived"`   // those of them that are revoked, and become good again
}

// Review looks up the devices whose keys the batch would replace, and reports each item to sink. It changes nothing.
// The approval in its result covers a device only while it stays as Review found it.
func (f *File) Review(ctx context.Context, c *client.Client, sink Sink) (*Review, error) {
	u, err := f.newUpload(ctx, &Submitter{Client: c})
	if err != nil {
		return nil, err
	}
	r := &Review{Approval: ledger.Rework{LineKey: f.LineKey(), Nonce: f.header.Nonce}, Owner: u.owner}
	if r.Approval.Root, _, err = f.Contents(); err != nil {
		return nil, err
	}
	_, head, err := c.Checkpoint(ctx)
	if err != nil {
		return nil, err
	}
	r.Approval.Before = head.Size
	for _, p := range f.extents {
		s, err := f.slice(p)
		if err != nil {
			return nil, err
		}
		devices, err := s.replaced(ctx, c, u.owner)
		if err != nil {
			return nil, err
		}
		if err := clearOverruled(ctx, c, devices); err != nil {
			return nil, err
		}
		results := make([]Result, len(devices))
		for i, d := range devices {
			results[i] = r.add(s.Items[i].Serial, d, s.CA != nil)
			if u.repeated[p.first+i] {
				results[i] = repeatedKey(s.Items[i])
			}
		}
		if err := adviseRevocation(ctx, c, u.owner, s.Items, results); err != nil {
			return nil, err
		}
		if err := sink.all(results); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// clearOverruled clears Independent for each device whose activation a quorum has overruled, which its proofs do not
// show. The nodes' reports suffice, because the ledger refuses the rework of a device that is still independent.
func clearOverruled(ctx context.Context, c *client.Client, devices []*client.Device) error {
	var independent []*client.Device
	var queries []client.KeyQuery
	for _, d := range devices {
		if d != nil && d.Independent {
			independent = append(independent, d)
			queries = append(queries, client.KeyQuery{Key: d.Key})
		}
	}
	states, err := c.KeyReader().Read(ctx, queries, 0)
	if err != nil {
		return fmt.Errorf("reading the state of the activations: %w", err)
	}
	for i, state := range states {
		independent[i].Independent = state.Independent
	}
	return nil
}

// add counts an item that replaces the key of d, which may be nil.
func (r *Review) add(serial string, d *client.Device, byCA bool) Result {
	if d == nil {
		return Result{Serial: serial, Detail: "replaces no key"}
	}
	res := Result{Serial: serial, Detail: fmt.Sprintf("replaces key %x", d.KeyID)}
	r.Replaced++
	if d.Status == ledger.Revoked {
		r.Revived++
		res.Detail += "; revives the revoked device"
	}
	if d.Holder != d.Owner {
		r.Sold++
		res.Detail += "; organisation " + d.Holder.String() + " holds the device"
		if byCA {
			res.Code = reason.ReworkUnproven
		}
	}
	if d.Activation == ledger.Good || d.Activation == ledger.Suspended {
		r.Activated++
		res.Detail += "; its activation ends"
	}
	if d.Independent {
		res.Code = reason.ActivationIndependent
		res.Detail = "organisation " + d.Holder.String() + " activated it"
	}
	if res.Code == reason.Accepted && d.Serial != serial { // A refused row keeps the name that Drop needs.
		res.Serial = d.Serial
		res.Detail += fmt.Sprintf("; the batch calls it %q", serial)
	}
	return res
}

// loadApproval prepares the upload of a batch that the admins have approved as a rework. It does nothing for other
// batches.
func (u *upload) loadApproval(ctx context.Context) (err error) {
	ctx = client.WithAnnounced(ctx) // The ledger makes the same check.
	var b record.Batch
	id := u.f.ID()
	if _, err := record.GetterOf(ctx, u.Client).Into(record.KindBatch, id[:], &b); err != nil {
		return err
	}
	if b.Rework == nil {
		return nil
	}
	if u.root, u.paths, err = u.f.Contents(); err != nil {
		return err
	}
	if u.root != b.Rework.Root {
		return reason.New(reason.ReworkNotApproved, "the admins approved the contents %x, but the file has %x",
			b.Rework.Root, u.root)
	}
	return nil
}

// rekeys returns the operation that replaces a device's key for each item of a slice, or nil for an item that replaces
// none.
func (u *upload) rekeys(ctx context.Context, p extent, s *slice) ([][]byte, error) {
	bodies := make([][]byte, len(s.Items))
	if u.paths == nil {
		return bodies, nil
	}
	devices, err := s.replaced(client.WithAnnounced(ctx), u.Client, u.owner) // The ledger checks each rekey.
	if err != nil {
		return nil, err
	}
	_, paths := s.tree()
	above := u.paths[slices.Index(u.f.extents, p)]
	id := u.f.ID()
	ca := s.caID()
	for i, d := range devices {
		if d != nil {
			bodies[i] = ledger.EncodeBody(ledger.OpRekey, ledger.Rekey{
				Profile:     s.Profile,
				Certificate: s.Items[i].DER,
				CA:          ca,
				Target:      d.Key,
				Previous:    d.LastEvent,
				Evidence:    &u.root,
				Rework:      &ledger.ReworkProof{Batch: id, Path: slices.Concat(paths[i], above), Attested: s.Attested},
			})
		}
	}
	return bodies, nil
}
