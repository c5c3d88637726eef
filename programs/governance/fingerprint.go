package governance

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// Fingerprint returns the value that an applicant confirms to the members by another route. It covers the name, the
// whole registration, the namespaces and the member's keys. Each voter computes it from the proposal with [Applicants],
// so neither a courier nor the proposer can change any of those, or give them to another organisation.
//
// It leaves out what depends on the other members, so that it stays the same when the applicant must apply again.
func (a *Application) Fingerprint() ledger.Hash {
	covered := Application{Name: a.Name, Organisation: a.Organisation, Namespaces: a.Namespaces}
	if a.Seat != nil {
		covered.Seat = &Seat{Keys: a.Seat.Keys}
	}
	return ledger.Sum(append([]byte("quorate/applicant/1\n"), ledger.Encode(covered)...))
}

// Uncovered names something in a proposal that no applicant's fingerprint covers.
type Uncovered struct {
	Operation int    // position in the proposal, from 0
	Part      string // such as "the removal of the member ca-b"; empty for the whole operation
}

// Applicants returns the applications in a proposal's operations, with only the fields that their fingerprints cover.
// It also returns everything else that the operations do, which a review must show beside the fingerprints.
//
// basis is that of the member that the proposal adds, or nil if it adds none.
func Applicants(operations []wire.Operation, basis *Basis) ([]*Application, []Uncovered) {
	r := &attribution{byID: map[string]*Application{}, covered: make([]bool, len(operations))}
	for i, o := range operations {
		switch op := o.Args().(type) {
		case *ledger.Organisation:
			a := &Application{Name: op.Name, Organisation: op}
			r.applicants = append(r.applicants, a)
			r.byID[o.ID] = a
			r.covered[i] = true
		case *ledger.Namespace:
			r.addNamespace(i, op)
		case *ledger.MemberSetChange:
			if basis != nil {
				r.addSeat(operations[:i], op, basis)
			}
		}
	}
	for i, covered := range r.covered {
		if !covered {
			r.mark(i, "")
		}
	}
	return r.applicants, r.uncovered
}

// An attribution assigns the operations of one proposal to its applicants.
type attribution struct {
	applicants []*Application
	byID       map[string]*Application // by the organisation's id in hex
	covered    []bool                  // by operation
	uncovered  []Uncovered
}

func (r *attribution) mark(operation int, part string) {
	r.uncovered = append(r.uncovered, Uncovered{operation, part})
}

// addNamespace counts a namespace for its owner, if that is an applicant. A seat ends an application.
func (r *attribution) addNamespace(i int, n *ledger.Namespace) {
	a := r.byID[n.Owner.String()]
	if a == nil || a.Seat != nil {
		return
	}
	a.Namespaces = append(a.Namespaces, Claim{Type: n.Type, Value: n.Value})
	r.covered[i] = true
	if n.Evidence != nil {
		r.mark(i, "the proposer's evidence")
	}
}

// addSeat counts a new member for the organisation that has both its name and its id. earlier has the operations
// before the change.
func (r *attribution) addSeat(earlier []wire.Operation, change *ledger.MemberSetChange, basis *Basis) {
	now := basis.Members
	next, err := ledger.ParseMemberSet(change.Document)
	if err != nil {
		return
	}
	newcomer := now.Newcomer(next)
	if newcomer == nil {
		return
	}
	a := r.byID[newcomer.Org.String()]
	if a == nil {
		a = r.addRegistered(earlier, newcomer, basis.Registered)
	}
	if a == nil || a.Name != newcomer.Name || a.Seat != nil {
		return
	}
	i := len(earlier)
	a.Seat = &Seat{Keys: newcomer.Keys}
	r.covered[i] = true

	// Build the set that an application leads to, so that any other difference shows.
	expected := now.Successor()
	expected.Members = nil
	for _, m := range now.Members {
		if next.ByNumber(m.Number) == nil {
			r.mark(i, "the removal of the member "+m.Name)
		} else {
			expected.Members = append(expected.Members, m)
		}
	}
	expected.Members = append(expected.Members, *newcomer)
	expected.Quorum = next.Quorum
	if !bytes.Equal(ledger.Encode(expected), change.Document) {
		r.mark(i, "the other changes of the member set")
	}
	if newcomer.Number != basis.LastNumber+1 { // A huge number would leave none for later members.
		r.mark(i, fmt.Sprintf("the member number %d", newcomer.Number))
	}
	if next.Quorum != SmallestQuorum(uint64(len(next.Members))) {
		r.mark(i, fmt.Sprintf("the quorum of %d", next.Quorum))
	}
	if change.Delay != nil {
		r.mark(i, fmt.Sprintf("the minimum activation delay of %s", time.Duration(*change.Delay)*time.Millisecond))
	}
}

// addRegistered adds the application of a registered organisation for a seat. That includes the operation that gives it
// the role member, and nothing more. It returns nil if the seat does not belong to such an organisation.
func (r *attribution) addRegistered(
	earlier []wire.Operation, newcomer *ledger.Member, org *client.Organisation,
) *Application {
	if org == nil || org.ID != newcomer.Org || org.Name != newcomer.Name {
		return nil
	}
	if org.Roles&ledger.RoleMember == 0 {
		i := slices.IndexFunc(earlier, func(o wire.Operation) bool { return bytes.Equal(o.Body, memberRole(org)) })
		if i < 0 {
			r.mark(len(earlier), "the roles of "+org.Name)
		} else {
			r.covered[i] = true
		}
	}
	a := &Application{Name: newcomer.Name}
	r.applicants = append(r.applicants, a)
	r.byID[newcomer.Org.String()] = a
	return a
}

// memberRole returns the operation that adds the role member to an organisation's roles.
func memberRole(org *client.Organisation) []byte {
	change := ledger.OrganisationChange{Organisation: org.ID, Roles: new(org.Roles | ledger.RoleMember)}
	return ledger.EncodeBody(ledger.OpOrganisationChange, change)
}
