package device

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/cli/rely"
	"github.com/quorate-pki/quorate/internal/cli/signing"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger"
)

// reasonNames are the reasons of RFC 5280 section 5.3.1 that a device's certificate can be revoked for.
var reasonNames = map[string]uint64{"unspecified": ledger.Unspecified, "keyCompromise": ledger.KeyCompromise,
	"affiliationChanged": ledger.AffiliationChanged, "superseded": ledger.Superseded, "cessationOfOperation": ledger.Cessation,
	"privilegeWithdrawn": ledger.PrivilegeWithdrawn}

var scopeNames = map[string]ledger.Scope{"certificate": ledger.ScopeCertificate, "key": ledger.ScopeKey, "custody": ledger.ScopeCustody,
	"batch": ledger.ScopeBatch, "line-key": ledger.ScopeLineKey, "ca": ledger.ScopeCA}

func newChanges() []*cobra.Command {
	return []*cobra.Command{
		newChange("revoke", ledger.Revoke, "Revoke a certificate, or a key, for ever"),
		newChange("suspend", ledger.Suspend, "Suspend a certificate until it is resumed or revoked"),
		newChange("resume", ledger.Resume, "Resume a suspended certificate"),
	}
}

func newChange(verb string, action ledger.Action, short string) *cobra.Command {
	var r signing.Flags
	var why, scope string
	var asJSON bool
	use, long, example, arguments := " --node URL --policy FILE --signer KEY... [--scope certificate|key|custody] [--json] CERT... | DIR... | -", "", "", cobra.MinimumNArgs(1)
	if action == ledger.Revoke {
		use = " --node URL --policy FILE --signer KEY... [--reason REASON] [--scope certificate|key|custody] [--json] CERT... | DIR... | - | --node URL... [--policy FILE] --signer KEY"
		long, example, arguments = revokeKeyHelp, "\n  quorate revoke --node http://127.0.0.1:8440 --signer found.pem", cobra.ArbitraryArgs
	}
	cmd := &cobra.Command{
		Use:   verb + use,
		Short: short,
		Long: short + `. Authority: the certificate's own key; the line key that published it (to suspend, within 7 days); the
owner's admin keys (as many as its registration asks for); a quorum of members' governance keys. With --scope custody it is
an operator's use of the device: the admins of the operator that claimed it, or a quorum. The new status is proved before
the command says yes. What stands so already counts as done, so that a run that was interrupted is run again as it was.

For several certificates (files, directories, "-" for a PEM stream) it is a line each, and the counts at the end; exit 1 when one is refused, else 3 when
one is not published. With --json it is an object of docs/guides/gateway/status.md for each certificate.` + long,
		Example: "  quorate " + verb + " --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/acme-cells/admin-1.key --signer q/orgs/acme-cells/admin-2.key dev1/cert.pem" + example,
		Args:    cli.Args(arguments),
		RunE: func(cmd *cobra.Command, names []string) error {
			if err := r.Check(); err != nil {
				return err
			}
			if len(names) == 0 {
				f := cmd.Flags()
				if len(r.Signers) != 1 || r.Offer != "" || asJSON || f.Changed("reason") && why != "keyCompromise" || f.Changed("scope") && scope != "key" {
					return input.Usage(errors.New("a certificate is missing; without one, a key revokes itself as compromised: one --signer, no --json or --offer, and no other --reason or --scope"))
				}
				if f.Changed("node") && !f.Changed("policy") {
					// The key may belong to another consortium or channel than the policy in the environment.
					r.Policy = ""
				}
				return revokeKey(cmd, &r.Remote, r.Signers[0])
			}
			s, err := r.Open(cmd)
			if err != nil {
				return err
			}
			x := &changing{out: cmd.OutOrStdout(), json: asJSON, c: s.Client, s: s, keys: s.Keys}
			if x.change, err = describe(action, why, scope); err != nil {
				return err
			}
			if s.Offering() {
				return x.offer(cmd, names)
			}
			if rely.One(names) && !asJSON {
				return x.one(cmd.Context(), names[0])
			}
			return x.list(cmd.Context(), names, cmd.InOrStdin(), cmd.ErrOrStderr())
		},
	}
	r.Add(cmd)
	f := cmd.Flags()
	f.StringVar(&scope, "scope", "certificate", "what it covers: certificate, key (all certificates of the key, and the key is barred), or custody (the use of the device by the operator that claimed it)")
	f.BoolVar(&asJSON, "json", false, "print a JSON object for each certificate")
	if action == ledger.Revoke {
		f.StringVar(&why, "reason", "unspecified", "RFC 5280 reason: unspecified, keyCompromise, affiliationChanged, superseded, cessationOfOperation, privilegeWithdrawn")
	}
	return cmd
}

func describe(action ledger.Action, why, scope string) (c ledger.StatusChange, err error) {
	c.Action = action
	switch action {
	case ledger.Suspend:
		c.Reason = ledger.CertificateHold
	case ledger.Resume:
		c.Reason = ledger.RemoveFromCRL
	default:
		if c.Reason, err = input.Named("reason", why, reasonNames); err != nil {
			return c, err
		}
	}
	c.Scope, err = input.Named("scope", scope, scopeNames)
	return c, err
}
