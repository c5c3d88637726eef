package batch

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/programs/cli"
)

func newImport() *cobra.Command {
	var o writing
	var cas []string
	var caKey, suffix, ocspURL string
	cmd := &cobra.Command{
		Use:   "import --org ORG --signer KEY --out FILE [--ca CERT]... [--ca-key KEY --ocsp-url URL] SOURCE...",
		Short: "Sign the certificates or CSRs that devices made as a batch",
		Long: `Sign existing certificates as a batch, so that the keys never leave the devices. This needs no
network. A source is a certificate file, a PEM stream, a tar archive (also with gzip), a directory of those, or - for
standard input.

With --ca-key, the sources may also have certificate requests (CSRs). The first --ca issues a certificate for each, and
the line key attests that the device has the key. "quorate batch receipt --out" extracts the published certificates.

If the batch file exists, it is extended and keeps its id. A certificate that it already has is not added again.
A damaged file is left out, and the exit code is then 1. Run "quorate batch check" to validate the certificates.`,
		Example: `  quorate batch import --org acme-cells --signer line.key --out lot.batch certs/
  quorate batch import --org acme-cells --signer line.key --out lot.batch --ca vendor-ca.pem fleet.tar.gz
  quorate batch import --org acme-cells --signer line.key --out lot.batch --ca ca.pem --ca-key ca.key \
    --ocsp-url http://ocsp.acme-cells.example/ocsp requests/`,
		Args: cobra.MinimumNArgs(1),
	}
	o.flags(cmd)
	cmd.Flags().StringVar(&caKey, "ca-key", "",
		"the key of the first --ca, which then signs certificate requests (CSRs): a file or a KMS URI")
	cmd.Flags().StringVar(&ocspURL, "ocsp-url", "",
		"with --ca-key: the OCSP responder that the certificates name, for as long as the devices last")
	cmd.MarkFlagsRequiredTogether("ca-key", "ocsp-url")
	cmd.Flags().StringVar(&suffix, "dns-suffix", "",
		"the domain in which CSRs may ask for names (default <org>.example)")
	cmd.Flags().StringArrayVar(&cas, "ca", nil,
		"certificate of a registered CA that issued some of the certificates; may be repeated")
	return reportCommand(cmd, func(r *report, sources []string) error {
		if err := distinct(o.out, r.path); err != nil {
			return err
		}
		p, err := input.ProfileNamed(o.profile)
		if err != nil {
			return err
		}
		cfg := batch.ImporterConfig{Now: time.Now(), Profile: uint64(p.ID)}
		for _, path := range cas {
			der, err := input.ImportCertificate(path)
			if err != nil {
				return err
			}
			cfg.CAs = append(cfg.CAs, der)
		}
		if caKey != "" {
			issuer := batch.IssuerConfig{Profile: p, DNSSuffix: cmp.Or(suffix, o.org+".example"), OCSPURL: ocspURL}
			if cfg.Issuer, err = batch.OpenIssuer(cmp.Or(cas...), caKey, issuer); err != nil {
				return input.BadFlag("ca", "--ca, --ca-key and --ocsp-url: %w", err)
			}
		}
		if _, err := os.Stat(o.out); errors.Is(err, fs.ErrNotExist) {
			return o.add(r, cfg, sources)
		}
		if cli.FromPage(cmd.Context()) { // The page has asked about a new lot, and another has taken its name since.
			return input.Usage(fmt.Errorf("%s exists now; load the page again", o.out))
		}
		if info, err := os.Lstat(o.out); err == nil && !info.Mode().IsRegular() {
			return input.Usage(fmt.Errorf("%s is not a regular file", o.out))
		}
		return withBatch(o.out, func(f *batch.File) error {
			cfg.Known = f
			return o.add(r, cfg, sources)
		})
	})
}

func (o *writing) add(r *report, cfg batch.ImporterConfig, sources []string) error {
	for _, source := range sources {
		if _, err := os.Stat(source); err != nil && source != "-" {
			return input.Usage(err)
		}
	}
	return o.write(r, cfg.Known, "added", 0, func(w *batch.Writer) ([]*output, error) {
		im, err := batch.NewImporter(w, cfg, r.add)
		if err != nil {
			return nil, err
		}
		for _, source := range sources {
			if source == "-" {
				err = im.AddStream(r.cmd.Context(), "standard input", r.cmd.InOrStdin())
			} else {
				err = im.AddPath(r.cmd.Context(), source)
			}
			if err != nil {
				return nil, err
			}
		}
		r.summary.Repeated = im.Repeated
		r.summary.Ignored = im.Ignored + im.Unsigned
		if im.Repeated > 0 {
			r.note("skipped %s that the batch already had", cli.Count(im.Repeated, "certificate"))
		}
		if im.Unsigned > 0 {
			r.note("skipped %s with certificate requests; pass --ca and --ca-key to sign them",
				cli.Count(im.Unsigned, "file"))
		}
		if im.Ignored > 0 {
			r.note("skipped %s of other kinds, such as keys and notes", cli.Count(im.Ignored, "file"))
		}
		return nil, r.cmd.Context().Err()
	})
}

func newCheck() *cobra.Command {
	var allowUnreadable bool
	cmd := &cobra.Command{
		Use:   "check [--report FILE] BATCH",
		Short: "Validate a batch without a network",
		Long: `Verify the batch's signature, and validate each certificate against its profile. Find duplicate
serials, duplicate keys and weak keys. Namespaces and quotas are on the ledger: "quorate batch submit --dry-run"
checks those.`,
		Example: "  quorate batch check lot.batch",
		Args:    cobra.ExactArgs(1),
	}
	cli.AllowUnreadableFlag(cmd, &allowUnreadable)
	return reportCommand(cmd, func(r *report, args []string) error {
		if err := distinct(args[0], r.path); err != nil {
			return err
		}
		return withBatch(args[0], func(f *batch.File) error {
			cli.PrintLine(r.out, "batch %s  of %s (unverified)  signed by line key %x",
				f.ID(), f.Organisation(), f.LineKey())
			contents, _, err := f.Contents()
			if err != nil {
				return err
			}
			cli.PrintLine(r.out, "contents %x", contents)
			cli.PrintLine(r.out, "digest %x", f.Digest())
			if err := r.start("valid", f.Len()); err != nil {
				return err
			}
			r.summary = Summary{
				Batch:        f.ID().String(),
				Digest:       fmt.Sprintf("%x", f.Digest()),
				Organisation: f.Organisation(),
				LineKey:      fmt.Sprintf("%x", f.LineKey()),
				Contents:     fmt.Sprintf("%x", contents),
			}
			f.AllowUnreadable = allowUnreadable
			return f.Check(cmd.Context(), time.Now(), r.add)
		})
	})
}
