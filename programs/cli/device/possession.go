package device

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
)

// possession holds the flags that supply a proof of possession. The command signs with a key file, or it writes a
// challenge for the device to sign and reads the signature in a later run.
type possession struct {
	key, challenge, proof string
}

func (p *possession) flags(cmd *cobra.Command, flag, whose string) {
	f := cmd.Flags()
	f.StringVar(&p.key, flag, "", "file with "+whose+" private key")
	f.StringVar(&p.challenge, "challenge", "", "write a challenge for "+whose+" key to this file, and submit nothing")
	f.StringVar(&p.proof, "proof",
		"", "file with "+whose+" key's signature of the challenge, from quorate device prove or another tool (ECDSA and SM2 as DER or r||s)")
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error { return cli.ExactlyOne(cmd, flag, "challenge", "proof") }
}

// sign returns the signature of message by the key spki.
func (p *possession) sign(message, spki []byte) (alg int64, sig []byte, err error) {
	key, err := profile.ParseCertifiedKey(spki)
	if err != nil {
		return 0, nil, err
	}
	if p.proof != "" {
		if sig, err = input.ReadSmall(p.proof, profile.MaxSignature); err != nil {
			return 0, nil, err
		}
		if converted, err := key.Kind.Algorithm().ToCOSE(sig); err == nil {
			sig = converted
		}
		if !key.VerifyCOSE(key.COSE(), message, sig) {
			return 0, nil, reason.New(reason.PossessionProof, "%s", p.proof)
		}
		return key.COSE(), sig, nil
	}
	s, own, err := input.ReadSigner(p.key)
	if err != nil {
		return 0, nil, err
	}
	if !bytes.Equal(own, spki) {
		return 0, nil, input.Usage(fmt.Errorf("%s is not the certificate's key", keystore.Redact(p.key)))
	}
	sig, err = s.SignCOSE(message)
	return s.Alg(), sig, err
}

func newActivate() *cobra.Command {
	var v lifecycle
	var p possession
	var independent bool
	cmd := &cobra.Command{
		Use:   "activate --node URL --policy FILE --signer KEY... (--key KEY | --challenge FILE | --proof FILE) CERT",
		Short: "Activate a device",
		Long: `Activate a device. The operator that holds the device signs, and the device proves possession of its
key. The proof is valid only once, and only for that operator.

If you cannot read the device's key, write a challenge with --challenge. Sign it on the device with quorate device prove
or another tool, and pass the signature with --proof. To end an activation, run quorate cert revoke --scope custody.

With --independent, the device's operator certificates no longer end when its vendor revokes it or when its identity
expires. See docs/guides/operator/independent.md.

` + cli.DeviceNameHelp,
		Example: `  quorate device activate --node http://127.0.0.1:8440 --policy q/policy --key dev1/key.pem \
    --signer q/orgs/op-one/admin-1.key --signer q/orgs/op-one/admin-2.key dev1/cert.pem`,
		Args: cobra.ExactArgs(1),
	}
	p.flags(cmd, "key", "the device's")
	cmd.Flags().BoolVar(&independent, "independent", false,
		"keep the device's operator certificates independent of its vendor")
	return v.command(cmd, func(ctx context.Context, files []string) error {
		return v.activate(ctx, files[0], &p, independent)
	})
}

func (v *lifecycle) activate(ctx context.Context, file string, p *possession, independent bool) error {
	d, err := v.device(ctx, file)
	if err != nil {
		return err
	}
	if d.spki == nil {
		return reason.New(reason.KeySuperseded, "%s", file)
	}
	step := &ledger.Activate{Target: d.key, Previous: d.history.Next, SPKI: d.spki, Independent: independent}
	return v.submitProved(ctx, step, d, d.history.Holder, p, func(message []byte) (err error) {
		step.Alg, step.Proof, err = p.sign(message, d.spki)
		return err
	})
}

// submitProved submits a step once prove has added the proof of possession, which is addressed to the organisation with
// the id org. With --challenge, it writes the message for that proof to a file instead.
func (v *lifecycle) submitProved(
	ctx context.Context,
	step ledger.LifecycleStep,
	d *device,
	org string,
	p *possession,
	prove func(message []byte) error,
) error {
	id, err := input.OrgID(org)
	if err != nil {
		return err
	}
	message := ledger.ProofMessage(v.channel, id, step)
	if p.challenge != "" {
		if err := input.WriteNamed(p.challenge, message); err != nil {
			return err
		}
		return v.emit(cli.Summarise(map[string]string{"challenge": p.challenge}, "challenge  %s", p.challenge))
	}
	if err := prove(message); err != nil {
		return err
	}
	return v.submit(ctx, []ledger.LifecycleStep{step}, []*device{d}, org)
}

func newProve() *cobra.Command {
	var key, out string
	cmd := &cobra.Command{
		Use:   "prove --key KEY --out FILE CHALLENGE",
		Short: "Sign a challenge to prove possession of a device's key",
		Long: `Sign a challenge from quorate device activate or quorate device rekey. Run it where the device's key
is; it needs no network. The command signs nothing but such a challenge, and prints what the signature authorises.`,
		Example: "  quorate device prove --key dev1/key.pem --out dev1.proof dev1.challenge",
		Args:    cobra.ExactArgs(1),
	}
	cmd.Flags().StringVar(&key, "key", "", "the device's key file")
	cmd.Flags().StringVar(&out, "out", "", "file to write the signature to")
	cli.Require(cmd, "key", "out")
	return cli.Command(cmd, func(cmd *cobra.Command, a []string) (*cli.Summary, error) {
		message, err := input.ReadSmall(a[0], 4096)
		if err != nil {
			return nil, err
		}
		purpose, activated, err := readChallenge(message)
		if err != nil {
			return nil, input.Usage(fmt.Errorf("%s: %w", a[0], err))
		}
		s, spki, err := input.ReadSigner(key)
		if err != nil {
			return nil, err
		}
		// This cannot be an error. A challenge may name the right key by its ledger.UnprovenID, which depends on an
		// owner that the device does not know.
		if activated != nil && *activated != ledger.Sum(spki) {
			cli.PrintLine(cmd.ErrOrStderr(), "quorate: warning: the challenge does not name the key in %s; unless a CA has issued the device's certificate, this is the wrong key and the activation will fail",
				keystore.Redact(key))
		}
		sig, err := s.SignCOSE(message)
		if err != nil {
			return nil, err
		}
		if err := input.WriteNamed(out, sig); err != nil {
			return nil, err
		}
		return cli.Summarise(map[string]string{"proof": out, "detail": purpose}, "proof  %s  %s", out, purpose), nil
	}, cli.ShowSummary)
}

// readChallenge describes what a challenge authorises. It refuses any other input, so that the key never signs bytes
// that could be used elsewhere. For an activation, it also returns the id of the key record whose key must sign.
func readChallenge(message []byte) (purpose string, activated *ledger.Hash, err error) {
	rest, ok := bytes.CutPrefix(message, []byte(ledger.ProofContext))
	if !ok || len(rest) != 32+1+16+32+8 {
		return "", nil, errors.New("not a challenge")
	}
	channel := rest[:32]
	op := ledger.Op(rest[32])
	org := rest[33:49]
	target := rest[49:81]
	previous := binary.BigEndian.Uint64(rest[81:])
	if op != ledger.OpActivate && op != ledger.OpRekey {
		return "", nil, errors.New("not a challenge")
	}
	if op == ledger.OpActivate {
		activated = new(ledger.Hash(target))
	}
	return fmt.Sprintf("for the step %s by organisation %s, of key %s, after log index %d, in channel %s",
		op, hex.EncodeToString(org),
		hex.EncodeToString(target), previous, hex.EncodeToString(channel)), activated, nil
}
