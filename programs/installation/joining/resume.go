package joining

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"syscall"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/governance"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/disk"
	"github.com/quorate-pki/quorate/reason"
)

// A Stage says how far an application has come.
type Stage string

// The stages of an application.
const (
	Unproposed Stage = "unproposed" // no member has proposed it, or its proposal or admission has ended
	Renewed    Stage = "renewed"    // it no longer fitted, so Resume has written a new one
	Proposed   Stage = "proposed"   // the members are voting
	Delayed    Stage = "delayed"    // the members have approved it, and the activation delay runs
	Candidate  Stage = "candidate"  // the applicant becomes a member once its node is ready
	Registered Stage = "registered" // the end for an applicant that runs no node
	Member     Stage = "member"
)

// ResumeConfig describes a folder that [Create] has made.
type ResumeConfig struct {
	Dir string
	// Accept shows the decisions that the applicant has not seen, and returns an error unless it accepts them.
	Accept func(decisions []Term) error

	// The fields below are optional.

	Nodes  []string      // URLs to ask in place of those that Create was given
	Reader ledger.Signer // for a private channel
	Signer string        // the governance key, if it has left the folder; only a new application needs it
	// Connect returns a client for a trust policy file that also uses the nodes that the members have announced. It is
	// not called if Nodes is set.
	Connect func(policyFile string, cfg client.Config) (*client.Client, error)
}

// A Status describes an application as the ledger has it now.
type Status struct {
	Stage       Stage
	Application *governance.Application
	Members     *ledger.MemberSet
	// Proposal is the one that has the application. At the stage Unproposed, it is a recent one that has ended, or nil.
	Proposal *wire.ProposalPage
	// Ahead is another applicant that the members have approved, and that must join first. It is usually nil.
	Ahead *governance.Candidate
	// United says that the folder has come from a ledger of its own.
	United bool

	nodes  []string // the configured URLs
	client *client.Client
	basis  *governance.Basis
}

// Exists reports whether dir is a folder that [Create] has made. It fails if it cannot tell.
func Exists(dir string) (bool, error) {
	half, err := installation.HalfCreated(dir)
	if err != nil {
		return false, err
	}
	if half {
		return false, nil
	}
	_, err = os.Stat(in(dir, recordFile))
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return false, nil
	}
	return err == nil, err
}

// Moved reports whether dir is what remains of a member's folder from [Create] after its configuration and its state
// have moved elsewhere. A founder's folder has a root certificate and no application.
func Moved(dir string) (bool, error) {
	half, err := installation.HalfCreated(dir)
	if err != nil {
		return false, err
	}
	if half {
		return false, nil
	}
	names, err := disk.Children(dir)
	if err != nil {
		return false, err
	}
	switch {
	case slices.Contains(names, installation.StateDir), slices.Contains(names, installation.ConfigName):
		return false, nil
	case slices.Contains(names, ApplicationFile):
		return true, nil
	case slices.Contains(names, installation.RootName):
		return false, nil
	}
	return disk.Exists(in(dir, installation.GovernanceKey))
}

// A resumption is one run of Resume.
type resumption struct {
	ResumeConfig
	Status
	ctx    context.Context
	ledger client.Config
}

// Resume reports how far a folder's application has come. For a future member, it lets the applicant accept the
// decisions since the last run, and writes a new application if the old one no longer fits. It never opens the node's
// data, so the node may be running. It changes nothing once the applicant is a member.
func Resume(ctx context.Context, cfg ResumeConfig) (*Status, error) {
	r := &resumption{ResumeConfig: cfg, ctx: ctx}
	if err := r.open(); err != nil {
		return nil, err
	}
	if err := r.findStage(); err != nil {
		return nil, err
	}
	if r.Stage == Member || r.Stage == Registered {
		return &r.Status, nil
	}
	if r.Application.Seat != nil {
		if err := r.acceptDecisions(); err != nil {
			return nil, err
		}
	}
	if r.Application.Seat != nil && (r.Stage == Unproposed || r.Stage == Proposed) {
		var err error
		if r.Ahead, err = governance.ApprovedCandidate(ctx, r.client, r.Members); err != nil {
			return nil, err
		}
	}
	if r.Stage != Unproposed {
		return &r.Status, nil
	}
	if _, err := r.Application.Proposal(r.basis, r.Members.Members[0].Number, nil); err != nil {
		if err := r.renew(); err != nil {
			return nil, err
		}
	}
	return &r.Status, writeApplication(r.Dir, r.ledger, r.Application)
}

// open reads the folder's record, and the state on which its application depends.
func (r *resumption) open() error {
	path := in(r.Dir, recordFile)
	data, err := input.ReadSmall(path, 2*governance.MaxApplication)
	if err != nil {
		return err
	}
	var saved folderRecord
	if err := input.StrictJSON(data, &saved); err != nil {
		return input.Usage(fmt.Errorf("%s: %w", path, err))
	}
	if saved.Registered != "" {
		r.Application = &governance.Application{Name: saved.Registered}
	} else {
		r.Application, err = governance.ParseApplication([]byte(saved.Application))
		if err != nil {
			return input.Usage(fmt.Errorf("%s: %w", path, err))
		}
	}
	if r.United, err = disk.Exists(in(r.Dir, ArchivePolicy)); err != nil {
		return err
	}
	if err := r.connect(saved); err != nil {
		return err
	}
	// The proposer builds the operations again, from its own node's records.
	if r.basis, err = governance.ReadBasis(client.WithAnnounced(r.ctx), r.client, r.Application.Name); err != nil {
		return err
	}
	r.Members = r.basis.Members
	r.nodes = r.ledger.Nodes
	return nil
}

// connect sets r.ledger and r.client.
func (r *resumption) connect(saved folderRecord) error {
	file := in(r.Dir, installation.PolicyFile)
	policy, err := input.ParsePolicyFile(file) // Connect may have a renewed copy, and the client checks the expiry.
	if err != nil {
		return err
	}
	r.ledger = client.Config{Nodes: saved.Nodes, Policy: policy, Channel: saved.Channel, Reader: r.Reader}
	if len(r.Nodes) > 0 {
		r.ledger.Nodes = r.Nodes
	} else if r.Connect != nil {
		r.client, err = r.Connect(file, r.ledger)
		return err
	}
	if r.client, err = client.New(r.ledger); err != nil {
		return input.Usage(err)
	}
	return nil
}

// findStage sets r.Stage and r.Proposal. It fails if the application can no longer succeed.
func (r *resumption) findStage() error {
	a := r.Application
	if r.isApplicant(r.Members.ByName(a.Name)) {
		r.Stage = Member
		return nil
	}
	if err := r.checkName(); err != nil {
		return err
	}
	if a.Seat == nil && r.basis.Registered != nil {
		r.Stage = Registered
		return nil
	}
	// The node checks its admission in its own copy of the log.
	admission, err := r.client.Admission(client.WithAnnounced(r.ctx))
	if err != nil {
		return err
	}
	if admission != nil && admission.StateAt(ledger.MillisOf(time.Now())) == record.AdmissionPending &&
		r.isIn(admission.Document) {
		r.Stage = Candidate
		r.Proposal, err = r.client.Governance().Proposal(r.ctx, admission.ID.Proposal)
		return err
	}
	return r.findProposal()
}

// recentProposals is the number of proposals among which findProposal looks for one that has ended.
const recentProposals = 20

// findProposal sets r.Stage and r.Proposal for an application that the members have not admitted.
func (r *resumption) findProposal() error {
	has := func(p *wire.ProposalPage) bool {
		return slices.ContainsFunc(p.Proposal.Proposal.Operations, r.isProposedBy)
	}
	r.Stage = Unproposed
	err := governance.EachProposal(r.ctx, r.client, false, func(p *wire.ProposalPage) {
		if has(p) && p.Status.Due != nil {
			r.Stage = Delayed
			r.Proposal = p
		} else if has(p) && r.Stage != Delayed {
			r.Stage = Proposed
			r.Proposal = p
		}
	})
	if err != nil {
		return err
	}
	if r.Proposal != nil {
		return nil
	}
	seen := 0
	for p, err := range governance.Proposals(r.ctx, r.client, 0, true) {
		if err != nil {
			return err
		}
		seen++
		if seen > recentProposals {
			break
		}
		if has(p) {
			r.Proposal = p
			break
		}
	}
	return nil
}

// checkName fails if the applicant's name belongs to another organisation, or has been that of a member.
func (r *resumption) checkName() error {
	a := r.Application
	if r.basis.Registered == nil {
		return nil
	}
	if a.Organisation != nil {
		// The admins may have changed since, so this compares the keys of the registration.
		first, err := r.client.Registry().Organisation(r.ctx, a.Name)
		if err != nil {
			return err
		}
		if !slices.EqualFunc(first.AdminKeys, a.Organisation.AdminKeys, bytes.Equal) ||
			first.AdminM != a.Organisation.AdminM {
			return reason.New(reason.NameTaken, "the members have registered %s with other admins than yours; tell them, or apply with another --org in a new directory", a.Name)
		}
	}
	if a.Seat != nil && r.basis.WasMember {
		return reason.New(reason.MemberReused, "%s has been a member, and a member's name is never used again; apply with another --org in a new directory", a.Name)
	}
	return nil
}

// isApplicant reports whether a member, which may be nil, has a key of the application. It may have replaced others.
func (r *resumption) isApplicant(m *ledger.Member) bool {
	if m == nil || r.Application.Seat == nil {
		return false
	}
	for purpose, spki := range r.Application.Seat.Keys {
		if bytes.Equal(m.Keys[purpose], spki) {
			return true
		}
	}
	return false
}

// isIn reports whether an encoded member set follows the current one, and has the applicant with all its keys. An
// earlier application from the same folder has the same governance key, but the keys of a node that is gone.
func (r *resumption) isIn(document []byte) bool {
	set, err := ledger.ParseMemberSet(document)
	if err != nil || set.Number != r.Members.Number+1 || r.Application.Seat == nil {
		return false
	}
	m := set.ByName(r.Application.Name)
	return m != nil && maps.EqualFunc(m.Keys, r.Application.Seat.Keys, bytes.Equal)
}

// isProposedBy reports whether an operation would complete the application.
func (r *resumption) isProposedBy(o wire.Operation) bool {
	switch op := o.Args().(type) {
	case *ledger.MemberSetChange:
		return r.isIn(op.Document)
	case *ledger.Organisation:
		return r.Application.Seat == nil && op.Name == r.Application.Name &&
			shareAKey(op.AdminKeys, r.Application.Organisation.AdminKeys)
	}
	return false
}

// acceptDecisions lets the applicant accept the decisions after the node's accepted_decision, and raises that setting.
// It edits only the number, so that the rest of the file stays as its owner wrote it.
func (r *resumption) acceptDecisions() error {
	path := in(r.Dir, installation.ConfigName)
	file, err := installation.ReadFile(path)
	if err != nil {
		return err
	}
	if file.Node == nil || file.Node.AcceptedDecision == nil { // Such a node accepts every decision.
		return nil
	}
	decisions, last, err := decisionsAfter(r.ctx, r.client, *file.Node.AcceptedDecision)
	if err != nil {
		return err
	}
	if len(decisions) == 0 || len(decisions) == 1 && r.hasSigned(last) {
		return nil
	}
	if err := r.Accept(decisions); err != nil {
		return err
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	setting := regexp.MustCompile(`("accepted_decision"\s*:\s*)\d+`)
	return input.WriteThrough(path, func(w io.Writer) error {
		_, err := w.Write(setting.ReplaceAll(text, fmt.Appendf(nil, "${1}%d", last)))
		return err
	})
}

// hasSigned reports whether the vote at a log index approved the application, in a proposal that the applicant has
// signed as a whole. Its node does not wait for that decision to be accepted.
func (r *resumption) hasSigned(vote uint64) bool {
	if r.Stage != Delayed && r.Stage != Candidate {
		return false
	}
	change, _ := governance.NextMembers(r.Proposal.Proposal.Proposal.Operations)
	return r.Proposal.Status.Ended == vote && change != nil && len(change.Terms) > 0
}

// renew signs the application again for the current members, without the parts that have become void.
func (r *resumption) renew() error {
	a := r.Application
	if a.Seat == nil {
		return errors.New("the application does not fit the ledger; apply again in a new directory")
	}
	if r.basis.Registered != nil {
		a.Organisation = nil
		a.Namespaces = nil
	}
	if r.Members.ByName(a.Seat.Replaces) == nil {
		a.Seat.Replaces = ""
	}
	if !addsSecondMember(a.Seat, r.Members) {
		a.Seat.Delay = nil
	}
	key, err := readKnownSigner(cmp.Or(r.Signer, in(r.Dir, installation.GovernanceKey)),
		a.Seat.Keys[ledger.KeyGovernance])
	if err != nil {
		return input.Usage(fmt.Errorf("a new application needs the governance key of %s; give it with --signer: %w",
			a.Name, err))
	}
	r.Stage = Renewed
	return a.Sign(r.basis, key)
}

// readKnownSigner opens a private key, and checks that its SubjectPublicKeyInfo is want.
func readKnownSigner(path string, want []byte) (ledger.Signer, error) {
	key, spki, err := input.ReadSigner(path)
	if err != nil {
		return nil, err
	}
	if !bytes.Equal(spki, want) {
		return nil, errors.New("this is another key")
	}
	return key, nil
}
