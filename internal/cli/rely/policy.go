package rely

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/bootstrap"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

func newPolicy() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "policy",
		Short: "Create, update and show the trust policy",
		Long: `The trust policy is the only file that a client trusts. It lists the members' cosigning keys, the quorum, the member set
that they belong to, and an expiry time.

Run quorate policy update to follow changes of membership. To create a first policy, or to replace an expired one, run
quorate policy fetch with a fingerprint that you got directly from members.`,
		Example: "  quorate policy show --policy q/policy",
		Args:    cli.Args(cobra.NoArgs),
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newPolicyFetch(), newPolicyUpdate(), newPolicyShow(), newPolicyResponders())
	return cmd
}

func newPolicyUpdate() *cobra.Command {
	var r cli.Remote
	var members string
	var valid, maxAge time.Duration
	cmd := &cobra.Command{
		Use:   "update --policy FILE --node URL [--valid 8784h] [--members FILE] [--json]",
		Short: "Update a trust policy to the current member set, and extend its expiry",
		Long: `Update a trust policy to the current member set. The command verifies that a quorum of each member set signed the next
one, and that the last set cosigned the log within --max-age. It replaces the file atomically.

The policy also moves to the channel's newest log. After a leader misbehaves, the members seal the log and continue the
same tree under the next log number. quorate accepts a policy with any log number, but other C2SP tools need the updated
file.

An expired policy is refused, because the keys of former members could be used to forge an update. Create a new one with
quorate policy fetch.`,
		Example: "  quorate policy update --policy q/policy --node http://127.0.0.1:8440",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := r.Client()
			if err != nil {
				return err
			}
			old, err := input.ReadPolicy(r.Policy) // the file itself, even if the client is for another channel
			if err != nil {
				return err
			}
			now, err := CurrentMembership(cmd, c, maxAge)
			if err != nil {
				return err
			}
			return now.write(cmd, r.Policy, members, old, valid)
		},
	}
	r.Flags(cmd)
	cli.JSONFlag(cmd)
	cmd.Flags().DurationVar(&valid, "valid", bootstrap.PolicyLife, "how long the new file is valid")
	cmd.Flags().DurationVar(&maxAge, "max-age", time.Hour, "maximum age of the proof that the member set is current")
	cmd.Flags().StringVar(&members, "members", "", "also write the member sets since the old policy to this file, for offline verifiers")
	return cmd
}

// membership is the verified state of a channel: its current member set, the chain of member sets that leads to it, and
// the number of its current log.
type membership struct {
	Set *ledger.MemberSet
	way *ledger.ProvenChain
	log uint64
}

// CurrentMembership verifies the current member set, starting from the client's trust policy. It returns an error if the proof is
// older than maxAge.
func CurrentMembership(cmd *cobra.Command, c *client.Client, maxAge time.Duration) (*membership, error) {
	set, epoch, err := c.CurrentMembers(cmd.Context())
	if err != nil {
		return nil, err
	}
	return &membership{set, c.Trust().Chain(), epoch.Tree().Log()}, epoch.Fresh(time.Now(), maxAge)
}

// write replaces a policy file with one for the current member set and log, and prints what changed. cmd must have the
// --json flag.
func (now *membership) write(cmd *cobra.Command, path, members string, old *tlog.Policy, valid time.Duration) error {
	asJSON, err := cmd.Flags().GetBool("json")
	if err != nil {
		return err
	}
	set, out := now.Set, cli.TextOut(cmd.OutOrStdout(), asJSON)
	if valid < time.Second {
		return input.Usage(fmt.Errorf("--valid %s: the policy would expire at once, and an expired policy cannot be updated", valid))
	}
	switch before, ok := set.LogOf(old.Origin); {
	case !ok:
		return input.Usage(fmt.Errorf("the policy is for %s, but the member set is for %s/%s", old.Origin, set.Consortium, set.Channel))
	case before > now.log:
		return reason.New(reason.Stale, "the policy is for log %d, but the node shows the older, sealed log %d", before, now.log)
	case before < now.log:
		fmt.Fprintf(out, "log %d -> %d\n", before, now.log)
	}
	next := set.PolicyUntil(now.log, time.Now().Add(valid).Unix())
	if err := next.Check(); err != nil {
		return err
	}
	if members != "" {
		if err := input.WriteNamed(members, now.way.Encode()); err != nil {
			return err
		}
	}
	if err := input.WriteNamed(path, next.Format()); err != nil {
		return err
	}
	removed, added := witnessesOnlyIn(old, next), witnessesOnlyIn(next, old)
	if asJSON {
		shown := showPolicy(next)
		shown.Removed, shown.Added = removed, added
		return cli.PrintJSON(cmd.OutOrStdout(), shown)
	}
	for _, m := range removed {
		fmt.Fprintf(out, "- %s %s\n", m.Name, m.Key)
	}
	for _, m := range added {
		fmt.Fprintf(out, "+ %s %s\n", m.Name, m.Key)
	}
	describePolicy(out, next)
	return nil
}

// shownPolicy is the JSON form of a trust policy.
type shownPolicy struct {
	Origin      string        `json:"origin"`
	MemberSet   *uint64       `json:"member_set,omitempty"`
	Fingerprint string        `json:"fingerprint,omitempty"`
	Quorum      int           `json:"quorum"`
	Members     []shownMember `json:"members"`
	Expires     time.Time     `json:"expires,omitzero"`
	Removed     []shownMember `json:"removed,omitempty"` // keys that an update removed
	Added       []shownMember `json:"added,omitempty"`   // keys that an update added
}

// shownMember is a member's name and cosigning key.
type shownMember struct {
	Name string `json:"name"`
	Key  string `json:"key"`
}

func showPolicy(p *tlog.Policy) shownPolicy {
	shown := shownPolicy{Origin: p.Origin, Quorum: p.Quorum}
	for _, w := range p.Witnesses {
		shown.Members = append(shown.Members, shownMember{w.Name, w.Key.String()})
	}
	if p.Set != nil {
		shown.MemberSet, shown.Fingerprint = &p.Set.Number, hex.EncodeToString(p.Set.Hash[:])
	}
	if p.Expires != 0 {
		shown.Expires = time.Unix(p.Expires, 0).UTC()
	}
	return shown
}

// witnessesOnlyIn returns the members whose cosigning keys are in p and not in other.
func witnessesOnlyIn(p, other *tlog.Policy) []shownMember {
	return slices.DeleteFunc(showPolicy(p).Members, func(m shownMember) bool {
		return slices.ContainsFunc(other.Witnesses, func(w tlog.PolicyWitness) bool { return w.Key.String() == m.Key })
	})
}

func describePolicy(out io.Writer, p *tlog.Policy) {
	fmt.Fprintf(out, "origin       %s\n", p.Origin)
	if p.Set != nil {
		fmt.Fprintf(out, "member set   %d\nfingerprint  %x\n", p.Set.Number, p.Set.Hash)
	} else {
		fmt.Fprintln(out, "member set   not named, so this policy cannot be updated")
	}
	fmt.Fprintf(out, "quorum       %d of %d\n", p.Quorum, p.N())
	for _, w := range p.Witnesses {
		fmt.Fprintf(out, "member       %s\n", w.Name)
	}
	if p.Expires != 0 {
		fmt.Fprintf(out, "expires      %s\n", time.Unix(p.Expires, 0).UTC().Format(time.RFC3339))
	} else {
		fmt.Fprintln(out, "expires      never")
	}
}

func newPolicyShow() *cobra.Command {
	var policy string
	var asJSON *bool
	cmd := &cobra.Command{
		Use:   "show --policy FILE [--json]",
		Short: "Show a trust policy's members, fingerprint and expiry",
		Long: `Show a trust policy's member set, its fingerprint and its expiry time. A member gives this fingerprint to anyone who
creates a first policy. It uses a channel that does not depend on a node, such as a letter, a call or its web site.`,
		Example: "  quorate policy show --policy q/policy",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.Needs(map[string]string{"policy": policy}); err != nil {
				return err
			}
			data, err := input.ReadSmall(policy, tlog.MaxPolicy)
			if err != nil {
				return err
			}
			p, err := tlog.ParsePolicy(data)
			if err != nil {
				return input.Usage(fmt.Errorf("policy %s: %w", policy, err))
			}
			if !*asJSON {
				describePolicy(cmd.OutOrStdout(), p)
			} else if err := cli.PrintJSON(cmd.OutOrStdout(), showPolicy(p)); err != nil {
				return err
			}
			_, err = verify.NewTrust(p, time.Now())
			return err
		},
	}
	cmd.Flags().StringVar(&policy, "policy", "", "trust policy file")
	asJSON = cli.JSONFlag(cmd)
	return cmd
}

func newPolicyFetch() *cobra.Command {
	var r cli.Remote
	var out string
	var confirmed []string
	var valid time.Duration
	cmd := &cobra.Command{
		Use:   "fetch --node URL --confirmed MEMBER=FINGERPRINT --confirmed MEMBER=FINGERPRINT --out FILE",
		Short: "Create a first trust policy from a fingerprint that two members confirmed",
		Long: `Create a first trust policy without trusting any node. Ask at least two members for the fingerprint of the member set,
in person, by telephone or on their web sites, and pass each answer with --confirmed. Members find the fingerprint with
quorate policy show.

The command checks that the fingerprints are equal, that the members belong to the set with that fingerprint, and that a
quorum of the set has cosigned the log. It does not overwrite an existing file.`,
		Example: "  quorate policy fetch --node http://127.0.0.1:8440 --confirmed ca-a=8d3c...e2 --confirmed ca-c=8d3c...e2 --out policy",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			first := ""
			if len(r.Nodes) > 0 {
				first = r.Nodes[0]
			}
			if err := cli.Needs(map[string]string{"node": first, "out": out}); err != nil {
				return err
			}
			fingerprint, by, err := confirmations(confirmed)
			if err != nil {
				return input.Usage(err)
			}
			if _, err := os.Lstat(out); !errors.Is(err, os.ErrNotExist) {
				return input.Usage(fmt.Errorf("%s exists; to update it, run quorate policy update", out))
			}
			return fetchPolicy(cmd, &r, fingerprint, by, out, valid)
		},
	}
	cmd.Flags().StringSliceVar(&r.Nodes, "node", nil, "URL of a node, which is not trusted; may be repeated")
	cmd.Flags().StringVar(&r.Channel, "channel", "main", "name of the channel")
	cmd.Flags().StringArrayVar(&confirmed, "confirmed", nil, "MEMBER=FINGERPRINT, as you got it from that member; give it for at least two members")
	cmd.Flags().StringVar(&out, "out", "", "trust policy file to write")
	cli.JSONFlag(cmd)
	cmd.Flags().DurationVar(&valid, "valid", bootstrap.PolicyLife, "how long the new file is valid")
	return cmd
}

// confirmations parses the --confirmed flags. At least two members must confirm the same fingerprint.
func confirmations(given []string) (fingerprint ledger.Hash, by []string, err error) {
	for _, text := range given {
		member, hash, ok := strings.Cut(text, "=")
		raw, err := hex.DecodeString(strings.ToLower(strings.NewReplacer(" ", "", ":", "").Replace(hash)))
		if !ok || !ledger.ValidName(member) || err != nil || len(raw) != len(ledger.Hash{}) {
			return fingerprint, nil, fmt.Errorf("--confirmed %q: want MEMBER=FINGERPRINT, 64 hex digits", text)
		}
		if slices.Contains(by, member) {
			return fingerprint, nil, fmt.Errorf("%s confirms twice; ask another member", member)
		}
		if len(by) > 0 && fingerprint != ledger.Hash(raw) {
			return fingerprint, nil, fmt.Errorf("%s and %s gave different fingerprints; find out why before you continue", by[0], member)
		}
		fingerprint, by = ledger.Hash(raw), append(by, member)
	}
	if len(by) < 2 {
		return fingerprint, nil, errors.New("at least two members must confirm the fingerprint; pass --confirmed MEMBER=FINGERPRINT for each")
	}
	return fingerprint, by, nil
}

// fetchPolicy downloads the member set with a fingerprint, checks that the set has cosigned the log, and writes the
// policy.
func fetchPolicy(cmd *cobra.Command, r *cli.Remote, fingerprint ledger.Hash, by []string, out string, valid time.Duration) error {
	unverified, err := client.New(client.Config{Nodes: r.Nodes, Channel: r.Channel})
	if err != nil {
		return input.Usage(err)
	}
	set, err := unverified.MembersOf(cmd.Context(), fingerprint, func(document []byte) (*ledger.MemberSet, error) {
		if ledger.Sum(document) != fingerprint {
			return nil, reason.New(reason.MemberSetUnknown, "the nodes report no member set of channel %s with the fingerprint %x", r.Channel, fingerprint)
		}
		set, no := ledger.ParseMemberSetStrict(document)
		if no != nil {
			return nil, no
		}
		return set, nil
	})
	if err != nil {
		return err
	}
	for _, name := range by {
		if set.ByName(name) == nil {
			return input.Usage(fmt.Errorf("%s is not a member of set %d, so its confirmation does not count", name, set.Number))
		}
	}
	base := set.PolicyUntil(0, time.Now().Add(valid).Unix())
	c, err := client.New(client.Config{Nodes: r.Nodes, Channel: r.Channel, Policy: base})
	if err != nil {
		return err
	}
	now, err := CurrentMembership(cmd, c, time.Hour)
	if err != nil {
		return fmt.Errorf("the confirmed member set has not cosigned this log: %w", err)
	}
	return now.write(cmd, out, "", base, valid)
}
