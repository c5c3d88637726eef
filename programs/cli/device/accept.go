package device

import (
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/reason"
)

func newAccept() *cobra.Command {
	var r cli.Remote
	var signers []string
	cmd := &cobra.Command{
		Use:   "accept --node URL --policy FILE (--signer KEY... | --show) OFFER",
		Short: "Sign a lifecycle offer, and submit it once all have signed",
		Long: `Review an offer to transfer, return, retire, activate or rekey devices, and sign it with --signer. If
no signature is missing then, the offer is submitted. Otherwise the signatures are added to the file, for you to pass
on. The offer is refused if one of its devices has had another lifecycle step since it was written.

Only the recipient's keys can accept a transfer. The sender's admins use "quorate sign", which also works offline.`,
		Example: `  quorate device accept --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/op-one/admin-1.key --signer q/orgs/op-one/admin-2.key delivery.offer`,
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			if err := cli.ExactlyOne(cmd, "signer", "show"); err != nil {
				return err
			}
			c, err := r.Client()
			if err != nil {
				return err
			}
			keys, err := input.ReadSigners(signers)
			if err != nil {
				return err
			}
			return accept(cmd, c, a[0], keys)
		},
	}
	r.Flags(cmd)
	cmd.Flags().StringArrayVar(&signers, "signer", nil, "a key that signs, as a file or a KMS URI; may be repeated")
	cmd.Flags().Bool("show", false, "show the offer without signing it")
	cli.JSONFlag(cmd)
	return cli.YesFlag(cmd)
}

// accept shows an offer of lifecycle steps, signs it with the keys, and submits it if no signature is missing then.
func accept(cmd *cobra.Command, c *client.Client, path string, keys []ledger.Signer) error {
	r, err := signing.OpenReview(cmd, c, path)
	if err != nil {
		return err
	}
	var devices []*device
	for _, op := range r.File.Operations {
		step, ok := op.(ledger.LifecycleStep)
		if !ok {
			return reason.New(reason.OfferUnsupported, "%s is not about the lifecycle of devices; use quorate sign",
				path)
		}
		key, _ := step.Follows()
		devices = append(devices, &device{name: r.Names.DeviceName(key), key: key})
	}
	if err := r.Accept(keys); err != nil {
		return err
	}
	if len(keys) == 0 {
		return r.Finish()
	}
	if err := r.Sign(keys); err != nil {
		return err
	}
	if len(r.File.Missing()) > 0 {
		return r.Finish()
	}
	verdicts, err := r.Submit()
	if err != nil {
		return err
	}
	if cli.WantsJSON(cmd) {
		return nil
	}
	for i, d := range devices {
		history, err := d.historyAfter(cmd.Context(), c, verdicts[i].LogIndex)
		if err != nil {
			return err
		}
		cli.PrintLine(cmd.OutOrStdout(), "now  %s  %s", d.name, cli.DescribeCustody(history))
	}
	return nil
}
