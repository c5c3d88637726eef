// Package policy holds the command "policy", which creates, verifies and updates a trust policy.
package policy

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// New returns the command "policy".
func New() *cobra.Command {
	cmd := cli.Noun("policy", "Create, verify, update and show the trust policy",
		newPolicyFetch(), newPolicyVerify(), newPolicyUpdate(), newPolicyShow(), newPolicyResponders())
	cmd.Long = `The trust policy is the only file that a client trusts. It lists the members' cosigning keys, the
quorum, the member set that they belong to, and an expiry time.

Run quorate policy verify on a policy that somebody gave you. To create a first policy yourself, or to replace an
expired one, run quorate policy fetch. Both need a fingerprint that you got directly from members. Run quorate policy
update to follow changes of membership.`
	return cmd
}

const postQuantumHelp = "write a policy that accepts only proofs with ML-DSA cosignatures"

func newPolicyUpdate() *cobra.Command {
	var r cli.Remote
	var members string
	var valid, maxAge time.Duration
	var postQuantum bool
	cmd := &cobra.Command{
		Use:   "update --policy FILE --node URL [--out FILE] [--valid 8784h] [--member-sets FILE] [--post-quantum] [--json]",
		Short: "Update a trust policy to the current member set, and extend its expiry",
		Long: `Update a trust policy to the current member set. The command verifies that a quorum of each member set
signed the next one, and that the last set cosigned the log within --max-age. It replaces the file atomically.

The policy also moves to the channel's newest log. After a leader misbehaves, the members seal the log and continue the
same tree under the next log number. Quorate accepts a policy with any log number, but other C2SP tools need the updated
file.

--post-quantum converts the policy, so that it accepts only proofs with ML-DSA cosignatures. It keeps that kind in later
updates, and follows a change of members only if the earlier members cosigned it with ML-DSA.

An expired policy is refused, because the keys of former members could be used to forge an update. Create a new one with
quorate policy fetch.`,
		Example: "  quorate policy update --policy q/policy --node http://127.0.0.1:8440",
	}
	cmd.Flags().DurationVar(&valid, "valid", ledger.PolicyLifetime, "how long the new file is valid")
	cmd.Flags().DurationVar(&maxAge, "max-age", time.Hour, "maximum age of the proof that the member set is current")
	cmd.Flags().BoolVar(&postQuantum, "post-quantum", false, postQuantumHelp)
	out := cmd.Flags().String("out", "", "file for the updated policy (default: replace --policy)")
	cmd.Flags().StringVar(&members, "member-sets", "",
		"also write the member sets since the old policy to this file, for offline verifiers")
	return cli.Query(cmd, &r, func(cmd *cobra.Command, c *client.Client, _ []string) (*shownPolicy, error) {
		if err := cli.RefuseRoot(cmd, durable.Dir(cmp.Or(*out, r.Policy))); err != nil {
			return nil, err
		}
		old, err := input.ReadPolicy(r.Policy) // the file itself, even if the client is for another channel
		if err != nil {
			return nil, err
		}
		if postQuantum || old.PostQuantum() {
			if err := c.UsePostQuantum(cmd.Context()); err != nil {
				return nil, err
			}
		}
		now, err := c.Members().Membership(cmd.Context(), maxAge, trustpolicy.CommandWait)
		if err != nil {
			return nil, err
		}
		return writePolicy(now, cmp.Or(*out, r.Policy), members, old, valid)
	}, printPolicy)
}

// writePolicy replaces a policy file with one for the current members and log, and describes what changed.
func writePolicy(
	now *client.Membership, path, members string, old *tlog.Policy, valid time.Duration,
) (*shownPolicy, error) {
	set := now.Set
	log := now.Epoch.Tree().Log()
	if valid < time.Second {
		return nil, input.Usage(fmt.Errorf("--valid %s: the policy would expire at once, and an expired policy cannot be updated", valid))
	}
	before, ok := set.LogOf(old.Origin)
	switch {
	case !ok:
		return nil, input.Usage(fmt.Errorf("the policy is for %s, but the member set is for %s/%s",
			old.Origin, set.Consortium, set.Channel))
	case before > log:
		return nil, reason.New(reason.Stale, "the policy is for log %d, but the node shows the older, sealed log %d",
			before, log)
	}
	next := now.Policy(time.Now(), valid)
	if err := next.Check(); err != nil {
		return nil, err
	}
	if members != "" {
		if err := input.WriteNamed(members, now.Chain.Encode()); err != nil {
			return nil, err
		}
	}
	if err := input.WriteNamed(path, next.Format()); err != nil {
		return nil, err
	}
	shown := showPolicy(next)
	shown.Removed = witnessesOnlyIn(old, next)
	shown.Added = witnessesOnlyIn(next, old)
	shown.logs = [2]uint64{before, log}
	return shown, nil
}

// shownPolicy is the JSON form of a trust policy.
type shownPolicy struct {
	Origin      string        `json:"origin"`
	MemberSet   *uint64       `json:"member_set,omitempty"`
	Fingerprint string        `json:"fingerprint"`
	PostQuantum bool          `json:"post_quantum,omitempty"`
	Quorum      int           `json:"quorum"`
	Members     []shownMember `json:"members"`
	Expires     time.Time     `json:"expires,omitzero"`
	Removed     []shownMember `json:"removed,omitempty"` // keys that an update removed
	Added       []shownMember `json:"added,omitempty"`   // keys that an update added

	logs [2]uint64 // log numbers before and after an update
}

// shownMember is a member's name and cosigning key.
type shownMember struct {
	Name string `json:"name"`
	Key  string `json:"key"`
}

func showPolicy(p *tlog.Policy) *shownPolicy {
	shown := &shownPolicy{
		Origin:      p.Origin,
		Fingerprint: fmt.Sprintf("%x", p.Fingerprint()),
		Quorum:      p.Quorum,
		PostQuantum: p.PostQuantum(),
	}
	for _, w := range p.Witnesses {
		shown.Members = append(shown.Members, shownMember{w.Name, w.Key.String()})
	}
	if p.Set != nil {
		shown.MemberSet = &p.Set.Number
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

func printPolicy(w io.Writer, p *shownPolicy) error {
	if p.logs[0] < p.logs[1] {
		fmt.Fprintf(w, "log %d -> %d\n", p.logs[0], p.logs[1])
	}
	for _, m := range p.Removed {
		fmt.Fprintf(w, "- %s %.200s\n", m.Name, m.Key)
	}
	for _, m := range p.Added {
		fmt.Fprintf(w, "+ %s %.200s\n", m.Name, m.Key)
	}
	set := "not named, so this policy cannot be updated"
	expires := "never"
	if p.MemberSet != nil {
		set = fmt.Sprint(*p.MemberSet)
	}
	if !p.Expires.IsZero() {
		expires = p.Expires.Format(time.RFC3339)
	}
	fmt.Fprintf(w, "origin       %s\nmember set   %s\nfingerprint  %s\n", p.Origin, set, p.Fingerprint)
	if p.PostQuantum {
		fmt.Fprintln(w, "kind         post-quantum (ML-DSA-44)")
	}
	fmt.Fprintf(w, "quorum       %d of %d\n", p.Quorum, len(p.Members))
	for _, m := range p.Members {
		fmt.Fprintf(w, "member       %s\n", m.Name)
	}
	_, err := fmt.Fprintf(w, "expires      %s\n", expires)
	return err
}

func newPolicyShow() *cobra.Command {
	var policy string
	cmd := &cobra.Command{
		Use:   "show --policy FILE [--json]",
		Short: "Show a trust policy's members, fingerprint and expiry",
		Long: `Show a trust policy's member set, its fingerprint and its expiry time. A member gives this fingerprint
to anyone who creates a first policy. It uses a channel that does not depend on a node, such as a letter, a call or
its web site.

The fingerprint is computed from the channel, the member set, the keys and the quorum. It does
not cover the expiry or the log number, which differ between copies. quorate policy verify also checks the expiry.`,
		Example: "  quorate policy show --policy q/policy",
	}
	cmd.Flags().StringVar(&policy, "policy", "", "trust policy file")
	return cli.Command(cli.Require(cmd, "policy"), func(cmd *cobra.Command, _ []string) (*shownPolicy, error) {
		p, err := input.ParsePolicyFile(policy)
		if err != nil {
			return nil, err
		}
		if err := trustpolicy.CheckLifetime(p, time.Now()); err != nil {
			cli.PrintLine(cmd.ErrOrStderr(), "quorate: warning: %v", err)
		}
		_, err = verify.NewTrust(p, time.Now())
		return showPolicy(p), cli.AfterResult(err)
	}, printPolicy)
}

const confirmedHelp = "MEMBER=FINGERPRINT, as you got it from that member; give it for two members, or for the only one"

func newPolicyVerify() *cobra.Command {
	var path, own string
	var confirmed []string
	cmd := &cobra.Command{
		Use:   "verify --policy FILE (--confirmed MEMBER=FINGERPRINT --confirmed MEMBER=FINGERPRINT | --fingerprint FINGERPRINT)",
		Short: "Check a trust policy that somebody gave you",
		Long: `Check that a trust policy file has the expected fingerprint, and that it expires within 366 days. The
command does not use the network.

Ask at least two members for the fingerprint, in person, by telephone or on their web sites, and pass each answer with
--confirmed. A member passes the fingerprint that its own node shows with --fingerprint.

The exit code is 0 if the policy is confirmed, and 1 if it is not.`,
		Example: "  quorate policy verify --policy policy --confirmed ca-a=8d3c...e2 --confirmed ca-c=8d3c...e2",
	}
	cmd.Flags().StringVar(&path, "policy", "", "trust policy file")
	cmd.Flags().StringArrayVar(&confirmed, "confirmed", nil, confirmedHelp)
	cmd.Flags().StringVar(&own, "fingerprint", "", "the fingerprint that one of your own commands printed")
	return cli.Command(cli.Require(cmd, "policy"), func(cmd *cobra.Command, _ []string) (*shownPolicy, error) {
		want, by, err := trustpolicy.ExpectedFingerprint(own, confirmed)
		if err != nil {
			return nil, input.Usage(err)
		}
		p, err := input.ParsePolicyFile(path)
		if err != nil {
			return nil, err
		}
		if _, err := verify.NewTrust(p, time.Now()); err != nil {
			return nil, fmt.Errorf("policy %s: %w", path, err)
		}
		if err := trustpolicy.Confirm(p, want, by); err != nil {
			return nil, err
		}
		if err := trustpolicy.CheckLifetime(p, time.Now()); err != nil {
			return nil, reason.New(reason.PolicyNotConfirmed, "%v; create your own with quorate policy fetch", err)
		}
		return showPolicy(p), nil
	}, func(w io.Writer, p *shownPolicy) error {
		if err := printPolicy(w, p); err != nil {
			return err
		}
		fmt.Fprintln(w, "The trust policy is confirmed.")
		return nil
	})
}

func newPolicyFetch() *cobra.Command {
	var channel string
	var r cli.Remote
	var out string
	var confirmed []string
	var valid time.Duration
	var postQuantum bool
	cmd := &cobra.Command{
		Use:   "fetch --node URL --confirmed MEMBER=FINGERPRINT --confirmed MEMBER=FINGERPRINT --out FILE [--post-quantum]",
		Short: "Create a first trust policy from a fingerprint that two members confirmed",
		Long: `Create a first trust policy without trusting any node. Ask at least two members for the policy's
fingerprint, in person, by telephone or on their web sites, and pass each answer with --confirmed. Members find the
current fingerprint with quorate gov member list.

The command checks that the fingerprints are equal, that the members belong to the set with that fingerprint, and that a
quorum of the set has cosigned the log. It overwrites only an expired policy, or one for the same channel that does not
name later members.

With --post-quantum, the same fingerprint gives a policy that accepts only proofs with ML-DSA cosignatures. The
replacement of a post-quantum policy is always post-quantum.`,
		Example: "  quorate policy fetch --node http://127.0.0.1:8440 --confirmed ca-a=8d3c...e2 --confirmed ca-c=8d3c...e2 --out policy",
	}
	r.ReaderFlag(cmd)
	cmd.Flags().StringSliceVar(&r.Nodes, "node", nil, "URL of a node, which is not trusted; may be repeated")
	cmd.Flags().StringVar(&channel, "channel", "main", "name of the channel")
	cmd.Flags().StringArrayVar(&confirmed, "confirmed", nil, confirmedHelp)
	cmd.Flags().BoolVar(&postQuantum, "post-quantum", false, postQuantumHelp)
	cmd.Flags().StringVar(&out, "out", "", "trust policy file to write")
	cmd.Flags().DurationVar(&valid, "valid", ledger.PolicyLifetime, "how long the new file is valid")
	return cli.Command(cli.Require(cmd, "node", "out"), func(cmd *cobra.Command, _ []string) (*shownPolicy, error) {
		if err := cli.RefuseRoot(cmd, durable.Dir(out)); err != nil {
			return nil, err
		}
		fingerprint, by, err := trustpolicy.ExpectedFingerprint("", confirmed)
		if err != nil {
			return nil, input.Usage(err)
		}
		old, _ := input.ParsePolicyFile(out) // nil if there is none
		if _, err := os.Lstat(out); !errors.Is(err, os.ErrNotExist) && old == nil {
			return nil, input.Usage(fmt.Errorf("%s exists and is not a trust policy; move it away", out))
		}
		reader, err := r.ReaderKey()
		if err != nil {
			return nil, err
		}
		cfg := client.Config{Nodes: r.Nodes, Channel: channel, Reader: reader}
		now, base, err := trustpolicy.Fetch(cmd.Context(), cfg, fingerprint, by, postQuantum || old.PostQuantum())
		if err != nil {
			return nil, err
		}
		// A daemon's renewed copy can expire before the configured file does, so a valid file is replaced too.
		if old != nil && !old.ExpiredAt(time.Now().Unix()) {
			if !old.Covers(base.Origin) || old.Set != nil && old.Set.Number > now.Set.Number {
				return nil, input.Usage(fmt.Errorf("%s exists, and is a valid policy for another channel or later members; move it away", out))
			}
		}
		shown, err := writePolicy(now, out, "", base, valid)
		if err != nil {
			return nil, err
		}
		cli.SyncPolicyCopy(cmd, out)
		return shown, nil
	}, printPolicy)
}
