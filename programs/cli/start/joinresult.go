package start

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/governance"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/joining"
)

// joined is the JSON form of the result of "quorate join" and "quorate unite".
type joined struct {
	Organisation string                    `json:"organisation,omitempty"`
	Stage        joining.Stage             `json:"stage,omitempty"` // of the application
	Uniting      installation.UnitingStage `json:"uniting,omitempty"`
	Application  string                    `json:"application,omitempty"` // the path of the file
	Fingerprint  string                    `json:"application_fingerprint,omitempty"`
	Proposal     uint64                    `json:"proposal,omitempty"` // log index
	Config       string                    `json:"config,omitempty"`   // only with a node or a new service
	Context      string                    `json:"context,omitempty"`  // only if this run saved one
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
	if j.uniting {
		r.Uniting = installation.StageVote
	}
	if a.Seat != nil || j.operator {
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
	contexts, _ := cli.SavedContexts(j.Cmd.Context()) // Saving the new context reports the error.
	if !j.uniting && j.channel == "main" &&
		slices.ContainsFunc(contexts, func(c cli.FolderContext) bool { return c.Name == j.form.Name }) {
		cli.PrintLine(j.Cmd.ErrOrStderr(), "quorate: warning: you have a context %s. If that organisation has started alone, run quorate unite on its existing folder instead. A new folder knows none of its revocations; see docs/guides/uniting.md", j.form.Name)
	}
	return cli.Confirm(j.Cmd, "This writes an application to join on these terms into %s.", j.dir)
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
	var end signing.Ending
	fmt.Fprintf(&end.Effects, "%s\n\n", heading)
	for _, term := range terms {
		cli.PrintLine(&end.Effects, "  %-*s  %s", width, term.Kind, term.Text)
		for _, x := range term.Operations {
			cli.PrintCode(&end.Effects, fmt.Sprintf("  %-*s  | ", width, ""), x.Line())
		}
		end.Operations = slices.Concat(end.Operations,
			[]*describe.Description{{Format: term.Kind, Summary: term.Kind + " " + term.Text}}, term.Operations)
	}
	end.Print(w)
	fmt.Fprintln(w)
}

// describeCreated saves a new folder's context, and returns the next steps.
func (j *joinFlags) describeCreated(c *joining.Created) *cli.Summary {
	a := c.Application
	r := j.newJoined(a, joining.Unproposed)
	s := cli.Summarise(r, "Created %s for the organisation %s.", j.dir, a.Name)
	j.saveContext(s, r, c.File)
	reader, _ := j.ReaderKey() // The folder was created with it.
	// This saves the announced URLs for the next run, which works without them while these nodes do.
	_, _ = j.connect(j.path(installation.PolicyFile), client.Config{Nodes: j.Nodes, Reader: reader})
	if a.Organisation == nil && a.Seat == nil {
		r.Stage = joining.Registered
		r.Application = ""
		r.Fingerprint = ""
		return s.Add("%s is registered already. To register its service, run: quorate join %s", a.Name, quote(j.dir))
	}
	addResilience(s, c)
	if a.Seat != nil {
		s.Add("").Add("Start the node, and let the members reach it at %s:", c.File.Node.Peers[a.Name])
		s.Add("").Add("  quorate serve --config %s", quote(r.Config))
		if strings.HasPrefix(c.File.Node.Listen, ":") {
			s.Add("").Add("Once it is a member, it also serves clients and shows the log at %s.", j.seat.NodeURL())
		}
	}
	addSendSteps(s, r)
	if j.operator {
		return s.Add("After the vote, register your service with: quorate join %s", quote(j.dir))
	}
	return s.Add("To see how far the application has come, run: quorate join %s", quote(j.dir))
}

// addResilience says how many failures the ledger tolerates with the applicant, if that adds a member.
func addResilience(s *cli.Summary, c *joining.Created) {
	if seat := c.Application.Seat; seat != nil && seat.Replaces == "" {
		n := uint64(len(c.Members.Members)) + 1
		for _, line := range governance.Resilience(n, governance.SmallestQuorum(n)) {
			s.Add("%s", line)
		}
	}
}

// connect implements joining.ResumeConfig.Connect.
func (j *joinFlags) connect(policyFile string, cfg client.Config) (*client.Client, error) {
	return cli.KeptClient(j.Cmd, policyFile, cfg)
}

// saveContext saves the folder's context. The folder is usable without one, so a failure is only reported.
func (j *joinFlags) saveContext(s *cli.Summary, r *joined, file *installation.File) {
	nodes := j.Nodes
	policy := j.path(installation.PolicyFile)
	if file != nil && file.Node != nil { // Its own node serves clients only once it is a member.
		nodes = append(slices.Clone(nodes), file.NodeURL())
	}
	folder := cli.FolderContext{
		Name:   contextName(r.Organisation, j.channel),
		Nodes:  nodes,
		Policy: policy,
		KeyDir: j.path(installation.OfflineDir),
	}
	if j.operator {
		folder.Service = j.path(installation.AdminFile)
	}
	name, current, err := cli.SaveContext(j.Cmd.Context(), folder)
	if err != nil {
		s.Add("No context was saved: %v. Other commands need --node and --policy %s.", err, quote(policy))
		return
	}
	if j.operator {
		_ = os.Remove(folder.Service) // A second copy in offline/ does no harm.
	}
	r.Context = name
	if name != current {
		s.Add("Saved the context %s. To switch to it from %s, run: quorate context use %s", name, current, name)
	} else {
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
	if status.Proposal != nil {
		r.Proposal = status.Proposal.Proposal.LogIndex
	}
	switch status.Stage {
	case joining.Unproposed:
		s = cli.Summarise(r, "No proposal has the application of %s.", a.Name)
		if p := status.Proposal; p != nil {
			s.Add("Proposal %d had it, and has ended: %s", r.Proposal,
				strings.TrimSpace(p.Status.State+" "+p.Status.Reason))
		}
	case joining.Renewed:
		s = cli.Summarise(r, "The application of %s no longer fitted the ledger, so there is a new one.", a.Name)
	case joining.Proposed:
		s = cli.Summarise(r, "Proposal %d has the application of %s. It waits for votes: %s.",
			r.Proposal, a.Name, missingVotes(status.Proposal.Row(), status.Members))
	case joining.Delayed:
		due := status.Proposal.Status.Due
		s = cli.Summarise(r, "Proposal %d has approved %s, with an activation delay until %s.",
			r.Proposal, a.Name, due.Format(time.RFC3339))
		if a.Seat == nil && !time.Now().Before(*due) {
			s.Add("It waits for the next block. A member causes one with: quorate gov approve --signer KEY %d",
				r.Proposal)
		}
	case joining.Candidate:
		s = cli.Summarise(r, "Proposal %d has admitted %s as a candidate.", r.Proposal, a.Name)
	case joining.Registered:
		s = cli.Summarise(r, "%s is registered.", a.Name)
		j.addRoleSteps(s, status)
	case joining.Member:
		s = cli.Summarise(r, "%s is a member, in member set %d.", a.Name, status.Members.Number)
		s.Add("%s", governance.HandOutPolicy)
		j.addRoleSteps(s, status)
	}
	switch {
	case status.Ahead != nil:
		s.Add("Members join one at a time, and proposal %d has approved %s.", status.Ahead.Proposal, status.Ahead.Name)
		s.Add("Once it has joined, run this command again. It then writes a new application for you to send.")
	case status.Stage == joining.Unproposed || status.Stage == joining.Renewed:
		addSendSteps(s, r)
	case a.Seat != nil && status.Stage != joining.Member && !j.uniting:
		s.Add("%s", j.askOwnNode(r.Config))
	}
	return s
}

// missingVotes says how many approvals an open proposal has, and which members have not given theirs.
func missingVotes(p wire.ProposalTitle, members *ledger.MemberSet) string {
	var missing []string
	for _, m := range members.Members {
		if !slices.Contains(p.Approve, m.Number) {
			missing = append(missing, m.Name)
		}
	}
	return fmt.Sprintf("it has %d of %d approvals, and none from %s",
		len(members.Members)-len(missing), p.Status.Needed, strings.Join(missing, ", "))
}

// askOwnNode returns what the applicant's node says that it waits for. Only the node knows whether the members can dial
// it, and whether it has caught up.
func (j *joinFlags) askOwnNode(config string) string {
	file, err := installation.ReadFile(config)
	if err != nil {
		return err.Error()
	}
	web := outbound.Named()
	defer web.CloseIdleConnections()
	h, err := cli.FetchHealth(j.Cmd.Context(), web, file.NodeURL(), "")
	if err != nil {
		return fmt.Sprintf("Its node must run, but does not answer at %s. Start it with: quorate serve --config %s",
			file.NodeURL(), quote(config))
	}
	return "Its node reports: " + cmp.Or(h.Error, "it runs")
}

// addRoleSteps adds the commands with which a vendor begins.
func (j *joinFlags) addRoleSteps(s *cli.Summary, status *joining.Status) {
	org := status.Application.Organisation
	if org != nil && org.Roles&ledger.RoleVendor != 0 && !j.uniting && !status.United {
		s.Add("").Add("Register the line key once, with your admins' keys. It then signs your lots:")
		s.Add("").Add("  quorate org key register --org %s --signer %s %s",
			org.Name, quote(j.path(installation.AdminKey)), quote(j.path(installation.LineKey)))
	}
}
