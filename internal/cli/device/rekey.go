package device

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
)

func newRekey() *cobra.Command {
	var v lifeStep
	var p possession
	var next, prof, issuer string
	cmd := &cobra.Command{
		Use:   "rekey --node URL --policy FILE --new CERT --signer KEY... (--new-key KEY | --challenge FILE | --proof FILE) [--evidence FILE] [--ca CACERT] CERT",
		Short: "Give a device another key",
		Long: `Give a device another key: the certificate of --new, over the new key, is published, and those over the old
one are revoked as superseded. Signed by the old key and a line key of the owner, or by the owner's admins;
these alone need --evidence, and end the use of the device until its operator claims it by the new key. From a
compromised key only the owner's admins lead on. The receipt is written to NEW.tlog-proof.

With --ca, the new certificate is one that a registered CA of the owner issued, which vouches for its names:
the old key then signs alone.`,
		Example: `  quorate device rekey --node http://127.0.0.1:8440 --policy q/policy --new dev1b/cert.pem --new-key dev1b/key.pem \
    --signer dev1/key.pem --signer q/orgs/acme-cells/line.key dev1/cert.pem
  quorate device rekey --node http://127.0.0.1:8440 --policy q/policy --new new.pem --new-key new.key --ca ca.pem --signer old.key old.pem`,
		Args: cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, files []string) error {
			if err := cli.Needs(map[string]string{"new": next}); err != nil {
				return err
			}
			if p.ways() != 1 {
				return input.Usage(errors.New("exactly one of --new-key, --challenge and --proof; see quorate device rekey --help"))
			}
			as, err := input.ProfileNamed(prof)
			if err != nil {
				return err
			}
			return v.rekey(cmd, files[0], next, issuer, uint64(as.ID), &p)
		},
	}
	v.Add(cmd)
	v.evidenceFlag(cmd, "what the owner has on file when the old key does not sign")
	p.flags(cmd, "new-key", "the new")
	cmd.Flags().StringVar(&next, "new", "", "file of the certificate over the new key")
	cmd.Flags().StringVar(&issuer, "ca", "", "certificate file of the registered CA that issued the new certificate, and vouches for it")
	cmd.Flags().StringVar(&prof, "profile", "small-cell", input.ProfileHelp())
	return cmd
}

func (v *lifeStep) rekey(cmd *cobra.Command, old, next, issuer string, as uint64, p *possession) error {
	if err := v.openFor(cmd, p); err != nil {
		return err
	}
	ctx := cmd.Context()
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
	step := &ledger.Rekey{Profile: as, Certificate: der, Target: d.key, Previous: d.life.Next, CA: authority}
	if step.Evidence, err = v.document(); err != nil {
		return err
	}
	if v.s != nil && v.s.Signs(d.key) {
		step.SPKI = d.spki
	}
	message, err := v.message(step, d.life.Owner)
	if err != nil {
		return err
	}
	done := false
	if step.Alg, step.Proof, done, err = p.sign(message, cert.SPKI); err != nil || !done {
		return v.challenged(p, err)
	}
	// Whoever offers it names a line key, or leaves it to the owner's admins.
	if err := v.do(ctx, []ledger.LifeStep{step}, []*device{d}, d.life.Owner); err != nil {
		return err
	}
	f, err := v.c.Find(ctx, der)
	if err != nil {
		return err
	}
	if err := writeReceipt(next+".tlog-proof", v.c.Trust().Portable(f.Receipt)); err != nil {
		return input.Usage(err)
	}
	fmt.Fprintf(v.out, "published  leaf %d  %s  %s.tlog-proof\n", f.Leaf, next, next)
	return nil
}

// readNext reads the certificate over a device's new key: self-issued, or with its CA's id when one issued it.
func readNext(path, issuer string) (*profile.Certificate, *ledger.Hash, error) {
	if issuer != "" {
		return readIssued(issuer, path)
	}
	der, err := input.ReadCertificate(path)
	if err != nil {
		return nil, nil, err
	}
	cert, err := profile.Read(der)
	if err == nil && cert.Issued() {
		err = reason.New(reason.IssuerNotSubject, "a CA issued it: name that by --ca")
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	return cert, nil, nil
}
