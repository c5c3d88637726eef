package did

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
)

// deriveDevice returns the derivation for devices with one kind of identifier, such as ledger.DeviceSerial.
func deriveDevice(namedBy uint8) func(*resolution) (*state, error) {
	return func(r *resolution) (*state, error) {
		vendor, _, err := r.registration(r.Parts[0])
		if err != nil {
			return nil, err
		}
		d := &device{id: ledger.Device(vendor, namedBy, strings.Join(r.Parts[1:], "/"))}
		entries, err := r.entries("device", func(x *index) ([]uint64, error) {
			return x.deviceVersion(d.id, r.includes)
		})
		if err != nil {
			return nil, err
		}
		var last *entry
		for _, e := range entries {
			if !d.concerns(e) {
				return nil, unproved("entry %d does not concern the device", e.index)
			}
			if r.includes(e) {
				if err := d.apply(e); err != nil {
					return nil, err
				}
				last = e
			}
		}
		if len(d.certificates) == 0 {
			return nil, r.notFound()
		}
		if err := d.checkComplete(r); err != nil {
			return nil, err
		}
		s := &state{status: d.status(r.moment(last)), document: newDocument(r.DID), changes: entries}
		s.document.Controller = Organisation(r.Consortium, r.Parts[0]).String()
		if s.status != Active {
			return s, nil
		}
		return s, addDeviceKey(s.document, d.certificates[0].Key)
	}
}

// addDeviceKey adds a device's key under its thumbprint (RFC 7638).
func addDeviceKey(doc *Document, key *profile.PublicKey) error {
	encode := base64.RawURLEncoding.EncodeToString
	var jwk map[string]string // the required members, which the thumbprint covers
	switch {
	case key.Kind.PostQuantum(): // RFC 9964 section 3
		jwk = map[string]string{"kty": "AKP", "alg": key.Kind.String(), "pub": encode(key.Raw)}
	case key.Kind == profile.SM2: // No name is registered for this curve.
		jwk = map[string]string{"kty": "EC", "crv": "SM2", "x": encode(key.Raw[1:33]), "y": encode(key.Raw[33:])}
	default:
		encoded, err := jose.JSONWebKey{Key: key.Public()}.MarshalJSON()
		if err != nil {
			return fmt.Errorf("encoding the device's key: %w", err)
		}
		if err := json.Unmarshal(encoded, &jwk); err != nil {
			return fmt.Errorf("encoding the device's key: %w", err)
		}
	}
	required, _ := json.Marshal(jwk) // It sorts the members, and cannot fail on strings.
	thumbprint := sha256.Sum256(required)
	jwk["kid"] = encode(thumbprint[:])
	encoded, _ := json.Marshal(jwk)
	doc.Authentication = append(doc.Authentication, doc.addKey(jwk["kid"], encoded))
	return nil
}

// A device is the state that results from applying a device's entries in order.
type device struct {
	id           ledger.Hash
	certificates []*certificate // over its latest key
	retired      bool
}

type certificate struct {
	*profile.Certificate
	published *entry
	status    ledger.Status
	changed   uint64 // the index of the entry that last changed the status, or 0
}

// statusAfter returns the status that an operation gives the certificate, or ledger.NoStatus.
func (c *certificate) statusAfter(e *entry) ledger.Status {
	return e.Op.Effects.StatusOf(e.index, c.published.index, &c.published.Op.Effects)
}

// concerns reports whether an entry publishes an identity certificate of the device, changes the status of one, or
// retires the device.
func (d *device) concerns(e *entry) bool {
	switch e.args.(type) {
	case nil:
		return false
	case *ledger.Publish, *ledger.Foreign, *ledger.Rekey, *ledger.Retire:
		// A certificate that starts revoked claims no device, so it may be of another key than the device's.
		return e.Op.Effects.Device != nil && *e.Op.Effects.Device == d.id &&
			e.Op.Effects.FirstStatus() != ledger.Revoked
	}
	return slices.ContainsFunc(d.certificates, func(c *certificate) bool { return c.statusAfter(e) != ledger.NoStatus })
}

func (d *device) apply(e *entry) error {
	for _, c := range d.certificates {
		if c.status == ledger.Revoked {
			continue // A revocation is permanent, so a later one changes nothing.
		}
		if status := c.statusAfter(e); status != ledger.NoStatus {
			c.status = status
			c.changed = e.index
		}
	}
	switch a := e.args.(type) {
	case *ledger.Foreign: // Its earlier publications are revoked.
		d.certificates = []*certificate{{Certificate: a.Identity(), published: e, status: ledger.Good}}
	case *ledger.Retire:
		d.retired = true
	case *ledger.Publish, *ledger.Rekey:
		parsed, err := ledger.PublicationOf(e.args).Parse()
		if err != nil {
			return fmt.Errorf("reading the certificate of entry %d: %w", e.index, err)
		}
		if len(d.certificates) > 0 && !bytes.Equal(d.certificates[0].SPKI, parsed.SPKI) {
			d.certificates = nil
		}
		d.certificates = append(d.certificates,
			&certificate{Certificate: parsed, published: e, status: e.Op.Effects.FirstStatus()})
	}
	return nil
}

// checkComplete uses status proofs to check that no certificate's last change was left out. A rekey or a retirement
// revokes the certificates, so it cannot be left out either.
func (d *device) checkComplete(r *resolution) error {
	for _, c := range d.certificates {
		change, err := r.lastChange(c.published)
		if err != nil {
			return err
		}
		if change != nil && change.index < c.published.index {
			change = nil // It is a status in advance, which the publication's own entry shows.
		}
		if change != nil && c.status == ledger.Revoked && change.index >= c.changed {
			continue // A later report of the key's compromise becomes the proved cause, but makes no version.
		}
		if change == nil && c.changed != 0 || change != nil && r.includes(change) && change.index != c.changed {
			return unproved("the entries do not lead to the proved status of entry %d", c.published.index)
		}
	}
	return nil
}

func (d *device) status(at time.Time) Status {
	if d.retired {
		return Retired
	}
	status := Revoked
	for _, c := range d.certificates {
		switch {
		case c.status == ledger.Suspended:
			return Suspended
		case c.status == ledger.Good && c.NotBefore <= at.Unix() && at.Unix() <= c.NotAfter:
			status = Active
		case c.status == ledger.Good && status != Active:
			status = Expired
		}
	}
	return status
}
