package client

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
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

// VerifiedHistory is a device's history in which every certificate, lifecycle event and status change is verified. No
// event is missing between two listed events, or before the first unless the history is truncated. The client cannot
// verify that the last event is the newest.
type VerifiedHistory struct {
	*wire.History
	Owner        string                   // organisation id
	Holder       string                   // id of the organisation that holds the device
	Retired      bool                     // the device is permanently retired
	Keys         []string                 // ids of the key records, oldest first; the last is the current key
	Next         uint64                   // log index that the next lifecycle step must follow
	Certificates []*verify.VerifiedStatus // statuses, parallel to History.Certificates
	Activations  []*verify.VerifiedStatus // statuses, parallel to History.Activations
	Names        map[string]string        // short names by organisation id

	OperatorCertificates []*verify.VerifiedStatus // statuses, parallel to History.OperatorCertificates
}

// Foreign reports whether the device's vendor took no part. Its Certificates are then publications without a
// certificate, of which only the last can be good.
func (l *VerifiedHistory) Foreign() bool {
	return l.History.Certificates[0].Publication.Publication.Foreign
}

// History fetches and verifies the history of the device with the given device hash. The proofs must be from a tree
// that includes the log index at; otherwise the error has the code reason.Stale. Pass 0 to accept any tree.
func (c *Client) History(ctx context.Context, device ledger.Hash, at uint64) (*VerifiedHistory, error) {
	return withFreshest(c, (*VerifiedHistory).asOfWhen, func() (*VerifiedHistory, error) {
		return fetchHistory(ctx, c, device, at)
	})
}

// HistoryOf is like [Client.History], but finds the device by the id of its current or an earlier key record (see
// [Client.TargetOf]). It returns [ledger.ErrNotFound], unverified, if there is no such record, or if the key has not
// claimed a device because all its certificates started revoked.
func (c *Client) HistoryOf(ctx context.Context, key ledger.Hash, at uint64) (*VerifiedHistory, error) {
	return withFreshest(c, (*VerifiedHistory).asOfWhen, func() (*VerifiedHistory, error) {
		device, err := fetchDeviceHash(ctx, c, key)
		if err != nil {
			return nil, err
		}
		l, err := fetchHistory(ctx, c, device, at)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(l.Keys, hex.EncodeToString(key[:])) {
			return nil, untrusted("the reported device never had key %x", key)
		}
		return l, nil
	})
}

func fetchHistory(ctx context.Context, c *Client, device ledger.Hash, at uint64) (*VerifiedHistory, error) {
	raw, err := c.transport.get(ctx, c.transport.v1("/history/%x", device))
	if err != nil {
		return nil, err
	}
	reported := &wire.History{}
	if err := json.Unmarshal(raw, reported); err != nil {
		return nil, untrusted("the history: %v", err)
	}
	h := historyVerifier{prover{tlog.CachingVerifier(c.Following(ctx))},
		&VerifiedHistory{History: reported, Names: map[string]string{}}}
	if err := h.prove(hex.EncodeToString(device[:])); err != nil {
		return nil, err
	}
	at = max(at, max(c.minSize, 1)-1) // the highest log index known to exist
	if h.out.Size <= at {
		return nil, reason.New(reason.Stale, "the history covers %d entries, but entry %d is known to exist",
			h.out.Size, at)
	}
	return h.out, nil
}

// historyVerifier verifies a node's history against its proofs.
type historyVerifier struct {
	prover
	out *VerifiedHistory
}

func (h *historyVerifier) prove(device string) (err error) {
	out := h.out
	if out.Device != device || len(out.History.Certificates) == 0 {
		return untrusted("the history is for a different device or has no certificate")
	}
	if out.Keys, err = h.lifecycle(out.Lifecycle); err != nil {
		return err
	}
	if err := h.organisations(); err != nil {
		return err
	}
	if err := h.certificates(device); err != nil {
		return err
	}
	if err := h.activations(); err != nil {
		return err
	}
	if err := h.operatorCertificates(device); err != nil {
		return err
	}
	if len(out.Lifecycle) == 0 {
		out.Holder = out.Owner
	}
	for _, e := range out.Lifecycle {
		if e.Lifecycle.Device != device || e.Lifecycle.Owner != out.Owner {
			return untrusted("entry %d is for a different device or owner", e.LogIndex)
		}
		out.Holder = e.Lifecycle.Holder
		out.Next = e.LogIndex
		out.Retired = out.Retired || e.Lifecycle.Step == ledger.OpRetire.String()
	}
	for _, id := range append([]string{out.Owner, out.Holder}, holders(out.Lifecycle)...) {
		if out.Names[id] == "" {
			return untrusted("the registration of organisation %s is missing", id)
		}
	}
	return nil
}

func holders(events []wire.Proved) (out []string) {
	for _, e := range events {
		out = append(out, e.Lifecycle.Holder)
	}
	return out
}

// organisations verifies the organisations' registrations and collects their names. Each registration is one entry, or
// a proposal with the vote that approved it.
func (h *historyVerifier) organisations() error {
	name := func(operations []wire.Operation) {
		for _, o := range operations {
			if org := wire.ArgsOf[ledger.Organisation](o); org != nil {
				h.out.Names[o.ID] = org.Name
			}
		}
	}
	proposed := map[uint64]*wire.Proposal{}
	for i := range h.out.Organisations {
		o := &h.out.Organisations[i]
		if err := h.entry(o); err != nil {
			return err
		}
		switch {
		case o.Proposal != nil:
			proposed[o.LogIndex] = o.Proposal
		case o.Vote != nil:
			p := proposed[o.Vote.Proposal]
			if p == nil || p.Digest != o.Vote.Digest || o.Vote.Decision != ledger.Approved.String() {
				return untrusted("entry %d does not approve a listed proposal", o.LogIndex)
			}
			name(p.Operations)
		case o.Kind == ledger.OpOrganisation.String():
			name(o.Operations())
		default:
			return untrusted("entry %d registers no organisation", o.LogIndex)
		}
	}
	return nil
}

// certificates verifies the certificates and their statuses, and that the first lifecycle event follows the first
// certificate.
func (h *historyVerifier) certificates(device string) error {
	out := h.out
	claimed := false
	for i := range out.History.Certificates {
		c := &out.History.Certificates[i]
		if err := h.entry(&c.Publication); err != nil {
			return err
		}
		pub := c.Publication.Publication
		if pub == nil || pub.ServiceKey != "" || pub.Device != device ||
			i > 0 &&
				(pub.Owner != out.Owner ||
					c.Publication.LogIndex <= out.History.Certificates[i-1].Publication.LogIndex) {
			return untrusted("entry %d is not a certificate of this device or is out of order", c.Publication.LogIndex)
		}
		out.Owner = pub.Owner
		key, err := keyOf(c.Publication.Entry)
		if err != nil {
			return err
		}
		if len(out.Keys) == 0 {
			out.Keys = []string{key} // without lifecycle events, the device has only one key
		}
		if !slices.Contains(out.Keys, key) {
			return untrusted("entry %d is for key %s, which the device never had", c.Publication.LogIndex, key)
		}
		s, err := h.statusOf(&c.Publication, &c.Course, pub)
		if err != nil {
			return err
		}
		e, err := ledger.ParseEntry(c.Publication.Entry)
		if err != nil || s.CheckCause(&e.Op.Effects) != nil {
			return untrusted("entry %d is not covered by the cause in entry %d", c.Publication.LogIndex, s.Cause.Index)
		}
		claimed = claimed || e.Op.Effects.FirstStatus() != ledger.Revoked
		out.Certificates = append(out.Certificates, s)
		out.asOf(s)
	}
	if !claimed { // The device may have another key, which is good.
		return untrusted("all certificates started revoked, so their key has not claimed the device")
	}
	first := out.History.Certificates[0].Publication.LogIndex
	out.Next = first
	if len(out.Lifecycle) > 0 && !out.MoreLifecycle && !out.MoreCertificates &&
		out.Lifecycle[0].Lifecycle.Previous != first {
		return untrusted("the first lifecycle event follows entry %d, but the first certificate is entry %d",
			out.Lifecycle[0].Lifecycle.Previous, first)
	}
	return nil
}

// statusOf verifies the status history of a certificate or activation. A lifecycle event among its changes must also be
// in the device's list of events.
func (h *historyVerifier) statusOf(
	entry *wire.Proved, reported *wire.Course, pub *wire.Publication,
) (*verify.VerifiedStatus, error) {
	s, err := h.statusHistory(entry, reported, pub)
	if err != nil {
		return nil, err
	}
	for _, c := range reported.Changes {
		known := func(e wire.Proved) bool { return e.LogIndex == c.LogIndex }
		before := h.out.MoreLifecycle && len(h.out.Lifecycle) > 0 && c.LogIndex < h.out.Lifecycle[0].LogIndex
		if c.Lifecycle != nil && !before && !slices.ContainsFunc(h.out.Lifecycle, known) {
			return nil, untrusted("entry %d is missing from the lifecycle events", c.LogIndex)
		}
	}
	return s, nil
}

// asOf keeps the time and tree size of the oldest status proof, which bound the freshness of the whole history.
func (l *VerifiedHistory) asOf(s *verify.VerifiedStatus) {
	if len(l.Certificates)+len(l.Activations) == 1 || s.AsOf.Before(l.AsOf) {
		l.AsOf = s.AsOf
		l.Size = s.Size
	}
}

func keyOf(entry []byte) (string, error) {
	if a := ledger.ForeignIn(entry); a != nil {
		return fmt.Sprintf("%x", a.ID()), nil
	}
	cert, err := profile.Read(ledger.PublishedIn(entry))
	if err != nil {
		return "", untrusted("%v", err)
	}
	e, err := ledger.ParseEntry(entry)
	if err != nil {
		return "", untrusted("%v", err)
	}
	id := e.Op.Effects.TargetOf(cert.SPKI)
	return hex.EncodeToString(id[:]), nil
}

// activations verifies the status of each activation among the lifecycle events, or of the newest ones if the list is
// truncated.
func (h *historyVerifier) activations() error {
	out := h.out
	var events []*wire.Proved
	for i, e := range out.Lifecycle {
		if e.Lifecycle.Step == ledger.OpActivate.String() {
			events = append(events, &out.Lifecycle[i])
		}
	}
	if n := len(events) - len(out.History.Activations); n < 0 || n > 0 && !out.MoreActivations {
		return untrusted("the history has %d activations but %d statuses", len(events), len(out.History.Activations))
	} else {
		events = events[n:]
	}
	for i := range out.History.Activations {
		c := &out.History.Activations[i]
		if c.LogIndex != events[i].LogIndex {
			return untrusted("entry %d is not an activation of this device", c.LogIndex)
		}
		s, err := h.statusOf(events[i], &c.Course, nil)
		if err != nil {
			return err
		}
		out.Activations = append(out.Activations, s)
		out.asOf(s)
	}
	return nil
}

func (l *VerifiedHistory) asOfWhen() time.Time { return l.AsOf }

// Fresh returns an error with the code reason.Stale if the history is older than maxAge.
func (l *VerifiedHistory) Fresh(now time.Time, maxAge time.Duration) error {
	if age := now.Sub(l.AsOf); age > maxAge {
		return reason.New(reason.Stale, "as of %s, %s ago", l.AsOf.Format(time.RFC3339), age.Round(time.Second))
	}
	return nil
}

// fetchDeviceHash returns the hash of the device that has or had a key, unverified.
func fetchDeviceHash(ctx context.Context, c *Client, key ledger.Hash) (ledger.Hash, error) {
	ctx = WithAnnounced(ctx) // The record only says where to look.
	k, err := keyRecord(record.ReadKey(record.GetterOf(ctx, c), key))
	if err != nil {
		return ledger.Hash{}, err
	}
	if k.Unclaimed {
		return ledger.Hash{}, ledger.ErrNotFound
	}
	return k.Device, nil
}
