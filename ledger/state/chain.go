package state

import (
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// This file validates the publication of CA-issued certificates. The registered CA that issued a certificate endorses
// its names, within the CA's namespaces. The certificate's own key signs the transaction, which proves possession of
// that key. A CA's key never signs a transaction.
//
// If the device's key is not available, a line key of the CA's owner signs the transaction instead. The log entry then
// records that possession was not shown, or that the line key attests it. In both cases the key gets a record that
// binds only that owner. See unproven.go.

// An endorser is the line key, CA or group of admins that takes responsibility for a publication.
type endorser struct {
	id   ledger.Hash           // id of the line key or the CA's key; zero for the owner's admins
	line *record.RegisteredKey // the line key, or an equivalent record for a CA or the admins
	org  *record.Org           // the endorser's organisation
	ca   *record.CA            // nil unless the endorser is a CA
	// submitter is the line key that signed for a CA-issued certificate instead of the device, or nil.
	submitter *ledger.LineKey
	attests   bool // the submitter states that it checked the device's certificate request
}

// issuer returns the CA that a publication names, and checks that it may endorse the publication now with these
// signers. The order of the checks is part of the protocol.
func (r *registry) issuer(p *ledger.Publish, signers []ledger.Hash, now ledger.Millis) (*endorser, *reason.Error) {
	ca := r.cas[*p.CA]
	if ca == nil {
		return nil, reason.New(reason.IssuerNotRegistered, "%x", *p.CA)
	}
	org := r.orgs[ca.Owner]
	switch t := int64(now / 1000); {
	case t < ca.NotBefore || t > ca.NotAfter:
		return nil, reason.New(reason.CANotActive, "")
	case org == nil || org.State != ledger.OrgActive:
		return nil, reason.New(reason.OrganisationState, "")
	case r.needsCountersignature(r.keys[ca.Key]) && r.admins(ca.Owner, signers) < org.AdminM:
		return nil, reason.New(reason.Countersignature, "")
	}
	line := &record.RegisteredKey{Role: record.KeyRoleCA, Owner: ca.Owner, Line: ca.Line()}
	return &endorser{id: ca.Key, line: line, org: org, ca: ca}, nil
}

// issued checks that a certificate names the CA as its issuer and is signed by the CA's key.
func (v *endorser) issued(cert *profile.Certificate, facts Facts) *reason.Error {
	if refusal := cert.NamesIssuer(v.ca.Name, v.ca.KeyID); refusal != nil {
		return refusal
	}
	if !facts.Issued(v.ca.SPKI, cert) {
		return reason.New(reason.IssuerSignature, "")
	}
	return nil
}

// authenticateNewKey authenticates a signer whose key is neither registered nor published. The key must belong to the
// certificate that p publishes, and a registered CA must have signed that certificate. Otherwise anyone could fill the
// log with transactions signed by new keys.
func authenticateNewKey(
	r *registry, p *ledger.Publish, x *Examined, signers []ledger.Hash, now ledger.Millis, facts Facts,
) *reason.Error {
	v, refusal := r.issuer(p, signers, now)
	if refusal != nil {
		return refusal
	}
	return v.issued(x.Certificate, facts)
}

// chain returns the CA that a publication or rekey names, and checks that the certificate names it as its issuer.
func (val *validator) chain(tx *ledger.Parsed, p *ledger.Publish, x *Examined) (*endorser, *outcome) {
	v, refused := val.caEndorser(tx, p, x)
	if refused != nil {
		return nil, refused
	}
	if refusal := x.Certificate.NamesIssuer(v.ca.Name, v.ca.KeyID); refusal != nil {
		return nil, refuse(refusal)
	}
	return v, nil
}

// caEndorser is like chain, but does not check the certificate's issuer name.
func (val *validator) caEndorser(tx *ledger.Parsed, p *ledger.Publish, x *Examined) (*endorser, *outcome) {
	v, refusal := val.fold.st.registry.issuer(p, tx.Tx.Signers, val.header.Time)
	if refusal != nil {
		return nil, refuse(refusal)
	}
	if !slices.Contains(v.org.Profiles, p.Profile) {
		return nil, refuse(reason.New(reason.ProfileNotGranted, "%d", p.Profile))
	}
	if x.Certificate == nil {
		return nil, refuseError(x.NoParse)
	}
	return v, nil
}

// byChain returns the CA that endorses a publication, and checks the transaction's signers. Either the certificate's
// key or a line key of the CA's owner must sign. The owner's admins may countersign, and must do so if the CA or the
// line key is bulk-revoked.
func (val *validator) byChain(tx *ledger.Parsed, p *ledger.Publish, x *Examined) (*endorser, *outcome) {
	r := val.fold.st.registry
	v, refusal := val.caEndorser(tx, p, x)
	if refusal != nil {
		return nil, refusal
	}
	signers := tx.Tx.Signers
	admins := r.admins(v.ca.Owner, tx.Tx.Signers)
	if !slices.Contains(signers, x.SPKI) {
		i := slices.IndexFunc(signers, func(id ledger.Hash) bool {
			k := r.keys[id]
			return k != nil && k.Role == record.KeyRoleLine && k.Owner == v.ca.Owner
		})
		if i < 0 {
			return nil, refuse(reason.New(reason.WrongSigners,
				"neither the certificate's key nor a line key of the CA's owner signed"))
		}
		line, _, refused := val.lineEndorser(signers[i], admins, p)
		if refused != nil {
			return nil, refused
		}
		v.submitter = line.Line
		v.attests = p.Attested
	}
	if others := uint64(len(signers) - 1); others > 0 && admins != others {
		return nil, refuse(reason.New(reason.WrongSigners, "only the admins of the CA's owner may countersign"))
	}
	if refusal := x.Certificate.NamesIssuer(v.ca.Name, v.ca.KeyID); refusal != nil {
		return nil, refuse(refusal)
	}
	return v, nil
}

// identify returns the certificate with the device serial that its CA's identifier derives, and records that serial in
// the effects. A network function keeps its instance id instead.
func (v *endorser) identify(
	cert *profile.Certificate, profileID uint64, e *ledger.Effects,
) (*profile.Certificate, *outcome) {
	if v.ca == nil || v.ca.Identifier.Source == ledger.FromNames || profileID == uint64(profile.NF) {
		return cert, nil
	}
	serial, err := v.ca.Identifier.Serial(cert, v.ca.Key)
	if err != nil {
		return nil, refuseError(err)
	}
	e.Serial = serial
	return cert.WithSerial(serial), nil
}

// quotaKey returns the id of the line key whose quota applies in addition to the organisation's, or nil. A CA has no
// quota of its own.
func (v *endorser) quotaKey() *ledger.Hash {
	if v.ca != nil {
		return nil
	}
	return v.keyID()
}

// keyID returns the id of the endorsing key, or nil if the owner's admins endorse.
func (v *endorser) keyID() *ledger.Hash {
	if v.id == (ledger.Hash{}) {
		return nil
	}
	return &v.id
}

// recordEvidence records in the effects on what evidence a publication is accepted.
func (v *endorser) recordEvidence(e *ledger.Effects, namespaces []ledger.OrgID) {
	recordEvidence(e, v.line.Owner, v.id, namespaces)
	if v.ca != nil {
		e.Evidence = ledger.EvidenceChain
		e.Possession = ledger.PossessionRequest
	}
	if v.submitter != nil {
		e.Possession = unprovenPossession(v.attests)
	}
}

// unprovenPossession returns what the log records if a line key submits a CA-issued certificate.
func unprovenPossession(attested bool) uint64 {
	if attested {
		return ledger.PossessionAttested
	}
	return ledger.PossessionNone
}

// signed verifies the certificate's signature with the CA's key or, if there is no CA, with the certificate's own key.
func (v *endorser) signed(x *Examined, facts Facts) *outcome {
	switch {
	case v.ca != nil && !facts.Issued(v.ca.SPKI, x.Certificate):
		return refuse(reason.New(reason.IssuerSignature, ""))
	case v.ca == nil && !x.SelfSigned():
		return refuse(reason.New(reason.SelfSignature, ""))
	}
	return nil
}

// issuerBits returns the public key of a certificate's issuer in the form that an OCSP CertID hashes. The issuer is the
// CA that the publication names, or else the certificate itself.
func (r *registry) issuerBits(p *ledger.Publish, cert *profile.Certificate) []byte {
	if p.CA == nil {
		return cert.KeyBits
	}
	return r.cas[*p.CA].KeyBits
}

// checkEvidence checks that the evidence in the effects of a publication or rekey matches the operation. possession
// lists the kinds of proof of possession that the operation may have.
func checkEvidence(r *registry, p *ledger.Publish, e *ledger.Effects, possession ...uint64) error {
	if p.CA == nil {
		if e.Evidence == ledger.EvidenceChain {
			return fmt.Errorf("%w: the effects name a CA as endorser, but the operation does not", ErrBadEntries)
		}
		return nil
	}
	ca := r.cas[*p.CA]
	switch {
	case ca == nil:
		return fmt.Errorf("%w: the endorsing CA is not registered", ErrBadEntries)
	case e.Evidence != ledger.EvidenceChain || !slices.Contains(possession, e.Possession) || e.Endorser == nil ||
		*e.Endorser != ca.Key || *e.Owner != ca.Owner:
		return fmt.Errorf("%w: the effects do not match the CA-issued publication", ErrBadEntries)
	}
	return nil
}
