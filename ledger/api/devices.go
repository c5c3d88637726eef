package api

import (
	"context"
	"net/http"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

func (a *api) devices(w http.ResponseWriter, r *http.Request) error {
	var q wire.DeviceIDs
	if err := a.readJSON(w, r, 32<<10, wire.MaxDevices+8, &q); err != nil {
		return err
	}
	if len(q.IDs) == 0 || len(q.IDs) > wire.MaxDevices {
		return reason.New(reason.BadRequest, "%d ids; send 1 to %d", len(q.IDs), wire.MaxDevices)
	}
	leave, err := problem.Admit(a.slots.batches, w, r)
	if err != nil {
		return err
	}
	defer leave()
	x := deviceProver{ctx: r.Context(), reader: a.cfg.Reader}
	out := wire.Devices{}
	for _, s := range q.IDs {
		id, err := ledger.ParseHash(s)
		if err != nil {
			return reason.New(reason.BadRequest, "%v", err)
		}
		d, err := x.device(id)
		if err != nil {
			return err
		}
		out.Devices = append(out.Devices, d)
	}
	return writeJSON(w, out)
}

// deviceProver collects the proofs of one answer, and bounds their size.
type deviceProver struct {
	ctx    context.Context
	reader record.Reader
	size   responseSize
}

func (x *deviceProver) device(id ledger.Hash) (wire.DeviceState, error) {
	out := wire.DeviceState{Certificates: []wire.ProvedEntry{}}
	k, err := keyOrDevice(record.GetterOf(x.ctx, x.reader), id)
	if err != nil {
		return out, err
	}
	if k == nil {
		return out, nil
	}
	for _, c := range k.Certificates {
		p, err := x.entry(c.LogIndex, true)
		if err != nil {
			return out, err
		}
		out.Certificates = append(out.Certificates, *p)
	}
	if k.Activation != nil {
		if out.Activation, err = x.entry(k.Activation.LogIndex, true); err != nil {
			return out, err
		}
	}
	if k.Lifecycle != 0 {
		out.Lifecycle, err = x.entry(k.Lifecycle, false)
	}
	return out, err
}

// keyOrDevice returns the key record with an id, the current one of the device with that hash, or the unproven one that
// lists the certificate with that hash. It returns nil if there is none.
func keyOrDevice(get record.Getter, id ledger.Hash) (*record.Key, error) {
	k, err := record.ReadKey(get, id)
	if err != nil {
		return nil, err
	}
	if k != nil {
		return k, nil
	}
	var d record.Device
	found, err := get.Into(record.KindDevice, id[:], &d)
	if err != nil {
		return nil, err
	}
	if !found {
		return record.ReadUnprovenKeyOf(get, id)
	}
	p, err := record.ReadPublication(get, d.LogIndex)
	if err != nil {
		return nil, err
	}
	return record.ReadKey(get, p.Key)
}

func (x *deviceProver) entry(index uint64, withStatus bool) (*wire.ProvedEntry, error) {
	entry, err := x.reader.Entry(x.ctx, index)
	if err != nil {
		return nil, err
	}
	receipt, err := x.reader.Receipt(x.ctx, index)
	if err != nil {
		return nil, err
	}
	var status ledger.StatusAnswer
	if withStatus {
		if status, err = x.reader.Status(x.ctx, index); err != nil {
			return nil, err
		}
	}
	out := &wire.ProvedEntry{Receipt: string(receipt), Certificate: ledger.PublishedIn(entry)}
	x.size.size += len(out.Receipt) + len(out.Certificate)
	out.StatusProof, err = x.size.add(status.Proof)
	return out, err
}

// operatorCertificates returns the operator certificates in a device's record, with their receipts and status
// histories.
func (x historyReader) operatorCertificates(key ledger.Hash) ([]wire.PublicationHistory, error) {
	k, err := record.ReadKey(record.GetterOf(x.ctx, x.reader), key)
	if err != nil {
		return nil, err
	}
	if k == nil {
		return nil, nil
	}
	var out []wire.PublicationHistory
	for _, index := range k.Issued {
		var c wire.PublicationHistory
		if c.Publication, err = x.prove(index); err != nil {
			return nil, err
		}
		if c.Course, err = x.statusHistory(index, logEnd, maxHistoryChanges, c.Publication.Publication); err != nil {
			return nil, err
		}
		out = append(out, c)
	}
	return out, nil
}

// findOperator looks for an operator certificate by its SHA-256. If there is one, it notes in out whether the device's
// key is blocklisted, and returns the certificate's status. Otherwise it returns nil.
func (x historyReader) findOperator(out *wire.CertificateHistory, der ledger.Hash) (*record.CertificateInfo, error) {
	get := record.GetterOf(x.ctx, x.reader)
	index, found, err := record.FindOperatorCertificate(get, der)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, nil
	}
	c, err := record.ReadOperatorCertificate(get, index, get.BulkRevocations)
	if err != nil {
		return nil, err
	}
	if c == nil {
		return nil, nil
	}
	identity, err := record.ReadKey(get, c.Key)
	if err != nil {
		return nil, err
	}
	out.Blocklisted = out.Blocklisted || identity != nil && identity.Blocklisted
	return &record.CertificateInfo{LogIndex: index, DER: der, EntryStatus: c.EntryStatus}, nil
}
