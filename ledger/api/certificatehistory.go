package api

import (
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"net/http"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

const maxChanges = 100 // status changes or lifecycle events per page

func (a *api) historyByIndex(w http.ResponseWriter, r *http.Request) error {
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
		return fmt.Errorf("parsing entry %d: %w", i, err)
	}
	if e.Op != nil {
		_, args, err := ledger.ParseBody(e.Op.Body)
		if err != nil {
			return err
		}
		if p := ledger.PublicationOf(args); p != nil && p.Certificate != nil {
			return a.certificateHistory(w, r, p.Certificate)
		}
	}
	return reason.New(reason.NotAPublication, "entry %d", i)
}

func (a *api) historyByCertificate(w http.ResponseWriter, r *http.Request) error {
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
	return a.certificateHistory(w, r, der)
}

func (a *api) certificateHistory(w http.ResponseWriter, r *http.Request, der []byte) error {
	before, err := indexBefore(r)
	if err != nil {
		return err
	}
	leave, err := problem.Admit(a.slots.pages, w, r)
	if err != nil {
		return err
	}
	defer leave()
	x := historyReader{r.Context(), a.cfg.Reader}
	out, err := x.certificate(der, before, a.cfg.Now())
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

// certificate returns the history of a DER certificate, with its status changes below the log index before.
func (x historyReader) certificate(der []byte, before uint64, now time.Time) (*wire.CertificateHistory, error) {
	h, err := x.reader.Head(x.ctx)
	if err != nil {
		return nil, err
	}
	sum := ledger.Sum(der)
	out := &wire.CertificateHistory{Certificate: hex.EncodeToString(sum[:]), AsOf: h.Time, Size: h.Size,
		Grants: []wire.Proved{}, Refusals: []wire.Refused{},
		Course: wire.Course{Changes: []wire.Proved{}, Status: ledger.NoStatus.String()}}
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
	}
	if err := x.refusals(out, der, cert); err != nil {
		return nil, err
	}
	// Trailing bytes would make a published certificate look unknown.
	if code, _ := reason.CodeOf(parseErr); code == reason.DERTrailing && len(out.Refusals) == 0 {
		return nil, reason.New(reason.BadRequest, "the body has extra bytes after the certificate")
	}
	out.Expect = wire.Expect(info, cert, h.Time, now)
	return out, nil
}

// find looks a certificate up, and adds the details of its key to out. It returns nil if the certificate is not
// published.
func (x historyReader) find(
	out *wire.CertificateHistory, cert *profile.Certificate, sum ledger.Hash,
) (info *record.CertificateInfo, err error) {
	key := ledger.Sum(cert.SPKI)
	out.Key = hex.EncodeToString(key[:])
	get := record.GetterOf(x.ctx, x.reader)
	unproven, err := record.ReadUnprovenKey(get, key)
	if err != nil {
		return nil, err
	}
	out.Blocklisted = unproven.Blocklisted
	info, err = x.findOperator(out, sum)
	if err != nil {
		return nil, err
	}
	if info != nil {
		return info, nil
	}
	k, err := record.ReadKeyOf(get, ledger.CertificateName{Key: key, Certificate: sum})
	if err != nil {
		return nil, err
	}
	if k == nil {
		return nil, nil
	}
	if err := k.ApplyBulkRevocations(x.bulkRevocations); err != nil {
		return nil, err
	}
	out.Blocklisted = out.Blocklisted || k.Blocklisted
	for i, c := range k.Certificates {
		if c.DER == sum {
			return &k.Certificates[i], nil
		}
	}
	return nil, nil
}

// published adds a publication, its registrations and its status history to out.
func (x historyReader) published(out *wire.CertificateHistory, info *record.CertificateInfo, before uint64) error {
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

// grants adds the entries that registered a publication's owner, line key or CA, and namespaces to out.
func (x historyReader) grants(out *wire.CertificateHistory, p *wire.Publication) error {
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
			out.Grants = append(out.Grants, proved)
			listed[index] = true
		}
	}
	return nil
}
