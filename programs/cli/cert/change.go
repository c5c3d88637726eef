package cert

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
)

var scopeNames = map[string]ledger.Scope{
	"certificate": ledger.ScopeCertificate,
	"key":         ledger.ScopeKey,
	"custody":     ledger.ScopeCustody,
	"batch":       ledger.ScopeBatch,
	"line-key":    ledger.ScopeLineKey,
	"ca":          ledger.ScopeCA,
}

const changeHelp = `.

The signers must be the owner's admins, a quorum of members' governance keys, or the certificate's own key. The holder's
admins may suspend and resume. The line key that published a certificate may suspend it within 7 days. With --scope
custody, the change applies to the device's activation, and the operator's admins or a quorum sign.

The command verifies the new status before it reports success. A certificate that already has the status counts as
done, so you can run an interrupted command again.

With several certificates, a directory, or "-" for a PEM stream, the command prints one line per certificate and then
the totals. With --json it prints one object per line (see docs/guides/gateway/status.md). The exit code is 1 if a
change is refused, and otherwise 3 if a certificate is not published and gets no status in advance.

` + cli.DeviceNameHelp

const suspendDeviceHelp = `
For a device, the change applies to each of its certificates that is not revoked, and its operator certificates follow.
The node reports which certificates the device has. With --scope key, the ledger finds them itself.`

const revokeDeviceHelp = `

For a device, --scope defaults to key. That revokes all its certificates, its activation and its operator certificates,
and blocklists its key. With --scope certificate, each certificate is revoked and the admins can certify the key again.

A revocation counts only when it is final. If the command says "Not revoked yet", run it again until it succeeds. A
thief may rekey the device first, so the command then asks every node, and says if the device can still be used. If
you have named the device, and not a file, the exit code is then 1.`

func newChange(verb string, action ledger.Action, short string) *cobra.Command {
	x := &changing{change: ledger.StatusChange{Action: action}}
	cmd := &cobra.Command{
		Use:   verb + " --signer KEY... [--scope certificate|key|custody] CERT... | DIR... | -",
		Short: short + " a device, a certificate or a key",
		Args:  cobra.MinimumNArgs(1),
		RunE:  x.run,
	}
	more := suspendDeviceHelp
	cmd.Flags().StringVar(&x.scope, "scope", "certificate",
		"what to change: certificate, key (all its certificates), or custody (the device's activation)")
	if action == ledger.Revoke {
		more = revokeDeviceHelp
		scope := cmd.Flags().Lookup("scope")
		scope.Usage += " (default: key for a device, and otherwise certificate)"
		scope.DefValue = ""
		cmd.Flags().StringVar(&x.reason, "reason", "unspecified", "RFC 5280 reason: unspecified, keyCompromise, affiliationChanged, superseded, cessationOfOperation, privilegeWithdrawn")
	}
	if action != ledger.Resume {
		more += advanceHelp
	}
	cmd.Long = cmd.Short + changeHelp + more
	cmd.Example = "  quorate cert " + verb + " --signer admin-1.key --signer admin-2.key acme-cells/ACME-000001"
	if action == ledger.Revoke {
		cmd.Args = cobra.ArbitraryArgs
		cmd.Long += revokeKeyHelp
		cmd.Example += "\n  quorate cert revoke --node http://127.0.0.1:8440 --signer found.pem"
	}
	cmd.Args = cli.Args(cmd.Args)
	x.flags.Add(cli.YesFlag(cmd))
	cmd.Flags().BoolVar(&x.json, "json", false, "print JSON, one object on each line")
	return cmd
}

func (x *changing) run(cmd *cobra.Command, names []string) (err error) {
	if len(names) == 0 {
		return x.revokeOwnKey(cmd)
	}
	if x.s, err = x.flags.Open(cmd); err != nil {
		return err
	}
	x.out = cmd.OutOrStdout()
	x.c = x.s.Client
	x.keys = x.s.Keys
	x.states = x.c.KeyReader()
	x.unfinished = map[string]error{}
	defer cli.WarnOfSkipped(cmd.ErrOrStderr(), x.states)
	if x.change, err = parseChange(x.change.Action, x.reason, x.scope); err != nil {
		return err
	}
	// Revoking the key also covers a certificate that a node has left out of the device's history.
	x.deviceScope = x.change.Scope
	if x.change.Action == ledger.Revoke && !cmd.Flags().Changed("scope") {
		x.deviceScope = ledger.ScopeKey
	}
	if err := x.resolveDevices(cmd.Context(), names, cmd.ErrOrStderr()); err != nil {
		return err
	}
	if x.change.Action == ledger.Revoke {
		x.s.Ask("This revokes the certificates above permanently.")
	}
	switch {
	case len(x.foreign) > 0:
		return x.changeForeign(cmd.Context(), names)
	case x.s.Offering():
		return x.offer(cmd, names)
	case isSingleCertificate(names) && len(x.devices[names[0]]) <= 1 &&
		(!x.json || x.change.Scope == ledger.ScopeCustody):
		return x.one(cmd.Context(), names[0])
	}
	return x.list(cmd.Context(), names, cmd.InOrStdin(), cmd.ErrOrStderr())
}

// revokeOwnKey runs "quorate cert revoke" without a certificate.
func (x *changing) revokeOwnKey(cmd *cobra.Command) error {
	r := &x.flags
	f := cmd.Flags()
	if err := r.Check(); err != nil {
		return err
	}
	if len(r.Signers) != 1 || r.Offer != "" || f.Changed("reason") && x.reason != "keyCompromise" ||
		f.Changed("scope") && x.scope != "key" {
		return input.Usage(errors.New("a certificate is missing; to revoke a compromised key without one, give one --signer, and no --offer, --reason or --scope"))
	}
	err := cli.Confirm(cmd, "This revokes the key %s as compromised, with all its certificates.",
		keystore.Redact(r.Signers[0]))
	if err != nil {
		return err
	}
	if f.Changed("node") && !f.Changed("policy") {
		r.Policy = "" // The key may belong to another consortium or channel than the policy in the environment.
	}
	return revokeKey(cmd, &r.Remote, r.Signers[0], x.json)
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
