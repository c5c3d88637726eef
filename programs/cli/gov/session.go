package gov

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/governance"
	"github.com/quorate-pki/quorate/reason"
)

// A session holds the state of one run of a governance command.
type session struct {
	cmd    *cobra.Command
	out    io.Writer // receives the review that precedes the result
	client *client.Client
	nodes  []string      // URLs, for asking which protocol versions the members' nodes support
	key    ledger.Signer // the member's governance key; nil in commands that only read

	keyFile     string          // where key was read from
	keySPKI     []byte          // its public half
	coApprovers []ledger.Signer // further governance keys that approve in decide

	// loadMembers sets these two fields.
	set     *ledger.MemberSet
	channel *record.Channel

	contracts []contractReview // what show found in the proposal's contracts
}

// object is a result that is too small to need a type of its own.
type object = map[string]any

// withSession is like [cli.Query] for a command that needs a session. The session has a key if the command has the flag
// of signerFlag.
func withSession[T any](
	cmd *cobra.Command, run func(*session, []string) (T, error), show func(io.Writer, T) error,
) *cobra.Command {
	var r cli.Remote
	return cli.Query(cmd, &r, func(cmd *cobra.Command, c *client.Client, args []string) (none T, err error) {
		s := newSession(cmd, c)
		s.nodes = c.Nodes().URLs()
		if signer := cmd.Flags().Lookup("signer"); signer != nil {
			s.keyFile = signer.Value.String()
			if list, ok := signer.Value.(pflag.SliceValue); ok {
				s.keyFile = list.GetSlice()[0] // The command reads the further keys itself.
			}
			if s.key, s.keySPKI, err = input.ReadSigner(s.keyFile); err != nil {
				return none, err
			}
		}
		return run(s, args)
	}, show)
}

func newSession(cmd *cobra.Command, c *client.Client) *session {
	s := &session{cmd: cmd, out: cmd.OutOrStdout(), client: c}
	if cli.WantsJSON(cmd) {
		s.out = onlyWarnings{cmd.ErrOrStderr()}
	}
	return s
}

// signerFlag adds the required flag --signer to a command.
func signerFlag(cmd *cobra.Command) {
	cli.YesFlag(cli.Require(cmd, "signer"))
	cmd.Flags().String("signer", "", "the member's governance key, as a file or a KMS URI")
}

// onlyWarnings passes on the lines of a review that start with "! ". Each warning must be written in one piece.
type onlyWarnings struct{ io.Writer }

func (w onlyWarnings) Write(p []byte) (int, error) {
	for line := range bytes.Lines(p) {
		if bytes.HasPrefix(line, []byte("! ")) {
			fmt.Fprintf(w.Writer, "%s", line)
		}
	}
	return len(p), nil
}

// loadMembers fetches the member set and the channel's parameters.
func (s *session) loadMembers() (err error) {
	s.set, s.channel, err = s.client.Members().Latest(s.cmd.Context())
	return err
}

// loadProposal calls loadMembers, and then fetches and verifies the proposal at a log index.
func (s *session) loadProposal(index uint64) (*wire.ProposalPage, error) {
	if err := s.loadMembers(); err != nil {
		return nil, err
	}
	p, err := s.client.Governance().Proposal(s.cmd.Context(), index)
	if errors.Is(err, ledger.ErrNotFound) {
		return nil, reason.New(reason.UnknownProposal,
			"the node has no proposal at log index %d; if the proposal is new, retry or use another node", index)
	}
	return p, err
}

// member returns a member's name, or its number if it has left.
func (s *session) member(n uint64) string {
	if m := s.set.ByNumber(n); m != nil {
		return m.Name
	}
	return fmt.Sprintf("member %d", n)
}

// proposer returns the name of a proposal's member, or of the organisation with the given hex id.
func (s *session) proposer(member uint64, organisation string) string {
	if organisation == "" {
		return s.member(member)
	}
	return "the admins of " + newNamer(s.cmd.Context(), s.client).name(organisation)
}

func (s *session) memberList(numbers []uint64) string {
	var names []string
	for _, n := range numbers {
		names = append(names, s.member(n))
	}
	return strings.Join(names, ", ")
}

// submit signs and submits one operation that the member has confirmed, and returns its log index. If the ledger
// refuses the operation, submit prints the reason and returns a [cli.Exit].
func (s *session) submit(body []byte) (uint64, error) { return s.submitAll([][]byte{body}, s.key) }

// submitAll is like submit for several operations and keys. It returns the log index of the first operation.
func (s *session) submitAll(bodies [][]byte, keys ...ledger.Signer) (uint64, error) {
	res, err := s.client.Operate(s.cmd.Context(), bodies, ledger.EachAlone, time.Now(), keys...)
	if err != nil {
		return 0, err
	}
	for i, v := range res.Verdicts {
		if !v.Code.OK() {
			return 0, s.refused(bodies[i], v.Code)
		}
	}
	return res.Verdicts[0].LogIndex, nil
}

// refused prints why the ledger refused an operation, and returns a [cli.Exit].
func (s *session) refused(body []byte, code reason.Code) error {
	if detail := s.explainLateVote(body, code); detail != "" {
		return cli.Refuse(s.cmd, code, detail)
	}
	if code == reason.MemberJoining {
		if first, _ := governance.ApprovedCandidate(s.cmd.Context(), s.client, s.set); first != nil {
			return cli.Refuse(s.cmd, code, fmt.Sprintf("Members join one at a time, and proposal %d has approved %s. Once it has joined, the next applicant runs quorate join again and sends a new file. To end that admission, run quorate gov withdraw %[1]d.", first.Proposal, first.Name))
		}
	}
	if code == reason.NotAMember {
		if detail := s.wrongKey(); detail != "" {
			return cli.Refuse(s.cmd, code, detail)
		}
	}
	return cli.RefusedOperation(s.cmd, s.client, body, code)
}

// A namer looks up the names of organisations and namespaces. The client verifies each name against the log entry that
// registered it.
type namer struct {
	ctx    context.Context
	client *client.Client
	known  map[string]string // by hex id
	err    error             // the lookups that failed
}

// newNamer returns a namer that also knows the organisations that the given operations would register. No node knows
// those before their proposal takes effect.
func newNamer(ctx context.Context, c *client.Client, operations ...wire.Operation) *namer {
	n := &namer{ctx: ctx, client: c, known: map[string]string{}}
	for _, o := range operations {
		if org := wire.ArgsOf[ledger.Organisation](o); org != nil {
			n.known[o.ID] = cli.Printable(org.Name)
		}
	}
	return n
}

// Names returns a function that gives the verified name for the hex id of an organisation or a namespace, or the id
// if the lookup fails.
func Names(ctx context.Context, c *client.Client) func(id string) string {
	return newNamer(ctx, c).name
}

// lookups returns the namer in the form that package describe takes.
func (n *namer) lookups() describe.Names { return describe.Names{Record: n.name} }

// name returns the name of the organisation or namespace with a hex id. It returns the id itself if the node does not
// know it or the lookup fails. The caller must check n.err afterwards.
func (n *namer) name(id string) string {
	if name, ok := n.known[id]; ok {
		return name
	}
	name, err := n.lookUp(id)
	if err != nil {
		n.err = errors.Join(n.err, err)
		name = id
	}
	n.known[id] = name
	return name
}

func (n *namer) lookUp(id string) (string, error) {
	raw, err := input.OrgID(id)
	if err != nil {
		return id, nil
	}
	if raw.IsZero() {
		return governance.UnregisteredKeys, nil
	}
	org, err := n.client.Registry().OrganisationOf(n.ctx, raw)
	if err == nil {
		return org.Name, nil
	}
	if !errors.Is(err, ledger.ErrNotFound) {
		return "", err
	}
	all, err := n.client.Registry().Namespaces(n.ctx)
	if err != nil {
		return "", err
	}
	if i := slices.IndexFunc(all, func(x client.Namespace) bool { return x.ID == raw }); i >= 0 {
		return fmt.Sprintf("%s:%s", ledger.NamespaceTypeName(all[i].Type), cli.Printable(all[i].Value)), nil
	}
	return id, nil
}
