package org

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
)

func newKey() *cobra.Command {
	cmd := cli.Noun("key", "Register, list, update and revoke line keys and service keys",
		newKeyRegister(), newKeyList(), newServiceKeyUpdate(), newKeyRevoke())
	cmd.Long = `An organisation's admins register and revoke two kinds of key without a vote.

A line key is a factory's signing key. It publishes certificates for its organisation, within the namespaces, profiles,
serial ranges, quotas and dates that it was registered with.

A service key lets an online service act for its organisation, so that the admin keys can stay offline. It has some of
these rights:

  upload    upload a batch that a line key signed
  accept    accept the transfer of a device, or import one from the main channel
  activate  activate a device that the organisation holds
  issue     publish operator certificates, and revoke those that it published
  call      submit and cosign calls of the contracts that the admins name for it
  appoint   appoint bare keys to roles in those contracts, and withdraw them even after it loses a contract
  read      read a private channel`
	return cmd
}

// keyForm holds the flags of "org key register".
type keyForm struct {
	kind, owner        string
	day, total         uint64
	notBefore, expires time.Time

	namespaces, profiles, ranges []string // of a line key
	publishOnly                  bool     // of a line key
	rights, calls                []string // of a service key
}

// A keyKind describes a value of --kind.
type keyKind struct {
	refused []string // the flags of the other kind
	// grant adds the rights to a registration.
	grant func(s *signing.Session, key *ledger.LineKey, warnings io.Writer) error
}

const keyRegisterHelp = `Register a line key or a service key. KEY is its private key, as a file or a KMS URI. The key
signs its own registration and never leaves this machine. As many admins must sign as the organisation requires. The
organisation's own quotas apply as well as the key's.

A key follows its organisation's namespaces, profiles and quotas as they change, unless flags limit it. A limit stays
for the key's life, and bounds what a thief can do. With --namespace, name one for every kind of name in the key's
certificates. For example, a small-cell certificate has a serial and a DNS name. The command warns if one is missing.

A service key gets only what --right and --call name, and --call implies the right call. Without both flags, it becomes
a main service key, such as the next key of "quorate serve". It then gets all rights that suit the organisation's roles,
the standard contracts for those roles, and the role "identity" in the identity contracts.

A date in --not-before or --expires means 00:00 UTC on that day.`

func newKeyRegister() *cobra.Command {
	var f keyForm
	cmd := &cobra.Command{
		Use:   "register [--org NAME] ([--namespace TYPE:VALUE]... | --kind service [--right RIGHT]... [--call CONTRACT]...) (--signer ADMIN... | --offer FILE) KEY",
		Short: "Register a line key or a service key",
		Long:  keyRegisterHelp,
		Example: `  quorate org key register --org acme-cells --namespace serial:ACME- \
    --namespace dns:acme-cells.example --range ACME-:1-500000 --signer admin-1.key --signer admin-2.key line-7.key
  quorate org key register --kind service --org op-one --right activate,issue --signer admin-1.key service-2.key
  quorate org key register --kind service --org op-one --call home:join,quarantine --signer admin-1.key bridge.key`,
		Args: cobra.ExactArgs(1),
	}
	x := cmd.Flags()
	x.StringVar(&f.kind, "kind", "line", "the kind of key: line or service")
	x.StringVar(&f.owner, "org", "", "the key's organisation, by its short name or id (default: the first admin's)")
	x.Uint64Var(&f.day, "quota-day", 0,
		"maximum number of certificates per UTC day (default: the organisation's quota)")
	x.Uint64Var(&f.total, "quota-total", 0,
		"maximum number of certificates in total (default: the organisation's quota)")
	cli.TimeFlag(cmd, &f.notBefore, "not-before", "when the key becomes valid (default: now)")
	cli.TimeFlag(cmd, &f.expires, "expires", "when the key stops being valid (default: never)")

	x.StringArrayVar(&f.namespaces, "namespace", nil,
		"limit a line key to a namespace, as TYPE:VALUE or an id; at most 16 (default: all, now and later)")
	x.StringSliceVar(&f.profiles, "profile", nil,
		"limit a line key to a certificate profile; may be repeated (default: all, now and later)")
	x.StringArrayVar(&f.ranges, "range", nil,
		"a line key's range of serials, as PREFIX:LOW-HIGH, with --namespace; may be repeated (default: all)")
	x.BoolVar(&f.publishOnly, "publish-only", false,
		"do not let a line key suspend the certificates that it published recently")

	x.StringSliceVar(&f.rights, "right", nil,
		"a service key's right: upload, accept, activate, issue, call, appoint or read; may be repeated")
	x.StringArrayVar(&f.calls, "call", nil, callHelp)
	return signing.Command(cmd, new(signing.Flags), func(s *signing.Session, args []string) (*cli.Summary, error) {
		return f.run(cmd, s, args[0])
	})
}

func (f *keyForm) run(cmd *cobra.Command, s *signing.Session, path string) (*cli.Summary, error) {
	kind, err := input.Named("kind", f.kind, map[string]keyKind{
		"line":    {[]string{"right", "call"}, f.grantLine},
		"service": {[]string{"namespace", "profile", "range", "publish-only"}, f.grantService},
	})
	if err != nil {
		return nil, err
	}
	given := cmd.Flags().Changed
	if i := slices.IndexFunc(kind.refused, given); i >= 0 {
		return nil, input.Usage(fmt.Errorf("--%s does not apply to a %s key; see --kind", kind.refused[i], f.kind))
	}
	if !given("quota-day") {
		f.day = ledger.OwnerQuota
	}
	if !given("quota-total") {
		f.total = ledger.OwnerQuota
	}
	key, err := f.begin(s)
	if err != nil {
		return nil, err
	}
	if err := kind.grant(s, key, cmd.ErrOrStderr()); err != nil {
		return nil, err
	}
	return registerKey(s, f.kind+" key", key, path)
}

// begin returns a registration with the owner, the quotas and the dates filled in.
func (f *keyForm) begin(s *signing.Session) (*ledger.LineKey, error) {
	owner, err := s.OrganisationOrOwner(f.owner)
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
	l.SPKI = spki
	l.Alg = key.Alg()
	if l.Possession, err = key.SignCOSE(ledger.PossessionMessage(l.Owner, spki)); err != nil {
		return nil, input.Usage(err)
	}
	index, err := s.Operate(ledger.OpLineKey, l, l.Owner)
	if err != nil {
		return nil, err
	}
	x := newKeyJSON(l)
	return cli.Summarise(map[string]any{"log_index": index, "line_key": x}, "registered  %s %s at log index %d",
		kind, x.ID, index), nil
}

func newKeyRevoke() *cobra.Command {
	return revokeCommand(&cobra.Command{
		Use:   "revoke [--from-index INDEX] [--reason REASON] (--signer ADMIN... | --offer FILE) KEY",
		Short: "Disable a line key or a service key, and revoke what it published",
		Long: `Disable a line key or a service key, and revoke every certificate that it published at log index
--from-index or later. KEY is its id or its public key file. This cannot be undone. The organisation's admins sign, or
the governance keys of a quorum of members.

The slice links that the key has signed since that index end too. To replace a key that was not stolen, and keep its
certificates and links, pass an index beyond the end of the log. You can repeat the command with a lower index. A
revoked line key still publishes what the admins countersign; see "quorate cert submit --countersigner".

The command does not reach roles, call rights, activations or the CA-issued certificates that a line key has submitted.
After a theft, follow docs/guides/stolen-keys.md.`,
		Example: `  quorate key public line.key > line.pub
  quorate org key revoke --from-index 120 --signer admin-1.key --signer admin-2.key line.pub`,
	}, ledger.ScopeLineKey, registeredTarget(input.KeyNamed))
}
