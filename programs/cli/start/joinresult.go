package start

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/governance"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/joining"
)

// joined is the JSON form of the result of "quorate join".
type joined struct {
	Organisation string        `json:"organisation"`
	Stage        joining.Stage `json:"stage"`
	Application  string        `json:"application"` // the path of the file
	Fingerprint  string        `json:"application_fingerprint"`
	Proposal     uint64        `json:"proposal,omitempty"` // log index
	Config       string        `json:"config,omitempty"`   // only with a node
	Context      string        `json:"context,omitempty"`  // only if this run saved one
}

// path returns a path of the folder's layout.
func (j *joinFlags) path(name string) string { return filepath.Join(j.dir, filepath.FromSlash(name)) }

func (j *joinFlags) newJoined(a *governance.Application, stage joining.Stage) *joined {
	r := &joined{
		Organisation: a.Name,
		Stage:        stage,
		Application:  j.path(joining.ApplicationFile),
		Fingerprint:  fmt.Sprintf("%x", a.Fingerprint()),
	}
	if a.Seat != nil {
		r.Config = j.path(installation.ConfigName)
	}
	return r
}

// acceptTerms shows what the applicant would inherit, and asks whether it accepts that.
func (j *joinFlags) acceptTerms(terms []joining.Term, validated bool) error {
	heading := "The node reports, unverified, that the ledger has:"
	if validated {
		heading = "The log is copied, and every block is valid. As a member, you would inherit:"
	}
	j.printTerms(heading, terms)
	return cli.Confirm(j.Cmd, "This creates %s, with an application to join on these terms.", j.dir)
}

// acceptDecisions shows the decisions that the applicant has not seen, and asks whether it accepts them.
func (j *joinFlags) acceptDecisions(decisions []joining.Term) error {
	j.printTerms("The members have decided this since you last looked:", decisions)
	// People also run this command from scripts, to see how far the application has come.
	if yes, _ := j.Cmd.Flags().GetBool("yes"); !yes && !cli.WillAsk(j.Cmd) {
		return input.Usage(errors.New("your node waits until you accept these decisions; review them, then add --yes"))
	}
	return cli.Confirm(j.Cmd, "This accepts these decisions. Your node then joins as soon as it is admitted.")
}

func (j *joinFlags) printTerms(heading string, terms []joining.Term) {
	const width = len("organisation")
	w := cli.Notes(j.Cmd)
	for _, term := range terms { // Source code comes first, so that it cannot push a term off the screen.
		if term.Source != "" {
			cli.PrintLine(w, "The source code of the %s %s", term.Kind, term.Text)
			cli.PrintCode(w, "  | ", term.Source)
		}
	}
	fmt.Fprintf(w, "%s\n\n", heading)
	for _, term := range terms {
		cli.PrintLine(w, "  %-*s  %s", width, term.Kind, term.Text)
		for _, line := range term.Details {
			cli.PrintCode(w, fmt.Sprintf("  %-*s  | ", width, ""), line)
		}
	}
	fmt.Fprintln(w)
}

// describeCreated saves a new folder's context, and returns the next steps.
func (j *joinFlags) describeCreated(c *joining.Created) *cli.Summary {
	a := c.Application
	r := j.newJoined(a, joining.Unproposed)
	s := cli.Summarise(r, "Created %s for the organisation %s.", j.dir, a.Name)
	j.saveContext(s, r, c.File)
	if a.Seat != nil && a.Seat.Replaces == "" {
		n := uint64(len(c.Members.Members)) + 1
		for _, line := range governance.Resilience(n, governance.SmallestQuorum(n)) {
			s.Add("%s", line)
		}
	}
	if a.Seat != nil {
		s.Add("").Add("Start the node, and let the members reach it at %s:", c.File.Node.Peers[a.Name])
		s.Add("").Add("  quorate serve --config %s", quote(r.Config))
	}
	addSendSteps(s, r)
	return s.Add("To see how far the application has come, run: quorate join %s", quote(j.dir))
}

// saveContext saves the folder's context. The folder is usable without one, so a failure is only reported.
func (j *joinFlags) saveContext(s *cli.Summary, r *joined, file *installation.File) {
	nodes, policy := j.Nodes, j.path(installation.PolicyFile)
	if file != nil { // Its own node serves clients only once it is a member.
		nodes = append(slices.Clone(nodes), file.NodeURL())
	}
	name, current, err := cli.SaveContext(j.Cmd.Context(),
		cli.FolderContext{Name: contextName(r.Organisation, j.channel), Nodes: nodes, Policy: policy,
			KeyDir: j.path(installation.OfflineDir)})
	switch r.Context = name; {
	case err != nil:
		s.Add("No context was saved: %v. Other commands need --node and --policy %s.", err, quote(policy))
	case name != current:
		s.Add("Saved the context %s. To switch to it from %s, run: quorate context use %s", name, current, name)
	default:
		s.Add("Saved the context %s, which other commands now use.", name)
	}
}

func addSendSteps(s *cli.Summary, r *joined) {
	s.Add("").Add("Send %s to a member. It has no private keys.", r.Application)
	s.Add("Give each member its fingerprint by another route, such as the telephone:")
	s.Add("").Add("  %s=%s", r.Organisation, r.Fingerprint).Add("")
}

// describeStatus says how far an application has come, and what the applicant does next.
func (j *joinFlags) describeStatus(status *joining.Status) (s *cli.Summary) {
	a := status.Application
	r := j.newJoined(a, status.Stage)
	r.Proposal = status.Proposal
	switch status.Stage {
	case joining.Unproposed:
		s = cli.Summarise(r, "No proposal has the application of %s.", a.Name)
		addSendSteps(s, r)
	case joining.Renewed:
		s = cli.Summarise(r, "The application of %s no longer fitted the ledger, so there is a new one.", a.Name)
		addSendSteps(s, r)
	case joining.Proposed:
		s = cli.Summarise(r, "Proposal %d has the application of %s. It waits for votes, or for its activation delay.",
			r.Proposal, a.Name)
		s.Add("To see which, run: quorate gov show %d", r.Proposal)
	case joining.Candidate:
		s = cli.Summarise(r, "Proposal %d has admitted %s as a candidate.", r.Proposal, a.Name)
		s.Add("It becomes a member once its node runs and the members can reach it. The node's /readyz says more.")
	case joining.Registered:
		s = cli.Summarise(r, "%s is registered.", a.Name)
		j.addRoleSteps(s, a.Organisation)
	case joining.Member:
		s = cli.Summarise(r, "%s is a member, in member set %d.", a.Name, status.Members.Number)
		s.Add("%s", governance.HandOutPolicy)
		j.addRoleSteps(s, a.Organisation)
	}
	return s
}

// addRoleSteps adds the commands with which a vendor or an operator begins. org may be nil.
func (j *joinFlags) addRoleSteps(s *cli.Summary, org *ledger.Organisation) {
	if org == nil {
		return
	}
	admin := quote(j.path(installation.AdminKey))
	if org.Roles&ledger.RoleVendor != 0 {
		s.Add("").Add("Register the line key once, with your admins' keys. It then signs your lots:")
		s.Add("").Add("  quorate org key register --org %s --signer %s %s",
			org.Name, admin, quote(j.path(installation.LineKey)))
	}
	if org.Roles&ledger.RoleOperator != 0 {
		s.Add("").Add("Set your service up once, with your admins' keys:")
		s.Add("").Add("  quorate serve init --dir service --org %s --signer %s --url URL --http-url URL",
			org.Name, admin)
	}
}
