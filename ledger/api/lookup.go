package api

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// Settler waits for blocks to become final on this node.
type Settler interface {
	// Settled returns once everything that the member has cosigned so far is final.
	Settled(context.Context) error
	// Reached returns once the final tree has at least the given size.
	Reached(ctx context.Context, size uint64) error
}

// AbsenceSigner identifies the member that signs absence statements.
type AbsenceSigner struct {
	Member uint64        // its number in the member set
	Key    ledger.Signer // its responder key
}

func parseNames(in []wire.CertificateName) (out []ledger.CertificateName, err error) {
	if len(in) == 0 || len(in) > ledger.MaxOperations {
		return nil, reason.New(reason.BadRequest, "the request has %d certificates; send 1 to %d",
			len(in), ledger.MaxOperations)
	}
	seen := make(map[ledger.CertificateName]bool, len(in))
	for _, x := range in {
		var n ledger.CertificateName
		if n.Key, err = ledger.ParseHash(x.Key); err != nil {
			return nil, reason.New(reason.BadRequest, "%v", err)
		}
		if n.Certificate, err = ledger.ParseHash(x.Certificate); err != nil {
			return nil, reason.New(reason.BadRequest, "%v", err)
		}
		if seen[n] {
			return nil, reason.New(reason.BadRequest, "certificate %s appears twice", x.Certificate)
		}
		seen[n] = true
		out = append(out, n)
	}
	return out, nil
}

func (a *api) certificates(w http.ResponseWriter, r *http.Request) error {
	var q wire.Certificates
	if err := a.readJSON(w, r, 256<<10, 2*ledger.MaxOperations+8, &q); err != nil {
		return err
	}
	names, err := parseNames(q.Certificates)
	if err != nil {
		return err
	}
	if q.Settled {
		if err := a.wait(w, r, a.cfg.Settler.Settled); err != nil {
			return err
		}
	}
	leave, err := a.admitBatch(w, r, q.MinTreeSize)
	if err != nil {
		return err
	}
	defer leave()
	// Read the epoch first. A certificate that is missing afterwards was also missing at that epoch.
	epoch, err := a.cfg.Epochs.Epoch(r.Context())
	if err != nil {
		return err
	}
	out := wire.CertificateIndexes{LogIndexes: make([]*uint64, len(names))}
	var absent []ledger.CertificateName
	for i, n := range names {
		if out.LogIndexes[i], err = a.findIndex(r.Context(), n); err != nil {
			return err
		}
		if out.LogIndexes[i] == nil {
			absent = append(absent, n)
		}
	}
	if len(absent) > 0 && a.cfg.AbsenceSigner.Key != nil {
		out.Epoch = string(epoch)
		if out.Absence, err = a.signAbsence(epoch, absent); err != nil {
			return err
		}
	}
	return writeJSON(w, out)
}

// admitBatch waits until the tree has at least the given size, and then takes a slot for a batch request.
func (a *api) admitBatch(w http.ResponseWriter, r *http.Request, size uint64) (leave func(), err error) {
	if size > 0 {
		err := a.wait(w, r, func(ctx context.Context) error { return a.cfg.Settler.Reached(ctx, size) })
		if err != nil {
			return nil, err
		}
	}
	return problem.Admit(a.slots.batches, w, r)
}

// wait calls until with the timeout Config.Wait. It uses a change feed slot, because waiting is equally cheap.
func (a *api) wait(w http.ResponseWriter, r *http.Request, until func(context.Context) error) error {
	leave, err := problem.Admit(a.slots.followers, w, r)
	if err != nil {
		return err
	}
	defer leave()
	ctx, cancel := context.WithTimeout(r.Context(), a.cfg.Wait)
	defer cancel()
	if err = until(ctx); errors.Is(err, context.DeadlineExceeded) {
		return reason.New(reason.Busy, "the requested state is not final on this node yet")
	}
	return err
}

// findIndex returns the log index of a certificate, or nil if it is not published.
func (a *api) findIndex(ctx context.Context, n ledger.CertificateName) (*uint64, error) {
	get := record.GetterOf(ctx, a.cfg.Reader)
	k, err := record.ReadKeyOf(get, n)
	if err != nil {
		return nil, err
	}
	if k != nil {
		if c := k.Certificate(n.Certificate); c != nil {
			return &c.LogIndex, nil
		}
	}
	index, found, err := record.FindOperatorCertificate(get, n.Certificate)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, nil
	}
	return &index, nil
}

// signAbsence signs a statement that certificates are absent from the tree that ends with an epoch.
func (a *api) signAbsence(epoch []byte, absent []ledger.CertificateName) ([]byte, error) {
	p, err := tlog.ParseProof(epoch)
	if err != nil {
		return nil, err
	}
	c, _, err := tlog.ParseNote(p.Note)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(absent, ledger.CertificateName.Compare)
	s := ledger.AbsenceStatement{Member: a.cfg.AbsenceSigner.Member, Size: c.Size, Root: c.Root, Absent: absent}
	return s.Sign(a.cfg.AbsenceSigner.Key)
}
