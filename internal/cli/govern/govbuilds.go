package govern

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
)

// readiness is which members' builds know a protocol version, as a node tells it: each member says it of itself to the
// others. It proves nothing, and decides nothing on the ledger; it is there so that nobody votes a consortium to a
// halt.
type readiness struct {
	version uint64
	set     *ledger.MemberSet
	builds  map[string]uint64 // by member; absent: not heard
	err     error             // no node told
}

// ready asks the nodes, one after the other, until one tells.
func (g *governed) ready(version uint64) (*readiness, error) {
	set, channel, err := g.client.Members(g.cmd.Context())
	if err != nil {
		return nil, err
	}
	r := &readiness{version: version, set: set, err: errors.New("no node was asked")}
	for _, at := range g.nodes {
		if r.builds, r.err = toldBuilds(g.cmd.Context(), at, channel.Name); r.err == nil {
			break
		}
	}
	return r, nil
}

func toldBuilds(ctx context.Context, at, channel string) (map[string]uint64, error) {
	h, err := cli.ToldHealth(ctx, at, "/"+url.PathEscape(channel)) // also of a node that is in trouble, which may be for its age
	if err != nil {
		return nil, err
	}
	if h.Builds == nil {
		return nil, fmt.Errorf("%s does not tell which protocol versions builds know", at)
	}
	return h.Builds, nil
}

// print says who is ready, and warns when that is no quorum.
func (r *readiness) print(w io.Writer) {
	if r.err != nil {
		fmt.Fprintf(w, "builds    not told: %v\n", r.err)
		return
	}
	var knows, old, unheard []string
	for _, m := range r.set.Members {
		switch n, heard := r.builds[m.Name]; {
		case !heard:
			unheard = append(unheard, m.Name)
		case n < r.version:
			old = append(old, fmt.Sprintf("%s (up to %d)", m.Name, n))
		default:
			knows = append(knows, m.Name)
		}
	}
	fmt.Fprintf(w, "builds    version %d is known to %d of %d members' nodes", r.version, len(knows), len(r.set.Members))
	if len(knows) > 0 {
		fmt.Fprintf(w, ": %s", strings.Join(knows, ", "))
	}
	if len(old) > 0 {
		fmt.Fprintf(w, "; too old: %s", strings.Join(old, ", "))
	}
	if len(unheard) > 0 {
		fmt.Fprintf(w, "; not heard of: %s", strings.Join(unheard, ", "))
	}
	fmt.Fprintln(w)
	if n := uint64(len(knows)); n < r.set.Quorum {
		fmt.Fprintf(w, "warning   in force now, version %d would halt the ledger: %d nodes know it, %d make a quorum. Install the newer build first\n", r.version, n, r.set.Quorum)
	}
}

// refuse says why a member must not approve: its own node would stop. A node that nobody heard of is no reason.
func (r *readiness) refuse(member string) error {
	if n, heard := r.builds[member]; heard && n < r.version {
		return input.Usage(fmt.Errorf("the node of %s knows protocol versions up to %d: it would cosign nothing once %d is in force; install a build that knows %d there first",
			member, n, r.version, r.version))

	}
	return nil
}

// proposedRules is the protocol version that a proposal would bring; 0 for none.
func proposedRules(operations []api.Operation) (version uint64) {
	for _, o := range operations {
		if o.Rules != nil {
			version = max(version, o.Rules.Version)
		}
	}
	return version
}

// warnUnknownVersion prints a line if a proposal brings a protocol version that this build does not know.
func warnUnknownVersion(w io.Writer, inForce uint64, r *api.Rules) {
	if r != nil && r.Version > max(inForce, ledger.NewestRules) {
		fmt.Fprintf(w, "! this build does not know protocol version %d; install one that does\n", r.Version)
	}
}

// approvable refuses to approve what this build, or the member's own node, could not go on with.
func (g *governed) approvable(p *api.ProposalPage, key ledger.Signer) error {
	version := proposedRules(p.Proposal.Proposal.Operations)
	if version == 0 {
		return nil
	}
	if err := input.KnownRules(version); err != nil {
		return err
	}
	r, err := g.ready(version)
	if err != nil {
		return err
	}
	member, err := MemberOf(r.set, key)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(r.set.Members, func(m ledger.Member) bool { return m.Number == member })
	if i < 0 {
		return reason.New(reason.NotAMember, "member %d", member)
	}
	return r.refuse(r.set.Members[i].Name)
}

// builds prints who is ready for the protocol version that operations bring, if they do and nothing is decided yet.
func (g *governed) builds(w io.Writer, operations []api.Operation) error {
	version := proposedRules(operations)
	if version == 0 {
		return nil
	}
	r, err := g.ready(version)
	if err != nil {
		return err
	}
	r.print(w)
	return nil
}
