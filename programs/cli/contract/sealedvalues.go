package contract

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/sealedvalue"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
)

// sealing is like [cli.Query] for a command that uses sealed values. The command gets the required flags --signer and
// --keys if its usage line has them.
func sealing[T any](
	cmd *cobra.Command,
	run func(ctx context.Context, c *sealedvalue.Client, args []string) (T, error),
	show func(io.Writer, T) error,
) *cobra.Command {
	var signer, keys string
	if strings.Contains(cmd.Use, "--signer") {
		cli.Require(cmd, "signer").Flags().StringVar(&signer, "signer", "", "your organisation's service key")
	}
	if strings.Contains(cmd.Use, "--keys") {
		cli.Require(cmd, "keys").Flags().StringVar(&keys, "keys", "",
			"the directory with your organisation's encryption keys")
	}
	return cli.Query(cmd,
		new(cli.Remote), func(cmd *cobra.Command, c *client.Client, args []string) (none T, err error) {
			caller := &client.Caller{Client: c}
			if signer != "" {
				if caller.Signer, _, err = input.ReadSigner(signer); err != nil {
					return none, err
				}
			}
			return run(cmd.Context(), &sealedvalue.Client{
				Ledger: sealedvalue.Remote(caller),
				Keys:   sealedvalue.Keyring(keys),
			}, args)
		}, show)
}

// listSealed returns the items of a query of the contract for sealed values.
func listSealed[T any](
	ctx context.Context, c *client.Client, query string, arguments map[string]any,
) (items []T, err error) {
	values, err := collect(c.Contracts().QueryAll(ctx, sealedvalue.Contract, query, arguments))
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(toJSON(values), &items); err != nil {
		return nil, err
	}
	return items, nil
}

func formatSeconds(unix int64) string {
	if unix == 0 {
		return "-"
	}
	return time.Unix(unix, 0).UTC().Format(time.RFC3339)
}

func newEncryptionKey() *cobra.Command {
	rotate := sealing(&cobra.Command{
		Use:   "rotate --signer KEY --keys DIR",
		Short: "Generate and publish your organisation's first or next encryption key",
		Long: `Generate an encryption key, store it in the directory, and publish it. Keep the older keys in the
directory, because they open the older values. Back the directory up after each rotation.

The signer needs the role custodian in the contract sealed-values. See quorate contract appoint.`,
		Example: "  quorate contract sealed key rotate --signer service.key --keys encryption-keys",
	}, func(ctx context.Context, c *sealedvalue.Client, _ []string) (*cli.Summary, error) {
		if err := cli.CheckPlainKeysAllowed(string(c.Keys)); err != nil {
			return nil, input.BadFlag("keys", "%w; choose a directory outside offline/ for --keys", err)
		}
		id, err := c.RotateKey(ctx)
		if err != nil {
			return nil, err
		}
		return cli.Summarise(map[string]any{"id": id}, "Published the encryption key %x. Back up %s now.",
			id[:], c.Keys), nil
	}, cli.ShowSummary)

	type key struct {
		Organisation string             `json:"organisation"`
		ID           sealedvalue.Digest `json:"id"`
		Published    int64              `json:"published"`
		Replaced     int64              `json:"replaced,omitempty"`
	}
	list := &cobra.Command{Use: "list [--org ORG]", Short: "List the published encryption keys",
		Example: "  quorate contract sealed key list --org op-one"}
	org := list.Flags().String("org", "", "list only this organisation's keys")
	cli.Query(list, new(cli.Remote), func(cmd *cobra.Command, c *client.Client, _ []string) ([]key, error) {
		return listSealed[key](cmd.Context(), c, "keys", map[string]any{"organisation": *org})
	}, cli.Rows([]string{"ORGANISATION", "ID", "PUBLISHED", "REPLACED"}, func(k key) []any {
		return []any{k.Organisation, fmt.Sprintf("%x", k.ID[:]), formatSeconds(k.Published), formatSeconds(k.Replaced)}
	}))
	return cli.Noun("key", "Publish and rotate the keys that open sealed values", rotate, list)
}

func newSealedValue() *cobra.Command {
	seal := &cobra.Command{
		Use:   "seal --signer KEY --purpose TEXT --to ORG FILE",
		Short: "Encrypt a file to organisations, and deliver it through the ledger",
		Long: `Encrypt a file of at most 4 MiB to your own organisation and to at most seven others, and store it on
the ledger. The command prints the value's name, SENDER/COMMITMENT. The ciphertext cannot be erased, so the file must
hold no personal data.`,
		Example: "  quorate contract sealed seal --signer service.key --purpose offer/17 --to op-two offer.json",
		Args:    cobra.ExactArgs(1),
	}
	purpose := seal.Flags().String("purpose", "",
		"what the value is for; it is public, and a contract may prescribe it")
	to := seal.Flags().StringSlice("to", nil, "an organisation that can open the value (repeatable)")
	sealing(cli.Require(cli.YesFlag(seal), "purpose", "to"),
		func(ctx context.Context, c *sealedvalue.Client, args []string) (*cli.Summary, error) {
			content, err := input.ReadSmall(args[0], sealedvalue.MaxContent)
			if err != nil {
				return nil, input.Usage(err)
			}
			if err := cli.Confirm(seal,
				"%s will be encrypted to %s and stored on the ledger, where it cannot be erased.",
				args[0], strings.Join(*to, ", ")); err != nil {
				return nil, err
			}
			ref, err := c.Seal(ctx, *purpose, content, *to...)
			if err != nil {
				return nil, err
			}
			return cli.Summarise(ref, "%s", ref), nil
		}, cli.ShowSummary)

	list := &cobra.Command{Use: "list [--from ORG] [--to ORG]", Short: "List the delivered values",
		Example: "  quorate contract sealed list --from op-one --to op-two"}
	sender := list.Flags().String("from", "", "list only this sender's values")
	recipient := list.Flags().String("to", "", "list only this recipient's values")
	cli.Query(list,
		new(cli.Remote), func(cmd *cobra.Command, c *client.Client, _ []string) ([]sealedvalue.Header, error) {
			return listSealed[sealedvalue.Header](cmd.Context(), c, "values",
				map[string]any{"sender": *sender, "recipient": *recipient})
		}, cli.Rows([]string{"VALUE", "CONTEXT", "RECIPIENTS", "DELIVERED"}, func(h sealedvalue.Header) []any {
			return []any{h.Ref.String(), h.Context, recipientNames(h), formatSeconds(h.Delivered)}
		}))
	return cli.Noun("sealed", "Send confidential content through the ledger",
		seal, list, newOpen(), newProve(), newVerify(), newEncryptionKey())
}

func recipientNames(h sealedvalue.Header) string {
	var names []string
	for _, r := range h.Recipients {
		names = append(names, r.Organisation)
	}
	return strings.Join(names, ",")
}

// showValue returns a function that writes a value's content, and describes the value on the standard error of cmd.
func showValue(cmd *cobra.Command) func(io.Writer, *sealedvalue.Value) error {
	return func(w io.Writer, v *sealedvalue.Value) error {
		cli.PrintLine(cmd.ErrOrStderr(), "%s sealed this for %q to %s at %s.",
			v.Sender, v.Context, recipientNames(v.Header), formatSeconds(v.Delivered))
		_, err := w.Write(v.Content)
		return err
	}
}

func newOpen() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "open --keys DIR SENDER/COMMITMENT",
		Short:   "Decrypt a value, check it against its commitment, and print it",
		Example: "  quorate contract sealed open --keys encryption-keys $VALUE > offer.json",
		Args:    cobra.ExactArgs(1),
	}
	return sealing(cmd, func(ctx context.Context, c *sealedvalue.Client, args []string) (*sealedvalue.Value, error) {
		ref, err := sealedvalue.ParseRef(args[0])
		if err != nil {
			return nil, input.Usage(err)
		}
		return c.Open(ctx, ref)
	}, showValue(cmd))
}

func newProve() *cobra.Command {
	return sealing(&cobra.Command{
		Use:   "prove --keys DIR SENDER/COMMITMENT FILE",
		Short: "Write a proof of a value's content, or that it does not match its commitment",
		Long: `Write a proof to a new file. Anybody who has the file can read this one value. The file reveals
nothing about your keys or about other values.`,
		Example: "  quorate contract sealed prove --keys encryption-keys $VALUE offer.proof",
		Args:    cobra.ExactArgs(2),
	}, func(ctx context.Context, c *sealedvalue.Client, args []string) (*cli.Summary, error) {
		ref, err := sealedvalue.ParseRef(args[0])
		if err != nil {
			return nil, input.Usage(err)
		}
		proof, err := c.Prove(ctx, ref)
		if err != nil {
			return nil, err
		}
		if err := input.WritePrivateJSON(args[1], proof); err != nil {
			return nil, err
		}
		return cli.Summarise(ref, "Wrote %s. Anybody who has it can read the value.", args[1]), nil
	}, cli.ShowSummary)
}

func newVerify() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify FILE",
		Short: "Check a proof, and print the content that it proves",
		Long: `Check a proof against the ledger. No key is needed. The exit code is 1 with the reason
commitment-mismatch if the proof shows that the sender cheated, and with the reason bad-sealed-proof if it shows
nothing.`,
		Example: "  quorate contract sealed verify offer.proof",
		Args:    cobra.ExactArgs(1),
	}
	return sealing(cmd, func(ctx context.Context, c *sealedvalue.Client, args []string) (*sealedvalue.Value, error) {
		var proof sealedvalue.Proof
		if err := input.ReadJSON(args[0], &proof); err != nil {
			return nil, err
		}
		value, err := sealedvalue.Verify(ctx, c.Ledger, proof)
		if code, _ := reason.CodeOf(err); code == reason.CommitmentMismatch {
			err = fmt.Errorf("the proof is valid, and shows that %s cheated: %w", proof.Sender, err)
		}
		return value, err
	}, showValue(cmd))
}
