package state

import (
	"bytes"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// resilientSize is the smallest number of members that tolerates the failure of one.
const resilientSize = 4

// mayAdmitAtOnce reports whether a proposal needs no activation delay, although it grants privileges. That is so below
// four members, if it only admits newcomers and takes nothing from anybody. A small ledger stops when any member fails,
// so it must be able to grow quickly. operations are the arguments of the proposal's operations.
func (s *State) mayAdmitAtOnce(operations []any) bool {
	return len(s.registry.newestSet().Members) < resilientSize &&
		!slices.ContainsFunc(operations, func(args any) bool { return !s.onlyAdmits(args) })
}

// onlyAdmits reports whether an operation registers an organisation, gives that one unused names, or adds a member.
func (s *State) onlyAdmits(args any) bool {
	r := s.registry
	switch op := args.(type) {
	case *ledger.Organisation:
		return true
	case *ledger.Namespace:
		// The same proposal must register the owner. Any operator may be using a private name, and would lose it.
		private := op.Type == ledger.NamespaceDNS && profile.PrivateName(op.Value)
		return r.orgs[op.Owner] == nil && !private && !r.everOverlapped(op)
	case *ledger.OrganisationChange: // A registered organisation needs the role before it can become a member.
		o := r.orgs[op.Organisation]
		return o != nil && bytes.Equal(ledger.Encode(op), ledger.Encode(ledger.OrganisationChange{
			Organisation: op.Organisation, Roles: new(o.Roles | ledger.RoleMember),
		}))
	case *ledger.MemberSetChange: // A founder must not shorten its own delay by admitting a second member.
		next, err := ledger.ParseMemberSet(op.Document)
		return err == nil && len(next.Members) > len(r.newestSet().Members) &&
			(op.Delay == nil || *op.Delay >= s.channel.Delay)
	}
	return false
}

// everOverlapped reports whether a namespace shares a name with any that has been granted. Ended ones count, because
// ending a namespace never waits, and the members could otherwise give it to a newcomer without any warning.
func (r *registry) everOverlapped(n *ledger.Namespace) bool {
	for _, other := range r.namespaces {
		prefixed := strings.HasPrefix(n.Value, other.Value) || strings.HasPrefix(other.Value, n.Value)
		if other.Type == n.Type &&
			(ledger.Overlap(n.Type, n.Value, other.Value) || n.Type == ledger.NamespaceSerial && prefixed) {
			return true
		}
	}
	return false
}

// checkNoOtherNewcomer refuses to propose or approve a new member while another is approved and has not joined yet.
// Both proposals name the same next member set, so one would make the other void.
func (f *applier) checkNoOtherNewcomer(p *ledger.Propose) *reason.Error {
	if next := f.st.registry.setIn(p); next == nil || f.st.registry.newestSet().Newcomer(next) == nil {
		return nil
	}
	delayed := slices.ContainsFunc(f.st.Applicants(), func(a Applicant) bool { return a.Due != 0 })
	if delayed || f.pendingAdmission() != nil {
		return reason.New(reason.MemberJoining, "")
	}
	return nil
}
