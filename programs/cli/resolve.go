package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/identity/did"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// DeviceNameHelp is the paragraph of a help text that explains how to name a device.
const DeviceNameHelp = `CERT is a certificate file, or a device as ORG/SERIAL or as a did:quorate DID. An existing
file takes precedence over a device of the same name. A foreign device is OPERATOR/foreign-NAME/SERIAL. The command
verifies that the device's certificates have that owner and serial.`

// IsDeviceName reports whether a command-line argument is a DID or has the form ORG/SERIAL. An existing file is never
// a device name, and neither is a path with the extension of a certificate file. Every argument from a page is a device
// name (see [FromPage]).
func IsDeviceName(ctx context.Context, arg string) bool {
	if FromPage(ctx) {
		return true
	}
	_, err := os.Lstat(arg)
	if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) && !errors.Is(err, syscall.ENAMETOOLONG) {
		return false
	}
	if strings.HasPrefix(arg, "did:") {
		return true
	}
	org, serial, _ := strings.Cut(arg, "/")
	isFile := slices.Contains([]string{".pem", ".crt", ".cer", ".der", ".p7b", ".p7c"},
		strings.ToLower(filepath.Ext(serial)))
	return ledger.ValidName(org) && serial != "" && !isFile
}

// A Resolver turns command-line arguments into certificates. An argument is a file or a device name (see
// [IsDeviceName]).
//
// A node cannot substitute another device: the client verifies the organisation's registration and each certificate's
// receipt, and the Resolver checks the owner and serial. A node can omit a device's newest log entries, so the
// Resolver asks all of them.
type Resolver struct {
	Client *client.Client
	Notes  io.Writer // receives a line that says which certificate was chosen, usually standard error

	owners map[string]ledger.OrgID // caches organisations by short name
}

// Device returns the verified history of the device that a DID or ORG/SERIAL names. The error has the code
// reason.UnknownCertificate if the organisation has no such device.
func (r *Resolver) Device(ctx context.Context, name string) (*client.VerifiedHistory, error) {
	if !strings.HasPrefix(name, "did:") {
		org, serial, _ := strings.Cut(name, "/")
		history, err := r.BySerial(ctx, org, serial)
		if code, _ := reason.CodeOf(err); code == reason.UnknownOrganisation && !FromPage(ctx) {
			return nil, input.Usage(fmt.Errorf("%s: no such file, and the node knows no organisation %q; see quorate org list", name, org))
		}
		return history, err
	}
	d, err := did.Parse(name)
	if err != nil {
		return nil, input.Usage(err)
	}
	kind, ok := map[string]uint8{
		"device":  ledger.DeviceSerial,
		"nf":      ledger.DeviceInstance,
		"foreign": ledger.DeviceForeign,
	}[d.Kind]
	if !ok {
		return nil, input.Usage(fmt.Errorf("%s is not the DID of a device or network function", name))
	}
	// The origin of a log is CONSORTIUM/CHANNEL/NUMBER.
	origin := strings.Split(r.Client.Trust().Policy().Origin, "/")
	if own := strings.Join(origin[:max(len(origin)-2, 0)], "/"); d.Consortium != own {
		return nil, input.Usage(fmt.Errorf("%s belongs to consortium %s, but the trust policy is for %s",
			name, d.Consortium, own))
	}
	return r.find(ctx, d.Parts[0], strings.Join(d.Parts[1:], "/"), kind)
}

// BySerial returns the verified history of the device with a serial or instance id. org is the short name of its owner.
// The error has the code reason.UnknownOrganisation or reason.UnknownCertificate if the node knows no such device.
func (r *Resolver) BySerial(ctx context.Context, org, serial string) (*client.VerifiedHistory, error) {
	if strings.HasPrefix(serial, ledger.ForeignPrefix) {
		return r.find(ctx, org, serial, ledger.DeviceForeign, ledger.DeviceSerial)
	}
	return r.find(ctx, org, serial, ledger.DeviceSerial, ledger.DeviceInstance)
}

func (r *Resolver) find(ctx context.Context, org, serial string, kinds ...uint8) (*client.VerifiedHistory, error) {
	owner, err := r.Organisation(ctx, org)
	if err != nil {
		return nil, err
	}
	for _, kind := range kinds {
		history, err := r.fullestHistory(ctx, ledger.Device(owner, kind, serial))
		if errors.Is(err, ledger.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if err := checkDevice(history, owner, kind, serial); err != nil {
			return nil, err
		}
		return history, nil
	}
	return nil, reason.New(reason.UnknownCertificate,
		"the node reports that %s has published no certificate for %s (unverified)", org, serial)
}

// fullestHistory asks every node for a device's history, and returns the one that leaves out the least.
func (r *Resolver) fullestHistory(ctx context.Context, device ledger.Hash) (*client.VerifiedHistory, error) {
	fullest, err := r.Client.History(ctx, device, 0)
	if err != nil {
		return nil, err
	}
	for _, source := range r.Client.Sources()[1:] {
		other, err := source.History(ctx, device, 0)
		if err != nil {
			continue // The answers so far are verified, and remain.
		}
		if slices.Compare(extentOf(other), extentOf(fullest)) > 0 {
			fullest = other
		}
	}
	return fullest, nil
}

// extentOf returns what orders two histories of a device: the newest certificate, the number of certificates, the last
// lifecycle event and the size of the log.
func extentOf(h *client.VerifiedHistory) []uint64 {
	return []uint64{h.Certificates[len(h.Certificates)-1].LogIndex, uint64(len(h.Certificates)), h.Next, h.Size}
}

// Organisation returns the verified id of the organisation with a short name.
func (r *Resolver) Organisation(ctx context.Context, name string) (ledger.OrgID, error) {
	if id, ok := r.owners[name]; ok {
		return id, nil
	}
	org, err := r.Client.Registry().Organisation(ctx, name)
	if errors.Is(err, ledger.ErrNotFound) {
		return ledger.OrgID{}, reason.New(reason.UnknownOrganisation, "%s", name)
	}
	if err != nil {
		return ledger.OrgID{}, err
	}
	if r.owners == nil {
		r.owners = map[string]ledger.OrgID{}
	}
	r.owners[name] = org.ID
	return org.ID, nil
}

// checkDevice checks that every certificate in a history has the given owner and serial.
func checkDevice(history *client.VerifiedHistory, owner ledger.OrgID, kind uint8, serial string) error {
	for _, c := range history.History.Certificates {
		cert, err := certificateOf(c.Publication.Entry)
		if err != nil {
			return err
		}
		got := cert.DeviceSerial
		if id, ok := cert.Instance(); ok && kind == ledger.DeviceInstance {
			got = id.String()
		}
		if got != serial || history.Owner != owner.String() {
			return reason.New(reason.AnswerNotTrusted,
				"the node returned device %q of organisation %s instead of %q of %s", got, history.Owner, serial, owner)
		}
	}
	return nil
}

// CurrentCertificate returns the index in history.Certificates of the certificate that represents the device at a
// time. It prefers a suspended certificate, because that suspends the whole device. A good one within its validity
// period comes next, and then any that is not revoked. Among equals it chooses the newest. Operator certificates are
// never chosen.
func CurrentCertificate(history *client.VerifiedHistory, now time.Time) int {
	best := 0
	bestRank := 0
	for i, s := range history.Certificates {
		rank := 2
		switch {
		case s.Status == ledger.Revoked:
			rank = 0
		case s.Status == ledger.Suspended:
			rank = 3
		case verify.Validity(CertificateAt(history, i), now) != nil:
			rank = 1
		}
		if rank >= bestRank {
			best = i
			bestRank = rank
		}
	}
	return best
}

// CertificateAt returns the DER of the certificate with index i in history.Certificates.
func CertificateAt(history *client.VerifiedHistory, i int) []byte {
	return ledger.PublishedIn(history.History.Certificates[i].Publication.Entry)
}

// Certificate returns the DER of the certificate in a file, or of a named device's [CurrentCertificate].
func (r *Resolver) Certificate(ctx context.Context, arg string) ([]byte, error) {
	if !IsDeviceName(ctx, arg) {
		return input.ReadCertificate(arg)
	}
	history, err := r.Device(ctx, arg)
	if err != nil {
		return nil, err
	}
	if history.Foreign() {
		return nil, reason.New(reason.ForeignDevice, "%s has no certificate on the ledger; give one of its operator certificates, or see quorate cert history", arg)
	}
	i := CurrentCertificate(history, time.Now())
	PrintLine(r.Notes, "%s: using the certificate at log index %d; the device has %s",
		arg, history.Certificates[i].LogIndex,
		Count(len(history.Certificates), "certificate"))
	if history.Certificates[i].Status == ledger.Revoked && KeepsEnrolling(history) {
		PrintLine(r.Notes, "%s: the device %s", arg, describe.Independent)
	}
	return CertificateAt(history, i), nil
}

// Certificates is like the function [Certificates], but an argument may also name a device. Files in a directory that
// are skipped are reported on r.Notes.
func (r *Resolver) Certificates(ctx context.Context, args []string, in io.Reader) iter.Seq2[client.Item, error] {
	return func(yield func(client.Item, error) bool) {
		for _, arg := range args {
			if IsDeviceName(ctx, arg) {
				der, err := r.Certificate(ctx, arg)
				if !yield(client.Item{Name: arg, DER: der}, err) || err != nil {
					return
				}
				continue
			}
			for it, err := range Certificates([]string{arg}, in, r.Notes) {
				if !yield(it, err) || err != nil {
					return
				}
			}
		}
	}
}
