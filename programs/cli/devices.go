package cli

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// VendorAbsent is what the commands say about a foreign device.
const VendorAbsent = "the vendor took no part, and only the operator endorses the device"

// DeviceName returns the serial or instance id in a device's newest certificate.
func DeviceName(l *client.VerifiedHistory) string {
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
		return nil, errors.New("the log entry is not a publication")
	}
	_, args, err := ledger.ParseBody(e.Op.Body)
	if err != nil {
		return nil, errors.New("the log entry is not a publication")
	}
	if a, ok := args.(*ledger.Foreign); ok {
		return a.Identity(), nil
	}
	pub := ledger.PublicationOf(args)
	if pub == nil {
		return nil, errors.New("the log entry is not a publication")
	}
	cert, err := profile.Read(pub.Certificate)
	if err != nil {
		return nil, err
	}
	return cert.WithSerial(e.Op.Effects.SerialOf(cert)), nil
}

// DescribeNewKey reports whether the device of a revoked key now has another key, as a phrase that follows "the
// device". It returns "" if the device has none. A thief may have rekeyed the device before the revocation was ordered.
// The answer must come from a log that includes index at. It asks every node, because one could leave the rekey out.
func DescribeNewKey(ctx context.Context, c *client.Client, key ledger.Hash, at uint64) string {
	for _, source := range c.Sources() {
		history, err := HistoryOfKey(ctx, source, key, at)
		if err != nil {
			return Printable(fmt.Sprintf("may have another key; its history is unavailable: %v", err))
		}
		if next := history.Keys[len(history.Keys)-1]; next != hex.EncodeToString(key[:]) {
			return fmt.Sprintf("now has key %s, which this does not revoke", next)
		}
	}
	return ""
}

// WarnOfSkipped names the nodes that have not confirmed what a command reports about devices.
func WarnOfSkipped(w io.Writer, keys *client.KeyReader) {
	for _, node := range keys.Skipped() {
		PrintLine(w, "quorate: %s gave no valid answer, so it has not confirmed the state of the devices", node)
	}
}

// HistoryOfCertificate returns the verified history of the device that has or had the key of a DER certificate.
func HistoryOfCertificate(ctx context.Context, c *client.Client, der []byte) (*client.VerifiedHistory, error) {
	key, err := c.TargetOf(ctx, der)
	if err != nil {
		return nil, err
	}
	return HistoryOfKey(ctx, c, key, 0)
}

// HistoryOfKey returns the verified history of the device that has or had a key. The answer must come from a log that
// includes index at.
func HistoryOfKey(ctx context.Context, c *client.Client, key ledger.Hash, at uint64) (*client.VerifiedHistory, error) {
	history, err := c.HistoryOf(ctx, key, at)
	if errors.Is(err, ledger.ErrNotFound) {
		return nil, reason.New(reason.UnknownCertificate, "the node reports no published certificate for key %x", key)
	}
	return history, err
}

// currentActivation returns the status of the device's activation, or nil if it has none that is not revoked.
func currentActivation(l *client.VerifiedHistory) *verify.VerifiedStatus {
	if n := len(l.Activations); n > 0 && l.Activations[n-1].Status != ledger.Revoked {
		return l.Activations[n-1]
	}
	return nil
}

// KeepsEnrolling reports whether a device has a good activation that is independent of its vendor.
func KeepsEnrolling(l *client.VerifiedHistory) bool {
	activation := currentActivation(l)
	if activation == nil || activation.Status != ledger.Good || l.Holder == l.Owner {
		return false
	}
	for _, e := range l.Lifecycle {
		if e.LogIndex == activation.LogIndex {
			return e.Lifecycle.Independent
		}
	}
	return false
}

// DescribeCustody describes in one line which organisation holds a device, and whether the device is activated or
// retired.
func DescribeCustody(l *client.VerifiedHistory) string {
	out := "held by " + l.Names[l.Holder]
	if l.Foreign() {
		out += "; " + VendorAbsent
	} else if l.Holder == l.Owner {
		out += ", its owner"
	}
	if activation := currentActivation(l); activation != nil {
		out += fmt.Sprintf("; activated at log index %d: %s", activation.LogIndex, activation.Status)
	}
	if l.Retired {
		out += "; retired"
	}
	return out
}
