package org

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/cli/signing"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/client"
)

func newLine() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "line",
		Short: "Line keys: register, cut off, list",
		Long: `A line key publishes for its organisation: within its namespaces, profiles, ranges, quotas, dates and heights.
The organisation's admins register it, without a vote, and cut it off. Members cut it off by vote, too
(quorate gov propose).`,
		Example: "  quorate line list --node http://127.0.0.1:8440 --policy q/policy",
		Args:    cli.Args(cobra.NoArgs),
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newLineRegister(), newLineCutOff(), newLineList())
	return cmd
}

// lineForm is a line key's grant as flags.
type lineForm struct {
	owner                string
	namespaces, profiles []string
	ranges               []string
	publishOnly          bool
	day, total           uint64
	from, until          string // dates
}

func newLineRegister() *cobra.Command {
	var a signing.Flags
	var f lineForm
	cmd := &cobra.Command{
		Use:   "register --node URL --policy FILE --signer ADMIN... --org NAME --namespace TYPE:VALUE... KEY",
		Short: "Register a line key of an organisation",
		Long: `Register a line key. KEY is its private key file: it signs that it agrees, and never leaves this machine. As
many admins of the organisation sign as its registration demands.

--from and --until are days, which begin at 00:00 UTC, or moments, as 2027-06-30T18:00:00Z: the key publishes in blocks of that time or later, and in blocks before the
other.`,
		Example: `  quorate line register --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/acme-cells/admin-1.key --signer q/orgs/acme-cells/admin-2.key \
    --org acme-cells --namespace serial:ACME- --namespace dns:acme-cells.example --range ACME-:1-500000 --until 2027-06-30 line-7.key`,
		Args: cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, paths []string) error {
			if err := cli.Needs(map[string]string{"org": f.owner}); err != nil {
				return err
			}
			h, err := a.Open(cmd)
			if err != nil {
				return err
			}
			line, err := f.record(h.Holdings)
			if err != nil {
				return err
			}
			return registerKey(cmd, h, "line key", line, paths[0])
		},
	}
	a.Add(cmd)
	x := cmd.Flags()
	x.StringVar(&f.owner, "org", "", "organisation: short name, or id")
	x.StringArrayVar(&f.namespaces, "namespace", nil, "namespace that it publishes in, type:value or id; 1 to 16")
	x.StringSliceVar(&f.profiles, "profile", []string{"small-cell"}, "profiles that it publishes")
	x.StringArrayVar(&f.ranges, "range", nil, "run of serials, PREFIX:LOW-HIGH; none: all of its namespaces")
	x.BoolVar(&f.publishOnly, "publish-only", false, "it does not suspend what it published lately, either")
	x.Uint64Var(&f.day, "quota-day", 10_000, "publications a UTC day")
	x.Uint64Var(&f.total, "quota-total", 1_000_000, "publications in all")
	x.StringVar(&f.from, "from", "", "first day in force, YYYY-MM-DD, or a moment; default: at once")
	x.StringVar(&f.until, "until", "", "the day after the last, YYYY-MM-DD, or a moment; default: no end")
	return cmd
}

// registerKey completes a registration with the key in a file and its proof of possession, and submits it.
func registerKey(cmd *cobra.Command, h *signing.Session, kind string, l *ledger.LineKey, path string) error {
	key, spki, err := input.ReadSigner(path)
	if err != nil {
		return err
	}
	l.SPKI, l.Alg = spki, key.Alg()
	if l.Possession, err = key.SignCOSE(ledger.PossessionMessage(l.Owner, spki)); err != nil {
		return input.Usage(err)
	}
	index, err := h.Operate(ledger.OpLineKey, l, l.Owner)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "registered  %s %x in leaf %d\n", kind, ledger.Sum(spki), index)
	return err
}

func (f *lineForm) record(h *cli.Holdings) (*ledger.LineKey, error) {
	l := &ledger.LineKey{Rights: ledger.RightPublish | ledger.RightSuspend, QuotaDay: f.day, QuotaTotal: f.total}
	if f.publishOnly {
		l.Rights = ledger.RightPublish
	}
	owner, err := h.Organisation(f.owner)
	if err != nil {
		return nil, err
	}
	l.Owner = owner.ID
	if l.Begins, err = input.Date("from", f.from); err != nil {
		return nil, err
	}
	if l.Ends, err = input.Date("until", f.until); err != nil {
		return nil, err
	}
	if l.Profiles, err = input.ProfileIDs(f.profiles); err != nil {
		return nil, err
	}
	for _, n := range f.namespaces {
		ns, err := h.Namespace(n)
		if err != nil {
			return nil, err
		}
		l.Namespaces = append(l.Namespaces, ns.ID)
	}
	for _, r := range f.ranges {
		at := strings.LastIndex(r, ":")
		low, high, ok := strings.Cut(r[at+1:], "-")
		from, err1 := strconv.ParseUint(low, 10, 64)
		to, err2 := strconv.ParseUint(high, 10, 64)
		if at < 0 || !ok || err1 != nil || err2 != nil {
			return nil, input.Usage(fmt.Errorf("%q is no range of serials; ACME-:1-5000 is one", r))
		}
		l.Ranges = append(l.Ranges, ledger.Range{Prefix: r[:at], Low: from, High: to})
	}
	return l, nil
}

func newLineCutOff() *cobra.Command {
	return newCutOff(&cobra.Command{
		Use:   "cutoff --node URL --policy FILE --signer ADMIN... [--from LEAF] [--reason REASON] KEY",
		Short: "Cut a line key off: what it published from a leaf on is revoked, and it publishes no more",
		Long: `Cut a line key off, by its id or public key file. All that it vouched for in leaf --from or later is revoked
at once, however much it is, and it publishes nothing any more but what its owner's admins sign with it
(quorate submit --countersigner). Nothing undoes it. The owner's admins sign, as many as its registration
demands, or governance keys of a quorum of members.`,
		Example: "  quorate key public q/orgs/acme-cells/line.key > line.pub\n  quorate line cutoff --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/acme-cells/admin-1.key --signer q/orgs/acme-cells/admin-2.key --from 120 line.pub",
	}, ledger.ScopeLineKey, registeredTarget(cli.KeyNamed))
}

func newLineList() *cobra.Command {
	var r cli.Remote
	var owner string
	cmd := &cobra.Command{
		Use:   "list --node URL --policy FILE [--org NAME]",
		Short: "List line keys, what they may do, and whether they are cut off",
		Long: `List line keys, with the namespaces, profiles and quotas of each. Below one that is held to more, a second
line says to what: ranges of serials, fewer rights, dates. One whose manifests its owner's admins
must countersign says so: it is cut off, or its organisation was since it was registered, and the members let
that publish again. Each is proved by the leaf that registered it, and each cut-off by its own; that there is
no other is told by a node.`,
		Example: "  quorate line list --node http://127.0.0.1:8440 --policy q/policy",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := r.Client()
			if err != nil {
				return err
			}
			h := &cli.Holdings{Ctx: cmd.Context(), Client: c}
			if _, err := h.Organisations(); err != nil {
				return err
			}
			spaces, err := c.Namespaces(cmd.Context())
			if err != nil {
				return err
			}
			all, err := c.LineKeys(cmd.Context())
			if err != nil {
				return err
			}
			for _, k := range all {
				if k.Line.IsService() && k.Line.Rights&ledger.RightPublish == 0 || owner != "" && h.Name(k.Owner) != owner {
					continue
				}
				x := api.DescribeLineKey(k.Line)
				cli.PrintLine(cmd.OutOrStdout(), "%s  %s  %s  profiles %s  %d a day, %d in all%s%s", x.ID, h.Name(k.Owner), namespaceNames(k.Line.Namespaces, spaces),
					input.ProfileNames(x.Profiles), x.QuotaDay, x.QuotaTotal, cli.CutNames(k.Cuts), h.Countersigning(&k.RegisteredKey))
				if o := h.Orgs[k.Owner]; o != nil && (o.QuotaDay < x.QuotaDay || o.QuotaTotal < x.QuotaTotal) {
					cli.PrintLine(cmd.OutOrStdout(), "    with all of %s: %d a day, %d in all", o.Name, o.QuotaDay, o.QuotaTotal)
				}
				if only := LineLimits(x); only != "" {
					cli.PrintLine(cmd.OutOrStdout(), "    only %s", only)
				}
			}
			return nil
		},
	}
	r.Flags(cmd)
	cmd.Flags().StringVar(&owner, "org", "", "only those of an organisation")
	return cmd
}

// namespaceNames names namespaces as type:value; by its id, one that a node does not tell.
func namespaceNames(ids []ledger.OrgID, all []client.Namespace) string {
	var out []string
	for _, id := range ids {
		name := id.String()
		if i := slices.IndexFunc(all, func(n client.Namespace) bool { return n.ID == id }); i >= 0 {
			name = ledger.NamespaceTypeName(all[i].Type) + ":" + all[i].Value
		}
		out = append(out, name)
	}
	return strings.Join(out, ", ")
}

// LineLimits says what a line key is held to beside its namespaces, profiles and quotas, which each has; empty:
// nothing.
func LineLimits(x *api.LineKey) string {
	var out, serials []string
	for _, g := range x.Ranges {
		serials = append(serials, fmt.Sprintf("%s:%d-%d", g.Prefix, g.Low, g.High))
	}
	if len(serials) > 0 {
		out = append(out, "serials "+strings.Join(serials, ", "))
	}
	if !slices.Equal(x.Rights, ledger.RightNames(ledger.RightPublish|ledger.RightSuspend)) {
		out = append(out, "the right to "+strings.Join(x.Rights, ", "))
	}
	return strings.Join(append(out, validity(x)...), "; ")
}

// validity describes the dates that limit a key.
func validity(x *api.LineKey) (out []string) {
	if x.Begins != nil {
		out = append(out, "from "+x.Begins.Format(time.RFC3339)+" on")
	}
	if x.Ends != nil {
		out = append(out, "before "+x.Ends.Format(time.RFC3339))
	}
	return out
}
