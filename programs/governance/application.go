package governance

import (
	"bytes"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/reason"
)

// MaxApplication is the size limit of an application file, in bytes.
const MaxApplication = 128 << 10

const applicationType = "QUORATE APPLICATION"

// An Application is an organisation's request to be registered, to become a member, or both. It comes from a stranger,
// so it holds neither operations nor paths. The proposer builds the operations from it with [Application.Proposal].
type Application struct {
	Channel ledger.Hash `cbor:"1,keyasint"` // id of the channel
	Name    string      `cbor:"2,keyasint"`
	// Organisation is the registration to make. It is nil if the applicant is registered, and only asks for a seat.
	Organisation *ledger.Organisation `cbor:"3,keyasint,omitempty"`
	Namespaces   []Claim              `cbor:"4,keyasint,omitempty"` // only with Organisation
	Seat         *Seat                `cbor:"5,keyasint,omitempty"` // nil if the applicant runs no node
}

// A Claim is a namespace that an applicant asks for.
type Claim struct {
	_     struct{} `cbor:",toarray"`
	Type  uint64
	Value string
}

// ParseClaim parses a namespace in the form TYPE:VALUE.
func ParseClaim(text string) (Claim, error) {
	name, value, _ := strings.Cut(text, ":")
	kind, ok := namespaceTypes[name]
	if !ok || value == "" {
		return Claim{}, fmt.Errorf("invalid namespace %q: use serial:PREFIX, dns:SUFFIX, plmn:MCC-MNC, hardware:OID or e164:+PREFIX", text)
	}
	if kind == ledger.NamespacePLMN {
		value = bootstrap.PaddedPLMN(value)
	}
	return Claim{Type: kind, Value: value}, nil
}

// A Seat is the part of an application that asks for a place in the member set.
type Seat struct {
	Keys     map[uint64][]byte `cbor:"1,keyasint"`           // the member's public keys, by purpose
	Replaces string            `cbor:"2,keyasint,omitempty"` // the member that leaves in the same step
	Delay    *ledger.Millis    `cbor:"3,keyasint,omitempty"` // see ledger.MemberSetChange
	Follows  ledger.Hash       `cbor:"4,keyasint"`           // SHA-256 of the member set that the applicant saw
	// Consents has an entry for each member of that set, in its order. The next set contains the id of the applicant's
	// organisation, and that id depends on which member proposes.
	Consents []Consent `cbor:"5,keyasint,omitempty"`
}

// A Consent has the signatures of the applicant's governance key for one member's proposal.
type Consent struct {
	_     struct{} `cbor:",toarray"`
	Set   []byte   // on the next member set
	Terms []byte   // on the whole proposal
}

// Encode returns the content of the application's file: one PEM block with deterministic CBOR.
func (a *Application) Encode() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: applicationType, Bytes: ledger.Encode(a)})
}

// IsApplication reports whether a file begins like an application.
func IsApplication(data []byte) bool {
	return bytes.HasPrefix(bytes.TrimSpace(data), []byte("-----BEGIN "+applicationType+"-----"))
}

// ParseApplication decodes an application file and checks its form. The error has the code reason.Malformed or
// reason.TooLarge.
func ParseApplication(data []byte) (*Application, error) {
	if len(data) > MaxApplication {
		return nil, reason.New(reason.TooLarge, "the application has %d bytes, but the limit is %d",
			len(data), MaxApplication)
	}
	block, rest := pem.Decode(data)
	if !IsApplication(data) || block == nil || block.Type != applicationType || len(bytes.TrimSpace(rest)) > 0 {
		return nil, reason.New(reason.Malformed, "the file is not one complete application from quorate join")
	}
	a := new(Application)
	if err := ledger.Decode(block.Bytes, a); err != nil {
		return nil, reason.New(reason.Malformed, "the application: %v", err)
	}
	if err := a.Check(); err != nil {
		return nil, reason.New(reason.Malformed, "the application: %v", err)
	}
	return a, nil
}

// Check checks that the parts of an application belong together. The ledger checks their values.
func (a *Application) Check() error {
	org := a.Organisation
	most := ledger.MaxProposalBodies - 1
	if a.Seat != nil {
		most--
	}
	switch {
	case !ledger.ValidName(a.Name):
		return fmt.Errorf("%q is not a valid name for an organisation", a.Name)
	case org == nil && (a.Seat == nil || len(a.Namespaces) > 0):
		return errors.New("a registered organisation can apply only to become a member")
	case org != nil && org.Name != a.Name:
		return fmt.Errorf("it is from %s, but registers %q", a.Name, org.Name)
	case org != nil && (org.Roles&ledger.RoleMember != 0) != (a.Seat != nil):
		return errors.New("it must ask for both the role member and a place in the member set, or for neither")
	case len(a.Namespaces) > most:
		return fmt.Errorf("%d namespaces are too many for one proposal: apply for at most %d", len(a.Namespaces), most)
	case a.Seat != nil && a.Seat.Replaces != "" && !ledger.ValidName(a.Seat.Replaces):
		return fmt.Errorf("%q is not a valid name for a member", a.Seat.Replaces)
	}
	return nil
}

// A Basis is the part of a ledger's state on which the proposal of an application depends.
type Basis struct {
	Channel    ledger.Hash
	Members    *ledger.MemberSet
	LastNumber uint64               // the highest number that a member has had
	Registered *client.Organisation // the organisation that has the applicant's name, or nil
	WasMember  bool                 // a member set has had the applicant's name
}

// ReadBasis returns the current basis for the application of an organisation.
func ReadBasis(ctx context.Context, c *client.Client, name string) (_ *Basis, err error) {
	b := new(Basis)
	if b.Channel, err = c.Channel(ctx); err != nil {
		return nil, err
	}
	if b.Members, _, err = c.Members().Current(ctx); err != nil {
		return nil, err
	}
	sets, err := c.Members().All(ctx)
	if err != nil {
		return nil, err
	}
	for _, set := range sets {
		b.LastNumber = max(b.LastNumber, set.Members[len(set.Members)-1].Number) // A set is sorted by number.
		b.WasMember = b.WasMember || set.ByName(name) != nil
	}
	all, err := c.Registry().Organisations(ctx)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(all, func(o client.Organisation) bool { return o.Name == name }); i >= 0 {
		b.Registered = &all[i]
	}
	return b, nil
}

// Nonce returns the nonce that the proposal must have. It is a hash, so that an applicant cannot choose the nonce of
// another proposal and take its record ids.
func (a *Application) Nonce() [16]byte {
	unsigned := *a
	if a.Seat != nil {
		unsigned.Seat = new(*a.Seat)
		unsigned.Seat.Consents = nil
	}
	sum := ledger.Sum(ledger.Encode(unsigned))
	return [16]byte(sum[:16])
}

// Title returns the default title of the proposal.
func (a *Application) Title() string {
	switch {
	case a.Seat == nil:
		return a.Name + " is registered"
	case a.Seat.Replaces != "":
		return a.Name + " replaces " + a.Seat.Replaces
	}
	return a.Name + " becomes a member"
}

// Sign makes the seat follow the basis's member set, and signs the proposal that each of its members could make. key is
// the applicant's governance key.
func (a *Application) Sign(b *Basis, key ledger.Signer) error {
	a.Seat.Follows = ledger.Sum(ledger.Encode(b.Members))
	a.Seat.Consents = nil
	for _, proposer := range b.Members.Members {
		bodies, change, err := a.operations(b, proposer.Number, nil)
		if err != nil {
			return err
		}
		signature, err := ledger.SignMemberSet(change.Document, key)
		if err != nil {
			return err
		}
		if err := change.SignTerms(bodies, key); err != nil {
			return err
		}
		a.Seat.Consents = append(a.Seat.Consents, Consent{Set: signature.Signature, Terms: change.Terms})
	}
	return nil
}

// Proposal returns the operations that the member with the given number proposes, with [Application.Nonce]. It fails if
// the application no longer fits the basis.
//
// evidence, which may be nil, is recorded with each namespace. The applicant has not signed that, so its node then
// waits until it has accepted the decision.
func (a *Application) Proposal(b *Basis, proposer uint64, evidence *ledger.Evidence) ([][]byte, error) {
	bodies, change, err := a.operations(b, proposer, nil)
	if err != nil {
		return nil, err
	}
	if change != nil {
		if err := a.Seat.consent(b.Members, proposer, change, bodies); err != nil {
			return nil, err
		}
	}
	if evidence != nil && len(a.Namespaces) > 0 {
		if bodies, _, err = a.operations(b, proposer, evidence); err != nil {
			return nil, err
		}
		if change != nil {
			change.Terms = nil
		}
	}
	if change != nil {
		bodies = append(bodies, ledger.EncodeBody(ledger.OpMemberSet, change))
	}
	return bodies, nil
}

// consent verifies the applicant's signature on a member's proposal, and adds its signatures to the change.
func (s *Seat) consent(now *ledger.MemberSet, proposer uint64, c *ledger.MemberSetChange, bodies [][]byte) error {
	i := slices.IndexFunc(now.Members, func(m ledger.Member) bool { return m.Number == proposer })
	key := s.Keys[ledger.KeyGovernance]
	if i < 0 || i >= len(s.Consents) || !profile.VerifySPKI(key, c.TermsMessage(bodies), s.Consents[i].Terms) {
		return reason.New(reason.MemberConsent, "the application's signature does not fit this ledger; %s", askAgain)
	}
	c.Signatures = []ledger.MemberSignature{{Key: ledger.Sum(key), Signature: s.Consents[i].Set}}
	c.Terms = s.Consents[i].Terms
	return nil
}

const askAgain = "ask the applicant to run quorate join again, and to send the new file"

// fits checks that the application is for this ledger as it is now.
func (a *Application) fits(b *Basis) error {
	switch {
	case a.Channel != b.Channel:
		return reason.New(reason.WrongChannel, "the application is for channel %x, not %x", a.Channel, b.Channel)
	case a.Seat != nil && b.WasMember:
		return reason.New(reason.MemberReused, "%s is or has been a member", a.Name)
	case a.Seat != nil && a.Seat.Follows != ledger.Sum(ledger.Encode(b.Members)):
		return reason.New(reason.MemberSetNotNext, "the members have changed since %s applied; %s", a.Name, askAgain)
	case a.Organisation != nil && b.Registered != nil:
		return reason.New(reason.NameTaken, "%s is registered already; %s", a.Name, askAgain)
	case a.Organisation == nil && b.Registered == nil:
		return reason.New(reason.MemberUnregistered, "organisation %q", a.Name)
	}
	return nil
}

// operations returns the operations that register the applicant, and its unsigned change of the member set, if any.
func (a *Application) operations(
	b *Basis, proposer uint64, evidence *ledger.Evidence,
) (bodies [][]byte, _ *ledger.MemberSetChange, _ error) {
	if err := a.Check(); err != nil {
		return nil, nil, err
	}
	if err := a.fits(b); err != nil {
		return nil, nil, err
	}
	var id ledger.OrgID
	if a.Organisation != nil {
		id = ledger.RecordID(ledger.ProposalSeed(a.Nonce(), proposer), 0)
		bodies = append(bodies, ledger.EncodeBody(ledger.OpOrganisation, a.Organisation))
	} else {
		id = b.Registered.ID
		if b.Registered.Roles&ledger.RoleMember == 0 {
			bodies = append(bodies, memberRole(b.Registered))
		}
	}
	for _, n := range a.Namespaces {
		namespace := ledger.Namespace{Owner: id, Type: n.Type, Value: n.Value, Evidence: evidence}
		bodies = append(bodies, ledger.EncodeBody(ledger.OpNamespace, namespace))
	}
	if a.Seat == nil {
		return bodies, nil, nil
	}
	next := b.Members.Successor()
	if a.Seat.Replaces != "" {
		if err := removeMember(next, a.Seat.Replaces); err != nil {
			return nil, nil, err
		}
	}
	newcomer := ledger.Member{Number: b.LastNumber + 1, Name: a.Name, Org: id, Keys: a.Seat.Keys}
	next.Members = append(next.Members, newcomer)
	change, err := ChangeTo(b.Members, next, 0)
	if err != nil {
		return nil, nil, err
	}
	change.Delay = a.Seat.Delay
	return bodies, change, nil
}

// ParseEvidence parses METHOD:FILE into the evidence that control of a namespace was checked at a time.
func ParseEvidence(text string, checked ledger.Millis) (*ledger.Evidence, error) {
	name, path, _ := strings.Cut(text, ":")
	method, err := input.Named("method", name, methods)
	if err != nil {
		return nil, err
	}
	document, err := input.ReadSmall(path, 1<<30)
	if err != nil {
		return nil, err
	}
	return &ledger.Evidence{Method: method, Document: ledger.Sum(document), Checked: checked}, nil
}
