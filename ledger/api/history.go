package api

import (
	"context"
	"encoding/hex"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/go-chi/chi/v5"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
)

const (
	maxHistories      = 16 // a history has this many of the newest certificates, and of the newest activations
	maxHistoryChanges = 20 // and this many of the newest status changes of each
)

// History is a device's lifecycle: its certificates across all its keys, its holders and its activations. Each [Proved]
// entry carries its receipt. Each lifecycle event names the previous one, so a node cannot omit an event between two
// others. The node does not prove that the last event is the newest.
type History struct {
	Device string    `json:"device"` // device hash, hex
	AsOf   time.Time `json:"as_of"`  // time of the state that was read
	Size   uint64    `json:"size"`   // tree size of that state

	// Organisations has the registrations of the owner and of every holder. Each is one entry, or a proposal followed
	// by its deciding vote.
	Organisations []Proved `json:"organisations"`
	Life          []Proved `json:"life"`      // rekey, transfer, claim, retire, return; oldest first
	MoreLife      bool     `json:"more_life"` // older events are omitted

	Certificates     []CertificateHistory `json:"certificates"` // across all its keys, oldest first
	MoreCertificates bool                 `json:"more_certificates"`
	Claims           []ClaimHistory       `json:"claims"` // the activations in Life, oldest first
	MoreClaims       bool                 `json:"more_claims"`

	// OperatorCertificates are the newest operator certificates, oldest first. All that are live are among them.
	OperatorCertificates []CertificateHistory `json:"operator_certificates,omitempty"`
}

// CertificateHistory is a device's certificate with its status history.
type CertificateHistory struct {
	Publication Proved `json:"publication"`
	Course
}

// ClaimHistory is the status history of an activation. The activation's own entry is in History.Life.
type ClaimHistory struct {
	Leaf uint64 `json:"leaf"`
	Course
}

func (a *api) history(w http.ResponseWriter, r *http.Request) error {
	device, err := ledger.ParseHash(chi.URLParam(r, "device"))
	if err != nil {
		return reason.New(reason.BadRequest, "%v", err)
	}
	leave, err := problem.Admit(a.slots.pages, w, r)
	if err != nil {
		return err
	}
	defer leave()
	out, err := readHistory(r.Context(), a.cfg.Reader, device)
	if err != nil {
		return err
	}
	return writeJSON(w, out)
}

func readHistory(ctx context.Context, reader ledger.Reader, device ledger.Hash) (*History, error) {
	x := explainer{ctx, reader}
	h, err := reader.Head(ctx)
	if err != nil {
		return nil, err
	}
	out := &History{Device: hex.EncodeToString(device[:]), AsOf: h.Time, Size: h.Size, Certificates: []CertificateHistory{}, Claims: []ClaimHistory{}}
	get := ledger.RecordsOf(ctx, reader)
	var d ledger.DeviceRecord
	found, err := get.Into(ledger.RecordDevice, device[:], &d)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, ledger.ErrNotFound
	}
	newest, err := ledger.ReadPublication(get, d.Leaf)
	if err != nil {
		return nil, err
	}
	if out.Life, out.MoreLife, err = x.lifecycle(device); err != nil {
		return nil, err
	}
	out.MoreCertificates = out.MoreLife // the omitted events may include rekeys
	leaves, owner, err := x.certificates(out, newest.Key)
	if err != nil {
		return nil, err
	}
	for _, leaf := range leaves {
		c := CertificateHistory{}
		if c.Publication, err = x.prove(leaf); err == nil {
			c.Course, err = x.statusHistory(leaf, logEnd, maxHistoryChanges, c.Publication.Publication)
		}
		if err != nil {
			return nil, err
		}
		out.Certificates = append(out.Certificates, c)
	}
	for _, e := range slices.Backward(out.Life) {
		if e.Life.Step != ledger.OpClaim.String() {
			continue
		}
		if len(out.Claims) == maxHistories {
			out.MoreClaims = true
			break
		}
		c := ClaimHistory{Leaf: e.Leaf}
		if c.Course, err = x.statusHistory(e.Leaf, logEnd, maxHistoryChanges, nil); err != nil {
			return nil, err
		}
		out.Claims = append(out.Claims, c)
	}
	slices.Reverse(out.Claims)
	if out.OperatorCertificates, err = x.operatorCertificates(newest.Key); err != nil {
		return nil, err
	}
	return out, x.organisations(out, owner)
}

// certificates returns the log indexes of a device's newest certificates, across its current and earlier keys, oldest
// first.
func (x explainer) certificates(out *History, key ledger.Hash) (leaves []uint64, owner ledger.OrgID, err error) {
	keys := []ledger.Hash{key}
	for _, e := range slices.Backward(out.Life) {
		if e.Life.Step == ledger.OpRekey.String() {
			old, err := ledger.ParseHash(e.Life.Key)
			if err != nil {
				return nil, owner, err
			}
			keys = append(keys, old)
		}
	}
	for _, id := range keys {
		k, err := ledger.ReadKey(ledger.RecordsOf(x.ctx, x.reader), id)
		if err != nil {
			return nil, owner, err
		}
		if k == nil {
			return nil, owner, fmt.Errorf("device %s had key %x, which has no published certificate", out.Device, id)
		}
		owner = k.Owner
		for _, c := range slices.Backward(k.Certificates) {
			if len(leaves) == maxHistories {
				out.MoreCertificates = true
				break
			}
			leaves = append(leaves, c.Leaf)
		}
	}
	slices.Reverse(leaves)
	return leaves, owner, nil
}

// organisations adds the registrations of the organisations that a history names.
func (x explainer) organisations(out *History, owner ledger.OrgID) error {
	ids := []string{owner.String()}
	for _, e := range out.Life {
		if !slices.Contains(ids, e.Life.Holder) {
			ids = append(ids, e.Life.Holder)
		}
	}
	out.Organisations = []Proved{}
	for _, s := range ids {
		id, err := hex.DecodeString(s)
		if err != nil {
			return err
		}
		var org ledger.OrgRecord
		found, err := ledger.RecordsOf(x.ctx, x.reader).Into(ledger.RecordOrg, id, &org)
		if err != nil {
			return err
		}
		if !found {
			return fmt.Errorf("device %s was held by %s, which is not registered", out.Device, s)
		}
		for _, leaf := range []uint64{org.Leaf, org.Decision} { // the registration or proposal, and the deciding vote
			if leaf == 0 || slices.ContainsFunc(out.Organisations, func(p Proved) bool { return p.Leaf == leaf }) {
				continue
			}
			p, err := x.prove(leaf)
			if err != nil {
				return err
			}
			out.Organisations = append(out.Organisations, p)
		}
	}
	return nil
}
