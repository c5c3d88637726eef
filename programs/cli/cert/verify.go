package cert

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

func newVerify() *cobra.Command {
	var trusted cli.Offline
	var receipt, status string
	var nodes []string
	var publishedOnly, asJSON bool
	var maxAge time.Duration
	cmd := &cobra.Command{
		Use:   "verify --policy FILE [--receipt FILE] [--status-proof FILE | --published-only] [--member-sets FILE] [--max-age 24h] [--json] CERT",
		Short: "Verify a certificate's receipt and status proof offline",
		Long: `Verify offline that a certificate was published. The receipt is read from CERT.tlog-proof, where
quorate cert submit writes it, unless --receipt names another file. With --status-proof, also verify that the
certificate was neither revoked nor suspended. Without it, the result is "published, status not checked" and the exit
code is 3, or 0 with --published-only.

` + cli.DeviceNameHelp + `
Only a device name needs a network: the command then fetches the current certificate and its receipt from --node.

An expired trust policy is refused with exit code 3. A proof from a newer member set than the policy's is accepted if
the receipt or --member-sets contains the member sets in between. To renew a receipt that only former members
cosigned, run quorate cert status --save-receipt.

With --json the command prints one object on one line (see docs/guides/gateway/status.md).`,
		Example: "  quorate cert verify --policy q/policy --status-proof dev1.status dev1/cert.pem",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			if status != "" && publishedOnly {
				return input.Usage(errors.New("--status-proof cannot be combined with --published-only"))
			}
			out := cli.TextOut(cmd.OutOrStdout(), asJSON)
			p, err := trusted.Trust()
			if err != nil {
				return err
			}
			der, proof, owner, err := certificateAndReceipt(cmd, p, nodes, a[0], receipt)
			if err != nil {
				return err
			}
			pub, err := verify.Receipt(p, proof, der)
			if err != nil {
				return withMemberSetHint(err)
			}
			j := cli.ResultOf(client.Item{Name: a[0], DER: der}, p)
			j.Published = cli.ShowVerified(pub, der)
			j.Published.OwnerName = owner
			j.Published.Print(out)
			var verified *verify.VerifiedStatus
			if status != "" {
				raw, err := input.ReadSmall(status, input.MaxProofFile)
				if err != nil {
					return err
				}
				if verified, err = verify.Status(p.FollowReceipt(proof), raw, pub.LogIndex); err != nil {
					return withMemberSetHint(err)
				}
			}
			no := verify.Verdict(pub, verified, der, time.Now(), maxAge)
			if verified != nil {
				j.Status = cli.ShowStatus(pub, verified)
				j.Status.Print(out)
			}
			return j.Conclude(cmd.OutOrStdout(), asJSON, no, publishedOnly)
		},
	}
	trusted.Flags(cmd)
	f := cmd.Flags()
	f.StringVar(&receipt, "receipt", "", "the certificate's receipt (default CERT.tlog-proof)")
	f.StringSliceVar(&nodes, "node", nil, "URL of a node, used only to look up a device name; may be repeated")
	f.StringVar(&status, "status-proof", "", "status proof from quorate cert status --save")
	f.BoolVar(&publishedOnly, "published-only", false,
		"exit with 0 if the certificate is published, without checking its status")
	f.DurationVar(&maxAge, "max-age", 24*time.Hour, "maximum age of the status proof")
	f.BoolVar(&asJSON, "json", false, "print the result as JSON")
	return cmd
}

// certificateAndReceipt returns the certificate that arg names, and its receipt. If receipt is empty, the receipt of a
// file is read from the file next to it, and the receipt of a named device is fetched from the nodes. owner is the
// name of a named device's owner. It is empty for a file, because a file is verified without any network.
func certificateAndReceipt(
	cmd *cobra.Command, trust *verify.Trust, nodes []string, arg, receipt string,
) (der, proof []byte, owner string, err error) {
	if cli.IsDeviceName(cmd.Context(), arg) {
		der, proof, owner, err = fetchDevice(cmd, trust, nodes, arg)
	} else {
		der, err = input.ReadCertificate(arg)
	}
	switch {
	case err != nil:
	case receipt != "":
		proof, err = input.ReadSmall(receipt, input.MaxProofFile)
	case proof == nil:
		receipt = cli.ReceiptBeside(client.Item{Name: arg})
		if proof, err = input.ReadSmall(receipt, input.MaxProofFile); errors.Is(err, fs.ErrNotExist) {
			err = input.Usage(fmt.Errorf("there is no receipt at %s; pass --receipt, or get one with quorate cert status --save-receipt", receipt))
		}
	}
	return der, proof, owner, err
}

// fetchDevice fetches a named device's current certificate, its receipt and the name of its owner.
func fetchDevice(
	cmd *cobra.Command, trust *verify.Trust, nodes []string, name string,
) (der, receipt []byte, owner string, err error) {
	if len(nodes) == 0 {
		return nil, nil, "", input.Usage(fmt.Errorf("%s: no such file; to look up a device, pass --node", name))
	}
	policy := trust.Policy()
	c, err := client.New(client.Config{Nodes: nodes, Channel: cli.ChannelOf(policy.Origin), Policy: policy})
	if err != nil {
		return nil, nil, "", input.Usage(err)
	}
	if der, err = (&cli.Resolver{Client: c, Notes: cmd.ErrOrStderr()}).Certificate(cmd.Context(), name); err != nil {
		return nil, nil, "", err
	}
	found, err := c.Find(cmd.Context(), der)
	if err != nil {
		return nil, nil, "", err
	}
	if id := found.Effects.Owner; id != nil {
		// If the lookup fails, the id is printed.
		if org, err := c.Registry().OrganisationOf(cmd.Context(), *id); err == nil {
			owner = org.Name
		}
	}
	return der, c.Trust().Portable(found.Receipt), owner, nil
}

// withMemberSetHint adds advice to an error that occurs when the trust policy and a proof belong to different member
// sets. An offline command cannot find out which of the two is newer.
func withMemberSetHint(err error) error {
	if c, _ := reason.CodeOf(err); c != reason.QuorumNotReached && c != reason.NoLogSignature {
		return err
	}
	return fmt.Errorf("%w. If the proof is newer than the trust policy, run quorate policy update or pass --member-sets. If it is older, run quorate cert status --save-receipt", err)
}
