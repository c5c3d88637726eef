package api

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// maxRefusals is the number of rejections that a certificate's history lists. It keeps the newest.
const maxRefusals = 16

// attempt is a rejection as the index records it.
type attempt struct {
	tx       uint64
	position uint16
	profile  uint64
	ca       *ledger.Hash
	rekey    *wire.RefusedRekey
}

// refusals adds the rejected attempts to publish a certificate, under any profile, or to replace it by a rekey. It
// reads only the newest, because any authorised submitter can add more.
func (x historyReader) refusals(out *wire.CertificateHistory, der []byte, cert *profile.Certificate) error {
	issuers, err := x.issuers(cert)
	if err != nil {
		return err
	}
	var found []attempt
	for _, p := range profile.All() {
		for _, ca := range issuers {
			more, err := x.attempts(ledger.Publish{Profile: uint64(p.ID), Certificate: der, CA: ca})
			if err != nil {
				return err
			}
			found = append(found, more...)
		}
	}
	rekeys, err := x.rekeys(der, cert)
	if err != nil {
		return err
	}
	found = append(found, rekeys...)
	slices.SortFunc(found, func(a, b attempt) int {
		return cmp.Or(cmp.Compare(a.tx, b.tx), cmp.Compare(a.position, b.position))
	})
	if extra := len(found) - maxRefusals; extra > 0 {
		found = found[extra:]
		out.MoreRefusals = true
	}
	for _, f := range found {
		proved, err := x.prove(f.tx)
		if err != nil {
			return err
		}
		if proved.Transaction == nil || int(f.position) >= len(proved.Transaction.Verdicts) {
			return fmt.Errorf("entry %d is indexed as a rejection but is not one", f.tx)
		}
		v := proved.Transaction.Verdicts[f.position]
		r := wire.Refused{
			Proved:   proved,
			Position: uint64(f.position),
			Profile:  f.profile,
			Rekey:    f.rekey,
			Code:     v.Code,
			Reason:   v.Reason,
			Sentence: reason.Of(v.Code).Sentence,
		}
		if f.ca != nil {
			r.Issuer = hex.EncodeToString(f.ca[:])
		}
		out.Refusals = append(out.Refusals, r)
	}
	return nil
}

// attempts returns the newest rejections of a publication.
func (x historyReader) attempts(p ledger.Publish) (found []attempt, err error) {
	body := ledger.Sum(ledger.EncodeBody(ledger.OpPublish, p))
	for rec, err := range x.reader.Records(x.ctx, record.KindRefusal, body[:], nil) {
		if err != nil {
			return nil, err
		}
		_, tx, position, err := record.ParseRefusalKey(rec.Key)
		if err != nil {
			return nil, err
		}
		found = append(found, attempt{tx: tx, position: position, profile: p.Profile, ca: p.CA})
		if len(found) > maxRefusals {
			break
		}
	}
	return found, nil
}

// rekeys returns the rejected rekeys to or from a certificate that this node still has.
func (x historyReader) rekeys(der []byte, cert *profile.Certificate) (found []attempt, err error) {
	for rec, err := range x.reader.Records(x.ctx, record.KindRekey, nil, nil) {
		if err != nil {
			return nil, err
		}
		tx, position, err := record.ParseRekeyKey(rec.Key)
		if err != nil {
			return nil, err
		}
		if described, step := wire.RekeyOf(rec.Value, der, cert); described != nil {
			found = append(found, attempt{
				tx:       tx,
				position: position,
				profile:  step.Profile,
				ca:       step.CA,
				rekey:    described,
			})
		}
	}
	return found, nil
}

// issuers returns the CAs that a submission of a certificate may have named: nil for no CA, and each registered CA with
// the certificate's issuer name.
func (x historyReader) issuers(cert *profile.Certificate) ([]*ledger.Hash, error) {
	out := []*ledger.Hash{nil}
	if cert == nil || !cert.Issued() {
		return out, nil
	}
	for rec, err := range x.reader.Records(x.ctx, record.KindCA, nil, nil) {
		if err != nil {
			return nil, err
		}
		var ca record.CA
		if err := ledger.Decode(rec.Value, &ca); err != nil || len(rec.Key) != len(ledger.Hash{}) {
			return nil, fmt.Errorf("the record of CA %x: %w", rec.Key, errors.Join(err, record.ErrBadRecord))
		}
		if bytes.Equal(ca.Name, cert.Issuer) {
			id := ledger.Hash(rec.Key)
			out = append(out, &id)
		}
	}
	return out, nil
}
