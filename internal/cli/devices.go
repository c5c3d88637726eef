package cli

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/verify"
)

// DeviceName is what people call a device: its serial or instance id, as its newest certificate has it.
func DeviceName(l *client.Lived) string {
	certs := l.History.Certificates
	cert, err := certificateOf(certs[len(certs)-1].Publication.Entry)
	if err != nil {
		return l.Device
	}
	if id, ok := cert.Instance(); ok && cert.DeviceSerial == "" {
		return id.String()
	}
	return cert.DeviceSerial
}

func certificateOf(entry []byte) (*profile.Certificate, error) {
	e, err := ledger.ParseEntry(entry)
	if err != nil || e.Op == nil {
		return nil, errors.New("no publication")
	}
	_, args, err := ledger.ParseBody(e.Op.Body)
	pub := ledger.PublicationOf(args)
	if err != nil || pub == nil {
		return nil, errors.New("no publication")
	}
	return profile.Read(pub.Certificate)
}

// GoesOn says, in text for a terminal, that the device of a revoked key has another one by now, "" when it has none:
// whoever stole the key may have led on from it before its revocation was ordered. It is asked in a tree that holds the
// leaf at.
func GoesOn(ctx context.Context, c *client.Client, key ledger.Hash, at uint64) string {
	life, err := LifeOf(ctx, c, key, at)
	if err != nil {
		return Printable(fmt.Sprintf("may go on with another key, which nobody could say: %v", err))
	}
	if next := life.Keys[len(life.Keys)-1]; next != hex.EncodeToString(key[:]) {
		return fmt.Sprintf("goes on with key %s, which this does not revoke", next)
	}
	return ""
}

// LifeOf is the life, proved, of the device that a key is or was of, in a tree that holds the leaf at.
func LifeOf(ctx context.Context, c *client.Client, key ledger.Hash, at uint64) (*client.Lived, error) {
	life, err := c.HistoryOf(ctx, key, at)
	if errors.Is(err, ledger.ErrNotFound) {
		return nil, reason.New(reason.UnknownCertificate, "nothing is published over key %x", key)
	}
	return life, err
}

// OrgID reads an organisation's id.
func OrgID(s string) (id ledger.OrgID, err error) {
	raw, err := hex.DecodeString(s)
	if err != nil || len(raw) != len(id) {
		return id, fmt.Errorf("%q is no organisation id", s)
	}
	return ledger.OrgID(raw), nil
}

// useInForce is the standing of the claim by which the holder uses a device, nil when nobody does.
func useInForce(l *client.Lived) *verify.Standing {
	if n := len(l.Claims); n > 0 && l.Claims[n-1].Status != ledger.Revoked {
		return l.Claims[n-1]
	}
	return nil
}

// Whereabouts says in a line who holds a device and who uses it.
func Whereabouts(l *client.Lived) string {
	out := "held by " + l.Names[l.Holder]
	if l.Holder == l.Owner {
		out += ", its owner"
	}
	if claim := useInForce(l); claim != nil {
		out += fmt.Sprintf("; in use since leaf %d: %s", claim.Leaf, claim.Status)
	}
	if l.Retired {
		out += "; retired"
	}
	return out
}
