package contracts

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/ledger/sealedvalue"
	"github.com/quorate-pki/quorate/reason"
)

// sealing is like online, for a command that uses sealed values. The command gets the flags --signer and --keys if its
// usage line has them.
func sealing(cmd *cobra.Command, run func(s *session, c *sealedvalue.Client, args []string) error) *cobra.Command {
	var signer, keys string
	if strings.Contains(cmd.Use, "--signer") {
		cmd.Flags().StringVar(&signer, "signer", "", "your organisation's service key")
		cmd.MarkFlagRequired("signer")
	}
	if strings.Contains(cmd.Use, "--keys") {
		cmd.Flags().StringVar(&keys, "keys", "", "the directory with your organisation's encryption keys")
		cmd.MarkFlagRequired("keys")
	}
	check := cmd.Args
	cmd.Args = cli.Args(func(cmd *cobra.Command, args []string) error {
		return errors.Join(check(cmd, args), cmd.ValidateRequiredFlags())
	})
	return online(cmd, func(s *session, args []string) (err error) {
		caller := &client.Caller{Client: s.client}
		if strings.Contains(cmd.Use, "--signer") {
			if caller.Signer, _, err = input.ReadSigner(signer); err != nil {
				return err
			}
		}
		return run(s, &sealedvalue.Client{Ledger: sealedvalue.Remote(caller), Keys: sealedvalue.Keyring(keys)}, args)
	})
}

// listSealed prints the items of a query of the contract for sealed values.
func listSealed[T any](s *session, query string, arguments map[string]any, cells func(T) []any) error {
	for value, err := range s.client.QueryAll(s.cmd.Context(), sealedvalue.Contract, query, arguments) {
		var item T
		if err == nil {
			err = json.Unmarshal(toJSON(value), &item)
		}
		if err == nil {
			err = s.row(item, cells(item)...)
		}
		if err != nil {
			return err
		}
	}
	return s.printTable()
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
		Long: `Generate an encryption key, store it in the directory, and publish it. Keep the older keys in the directory, because
they open the older values. Back the directory up after each rotation.

To replace a key, the signer needs the role custodian in the contract sealed-values. See quorate contract appoint.`,
		Example: "  quorate encryption-key rotate --signer service.key --keys encryption-keys",
		Args:    cobra.NoArgs,
	}, func(s *session, c *sealedvalue.Client, _ []string) error {
		id, err := c.RotateKey(s.cmd.Context())
		if err != nil {
			return err
		}
		return s.print(map[string]any{"id": id}, "Published the encryption key %x. Back up %s now.", id[:], c.Keys)
	})

	type key struct {
		Organisation string             `json:"organisation"`
		ID           sealedvalue.Digest `json:"id"`
		Published    int64              `json:"published"`
		Replaced     int64              `json:"replaced,omitempty"`
	}
	list := &cobra.Command{Use: "list [--org ORG]", Short: "List the published encryption keys",
		Example: "  quorate encryption-key list --org op-one", Args: cli.Args(cobra.NoArgs)}
	org := list.Flags().String("org", "", "list only this organisation's keys")
	online(list, func(s *session, _ []string) error {
		s.table = cli.NewTable("ORGANISATION", "ID", "PUBLISHED", "REPLACED")
		return listSealed(s, "keys", map[string]any{"organisation": *org}, func(k key) []any {
			return []any{k.Organisation, fmt.Sprintf("%x", k.ID[:]), formatSeconds(k.Published), formatSeconds(k.Replaced)}
		})
	})
	return parent("encryption-key", "Publish and rotate the keys that open sealed values", rotate.Example, rotate, list)
}

func newSealedValue() *cobra.Command {
	seal := &cobra.Command{
		Use:   "seal --signer KEY --purpose TEXT --to ORG FILE",
		Short: "Encrypt a file to organisations, and deliver it through the ledger",
		Long: `Encrypt a file of at most 4 MiB to your own organisation and to at most seven others, and store it on the ledger. The
command prints the value's name, SENDER/COMMITMENT. The ciphertext cannot be erased, so the file must hold no personal data.`,
		Example: "  quorate sealed-value seal --signer service.key --purpose offer/17 --to op-two offer.json",
		Args:    cobra.ExactArgs(1),
	}
	context := seal.Flags().String("purpose", "", "what the value is for; it is public, and a contract may prescribe it")
	to := seal.Flags().StringSlice("to", nil, "an organisation that can open the value (repeatable)")
	seal.MarkFlagRequired("purpose")
	seal.MarkFlagRequired("to")
	sealing(seal, func(s *session, c *sealedvalue.Client, args []string) error {
		content, err := input.ReadSmall(args[0], sealedvalue.MaxContent)
		if err != nil {
			return input.Usage(err)
		}
		ref, err := c.Seal(s.cmd.Context(), *context, content, *to...)
		if err != nil {
			return err
		}
		return s.print(ref, "%s", ref)
	})

	list := &cobra.Command{Use: "list [--from ORG] [--to ORG]", Short: "List the delivered values",
		Example: "  quorate sealed-value list --from op-one --to op-two", Args: cli.Args(cobra.NoArgs)}
	sender, recipient := list.Flags().String("from", "", "list only this sender's values"), list.Flags().String("to", "", "list only this recipient's values")
	online(list, func(s *session, _ []string) error {
		s.table = cli.NewTable("VALUE", "CONTEXT", "RECIPIENTS", "DELIVERED")
		return listSealed(s, "values", map[string]any{"sender": *sender, "recipient": *recipient}, func(h sealedvalue.Header) []any {
			return []any{h.Ref.String(), h.Context, recipientNames(h), formatSeconds(h.Delivered)}
		})
	})
	return parent("sealed-value", "Send confidential content through the ledger", seal.Example, seal, list, newOpen(), newProve(), newVerify())
}

func recipientNames(h sealedvalue.Header) string {
	var names []string
	for _, r := range h.Recipients {
		names = append(names, r.Organisation)
	}
	return strings.Join(names, ",")
}

// printValue writes a value's content to standard output, and describes it on standard error.
func (s *session) printValue(v *sealedvalue.Value, err error) error {
	if err != nil {
		return err
	}
	if s.asJSON {
		return s.print(v, "")
	}
	cli.PrintLine(s.cmd.ErrOrStderr(), "%s sealed this for %q to %s at %s.", v.Sender, v.Context, recipientNames(v.Header), formatSeconds(v.Delivered))
	_, err = s.out.Write(v.Content)
	return err
}

func newOpen() *cobra.Command {
	return sealing(&cobra.Command{
		Use:     "open --keys DIR SENDER/COMMITMENT",
		Short:   "Decrypt a value, check it against its commitment, and print it",
		Example: "  quorate sealed-value open --keys encryption-keys $VALUE > offer.json",
		Args:    cobra.ExactArgs(1),
	}, func(s *session, c *sealedvalue.Client, args []string) error {
		ref, err := sealedvalue.ParseRef(args[0])
		if err != nil {
			return input.Usage(err)
		}
		return s.printValue(c.Open(s.cmd.Context(), ref))
	})
}

func newProve() *cobra.Command {
	return sealing(&cobra.Command{
		Use:   "prove --keys DIR SENDER/COMMITMENT FILE",
		Short: "Write a proof of a value's content, or that it does not match its commitment",
		Long: `Write a proof to a new file. Anybody who has the file can read this one value. The file reveals nothing about your
keys or about other values.`,
		Example: "  quorate sealed-value prove --keys encryption-keys $VALUE offer.proof",
		Args:    cobra.ExactArgs(2),
	}, func(s *session, c *sealedvalue.Client, args []string) error {
		ref, err := sealedvalue.ParseRef(args[0])
		if err != nil {
			return input.Usage(err)
		}
		proof, err := c.Prove(s.cmd.Context(), ref)
		if err == nil {
			err = input.WritePrivateJSON(args[1], proof)
		}
		if err != nil {
			return err
		}
		return s.print(ref, "Wrote %s. Anybody who has it can read the value.", args[1])
	})
}

func newVerify() *cobra.Command {
	return sealing(&cobra.Command{
		Use:   "verify FILE",
		Short: "Check a proof, and print the content that it proves",
		Long: `Check a proof against the ledger. No key is needed. The exit code is 1 with the reason commitment-mismatch if the proof
shows that the sender cheated, and with the reason bad-sealed-proof if it shows nothing.`,
		Example: "  quorate sealed-value verify offer.proof",
		Args:    cobra.ExactArgs(1),
	}, func(s *session, c *sealedvalue.Client, args []string) error {
		var proof sealedvalue.Proof
		if err := input.ReadJSON(args[0], &proof); err != nil {
			return err
		}
		value, err := sealedvalue.Verify(s.cmd.Context(), c.Ledger, proof)
		if code, _ := reason.CodeOf(err); code == reason.CommitmentMismatch {
			err = fmt.Errorf("the proof is valid, and shows that %s cheated: %w", proof.Sender, err)
		}
		return s.printValue(value, err)
	})
}
