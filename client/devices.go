package client

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// A Device is the verified state of a device under one of its identity keys. The node reports that it left out no
// certificate and no later lifecycle event, and that is not verified. A good Activation does prove that Holder still
// held the device at AsOf, because every change of holder revokes the activation.
type Device struct {
	ID      ledger.Hash // the device hash, which stays the same across rekeys
	Key     ledger.Hash // the id by which operations name the identity key: KeyID, or a ledger.UnprovenID
	KeyID   ledger.Hash // SHA-256 of the identity key's SPKI
	Owner   ledger.OrgID
	Holder  ledger.OrgID
	Vendor  string // the owner's short name
	Serial  string
	Profile uint64 // of the newest identity certificate, or of the newest one before an independent activation
	// Foreign is set if the device's vendor took no part; see [ledger.Foreign]. Owner is then its operator, Vendor is
	// the operator's name for the vendor, and Certificates lists its publications, without DER.
	Foreign bool
	// Restorable is set for a revoked foreign device that a service key may publish again.
	Restorable bool

	// Status is Suspended if any identity certificate is suspended, otherwise Good if any is good, otherwise Revoked.
	// The key of a retired device and a key that a rekey replaced are Revoked. Expiry is not considered: see Valid.
	Status          ledger.Status
	Certificates    []DeviceCertificate // the identity certificates for the key, oldest first
	Activation      ledger.Status       // of the holder's activation; NoStatus if there is none
	ActivationIndex uint64              // log index of that activation
	// Independent says that the activation is not revoked and was made independent of the vendor. A quorum may have
	// overruled that since; see mirror.State.Overruled.
	Independent bool
	LastEvent   uint64    // log index that the device's next lifecycle step must follow
	AsOf        time.Time // the time of the oldest status proof; the caller must check its age
}

// A DeviceCertificate is a published identity certificate with its verified status.
type DeviceCertificate struct {
	DER      []byte
	LogIndex uint64
	Status   ledger.Status
	Effects  ledger.Effects // of its publication
}

// Certificate returns the identity certificate with the given DER, or nil.
func (d *Device) Certificate(der []byte) *DeviceCertificate {
	i := slices.IndexFunc(d.Certificates, func(c DeviceCertificate) bool { return bytes.Equal(c.DER, der) })
	if i >= 0 {
		return &d.Certificates[i]
	}
	return nil
}

// Valid reports whether the device's status is good and one of its good certificates is within its validity period.
func (d *Device) Valid(now time.Time) bool {
	return d.Status == ledger.Good && slices.ContainsFunc(d.Certificates, func(c DeviceCertificate) bool {
		return c.Status == ledger.Good && (d.Foreign || verify.Validity(c.DER, now) == nil)
	})
}

// DeviceOf returns the device that has a published identity certificate, or ledger.ErrNotFound.
func (c *Client) DeviceOf(ctx context.Context, der []byte) (*Device, error) {
	found, err := c.DevicesOf(ctx, [][]byte{der})
	if err != nil {
		return nil, err
	}
	if found[0] == nil {
		return nil, ledger.ErrNotFound
	}
	return found[0], nil
}

// DevicesOf is like [Client.Devices], but finds each device by one of its published DER identity certificates.
func (c *Client) DevicesOf(ctx context.Context, ders [][]byte) ([]*Device, error) {
	keys := make([]ledger.Hash, len(ders)) // zero for an unreadable certificate, and no device has that key
	for i, der := range ders {
		if cert, err := profile.Read(der); err == nil {
			keys[i] = ledger.Sum(cert.SPKI)
		}
	}
	out, err := c.Devices(ctx, keys)
	if err != nil {
		return nil, err
	}
	// A key id finds only proven keys. The others are found by the certificate's hash.
	var missing []int
	var hashes []ledger.Hash
	for i, d := range out {
		if d == nil || d.Certificate(ders[i]) == nil {
			missing = append(missing, i)
			hashes = append(hashes, ledger.Sum(ders[i]))
		}
	}
	unproven, err := c.Devices(ctx, hashes)
	if err != nil {
		return nil, err
	}
	for k, d := range unproven {
		if d != nil && d.Certificate(ders[missing[k]]) == nil {
			d = nil
		}
		out[missing[k]] = d
	}
	return out, nil
}

// HeldDevice returns the device that an organisation holds and whose unproven identity key has the given key id; see
// [record.HeldID]. A nil result means that the nodes report no such device, which is not verified.
func (c *Client) HeldDevice(ctx context.Context, key ledger.Hash, holder ledger.OrgID) (*Device, error) {
	sources := c.Sources()
	d, err := fetchHeldDevice(ctx, c, key, holder)
	if err != nil {
		return nil, err
	}
	for _, other := range sources[1:] {
		if d != nil {
			break
		}
		d, _ = fetchHeldDevice(ctx, other, key, holder) // After a failure, the first answer remains.
	}
	return d, nil
}

// fetchHeldDevice is HeldDevice for one source. It returns nil if that source reports no such device.
func fetchHeldDevice(ctx context.Context, c *Client, key ledger.Hash, holder ledger.OrgID) (*Device, error) {
	ctx = WithAnnounced(ctx) // The records only say where to look.
	id, found, err := record.HeldID(record.GetterOf(ctx, c), key, holder)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, nil
	}
	devices, err := c.Devices(ctx, []ledger.Hash{id})
	if err != nil {
		return nil, err
	}
	if d := devices[0]; d != nil && d.KeyID == key && d.Holder == holder {
		return d, nil
	}
	return nil, nil
}

// Devices looks devices up and verifies the answers, with one request for up to wire.MaxDevices. Each id is a
// Device.Key, a Device.ID, which stands for the device's current key, or the SHA-256 of a certificate for an unproven
// key. The result has the order of ids. A nil element means that no node that was asked reports such a device. That
// cannot be verified, so Devices then asks all of [Client.Sources].
func (c *Client) Devices(ctx context.Context, ids []ledger.Hash) ([]*Device, error) {
	var out []*Device
	for part := range slices.Chunk(ids, wire.MaxDevices) {
		some, err := freshDevices(ctx, c, part)
		if err != nil {
			return nil, err
		}
		findMissing(ctx, c, part, some)
		out = append(out, some...)
	}
	return out, nil
}

// findMissing asks the other nodes for the devices that are nil, so that one node cannot deny that they exist. The
// client stays with a node that knows more.
func findMissing(ctx context.Context, c *Client, ids []ledger.Hash, devices []*Device) {
	if !slices.Contains(devices, nil) {
		return
	}
	for _, other := range c.Sources()[1:] {
		var missing []ledger.Hash
		var at []int
		for i, d := range devices {
			if d == nil {
				missing = append(missing, ids[i])
				at = append(at, i)
			}
		}
		if len(missing) == 0 {
			return
		}
		found, _ := freshDevices(ctx, other, missing) // After a failure, the first answer remains.
		for i, d := range found {
			devices[at[i]] = d
			if d != nil {
				c.transport.nodes.Prefer(other.transport.nodes.First())
			}
		}
	}
}

func freshDevices(ctx context.Context, c *Client, ids []ledger.Hash) ([]*Device, error) {
	oldest := func(devices []*Device) time.Time {
		t := c.cfg.Now()
		for _, d := range devices {
			if d != nil && d.AsOf.Before(t) {
				t = d.AsOf
			}
		}
		return t
	}
	devices, err := withFreshest(c, oldest, func() ([]*Device, error) { return fetchDevices(ctx, c, ids) })
	if err != nil {
		return nil, err
	}
	return devices, nil
}

func fetchDevices(ctx context.Context, c *Client, ids []ledger.Hash) ([]*Device, error) {
	var q wire.DeviceIDs
	for _, id := range ids {
		q.IDs = append(q.IDs, hex.EncodeToString(id[:]))
	}
	body, err := json.Marshal(q)
	if err != nil {
		return nil, err
	}
	raw, err := c.transport.ask(ctx, request{
		method:      http.MethodPost,
		path:        c.transport.v1("/devices"),
		contentType: "application/json",
		body:        body,
		attestable:  true,
	})
	if code, _ := reason.CodeOf(err); code == reason.TooLarge && len(ids) > 1 {
		first, err := fetchDevices(ctx, c, ids[:len(ids)/2])
		if err != nil {
			return nil, err
		}
		second, err := fetchDevices(ctx, c, ids[len(ids)/2:])
		if err != nil {
			return nil, err
		}
		return append(first, second...), nil
	}
	if err != nil {
		return nil, translate(err)
	}
	var got wire.Devices
	if err := json.Unmarshal(raw, &got); err != nil || len(got.Devices) != len(ids) {
		return nil, untrusted("asked for %d devices, got %d", len(ids), len(got.Devices))
	}
	trust := tlog.CachingVerifier(c.Following(ctx))
	out := make([]*Device, len(ids))
	for i, reported := range got.Devices {
		if len(reported.Certificates) == 0 {
			continue
		}
		if out[i], err = proveDevice(trust, ids[i], &reported); err != nil {
			return nil, err
		}
		if out[i].Foreign {
			continue
		}
		if out[i].Vendor, err = c.organisationName(ctx, out[i].Owner); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// organisationName returns an organisation's verified short name. A name never changes, so it is fetched once.
func (c *Client) organisationName(ctx context.Context, id ledger.OrgID) (string, error) {
	if name, ok := c.names.Load(id); ok {
		return name.(string), nil
	}
	org, err := c.Registry().OrganisationOf(ctx, id)
	if err != nil {
		return "", err
	}
	c.names.Store(id, org.Name)
	return org.Name, nil
}

func proveDevice(trust tlog.NoteVerifier, id ledger.Hash, reported *wire.DeviceState) (*Device, error) {
	d := &Device{Status: ledger.Revoked}
	for i := range reported.Certificates {
		add := d.addCertificate
		if len(reported.Certificates[0].Certificate) == 0 {
			add = d.addForeign
		}
		if err := add(trust, &reported.Certificates[i]); err != nil {
			return nil, err
		}
	}
	listed := slices.ContainsFunc(d.Certificates, func(c DeviceCertificate) bool {
		return !d.Foreign && ledger.Sum(c.DER) == id
	})
	// A key whose certificates all started revoked has not claimed its device, so it must not pass for the current key.
	claimed := slices.ContainsFunc(d.Certificates, func(c DeviceCertificate) bool {
		return c.Effects.FirstStatus() != ledger.Revoked
	})
	if id != d.Key && (id != d.ID || !claimed) && !listed {
		return nil, untrusted("asked for device %x, got another", id)
	}
	d.Holder = d.Owner
	d.LastEvent = d.Certificates[0].LogIndex
	if reported.Lifecycle != nil {
		index, _, holder, err := d.event(trust, reported.Lifecycle)
		if err != nil {
			return nil, err
		}
		d.Holder = holder
		d.LastEvent = index
	}
	if reported.Activation == nil {
		return d, nil
	}
	index, step, holder, err := d.event(trust, reported.Activation)
	if err != nil {
		return nil, err
	}
	activation, ok := step.(*ledger.Activate)
	if !ok || holder != d.Holder {
		return nil, untrusted("entry %d is not the holder's activation", index)
	}
	d.Activation, err = d.status(trust, reported.Activation)
	if err != nil {
		return nil, err
	}
	d.ActivationIndex = index
	d.Independent = activation.Independent && holder != d.Owner && d.Activation != ledger.Revoked
	for i, c := range d.Certificates {
		if d.Independent && (i == 0 || c.LogIndex < index) && c.Effects.FirstStatus() != ledger.Revoked {
			d.Profile = c.Effects.Profile
		}
	}
	return d, nil
}

// addCertificate verifies an identity certificate and its status, and adds it to the device.
func (d *Device) addCertificate(trust tlog.NoteVerifier, reported *wire.ProvedEntry) error {
	pub, err := verify.Receipt(trust, []byte(reported.Receipt), reported.Certificate)
	if err != nil {
		return err
	}
	cert, err := profile.Read(reported.Certificate)
	e := &pub.Effects
	if err != nil || pub.Profile == ledger.OperatorProfile || e.Device == nil || e.Owner == nil {
		return untrusted("entry %d is not an identity certificate", pub.LogIndex)
	}
	key := e.TargetOf(cert.SPKI)
	if n := len(d.Certificates); n > 0 && (key != d.Key || pub.LogIndex <= d.Certificates[n-1].LogIndex) {
		return untrusted("entry %d is for a different key or out of order", pub.LogIndex)
	}
	status, err := d.status(trust, reported)
	if err != nil {
		return err
	}
	d.ID = *e.Device
	d.Key = key
	d.Owner = *e.Owner
	d.Serial = e.SerialOf(cert)
	d.Profile = pub.Profile
	d.KeyID = ledger.Sum(cert.SPKI)
	d.Certificates = append(d.Certificates, DeviceCertificate{
		DER:      reported.Certificate,
		LogIndex: pub.LogIndex,
		Status:   status,
		Effects:  *e,
	})
	if status != ledger.Revoked && d.Status != ledger.Suspended {
		d.Status = status
	}
	return nil
}

// addForeign verifies a publication of a foreign device and its status. The newest one decides the device's status.
func (d *Device) addForeign(trust tlog.NoteVerifier, reported *wire.ProvedEntry) error {
	proof, _, entry, err := verify.Entry(trust, []byte(reported.Receipt), nil)
	if err != nil {
		return err
	}
	a := ledger.ForeignIn(entry)
	n := len(d.Certificates)
	if a == nil || n > 0 && (a.ID() != d.Key || proof.Index <= d.Certificates[n-1].LogIndex) {
		return untrusted("entry %d does not publish this foreign device, or is out of order", proof.Index)
	}
	s, err := verify.StatusOf(trust, []byte(reported.StatusProof), []byte(reported.Receipt), nil)
	if err != nil {
		return err
	}
	*d = Device{
		ID:      a.Device(),
		Key:     a.ID(),
		KeyID:   ledger.Sum(a.SPKI),
		Owner:   a.Operator,
		Vendor:  a.Vendor,
		Serial:  a.Serial,
		Profile: a.Profile,
		Foreign: true,
		Status:  s.Status,
		AsOf:    s.AsOf,
		Restorable: s.Status == ledger.Revoked &&
			(s.By == ledger.ByLineKey || s.BulkRevocation != nil && s.BulkRevocation.Scope == ledger.ScopeLineKey),
		Certificates: append(d.Certificates, DeviceCertificate{LogIndex: proof.Index, Status: s.Status}),
	}
	return nil
}

// status verifies the status proof of an entry, and keeps the time of the oldest proof.
func (d *Device) status(trust tlog.NoteVerifier, reported *wire.ProvedEntry) (ledger.Status, error) {
	s, err := verify.StatusOf(trust, []byte(reported.StatusProof), []byte(reported.Receipt), reported.Certificate)
	if err != nil {
		return 0, err
	}
	if d.AsOf.IsZero() || s.AsOf.Before(d.AsOf) {
		d.AsOf = s.AsOf
	}
	return s.Status, nil
}

// event verifies a lifecycle event of the device, and returns the holder after it.
func (d *Device) event(
	trust tlog.NoteVerifier, reported *wire.ProvedEntry,
) (index uint64, step any, holder ledger.OrgID, err error) {
	proof, _, raw, err := verify.Entry(trust, []byte(reported.Receipt), reported.Certificate)
	if err != nil {
		return 0, nil, holder, err
	}
	e, err := ledger.ParseEntry(raw)
	if err != nil || e.Op == nil {
		return 0, nil, holder, untrusted("entry %d is not an operation", proof.Index)
	}
	_, args, _ := ledger.ParseBody(e.Op.Body)
	effects := &e.Op.Effects
	if _, ok := args.(ledger.LifecycleStep); !ok || effects.Device == nil || *effects.Device != d.ID {
		return 0, nil, holder, untrusted("entry %d is not a lifecycle event of this device", proof.Index)
	}
	holder = d.Owner
	if effects.HolderID != nil {
		holder = *effects.HolderID
	}
	return proof.Index, args, holder, nil
}

// operatorCertificates verifies the operator certificates in a device's history, and their statuses.
func (h *historyVerifier) operatorCertificates(device string) error {
	for i := range h.out.History.OperatorCertificates {
		c := &h.out.History.OperatorCertificates[i]
		if err := h.entry(&c.Publication); err != nil {
			return err
		}
		pub := c.Publication.Publication
		if pub == nil || pub.Device != device || pub.ServiceKey == "" {
			return untrusted("entry %d is not an operator certificate of this device", c.Publication.LogIndex)
		}
		s, err := h.statusOf(&c.Publication, &c.Course, pub)
		if err != nil {
			return err
		}
		h.out.OperatorCertificates = append(h.out.OperatorCertificates, s)
	}
	return nil
}
