package offer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// A Directory holds the ledger's records of the ids that an offer contains. The zero value is for working offline: it
// shows every id in hexadecimal.
type Directory struct {
	orgs    []client.Organisation
	records map[string]string // names of organisations and namespaces, by hexadecimal id
	domains map[string]bool   // the DNS namespaces
	keys    map[ledger.Hash]*record.RegisteredKey
	devices map[ledger.Hash]*client.Device
	// revivals has the warnings for the publications that bring a device back. It is nil if nobody has looked.
	revivals map[*ledger.Publish]string
}

// LookUpKeys returns a directory of all organisations and of the given keys.
func LookUpKeys(ctx context.Context, c *client.Client, ids []ledger.Hash) (d *Directory, err error) {
	d = &Directory{keys: map[ledger.Hash]*record.RegisteredKey{}, devices: map[ledger.Hash]*client.Device{}}
	if d.orgs, err = c.Registry().Organisations(ctx); err != nil {
		return nil, err
	}
	d.records = map[string]string{}
	for _, o := range d.orgs {
		d.records[o.ID.String()] = o.Name
	}
	for _, id := range ids {
		key, err := c.Registry().Key(ctx, id)
		if errors.Is(err, ledger.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		d.keys[id] = key
	}
	return d, nil
}

// LookUp returns a directory of everything that an offer refers to. It also verifies the offer's channel and the
// signatures that it has so far.
func LookUp(ctx context.Context, c *client.Client, f *File) (*Directory, error) {
	channel, err := c.Channel(ctx)
	if err != nil {
		return nil, err
	}
	if channel != f.Channel {
		return nil, reason.New(reason.WrongChannel, "the offer is for channel %x, but the trust policy is for %x",
			f.Channel, channel)
	}
	if err := f.checkBefore(ctx, c); err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(f.Operations, dependsOnAdmins) {
		ctx = client.WithAnnounced(ctx) // The names are verified, and the ledger checks the signers.
	}
	keys, devices := f.references()
	d, err := LookUpKeys(ctx, c, keys)
	if err != nil {
		return nil, err
	}
	namespaces, err := c.Registry().Namespaces(ctx)
	if err != nil {
		return nil, err
	}
	d.domains = map[string]bool{}
	for _, n := range namespaces {
		if n.Type == ledger.NamespaceDNS && n.Ended == 0 {
			d.domains[n.Value] = true
		}
		d.records[n.ID.String()] = ledger.NamespaceTypeName(n.Type) + ":" + n.Value
	}
	if err := d.lookUpDevices(ctx, c, devices); err != nil {
		return nil, err
	}
	if err := d.lookUpRevivals(ctx, c, f); err != nil {
		return nil, err
	}
	return d, d.verify(f)
}

// dependsOnAdmins reports whether the review of an operation needs the current admin keys, which have no proof. For
// example, a publication brings a stopped device back only if admins sign it.
func dependsOnAdmins(op any) bool {
	switch op.(type) {
	case *ledger.Publish, *ledger.OrganisationChange:
		return true
	}
	return false
}

// lookUpDevices adds devices. It drops their certificates, which would take gigabytes for a million of them.
func (d *Directory) lookUpDevices(ctx context.Context, c *client.Client, keys []ledger.Hash) error {
	const workers = 4
	var running sync.WaitGroup
	found := make([]*client.Device, len(keys))
	failures := make([]error, workers)
	for w := range workers {
		running.Go(func() {
			for at := w * wire.MaxDevices; at < len(keys) && failures[w] == nil; at += workers * wire.MaxDevices {
				failures[w] = c.Retry(ctx, func() error {
					some, err := c.Devices(ctx, keys[at:min(at+wire.MaxDevices, len(keys))])
					if err != nil {
						return err
					}
					for i, device := range some {
						found[at+i] = device
						if device != nil {
							device.Certificates = nil
						}
					}
					return nil
				})
			}
		})
	}
	running.Wait()
	for _, err := range failures {
		if err != nil {
			return err
		}
	}
	for i, device := range found {
		d.devices[keys[i]] = device
	}
	return nil
}

// references returns the ids in the offer that may be registered keys, and those that may be keys of devices.
func (f *File) references() (keys, devices []ledger.Hash) {
	keys = slices.Clone(f.Signers)
	for _, op := range f.Operations {
		switch op := op.(type) {
		case ledger.LifecycleStep:
			target, _ := op.Follows()
			devices = append(devices, target)
		case *ledger.StatusChange:
			devices = append(devices, op.Target)
		case *ledger.KeepStopped:
			devices = append(devices, op.Target)
		case *ledger.CallRightChange:
			keys = append(keys, op.Key)
		case *ledger.Appoint:
			keys = append(keys, op.Key)
			devices = append(devices, op.Key)
		case *ledger.Manifest:
			if !slices.Contains(keys, op.LineKey) {
				keys = append(keys, op.LineKey)
			}
		case *ledger.Rework:
			keys = append(keys, op.LineKey)
		case *ledger.BulkRevocation:
			if len(op.Target) == len(ledger.Hash{}) {
				keys = append(keys, ledger.Hash(op.Target))
			}
		}
	}
	return keys, devices
}

// verify checks the signatures of an offer. A signer is a registered key, or a device's key that an operation contains.
func (d *Directory) verify(f *File) error {
	spkis := map[ledger.Hash][]byte{}
	for id, key := range d.keys {
		spkis[id] = key.SPKI
	}
	for _, op := range f.Operations {
		switch op := op.(type) {
		case *ledger.Rekey:
			spkis[ledger.Sum(op.SPKI)] = op.SPKI
		case *ledger.StatusChange:
			spkis[ledger.Sum(op.SPKI)] = op.SPKI
		case *ledger.Publish:
			if cert, err := profile.Read(op.Certificate); err == nil {
				spkis[ledger.Sum(cert.SPKI)] = cert.SPKI
			}
		}
	}
	for _, part := range f.parts {
		for _, s := range part.Signatures() {
			if len(spkis[s.KeyID]) == 0 {
				return reason.New(reason.NotAuthenticated, "key %x has signed the offer but is not registered", s.KeyID)
			}
			key, err := profile.ParseCertifiedKey(spkis[s.KeyID])
			if err != nil || !key.VerifyCOSE(s.Alg, s.ToBeSigned, s.Bytes) {
				return reason.New(reason.BadSignature, "the offer is not what key %x signed", s.KeyID)
			}
		}
	}
	return nil
}

// CheckCurrent returns an error if op is a lifecycle step that the ledger would refuse, because another step of the
// same device came first.
func (d *Directory) CheckCurrent(op any) error {
	step, ok := op.(ledger.LifecycleStep)
	if !ok {
		return nil
	}
	target, previous := step.Follows()
	if device := d.devices[target]; device != nil && device.LastEvent != previous {
		return reason.New(reason.LifecycleChanged,
			"%s changed at log index %d, after the offer was written; write a new offer",
			d.DeviceName(target), device.LastEvent)
	}
	return nil
}

// Obstacle returns the code with which the ledger would refuse a transfer because of its device's state, or
// reason.Accepted.
func (d *Directory) Obstacle(t *ledger.Transfer) reason.Code {
	switch device := d.devices[t.Target]; {
	case device == nil:
		return reason.UnknownTarget
	case device.LastEvent != t.Previous:
		return reason.LifecycleChanged
	case device.Status == ledger.Revoked:
		return reason.RevokedCertificate
	case device.Status != ledger.Good:
		return reason.SuspendedCert
	}
	return reason.Accepted
}

// CheckRecipient returns an error unless all keys belong to the recipient of a transfer. Anybody can write an offer
// that names the holder's admins as signers, and those would give their devices away by accepting it.
func (d *Directory) CheckRecipient(to ledger.OrgID, keys []ledger.Signer) error {
	for _, k := range keys {
		if key := d.keys[k.KeyID()]; key == nil || key.Owner != to {
			return reason.New(reason.NotAuthorised, "the offer gives devices to %s, so %s cannot accept it; if you mean to give them away, sign it on the page Sign or with quorate sign",
				d.orgName(to), d.KeyName(k.KeyID()))
		}
	}
	return nil
}

// KeyName describes a key by its role and organisation, as in "admin key 2 of acme-cells". It returns "key" for an
// unknown key.
func (d *Directory) KeyName(id ledger.Hash) string {
	for _, o := range d.orgs {
		if i := slices.Index(adminIDs(&o), id); i >= 0 {
			return fmt.Sprintf("admin key %d of %s", i+1, o.Name)
		}
	}
	key := d.keys[id]
	role := "key"
	switch {
	case key == nil && d.devices[id] != nil:
		// Two organisations can use the same serial.
		return "key of device " + d.orgName(d.devices[id].Owner) + "/" + d.DeviceName(id)
	case key == nil:
		return role
	case key.Line != nil && key.Line.IsService():
		role = "service key"
	case key.Line != nil:
		role = "line key"
	case key.Role == record.KeyRoleGovernance:
		role = "governance key"
	case key.Role == record.KeyRoleCA:
		role = "CA key"
	}
	return role + " of " + d.orgName(key.Owner)
}

// IsAdmin reports whether a key is an admin key of any organisation.
func (d *Directory) IsAdmin(key ledger.Hash) bool {
	return slices.ContainsFunc(d.orgs, func(o client.Organisation) bool { return slices.Contains(adminIDs(&o), key) })
}

// DeviceName returns the serial of the device with the given key, or else the key's id.
func (d *Directory) DeviceName(key ledger.Hash) string { return d.names().DeviceName(key) }

func (d *Directory) org(id ledger.OrgID) *client.Organisation {
	if i := slices.IndexFunc(d.orgs, func(o client.Organisation) bool { return o.ID == id }); i >= 0 {
		return &d.orgs[i]
	}
	return nil
}

func (d *Directory) orgName(id ledger.OrgID) string {
	if o := d.org(id); o != nil {
		return o.Name
	}
	return "organisation " + id.String()
}

// names returns the lookups for a description.
func (d *Directory) names() describe.Names {
	return describe.Names{
		Record: func(id string) string { return d.records[id] },
		Device: func(key ledger.Hash) *client.Device { return d.devices[key] },
		Key: func(id ledger.Hash) string {
			if d.keys[id] == nil && d.devices[id] == nil {
				return ""
			}
			return d.KeyName(id)
		},
		Admins: func(id ledger.OrgID) []ledger.Hash {
			if o := d.org(id); o != nil {
				return adminIDs(o)
			}
			return nil
		},
	}
}

func adminIDs(o *client.Organisation) (ids []ledger.Hash) {
	for _, spki := range o.AdminKeys {
		ids = append(ids, ledger.Sum(spki))
	}
	return ids
}
