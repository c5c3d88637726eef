package api

import (
	"context"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

const maxChanges = 100 // status changes or lifecycle events per page

// pendingReader is implemented by a Reader that reports pending revocations.
type pendingReader interface {
	RevocationPending(ctx context.Context, index uint64) (since time.Time, pending bool, err error)
}

func (a *api) explainEntry(w http.ResponseWriter, r *http.Request) error {
	i, err := index(r)
	if err != nil {
		return err
	}
	raw, err := a.cfg.Reader.Entry(r.Context(), i)
	if err != nil {
		return err
	}
	e, err := ledger.ParseEntry(raw)
	if err != nil {
		return fmt.Errorf("parsing the entry to explain: %w", err)
	}
	if e.Op != nil {
		_, args, err := ledger.ParseBody(e.Op.Body)
		if err != nil {
			return err
		}
		if p := ledger.PublicationOf(args); p != nil && p.Certificate != nil {
			return a.explain(w, r, p.Certificate)
		}
	}
	return reason.New(reason.NotAPublication, "entry %d", i)
}

func (a *api) explainCertificate(w http.ResponseWriter, r *http.Request) error {
	der, err := body(w, r, ledger.MaxCertificate)
	if err != nil {
		return err
	}
	if len(der) == 0 {
		return reason.New(reason.BadRequest, "the body is empty; send a DER certificate")
	}
	if block, _ := pem.Decode(der); block != nil && der[0] != 0x30 { // PEM would otherwise be reported as not published
		return reason.New(reason.BadRequest, "the body is PEM; convert it to DER with openssl x509 -outform der")
	}
	return a.explain(w, r, der)
}

func (a *api) explain(w http.ResponseWriter, r *http.Request, der []byte) error {
	before, err := indexBefore(r)
	if err != nil {
		return err
	}
	leave, err := problem.Admit(a.slots.pages, w, r)
	if err != nil {
		return err
	}
	defer leave()
	x := explainer{r.Context(), a.cfg.Reader}
	out, err := x.explain(der, before, a.cfg.Now())
	if err != nil {
		return err
	}
	if a.cfg.OCSP != nil {
		if out.Expect.OCSP, err = a.cfg.OCSP(r.Context(), der); err != nil {
			return err
		}
	}
	return writeJSON(w, out)
}

// explainer reads log entries and their proofs for one request.
type explainer struct {
	ctx    context.Context
	reader record.Reader
}

func (x explainer) explain(der []byte, before uint64, now time.Time) (*wire.Explanation, error) {
	h, err := x.reader.Head(x.ctx)
	if err != nil {
		return nil, err
	}
	sum := ledger.Sum(der)
	out := &wire.Explanation{Certificate: hex.EncodeToString(sum[:]), AsOf: h.Time, Size: h.Size, Grants: []wire.Proved{}, Siblings: []uint64{}, Lifecycle: []wire.Proved{},
		Refusals: []wire.Refused{}, Course: wire.Course{Changes: []wire.Proved{}, Status: ledger.NoStatus.String()}}
	var info *record.CertificateInfo
	cert, parseErr := profile.Read(der)
	if parseErr == nil { // an unparsable certificate is never published, but may have rejections
		if info, err = x.find(out, cert, sum); err != nil {
			return nil, err
		}
	}
	if info != nil {
		if err := x.published(out, info, before); err != nil {
			return nil, err
		}
		if r, ok := x.reader.(pendingReader); ok {
			since, pending, err := r.RevocationPending(x.ctx, info.LogIndex)
			if err != nil {
				return nil, err
			}
			if pending {
				out.PendingSince = &since
			}
		}
	}
	if err := x.refusals(out, der, cert); err != nil {
		return nil, err
	}
	// Trailing bytes would make a published certificate look unknown.
	if code, _ := reason.CodeOf(parseErr); code == reason.DERTrailing && len(out.Refusals) == 0 {
		return nil, reason.New(reason.BadRequest, "the body has extra bytes after the certificate")
	}
	out.Expect = wire.Expect(info, cert, out.PendingSince != nil, h.Time, now)
	return out, nil
}

// find looks a certificate up, and adds the details of its key and device to out. It returns nil if the certificate is
// not published.
func (x explainer) find(out *wire.Explanation, cert *profile.Certificate, sum ledger.Hash) (info *record.CertificateInfo, err error) {
	key := ledger.Sum(cert.SPKI)
	out.Key = hex.EncodeToString(key[:])
	get := record.GetterOf(x.ctx, x.reader)
	unproven, err := record.ReadUnprovenKey(get, key)
	if err != nil {
		return nil, err
	}
	out.Blocklisted = unproven.Blocklisted
	if info, err := x.findOperator(out, sum); info != nil || err != nil {
		return info, err
	}
	k, err := record.ReadKeyOf(get, ledger.CertificateName{Key: key, Certificate: sum})
	if err != nil || k == nil {
		return nil, err
	}
	if err := k.ApplyBulkRevocations(x.bulkRevocations); err != nil {
		return nil, err
	}
	out.Blocklisted = out.Blocklisted || k.Blocklisted
	if out.Lifecycle, out.MoreLifecycle, err = x.lifecycle(k.Device); err != nil {
		return nil, err
	}
	for i, c := range k.Certificates {
		if c.DER == sum {
			info = &k.Certificates[i]
		} else {
			out.Siblings = append(out.Siblings, c.LogIndex)
		}
	}
	return info, nil
}

// bulkRevocations returns the bulk revocations of the target with the given id.
func (x explainer) bulkRevocations(target []byte) ([]record.BulkRevocation, error) {
	return record.BulkRevocationsOf(target, record.GetterOf(x.ctx, x.reader).Into)
}

// bulkRevokedBy returns the log indexes of the bulk revocations that cover a publication.
func (x explainer) bulkRevokedBy(p *wire.Publication, index uint64) (out []uint64, err error) {
	for _, id := range []string{p.Endorser, p.Owner, p.ServiceKey, p.Batch} {
		if id == "" {
			continue
		}
		target, err := hex.DecodeString(id)
		if err != nil {
			return nil, err
		}
		revocations, err := x.bulkRevocations(target)
		if err != nil {
			return nil, err
		}
		for _, c := range revocations {
			if c.Covers(index) && !slices.Contains(out, c.LogIndex) {
				out = append(out, c.LogIndex)
			}
		}
	}
	return out, nil
}

// published adds a publication, its registrations and its status history to out.
func (x explainer) published(out *wire.Explanation, info *record.CertificateInfo, before uint64) error {
	p, err := x.prove(info.LogIndex)
	if err != nil {
		return err
	}
	if p.Publication == nil {
		return fmt.Errorf("entry %d is indexed as a publication but is not one", info.LogIndex)
	}
	out.Publication = &p
	if err := x.grants(out, p.Publication); err != nil {
		return err
	}
	out.Course, err = x.statusHistory(info.LogIndex, before, maxChanges, p.Publication)
	return err
}

// statusHistory returns an entry's status and its newest changes below the log index before, limited to most. For a
// publication, the changes include the bulk revocations that cover it.
func (x explainer) statusHistory(index, before uint64, most int, pub *wire.Publication) (out wire.Course, err error) {
	after := record.ChangeKey(index, before)
	indexes, more, err := x.newest(record.KindChange, after[:8], after, most, func(key []byte) (uint64, error) {
		_, change, err := record.ParseChangeKey(key)
		return change, err
	})
	if err != nil {
		return out, err
	}
	if pub != nil {
		revocations, err := x.bulkRevokedBy(pub, index)
		if err != nil {
			return out, err
		}
		indexes = append(indexes, slices.DeleteFunc(revocations, func(at uint64) bool { return at >= before })...)
		slices.Sort(indexes)
		if extra := len(indexes) - most; extra > 0 {
			indexes, more = indexes[extra:], true
		}
	}
	out.MoreChanges = more
	if out.Changes, err = x.proveAll(indexes); err != nil {
		return out, err
	}
	s, err := x.reader.Status(x.ctx, index)
	out.Status, out.StatusProof = s.Status.String(), string(s.Proof)
	return out, err
}

// lifecycle returns a device's newest lifecycle events, oldest first, and reports whether there are older ones.
func (x explainer) lifecycle(device ledger.Hash) ([]wire.Proved, bool, error) {
	indexes, more, err := x.newest(record.KindLifecycle, device[:], nil, maxChanges, func(key []byte) (uint64, error) {
		_, index, err := record.ParseLifecycleKey(key)
		return index, err
	})
	if err != nil {
		return nil, false, err
	}
	out, err := x.proveAll(indexes)
	return out, more, err
}

// newest reads up to most log indexes from records that sort newest first. It returns them oldest first, and reports
// whether there are more.
func (x explainer) newest(kind record.Kind, prefix, after []byte, most int, parse func(key []byte) (uint64, error)) (indexes []uint64, more bool, err error) {
	for rec, err := range x.reader.Records(x.ctx, kind, prefix, after) {
		if err != nil {
			return nil, false, err
		}
		index, err := parse(rec.Key)
		if err != nil {
			return nil, false, err
		}
		if len(indexes) == most {
			more = true
			break
		}
		indexes = append(indexes, index)
	}
	slices.Reverse(indexes)
	return indexes, more, nil
}

func (x explainer) proveAll(indexes []uint64) ([]wire.Proved, error) {
	out := []wire.Proved{}
	for _, index := range indexes {
		p, err := x.prove(index)
		if err != nil {
			return nil, err
		}
		out = append(out, p)
	}
	return out, nil
}

// grants adds the entries that registered a publication's owner, line key or CA, and namespaces to out.
func (x explainer) grants(out *wire.Explanation, p *wire.Publication) error {
	var org record.Org
	var key record.RegisteredKey
	var ca record.CA
	type grant struct {
		kind               record.Kind
		id                 string
		into               any
		logIndex, decision *uint64 // the registration or proposal, and the deciding vote
	}
	all := []grant{{record.KindOrg, p.Owner, &org, &org.LogIndex, &org.Decision}}
	switch {
	case p.CA != "":
		all = append(all, grant{record.KindCA, p.CA, &ca, &ca.LogIndex, new(uint64)})
	case p.Endorser != "": // otherwise the owner's admins endorsed it
		all = append(all, grant{record.KindRegistry, p.Endorser, &key, &key.LogIndex, &key.Decision})
	}
	if p.ServiceKey != "" {
		all = append(all, grant{record.KindRegistry, p.ServiceKey, &key, &key.LogIndex, &key.Decision})
	}
	for _, id := range p.Namespaces {
		n := new(record.GrantedNamespace)
		all = append(all, grant{record.KindNamespace, id, n, &n.LogIndex, &n.Decision})
	}
	listed := map[uint64]bool{} // one proposal may have granted several of them
	for _, g := range all {
		id, err := hex.DecodeString(g.id)
		if err != nil {
			return err
		}
		found, err := record.GetterOf(x.ctx, x.reader).Into(g.kind, id, g.into)
		if err != nil {
			return err
		}
		if !found {
			return fmt.Errorf("entry %d names %s, which is not registered", out.Publication.LogIndex, g.id)
		}
		for _, index := range []uint64{*g.logIndex, *g.decision} {
			if index == 0 || listed[index] {
				continue
			}
			proved, err := x.prove(index)
			if err != nil {
				return err
			}
			out.Grants, listed[index] = append(out.Grants, proved), true
		}
	}
	return nil
}

func (x explainer) prove(index uint64) (wire.Proved, error) {
	entry, err := x.reader.Entry(x.ctx, index)
	if err != nil {
		return wire.Proved{}, err
	}
	event, err := wire.Describe(index, entry)
	if err != nil {
		return wire.Proved{}, err
	}
	receipt, err := x.reader.Receipt(x.ctx, index)
	return wire.Proved{Event: event, Receipt: string(receipt)}, err
}
