package device

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/cert"
	"github.com/quorate-pki/quorate/reason"
)

func newRekey() *cobra.Command {
	v := lifecycle{effect: "This replaces the key of this device, and revokes the certificates of the old key."}
	var p possession
	var next, prof, issuer string
	var allowUnreadable bool
	cmd := &cobra.Command{
		Use:   "rekey --node URL --policy FILE --new-cert CERT --signer KEY... (--new-key KEY | --challenge FILE | --proof FILE) [--evidence FILE] [--ca CACERT] CERT",
		Short: "Replace a device's key",
		Long: `Replace a device's key. The command publishes the certificate in --new-cert, revokes the certificates
of the old key as superseded, and writes the receipt to NEW.tlog-proof.

The old key signs together with a line key of the owner, or the owner's admins sign. If the admins sign without the old
key, they must give --evidence, and the operator must activate the device again. Only the admins can replace a
compromised key.

With --ca, a registered CA of the owner issued the new certificate and endorses its names. The old key then signs alone.

` + cli.DeviceNameHelp,
		Example: `  quorate device rekey --node http://127.0.0.1:8440 --policy q/policy \
    --new-cert dev1b/cert.pem --new-key dev1b/key.pem \
    --signer dev1/key.pem --signer q/orgs/acme-cells/line.key dev1/cert.pem
  quorate device rekey --node http://127.0.0.1:8440 --policy q/policy --new-cert new.pem \
    --new-key new.key --ca ca.pem --signer old.key old.pem`,
		Args: cobra.ExactArgs(1),
	}
	v.evidenceFlag(cmd, "a repair report; required if the old key does not sign")
	p.flags(cmd, "new-key", "the new")
	cmd.Flags().StringVar(&next, "new-cert", "", "file with the certificate for the new key")
	cmd.Flags().StringVar(&issuer, "ca", "", "certificate file of the registered CA that issued the new certificate")
	cmd.Flags().StringVar(&prof, "profile", "small-cell", input.ProfileHelp())
	cli.AllowUnreadableFlag(cmd, &allowUnreadable)
	cli.Require(cmd, "new-cert")
	return v.command(cmd, func(ctx context.Context, files []string) error {
		as, err := input.ProfileNamed(prof)
		if err != nil {
			return err
		}
		if !allowUnreadable {
			if err := checkReadableFile(next); err != nil {
				return err
			}
		}
		return v.rekey(ctx, files[0], next, issuer, uint64(as.ID), &p)
	})
}

// checkReadableFile refuses a certificate that Go's TLS cannot read. A rekey would leave the device with no other one.
func checkReadableFile(path string) error {
	der, err := input.ReadCertificate(path)
	if err != nil {
		return err
	}
	if refusal := ca.CheckReadable(der); refusal != nil {
		return fmt.Errorf("%s: %w", path, refusal)
	}
	return nil
}

func (v *lifecycle) rekey(ctx context.Context, old, next, issuer string, as uint64, p *possession) error {
	d, err := v.device(ctx, old)
	if err != nil {
		return err
	}
	if d.spki == nil {
		return reason.New(reason.KeySuperseded, "%s", old)
	}
	cert, authority, err := readNext(next, issuer)
	if err != nil {
		return err
	}
	der := cert.Raw
	step := &ledger.Rekey{Profile: as, Certificate: der, Target: d.key, Previous: d.history.Next, CA: authority}
	if step.Evidence, err = input.HashOf(v.evidence); err != nil {
		return err
	}
	if v.s.Signs(ledger.Sum(d.spki)) {
		step.SPKI = d.spki
	}
	d.next = &client.Item{Name: next, DER: der}
	// An offer is for the owner's admins, unless it names a line key.
	return v.submitProved(ctx, step, d, d.history.Owner, p, func(message []byte) (err error) {
		step.Alg, step.Proof, err = p.sign(message, cert.SPKI)
		return err
	})
}

// saveReceipt writes the receipt of a published certificate next to its file, and returns the receipt's path.
func (v *lifecycle) saveReceipt(ctx context.Context, it client.Item) (string, error) {
	f, err := v.c.Find(ctx, it.DER)
	if err != nil {
		return "", err
	}
	path := cli.ReceiptBeside(it)
	if err := durable.WriteFileUnsynced(path, v.c.Trust().Portable(f.Receipt), 0o644); err != nil {
		return "", input.Usage(err)
	}
	return path, nil
}

// readNext reads the certificate for a device's new key. If issuer names a CA's certificate, it also returns that CA's
// id.
func readNext(path, issuer string) (*profile.Certificate, *ledger.Hash, error) {
	if issuer != "" {
		return cert.ReadIssued(issuer, path)
	}
	der, err := input.ReadCertificate(path)
	if err != nil {
		return nil, nil, err
	}
	cert, err := profile.Read(der)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	if cert.Issued() {
		err = reason.New(reason.IssuerNotSubject, "a CA issued it; name that CA's certificate with --ca")
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	return cert, nil, nil
}
