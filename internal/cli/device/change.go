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

var scopeNames = map[string]ledger.Scope{"certificate": ledger.ScopeCertificate, "key": ledger.ScopeKey, "custody": ledger.ScopeCustody,
	"batch": ledger.ScopeBatch, "line-key": ledger.ScopeLineKey, "ca": ledger.ScopeCA}

func newChanges() []*cobra.Command {
	return []*cobra.Command{
		newChange("revoke", ledger.Revoke, "Permanently revoke a device, a certificate or a key"),
		newChange("suspend", ledger.Suspend, "Suspend a device or a certificate until it is resumed or revoked"),
		newChange("resume", ledger.Resume, "Resume a suspended device or certificate"),
	}
}

const changeHelp = `.

The signers must be the owner's admins, a quorum of members' governance keys, or the certificate's own key. The holder's
admins may suspend and resume. The line key that published a certificate may suspend it within 7 days. With --scope
custody, the change applies to the device's activation, and the operator's admins or a quorum sign.

The command verifies the new status before it reports success. A certificate that already has the status counts as
done, so you can run an interrupted command again.

With several certificates, a directory, or "-" for a PEM stream, the command prints one line per certificate and then
the totals. With --json it prints one object per line (see docs/guides/gateway/status.md). The exit code is 1 if a change
is refused, and otherwise 3 if a certificate is not published.

` + cli.DeviceNameHelp

const suspendDeviceHelp = `
For a device, the change applies to each of its certificates that is not revoked, and its operator certificates follow.
The node reports which certificates the device has. With --scope key, the ledger finds them itself.`

const revokeDeviceHelp = `

For a device, --scope defaults to key. That revokes all its certificates, its activation and its operator certificates,
and blocklists its key. With --scope certificate, each certificate is revoked and the key can be certified again.`

func newChange(verb string, action ledger.Action, short string) *cobra.Command {
	var r signing.Flags
	var why, scope string
	var asJSON bool
	use, long, example, arguments := " --node URL --policy FILE --signer KEY... [--scope certificate|key|custody] [--json] CERT... | DIR... | -", suspendDeviceHelp, "", cobra.MinimumNArgs(1)
	if action == ledger.Revoke {
		use = " --node URL --policy FILE --signer KEY... [--reason REASON] [--scope certificate|key|custody] [--json] CERT... | DIR... | - | --node URL... [--policy FILE] --signer KEY"
		long, example, arguments = revokeDeviceHelp+revokeKeyHelp, "\n  quorate revoke --node http://127.0.0.1:8440 --signer found.pem", cobra.ArbitraryArgs
	}
	cmd := &cobra.Command{
		Use:     verb + use,
		Short:   short,
		Long:    short + changeHelp + long,
		Example: "  quorate " + verb + " --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/acme-cells/admin-1.key --signer q/orgs/acme-cells/admin-2.key acme-cells/ACME-000001" + example,
		Args:    cli.Args(arguments),
		RunE: func(cmd *cobra.Command, names []string) error {
			if err := r.Check(); err != nil {
				return err
			}
			if len(names) == 0 {
				f := cmd.Flags()
				if len(r.Signers) != 1 || r.Offer != "" || f.Changed("reason") && why != "keyCompromise" || f.Changed("scope") && scope != "key" {
					return input.Usage(errors.New("a certificate is missing; to revoke a compromised key without one, give one --signer, and no --offer, --reason or --scope"))
				}
				if f.Changed("node") && !f.Changed("policy") {
					// The key may belong to another consortium or channel than the policy in the environment.
					r.Policy = ""
				}
				return revokeKey(cmd, &r.Remote, r.Signers[0], asJSON)
			}
			s, err := r.Open(cmd)
			if err != nil {
				return err
			}
			x := &changing{out: cmd.OutOrStdout(), json: asJSON, c: s.Client, s: s, keys: s.Keys}
			if x.change, err = parseChange(action, why, scope); err != nil {
				return err
			}
			// Revoking the key also covers a certificate that a node has left out of the device's history.
			if x.deviceScope = x.change.Scope; action == ledger.Revoke && !cmd.Flags().Changed("scope") {
				x.deviceScope = ledger.ScopeKey
			}
			if err := x.resolveDevices(cmd.Context(), names, cmd.ErrOrStderr()); err != nil {
				return err
			}
			if len(x.foreign) > 0 {
				return x.changeForeign(cmd.Context(), names)
			}
			if s.Offering() {
				return x.offer(cmd, names)
			}
			if rely.IsSingleCertificate(names) && len(x.devices[names[0]]) <= 1 && (!asJSON || x.change.Scope == ledger.ScopeCustody) {
				return x.one(cmd.Context(), names[0])
			}
			return x.list(cmd.Context(), names, cmd.InOrStdin(), cmd.ErrOrStderr())
		},
	}
	r.Add(cmd)
	f := cmd.Flags()
	f.StringVar(&scope, "scope", "certificate", "what to change: certificate, key (all its certificates), or custody (the device's activation)")
	f.BoolVar(&asJSON, "json", false, "print a JSON object for each certificate")
	if action == ledger.Revoke {
		scopeFlag := f.Lookup("scope")
		scopeFlag.Usage, scopeFlag.DefValue = scopeFlag.Usage+" (default: certificate for a file, key for a device)", ""
		f.StringVar(&why, "reason", "unspecified", "RFC 5280 reason: unspecified, keyCompromise, affiliationChanged, superseded, cessationOfOperation, privilegeWithdrawn")
	}
	return cmd
}

// parseChange returns the status change for an action and the values of --reason and --scope.
func parseChange(action ledger.Action, why, scope string) (c ledger.StatusChange, err error) {
	c.Action = action
	switch action {
	case ledger.Suspend:
		c.Reason = ledger.CertificateHold
	case ledger.Resume:
		c.Reason = ledger.RemoveFromCRL
	default:
		if c.Reason, err = input.Named("reason", why, input.RevocationReasons); err != nil {
			return c, err
		}
	}
	c.Scope, err = input.Named("scope", scope, scopeNames)
	return c, err
}
