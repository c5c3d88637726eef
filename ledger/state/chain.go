package state

import (
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
)

// Publication by chain: the registered CA that issued a certificate vouches for its names, within
// the namespaces of its registration, and the certificate's own key signs the transaction. So two signatures stand
// behind an entry: the CA's says whose the names are, the device's that the key is there, in this transaction and no
// other. A CA's key signs certificates and never a transaction.
//
// If the device's key is out of reach, a line key of the CA's owner signs the transaction instead. The entry then says
// that possession was not shown.

// vouching is on whose word a publication is judged.
type vouching struct {
	id   ledger.Hash           // of the line key, or of the CA's key; zero: the owner's admins vouch
	line *ledger.RegisteredKey // the line key; of a CA, what its registration would be as one
	org  *ledger.OrgRecord     // whose it is
	ca   *ledger.CARecord      // nil: a line key
	// submitter is the line key that signed for a CA-issued certificate in place of the device, or nil.
	submitter *ledger.LineKey
}

// issuer is the CA that an operation names as the one that vouches, and whether it may now: a publication that so many
// admins of its owner sign with. The order of the checks is part of the rules.
func (s *State) issuer(p *ledger.Publish, signers []ledger.Hash, now ledger.Millis) (*vouching, *reason.Error) {
	r := s.registry
	ca := r.cas[*p.CA]
	if ca == nil {
		return nil, reason.New(reason.IssuerNotRegistered, "%x", *p.CA)
	}
	org := r.orgs[ca.Owner]
	switch t := int64(now / 1000); {
	case t < ca.NotBefore || t > ca.NotAfter:
		return nil, reason.New(reason.CANotInForce, "")
	case org == nil || org.State != ledger.OrgActive:
		return nil, reason.New(reason.OrganisationState, "")
	case s.countersigned(r.keys[ca.Key]) && r.admins(ca.Owner, signers) < org.AdminM:
		return nil, reason.New(reason.Countersignature, "")
	}
	line := &ledger.RegisteredKey{Role: ledger.KeyRoleCA, Owner: ca.Owner, Line: &ledger.LineKey{Owner: ca.Owner, Namespaces: ca.Namespaces}}
	return &vouching{id: ca.Key, line: line, org: org, ca: ca}, nil
}

// issued demands that a CA issued a certificate: it is named as the issuer, and its key made the signature.
func (v *vouching) issued(cert *profile.Certificate, facts Facts) *reason.Error {
	if no := cert.NamesIssuer(v.ca.Name, v.ca.KeyID); no != nil {
		return no
	}
	if !facts.Issued(v.ca.SPKI, cert) {
		return reason.New(reason.IssuerSignature, "")
	}
	return nil
}

// newcomer authenticates a key that nobody registered or published: the key of a certificate that the operation
// publishes, and a registered CA signed. Without the CA's signature anybody could fill the log with transactions by
// keys of his own.
func (s *State) newcomer(p *ledger.Publish, x *Examined, signers []ledger.Hash, now ledger.Millis, facts Facts) *reason.Error {
	v, no := s.issuer(p, signers, now)
	if no != nil {
		return no
	}
	return v.issued(x.Certificate, facts)
}

// chain finds the CA that a publication, or a rekey, names.
func (j *judge) chain(tx *ledger.Parsed, p *ledger.Publish, x *Examined) (*vouching, *outcome) {
	v, no := j.mayVouch(tx, p, x)
	if no != nil {
		return nil, no
	}
	if no := x.Certificate.NamesIssuer(v.ca.Name, v.ca.KeyID); no != nil {
		return nil, refuse(no)
	}
	return v, nil
}

// mayVouch is chain without a look at whom the certificate names as its issuer.
func (j *judge) mayVouch(tx *ledger.Parsed, p *ledger.Publish, x *Examined) (*vouching, *outcome) {
	v, no := j.fold.st.issuer(p, tx.Tx.Signers, j.header.Time)
	if no != nil {
		return nil, refuse(no)
	}
	if !slices.Contains(v.org.Profiles, p.Profile) {
		return nil, refuse(reason.New(reason.ProfileNotGranted, "%d", p.Profile))
	}
	if x.Certificate == nil {
		return nil, refuseError(x.NoParse)
	}
	return v, nil
}

// byChain finds the CA that endorses a publication, and checks the transaction's signers: the certificate's key or a line
// key of the CA's owner, and the owner's admins if the CA or the line key is cut off.
func (j *judge) byChain(tx *ledger.Parsed, p *ledger.Publish, x *Examined) (*vouching, *outcome) {
	s := j.fold.st
	v, refusal := j.mayVouch(tx, p, x)
	if refusal != nil {
		return nil, refusal
	}
	signers, admins := tx.Tx.Signers, s.registry.admins(v.ca.Owner, tx.Tx.Signers)
	cutOff := s.countersigned(s.registry.keys[v.id])
	if !slices.Contains(signers, x.SPKI) {
		i := slices.IndexFunc(signers, func(id ledger.Hash) bool {
			k := s.registry.keys[id]
			return k != nil && k.Role == ledger.KeyRoleLine && k.Owner == v.ca.Owner
		})
		if i < 0 {
			return nil, refuse(reason.New(reason.WrongSigners, "neither the certificate's key nor a line key of the CA's owner signed"))
		}
		line, _, no := j.vouching(signers[i], admins, p)
		if no != nil {
			return nil, no
		}
		v.submitter, cutOff = line.Line, cutOff || s.countersigned(line)
	}
	if others := uint64(len(signers) - 1); others > 0 && (!cutOff || admins != others) {
		return nil, refuse(reason.New(reason.WrongSigners, "only a key that is cut off needs further signers"))
	}
	if no := x.Certificate.NamesIssuer(v.ca.Name, v.ca.KeyID); no != nil {
		return nil, refuse(no)
	}
	return v, nil
}

// needsPossession refuses to make the key of an operator certificate a device's key unless that key signed. Such keys
// are on the log for anybody to copy, and a device's owner may blocklist its key, which revokes every operator
// certificate that has it. known is the key's record, or nil.
func (j *judge) needsPossession(v *vouching, known *ledger.KeyRecord, key ledger.Hash) (*outcome, error) {
	if v.submitter == nil || known != nil {
		return nil, nil
	}
	attested, err := j.fold.st.attestedKey(key)
	if attested == nil || err != nil {
		return nil, err
	}
	return refuse(reason.New(reason.KeyOfAnotherOwner, "key %x has an operator certificate, so it must sign", key)), nil
}

// quotaKey is whose own quota counts, beside the organisation's: a line key's. A CA has none.
func (v *vouching) quotaKey() *ledger.Hash {
	if v.ca != nil {
		return nil
	}
	return v.voucher()
}

// voucher is the key that vouches; nil: the owner's admins do.
func (v *vouching) voucher() *ledger.Hash {
	if v.id == (ledger.Hash{}) {
		return nil
	}
	return &v.id
}

// entitle writes down what a publication is accepted on.
func (v *vouching) entitle(e *ledger.Effects, namespaces []ledger.OrgID) {
	entitle(e, v.line.Owner, v.id, namespaces)
	if v.ca != nil {
		e.Evidence, e.Possession = ledger.EvidenceChain, ledger.PossessionRequest
	}
	if v.submitter != nil {
		e.Possession = ledger.PossessionNone
	}
}

// signed checks the certificate's signature: by the CA's key, or by its own.
func (v *vouching) signed(x *Examined, facts Facts) *outcome {
	switch {
	case v.ca != nil && !facts.Issued(v.ca.SPKI, x.Certificate):
		return refuse(reason.New(reason.IssuerSignature, ""))
	case v.ca == nil && !x.SelfSigned():
		return refuse(reason.New(reason.SelfSignature, ""))
	}
	return nil
}

// issuerBits are the key of a certificate's issuer as CertIDs have it: of the CA that a publication names, else its
// own.
func (r *registry) issuerBits(p *ledger.Publish, cert *profile.Certificate) []byte {
	if p.CA == nil {
		return cert.KeyBits
	}
	return r.cas[*p.CA].KeyBits
}

// chained demands of a publication's leaf, or a rekey's, that its evidence is the one its operation has. possession lists
// what such an operation may show.
func (f *folder) chained(p *ledger.Publish, e *ledger.Effects, possession ...uint64) error {
	if p.CA == nil {
		if e.Evidence == ledger.EvidenceChain {
			return fmt.Errorf("%w: vouched for by a CA that it does not name", ErrBadLeaves)
		}
		return nil
	}
	ca := f.st.registry.cas[*p.CA]
	switch {
	case ca == nil:
		return fmt.Errorf("%w: vouched for by a CA that is not registered", ErrBadLeaves)
	case e.Evidence != ledger.EvidenceChain || !slices.Contains(possession, e.Possession) || e.Voucher == nil || *e.Voucher != ca.Key || *e.Owner != ca.Owner:
		return fmt.Errorf("%w: a publication by chain with effects that are not its own", ErrBadLeaves)
	}
	return nil
}
