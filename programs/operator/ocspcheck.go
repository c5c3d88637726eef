package operator

import (
	"bytes"
	"context"
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/base64"
	"errors"
	"math/big"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	xocsp "golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ocsp"
	"github.com/quorate-pki/quorate/programs/operator/issuers"
	"github.com/quorate-pki/quorate/reason"
)

// An ocspChecker tells the relay when to ask another node. The relay stays with the node that answered last, so a node
// that is behind or dishonest could otherwise hide a revocation from all clients, or deny a good certificate.
type ocspChecker struct {
	cas     *issuingCAs
	journal enroll.Issuer
	mirror  *mirror.Mirror
	now     func() time.Time
}

// A verdict says how far a response agrees with what the service knows.
type verdict int

const (
	credible     verdict = iota
	unconfirmed          // the service can neither confirm nor refute it
	contradicted         // the mirror or the journal knows better
	invalid              // clients would reject it
)

// A certID names a certificate (RFC 6960 section 4.1.1).
type certID struct {
	Algorithm         pkix.AlgorithmIdentifier
	NameHash, KeyHash []byte
	Serial            *big.Int
}

func (a certID) equal(b certID) bool {
	return a.Algorithm.Algorithm.Equal(b.Algorithm.Algorithm) && bytes.Equal(a.NameHash, b.NameHash) &&
		bytes.Equal(a.KeyHash, b.KeyHash) && a.Serial.Cmp(b.Serial) == 0
}

// names reports whether a CA is the issuer in the id.
func (a certID) names(ca *x509.Certificate) bool {
	hash, ok := map[int]crypto.Hash{
		20: crypto.SHA1,
		32: crypto.SHA256,
		48: crypto.SHA384,
		64: crypto.SHA512,
	}[len(a.KeyHash)]
	var spki struct {
		Algorithm asn1.RawValue
		Key       asn1.BitString
	}
	if _, err := asn1.Unmarshal(ca.RawSubjectPublicKeyInfo, &spki); err != nil || !ok {
		return false
	}
	h := hash.New()
	h.Write(spki.Key.Bytes)
	return bytes.Equal(h.Sum(nil), a.KeyHash)
}

// A question is the part of a request that is about one of the service's issuers.
type question struct {
	issuer *issuers.Issuer
	ids    []certID
}

// question returns what a request asks about the first of the service's issuers that it names, or nil. One response has
// one signer, so it cannot answer for a second issuer.
func (j *ocspChecker) question(r *http.Request, der []byte) *question {
	if r.Method == http.MethodGet {
		encoded := strings.TrimLeft(strings.TrimPrefix(r.URL.Path, ocspPath), "/")
		// A part of the request does not parse.
		der, _ = base64.RawStdEncoding.DecodeString(strings.TrimRight(encoded, "="))
	}
	ids := requestedIDs(der)
	for _, i := range j.cas.State().Issuers {
		own := slices.DeleteFunc(slices.Clone(ids), func(id certID) bool { return !id.names(i.Chain[0]) })
		if len(own) > 0 {
			return &question{i, own}
		}
	}
	return nil
}

// requestedIDs returns the certificates in an OCSP request, or none if it is malformed.
func requestedIDs(der []byte) (ids []certID) {
	var request struct {
		TBS struct {
			Version   int           `asn1:"optional,explicit,tag:0"`
			Requestor asn1.RawValue `asn1:"optional,explicit,tag:1"`
			List      []struct{ ID certID }
		}
	}
	if _, err := asn1.Unmarshal(der, &request); err != nil {
		return nil
	}
	for _, item := range request.TBS.List {
		ids = append(ids, item.ID)
	}
	return ids
}

// A singleResponse is the status of one certificate (RFC 6960 section 4.2.1).
type singleResponse struct {
	ID         certID
	Status     asn1.RawValue // its tag is xocsp.Good, xocsp.Revoked or xocsp.Unknown
	ThisUpdate time.Time     `asn1:"generalized"`
	NextUpdate time.Time     `asn1:"generalized,explicit,tag:0,optional"`
}

// check returns the worst verdict on the statuses that a response gives for a question. It reads all of them, because
// a client may choose another than the first one that has the serial number. The claim is equal for responses that give
// the same statuses.
func (j *ocspChecker) check(ctx context.Context, response []byte, q *question) (worst verdict, claim string) {
	own := j.cas.services(q.issuer)
	answer, err := xocsp.ParseResponseForCert(response, &x509.Certificate{SerialNumber: q.ids[0].Serial}, nil)
	if err != nil || !authorised(answer.Certificate, q.issuer.Chain[0], &own.responder, j.now()) {
		return invalid, ""
	}
	var data struct {
		Version               int `asn1:"optional,explicit,tag:0"`
		Responder, ProducedAt asn1.RawValue
		Responses             []singleResponse
	}
	if _, err := asn1.Unmarshal(answer.TBSResponseData, &data); err != nil {
		return invalid, ""
	}
	for _, id := range q.ids {
		at := slices.IndexFunc(data.Responses, func(s singleResponse) bool { return s.ID.equal(id) })
		if at < 0 {
			return invalid, ""
		}
		first := data.Responses[at]
		if !j.now().Before(first.NextUpdate) || first.ThisUpdate.After(j.now().Add(maxClockSkew)) ||
			first.Status.Tag == xocsp.Good && first.NextUpdate.After(j.now().Add(ocsp.MaxStaleness+maxClockSkew)) ||
			slices.ContainsFunc(data.Responses, func(s singleResponse) bool {
				return s.ID.Serial.Cmp(id.Serial) == 0 && s.ID.names(q.issuer.Chain[0]) &&
					s.Status.Tag != first.Status.Tag
			}) {
			return invalid, ""
		}
		listed, _ := own.revoked.Lists(id.Serial) // If the mirror fails, the nodes know more than the service.
		worst = max(worst, j.status(ctx, first.Status.Tag, q.issuer.Chain[0], id.Serial, listed))
		claim += strconv.Itoa(first.Status.Tag) + " "
	}
	return worst, claim
}

// status compares a status with the mirror, which lists the certificate as revoked or not, and with the journal.
func (j *ocspChecker) status(
	ctx context.Context, status int, ca *x509.Certificate, serial *big.Int, listed bool,
) verdict {
	switch {
	case listed && status != xocsp.Revoked:
		return contradicted
	case listed:
		return credible
	case status == xocsp.Revoked:
		return unconfirmed
	}
	switch published, err := j.published(ctx, ca, serial); {
	case err != nil || status == xocsp.Good && !published:
		return unconfirmed // The mirror may be behind, and it forgets expired certificates.
	case status != xocsp.Good && published:
		return contradicted
	}
	return credible
}

// published reports whether the service knows that a certificate is on the log. The journal knows it before the mirror.
func (j *ocspChecker) published(ctx context.Context, ca *x509.Certificate, serial *big.Int) (bool, error) {
	found, mirrorErr := j.mirrored(ca, serial)
	if found {
		return true, nil
	}
	issued, err := j.journal.Certificate(ctx, serial)
	if _, refused := reason.CodeOf(err); refused || errors.Is(err, enroll.ErrNotFound) {
		return false, mirrorErr
	}
	if err != nil {
		return false, err
	}
	if issued.Imported {
		return false, mirrorErr
	}
	return bytes.Equal(issued.Certificate.AuthorityKeyId, ca.SubjectKeyId), mirrorErr
}

// mirrored reports whether the mirror has a certificate.
func (j *ocspChecker) mirrored(ca *x509.Certificate, serial *big.Int) (found bool, _ error) {
	err := j.mirror.Read(func(s *mirror.State) error {
		value, err := s.Get(serialsHook, serialKey(ledger.Sum(ca.RawSubjectPublicKeyInfo), serial))
		if err != nil {
			return err
		}
		found = value != nil
		return nil
	})
	return found, err
}

// serialsHook names the mirror's index of the serial numbers that the operator's CAs have published.
const serialsHook = "serials"

func serialKey(caKey ledger.Hash, serial *big.Int) []byte { return serial.Append(caKey[:], 16) }

func recordSerial(tx *mirror.Tx, e *mirror.Entry) error {
	if e.Certificate == nil || e.Op.Effects.Endorser == nil {
		return nil
	}
	return tx.SetUntil(serialKey(*e.Op.Effects.Endorser, new(big.Int).SetBytes(e.Certificate.Serial)), []byte{1},
		e.Certificate.NotAfter)
}

// authorised reports whether a certificate is that of a delegated responder of a CA (RFC 6960 section 4.2.2.2). known
// is the last one whose signature was verified.
func authorised(responder, ca *x509.Certificate, known *atomic.Pointer[x509.Certificate], now time.Time) bool {
	if responder == nil || now.After(responder.NotAfter) ||
		!slices.Contains(responder.ExtKeyUsage, x509.ExtKeyUsageOCSPSigning) {
		return false
	}
	if !responder.Equal(known.Load()) && responder.CheckSignatureFrom(ca) != nil {
		return false
	}
	known.Store(responder)
	return true
}
