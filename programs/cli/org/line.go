package org

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
)

func newLine() *cobra.Command {
	cmd := cli.Noun("line", "Register, list and bulk-revoke line keys",
		newLineRegister(), newLineRevoke(), newLineList())
	cmd.Long = `A line key is a factory's signing key. It publishes certificates for its organisation, within the namespaces, profiles,
serial ranges, quotas and dates that it was registered with. The organisation's admins register and revoke it without
a vote. The members can also revoke it by vote; see "quorate gov propose".`
	return cmd
}

// keyForm holds the flags that line keys and service keys have in common.
type keyForm struct {
	owner              string
	day, total         uint64
	notBefore, expires time.Time
}

// add adds the flags to cmd, with the given default quotas.
func (f *keyForm) add(cmd *cobra.Command, day, total uint64) {
	cli.Require(cmd, "org")
	x := cmd.Flags()
	x.StringVar(&f.owner, "org", "", "the key's organisation, by its short name or id")
	x.Uint64Var(&f.day, "quota-day", day, "maximum number of certificates per UTC day")
	x.Uint64Var(&f.total, "quota-total", total, "maximum number of certificates in total")
	cli.TimeFlag(cmd, &f.notBefore, "not-before", "when the key becomes valid (default: now)")
	cli.TimeFlag(cmd, &f.expires, "expires", "when the key stops being valid (default: never)")
}

// begin returns a registration with the owner, the quotas and the dates filled in.
func (f *keyForm) begin(s *signing.Session) (*ledger.LineKey, error) {
	owner, err := s.Organisation(f.owner)
	if err != nil {
		return nil, err
	}
	l := &ledger.LineKey{Owner: owner.ID, QuotaDay: f.day, QuotaTotal: f.total}
	if !f.notBefore.IsZero() {
		l.NotBefore = ledger.MillisOf(f.notBefore)
	}
	if !f.expires.IsZero() {
		l.Expires = ledger.MillisOf(f.expires)
	}
	return l, nil
}

// registerKey adds the key in a file and its proof of possession to a registration, and submits it.
func registerKey(s *signing.Session, kind string, l *ledger.LineKey, path string) (*cli.Summary, error) {
	key, spki, err := input.ReadSigner(path)
	if err != nil {
		return nil, err
	}
	l.SPKI, l.Alg = spki, key.Alg()
	if l.Possession, err = key.SignCOSE(ledger.PossessionMessage(l.Owner, spki)); err != nil {
		return nil, input.Usage(err)
	}
	index, err := s.Operate(ledger.OpLineKey, l, l.Owner)
	if err != nil {
		return nil, err
	}
	x := wire.DescribeLineKey(l)
	return cli.Summarise(map[string]any{"log_index": index, "line_key": x}, "registered  %s %s at log index %d", kind, x.ID, index), nil
}

// lineForm holds the flags of "line register".
type lineForm struct {
	keyForm
	namespaces, profiles, ranges []string
	publishOnly                  bool
}

func newLineRegister() *cobra.Command {
	var f lineForm
	cmd := &cobra.Command{
		Use:   "register --org NAME --namespace TYPE:VALUE... (--signer ADMIN... | --offer FILE) KEY",
		Short: "Register a line key of an organisation",
		Long: `Register a line key. KEY is its private key, as a file or a KMS URI. The key signs its own registration and never leaves
this machine. As many admins must sign as the organisation requires.

Give the key a namespace for every kind of name in its certificates. For example, a small-cell certificate has a serial
and a DNS name. The command warns if a profile needs a kind of namespace that is missing.

A date in --not-before or --expires means 00:00 UTC on that day.`,
		Example: `  quorate line register --org acme-cells --namespace serial:ACME- --namespace dns:acme-cells.example \
    --range ACME-:1-500000 --expires 2027-06-30 --signer admin-1.key --signer admin-2.key line-7.key`,
		Args: cobra.ExactArgs(1),
	}
	f.add(cmd, 10_000, 1_000_000)
	x := cmd.Flags()
	x.StringArrayVar(&f.namespaces, "namespace", nil, "a namespace that the key publishes in, as TYPE:VALUE or an id; give 1 to 16")
	x.StringSliceVar(&f.profiles, "profile", []string{"small-cell"}, "a certificate profile that the key publishes; may be repeated")
	x.StringArrayVar(&f.ranges, "range", nil, "a range of serials, as PREFIX:LOW-HIGH; may be repeated (default: all in the namespaces)")
	x.BoolVar(&f.publishOnly, "publish-only", false, "do not let the key suspend the certificates that it published recently")
	return signing.Command(cmd, new(signing.Flags), func(s *signing.Session, args []string) (*cli.Summary, error) {
		return f.run(s, cmd.ErrOrStderr(), args[0])
	})
}

func (f *lineForm) run(s *signing.Session, warnings io.Writer, path string) (*cli.Summary, error) {
	l, err := f.begin(s)
	if err != nil {
		return nil, err
	}
	if l.Rights = ledger.RightPublish; !f.publishOnly {
		l.Rights |= ledger.RightSuspend
	}
	if l.Profiles, err = input.ProfileIDs(f.profiles); err != nil {
		return nil, err
	}
	var types []uint64
	for _, name := range f.namespaces {
		n, err := s.Namespace(name)
		if err != nil {
			return nil, err
		}
		l.Namespaces, types = append(l.Namespaces, n.ID), append(types, n.Type)
	}
	for _, text := range f.ranges {
		r, err := parseRange(text)
		if err != nil {
			return nil, err
		}
		l.Ranges = append(l.Ranges, r)
	}
	for _, warning := range coverageWarnings(l.Profiles, types) {
		fmt.Fprintln(warnings, "warning:", warning)
	}
	return registerKey(s, "line key", l, path)
}

func parseRange(text string) (ledger.Range, error) {
	at := strings.LastIndex(text, ":")
	low, high, ok := strings.Cut(text[at+1:], "-")
	from, err1 := strconv.ParseUint(low, 10, 64)
	to, err2 := strconv.ParseUint(high, 10, 64)
	if at < 0 || !ok || err1 != nil || err2 != nil {
		return ledger.Range{}, input.Usage(fmt.Errorf("--range %q is invalid; use PREFIX:LOW-HIGH, such as ACME-:1-5000", text))
	}
	return ledger.Range{Prefix: text[:at], Low: from, High: to}, nil
}

// coverageWarnings returns a warning for each name that a profile requires and that no namespace of the given types can
// contain.
func coverageWarnings(profiles, types []uint64) (warnings []string) {
	hasDNS := slices.Contains(types, ledger.NamespaceDNS) || slices.Contains(types, ledger.NamespacePLMN)
	for _, p := range profile.All() {
		if !slices.Contains(profiles, uint64(p.ID)) {
			continue
		}
		const format = "the key cannot publish %s certificates, because they have %s; add --namespace %s"
		if p.DeviceSerial && !slices.Contains(types, ledger.NamespaceSerial) {
			warnings = append(warnings, fmt.Sprintf(format, p.Name, "a serial", "serial:PREFIX"))
		}
		if !hasDNS && (p.HomeDomain || p.SANRequired && slices.Equal(p.SANs, []profile.SANKind{profile.SANDNS})) {
			warnings = append(warnings, fmt.Sprintf(format, p.Name, "a DNS name", "dns:DOMAIN"))
		}
	}
	return warnings
}

func newLineRevoke() *cobra.Command {
	return revokeCommand(&cobra.Command{
		Use:   "revoke [--from-index INDEX] [--reason REASON] (--signer ADMIN... | --offer FILE) KEY",
		Short: "Disable a line key and revoke the certificates that it published",
		Long: `Disable a line key, and revoke every certificate that it published at log index --from-index or later. KEY is its id or its
public key file. This cannot be undone. Afterwards the key publishes only what the admins countersign; see
"quorate submit --countersigner". The organisation's admins sign, or the governance keys of a quorum of members.`,
		Example: `  quorate key public line.key > line.pub
  quorate line revoke --from-index 120 --signer admin-1.key --signer admin-2.key line.pub`,
	}, ledger.ScopeLineKey, registeredTarget(input.KeyNamed))
}
