package gov

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/failover"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

// readiness records which members' nodes support a protocol version. Each node reports this about itself, so it is
// unverified and has no effect on the ledger. It keeps members from approving a version that would halt the consortium.
type readiness struct {
	version uint64
	set     *ledger.MemberSet
	builds  map[string]wire.Build // by member name; absent if unknown
	err     error                 // set if no node answered
}

// ready asks the nodes in turn for the versions that the members support, until one answers. It needs loadMembers.
func (s *session) ready(version uint64) *readiness {
	r := &readiness{version: version, set: s.set, err: errors.New("no node was asked")}
	fetchBuilds := func(ctx context.Context, node int) (map[string]wire.Build, error) {
		// An unhealthy node answers too, and its build may be the cause.
		h, err := cli.FetchHealth(ctx, s.client.HTTP(), s.nodes[node], "/"+url.PathEscape(s.channel.Name))
		if err != nil {
			return nil, err
		}
		if h.Builds == nil {
			return nil, fmt.Errorf("%s does not report which protocol versions the members support", s.nodes[node])
		}
		return h.Builds, nil
	}
	for a := range failover.Ask(s.cmd.Context(), failover.New(len(s.nodes), 0), 0, fetchBuilds) {
		r.builds = a.Value
		r.err = a.Err
		if r.err == nil {
			break
		}
	}
	return r
}

// print lists the members that are ready, and warns if they are fewer than a quorum.
func (r *readiness) print(w io.Writer) {
	if r.err != nil {
		fmt.Fprintf(w, "builds    unknown: %s\n", cli.Printable(r.err.Error()))
		return
	}
	var knows, old, unheard []string
	for _, m := range r.set.Members {
		switch b, heard := r.builds[m.Name]; {
		case !heard:
			unheard = append(unheard, m.Name)
		case b.ProtocolVersion < r.version:
			old = append(old, fmt.Sprintf("%s (up to %d)", m.Name, b.ProtocolVersion))
		default:
			knows = append(knows, m.Name)
		}
	}
	fmt.Fprintf(w, "builds    version %d is supported by %d of %d members' nodes",
		r.version, len(knows), len(r.set.Members))
	if len(knows) > 0 {
		fmt.Fprintf(w, ": %s", strings.Join(knows, ", "))
	}
	if len(old) > 0 {
		fmt.Fprintf(w, "; too old: %s", strings.Join(old, ", "))
	}
	if len(unheard) > 0 {
		fmt.Fprintf(w, "; unknown: %s", strings.Join(unheard, ", "))
	}
	fmt.Fprintln(w)
	if n := uint64(len(knows)); n < r.set.Quorum {
		fmt.Fprintf(w, "! version %d would halt the ledger if it took effect now: %d nodes support it, but the quorum is %d; upgrade the nodes first\n", r.version, n, r.set.Quorum)
	}
}

// proposedVersion returns the protocol version that operations would set, or 0 if they set none.
func proposedVersion(operations []wire.Operation) (version uint64) {
	for _, o := range operations {
		if p := wire.ArgsOf[ledger.Parameters](o); p != nil {
			version = max(version, p.Version)
		}
	}
	return version
}

// warnUnknownVersion prints a warning if r sets a protocol version that this build does not support.
func warnUnknownVersion(w io.Writer, current uint64, r *ledger.Parameters) {
	if r.Version > max(current, ledger.NewestProtocolVersion) {
		fmt.Fprintf(w, "! this build does not support protocol version %d; install one that does\n", r.Version)
	}
}

// checkVersionSupported fails if operations set a protocol version that this build, or the voting member's own node,
// does not support.
func (s *session) checkVersionSupported(operations []wire.Operation) error {
	version := proposedVersion(operations)
	if version == 0 {
		return nil
	}
	if err := input.CheckProtocolVersion(version); err != nil {
		return err
	}
	member, err := bootstrap.MemberOf(s.set, s.key)
	if err != nil {
		return err
	}
	if b, heard := s.ready(version).builds[member.Name]; heard && b.ProtocolVersion < version {
		return input.Usage(fmt.Errorf("the node of %s supports protocol versions up to %d and would stop cosigning under version %d; upgrade it first",
			member.Name, b.ProtocolVersion, version))
	}
	return nil
}

// printReadiness prints which members support the protocol version that operations would set, if they set one.
func (s *session) printReadiness(w io.Writer, operations []wire.Operation) {
	if version := proposedVersion(operations); version != 0 {
		s.ready(version).print(w)
	}
}
