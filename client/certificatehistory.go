package client

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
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

// VerifiedCertificateHistory is a certificate's history whose publication, registrations, status changes, rejections
// and status are verified. The client cannot verify that the lists are complete, except that they include the change
// that the status proof names.
type VerifiedCertificateHistory struct {
	*wire.CertificateHistory
	Published *verify.Published      // nil if the node reports that it is not published
	Verified  *verify.VerifiedStatus // the publication's status
}

// CertificateHistory fetches and verifies what the log records about a DER certificate, including rejected attempts
// to publish it. [Client.History] returns the history of its device.
func (c *Client) CertificateHistory(ctx context.Context, der []byte) (*VerifiedCertificateHistory, error) {
	return withFreshest(c, func(e *VerifiedCertificateHistory) time.Time { return e.AsOf },
		func() (*VerifiedCertificateHistory, error) { return fetchCertificateHistory(ctx, c, der) })
}

func fetchCertificateHistory(ctx context.Context, c *Client, der []byte) (*VerifiedCertificateHistory, error) {
	raw, err := c.transport.do(ctx, http.MethodPost, c.transport.v1("/history/certificate"),
		"application/pkix-cert", der)
	if err != nil {
		return nil, translate(err)
	}
	reported := &wire.CertificateHistory{}
	if err := json.Unmarshal(raw, reported); err != nil {
		return nil, untrusted("the history: %v", err)
	}
	p := certificateVerifier{prover: prover{tlog.CachingVerifier(c.Following(ctx))}, der: der,
		out: &VerifiedCertificateHistory{CertificateHistory: reported}}
	if err := p.prove(); err != nil {
		return nil, err
	}
	if err := fetchEarlierChanges(ctx, c, &p); err != nil {
		return nil, err
	}
	return p.out, nil
}

// fetchEarlierChanges fetches and verifies the status changes that did not fit on the first page. It stops after
// maxListing bytes, and then leaves MoreChanges set.
func fetchEarlierChanges(ctx context.Context, c *Client, p *certificateVerifier) error {
	out := p.out
	for size := 0; out.MoreChanges && size <= c.maxListing; {
		if len(out.Changes) == 0 {
			return untrusted("the node reports more changes but lists none")
		}
		pub := out.Publication
		before := out.Changes[0].LogIndex
		raw, err := c.transport.do(ctx, http.MethodGet, c.transport.v1("/history/certificate/%d?before=%d",
			pub.LogIndex, before), "", nil)
		if err != nil {
			return translate(err)
		}
		var page wire.Course
		if err := json.Unmarshal(raw, &page); err != nil {
			return untrusted("the changes before entry %d: %v", before, err)
		}
		last, err := p.changes(pub.LogIndex, page.Changes, pub.Publication)
		if err != nil {
			return err
		}
		if len(page.Changes) == 0 || last >= before {
			return untrusted("the node did not return the changes before entry %d", before)
		}
		out.Changes = append(page.Changes, out.Changes...)
		out.MoreChanges = page.MoreChanges
		size += len(raw)
	}
	return nil
}

// certificateVerifier verifies a certificate's history against its proofs.
type certificateVerifier struct {
	prover
	der  []byte
	out  *VerifiedCertificateHistory
	cert *profile.Certificate // nil if der does not parse
}

func (p *certificateVerifier) prove() error {
	out := p.out
	sum := ledger.Sum(p.der)
	key := ""
	if cert, err := profile.Read(p.der); err == nil {
		id := ledger.Sum(cert.SPKI)
		p.cert = cert
		key = hex.EncodeToString(id[:])
	}
	if out.Certificate != hex.EncodeToString(sum[:]) || out.Key != key {
		return untrusted("the history is for a different certificate")
	}
	var info *record.CertificateInfo
	switch {
	case out.Publication != nil:
		var err error
		if info, err = p.published(); err != nil {
			return err
		}
	case len(out.Grants)+len(out.Changes)+len(out.StatusProof) > 0 || out.Status != ledger.NoStatus.String():
		return untrusted("the node reports a status for an unpublished certificate")
	}
	for i := range out.Refusals {
		if err := p.refusal(&out.Refusals[i]); err != nil {
			return err
		}
	}
	reported := out.Expect.OCSP
	out.Expect = wire.Expect(info, p.cert, out.AsOf, out.AsOf)
	// Only the node knows whether it has a responder certificate, so the OCSP result comes from it. But the node cannot
	// override a verified revocation or suspension.
	if info == nil || info.Status == ledger.Good {
		out.Expect.OCSP = reported
	}
	return nil
}

func (p *certificateVerifier) published() (*record.CertificateInfo, error) {
	out := p.out
	if err := p.entry(out.Publication); err != nil {
		return nil, err
	}
	var err error
	if out.Published, err = verify.Receipt(p.trust, []byte(out.Publication.Receipt), p.der); err != nil {
		return nil, err
	}
	if err := p.grants(out.Publication.Publication); err != nil {
		return nil, err
	}
	s, err := p.statusHistory(out.Publication, &out.Course, out.Publication.Publication)
	if err != nil {
		return nil, err
	}
	if s.Size < out.Published.Size {
		return nil, reason.New(reason.Stale, "the status proof covers %d entries, but entry %d is known to exist",
			s.Size, out.Published.Size-1)
	}
	out.Verified = s
	out.AsOf = s.AsOf
	out.Size = s.Size
	info := &record.CertificateInfo{EntryStatus: record.EntryStatus{Status: s.Status}}
	if err := s.CheckCause(&out.Published.Effects); err != nil {
		return nil, err
	}
	info.Reason, _ = s.Reason()
	return info, nil
}

// grants checks that the history has exactly the registrations that the publication names. Each is one entry, or a
// proposal with the vote that approved it.
func (p *certificateVerifier) grants(pub *wire.Publication) error {
	missing := map[string]bool{"organisation " + pub.Owner: true}
	switch {
	case pub.CA != "":
		missing["ca "+pub.CA+" of key "+pub.Endorser] = true
	case pub.Endorser != "": // otherwise the owner's admins endorsed it
		missing["line-key "+pub.Endorser] = true
	}
	if pub.ServiceKey != "" {
		missing["line-key "+pub.ServiceKey] = true
	}
	for _, id := range pub.Namespaces {
		missing["namespace "+id] = true
	}
	undecided := map[uint64]string{} // digests of proposals, by log index
	for i := range p.out.Grants {
		g := &p.out.Grants[i]
		if err := p.entry(g); err != nil {
			return err
		}
		used := false
		switch {
		case g.Proposal != nil:
			for _, o := range g.Proposal.Operations {
				used = take(missing, o) || used
			}
			undecided[g.LogIndex] = g.Proposal.Digest
		case g.Vote != nil:
			used = undecided[g.Vote.Proposal] == g.Vote.Digest && g.Vote.Decision == ledger.Approved.String()
			delete(undecided, g.Vote.Proposal)
		default:
			used = slices.ContainsFunc(g.Operations(), func(o wire.Operation) bool { return take(missing, o) })
		}
		if !used {
			return untrusted("entry %d is not a registration that this publication uses", g.LogIndex)
		}
	}
	if len(missing)+len(undecided) > 0 {
		return untrusted("%d of the publication's registrations are missing, and %d proposals have no deciding vote",
			len(missing), len(undecided))
	}
	return nil
}

// take removes a registration from missing and reports whether it was there.
func take(missing map[string]bool, o wire.Operation) bool {
	id := o.ID
	switch a := o.Args().(type) {
	case *ledger.LineKey:
		id = fmt.Sprintf("%x", ledger.Sum(a.SPKI))
	case *ledger.CA:
		cert, err := profile.ParseAuthority(a.Certificate)
		if err != nil {
			return false
		}
		id = fmt.Sprintf("%x of key %x", ledger.Sum(a.Certificate), ledger.Sum(cert.SPKI))
	}
	name := o.Kind + " " + id
	found := missing[name]
	delete(missing, name)
	return found
}

// refusal verifies that a transaction tried to publish or replace the certificate, and was rejected with the reported
// code.
func (p *certificateVerifier) refusal(r *wire.Refused) error {
	if err := p.entry(&r.Proved); err != nil {
		return err
	}
	e, err := ledger.ParseEntry(r.Entry)
	if err != nil || e.Tx == nil || r.Position >= uint64(len(e.Tx.Codes)) {
		return untrusted("entry %d has no operation %d", r.LogIndex, r.Position)
	}
	env, err := ledger.ParseEnvelope(e.Tx.Envelope, ledger.ForLedger)
	if err != nil || r.Position >= uint64(len(env.Tx.Bodies)) {
		return untrusted("entry %d is not a transaction", r.LogIndex)
	}
	body, err := p.refusedBody(r)
	if err != nil {
		return err
	}
	code := e.Tx.Codes[r.Position]
	if env.Tx.Bodies[r.Position] != ledger.Sum(body) || code.OK() || code != r.Code {
		return untrusted("operation %d of entry %d does not match the reported rejection", r.Position, r.LogIndex)
	}
	r.Reason = code.String()
	r.Sentence = reason.Of(code).Sentence
	return nil
}

// refusedBody returns the body of a rejected operation. It rebuilds a publication's body from the certificate, and
// takes a rekey's body from the node.
func (p *certificateVerifier) refusedBody(r *wire.Refused) ([]byte, error) {
	var ca *ledger.Hash
	if r.Issuer != "" {
		id, err := ledger.ParseHash(r.Issuer)
		if err != nil {
			return nil, untrusted("entry %d: %v", r.LogIndex, err)
		}
		ca = &id
	}
	if r.Rekey == nil {
		return ledger.EncodeBody(ledger.OpPublish, ledger.Publish{Profile: r.Profile, Certificate: p.der, CA: ca}), nil
	}
	reported, step := wire.RekeyOf(r.Rekey.Body, p.der, p.cert)
	if reported == nil || step.Profile != r.Profile || (ca == nil) != (step.CA == nil) || ca != nil && *ca != *step.CA {
		return nil, untrusted("operation %d of entry %d does not match the reported rekey", r.Position, r.LogIndex)
	}
	r.Rekey = reported
	return reported.Body, nil
}
