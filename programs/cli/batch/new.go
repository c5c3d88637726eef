package batch

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"filippo.io/age"
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/programs/cli"
)

// writing holds the flags of the commands that write a batch.
type writing struct{ org, signer, out, profile string }

func (o *writing) flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.org, "org", "", "the organisation that makes the devices")
	f.StringVar(&o.signer, "signer", "", "the line key: a file or a KMS URI")
	f.StringVar(&o.out, "out", "", "the batch file")
	f.StringVar(&o.profile, "profile", "small-cell", input.ProfileHelp())
	cli.Require(cmd, "org", "signer", "out")
}

// write creates the batch file. fill adds the items, and returns any file that must be complete before the batch is.
func (o *writing) write(
	r *report, extend *batch.File, success string, total int, fill func(*batch.Writer) ([]*output, error),
) error {
	signer, spki, err := input.ReadSigner(o.signer)
	if err != nil {
		return err
	}
	file, err := create(o.out, 0o644)
	if err != nil {
		return err
	}
	defer file.discard()
	w, err := batch.NewWriter(file, batch.WriterConfig{
		Organisation: o.org,
		LineKey:      signer,
		SPKI:         spki,
		Extend:       extend,
	})
	if err != nil {
		return input.Usage(fmt.Errorf("%s: %w", o.out, err))
	}
	if err := r.start(success, total); err != nil {
		return err
	}
	first, err := fill(w)
	if err != nil {
		return err
	}
	if w.Len() == 0 {
		return emptyError(o.out)
	}
	if err := w.Close(); err != nil {
		return err
	}
	if err := commit(append(first, file)...); err != nil {
		return err
	}
	r.summary.Batch = w.ID().String()
	r.summary.File = o.out
	r.note("batch %s  %s  %s", w.ID(), o.out, cli.Count(w.Len(), "certificate"))
	return nil
}

// making holds the flags of "batch new".
type making struct {
	writing
	listing
	keys, kind, suffix               string
	notBefore, notAfter              time.Time
	subject, country, hardware, home string
	nfTypes, recipients              []string
	passphraseFile                   string
}

func newNew() *cobra.Command {
	var m making
	cmd := &cobra.Command{
		Use:   "new --org ORG (--csv FILE | --range FIRST..LAST) --signer KEY --out FILE --key-archive FILE",
		Short: "Generate keys and certificates, and sign them as a batch",
		Long: `Generate a key and a self-issued certificate for each serial, and sign the certificates as a batch.
This needs no network. The CSV file has a header row with the column "serial" and optionally "dns". With --profile
nf, the serial is the instance id.

The keys go to a tar archive with SERIAL/key.pem and SERIAL/cert.pem, which only you can read. --encrypt-to and
--passphrase-file encrypt it in the age format. A row that is invalid or repeats a serial is left out, and the
exit code is then 1. No existing batch or archive is overwritten.`,
		Example: `  quorate batch new --org acme-cells --csv serials.csv --signer line.key --out lot.batch \
    --key-archive keys.tar
  quorate batch new --org acme-cells --range ACME-000001..ACME-100000 --profile iot --not-after 2046-01-01 \
    --signer line.key --out lot.batch --key-archive keys.tar.age --passphrase-file secret.txt`,
	}
	m.flags(cmd)
	m.listFlags(cmd)
	f := cmd.Flags()
	f.StringVar(&m.keys, "key-archive", "", "the tar archive for the private keys")
	f.StringArrayVar(&m.recipients, "encrypt-to", nil,
		"encrypt the archive to this age public key (age1...); may be repeated")
	f.StringVar(&m.passphraseFile, "passphrase-file", "", "encrypt the archive with the first line of this file")
	f.StringVar(&m.kind, "key-type", "p256", input.KeyKindHelp())
	f.StringVar(&m.suffix, "dns-suffix", "",
		"a device without a DNS name gets <serial>.<suffix> if its profile needs one (default <org>.example)")
	cli.TimeFlag(cmd, &m.notBefore, "not-before", "when the certificates become valid (default: now)")
	cli.TimeFlag(cmd, &m.notAfter, "not-after",
		"end of the validity: a date or an RFC 3339 time (default the latest that the profile allows)")
	f.StringVar(&m.subject, "subject-org", "", "the subject's organisation name (default --org)")
	f.StringVar(&m.country, "country", "", "the subject's country, two capital letters")
	f.StringVar(&m.hardware, "hardware-type", "", "with profile iot: the hardware type (RFC 4108), a dotted OID")
	f.StringVar(&m.home, "home-domain", "", "with profile nf: the home domain name")
	f.StringSliceVar(&m.nfTypes, "nf-type", nil,
		"with profile nf: a type of network function, such as AMF; may be repeated")
	return reportCommand(cli.Require(cmd, "key-archive"), m.run)
}

func (m *making) run(r *report, _ []string) error {
	if err := distinct(m.out, m.keys, r.path, m.csv, m.passphraseFile); err != nil {
		return err
	}
	if err := absent(m.out, m.keys); err != nil {
		return err
	}
	cfg, err := m.config(r.cmd)
	if err != nil {
		return err
	}
	recipients, err := m.encryption()
	if err != nil {
		return input.BadFlag("encrypt-to", "%w", err)
	}
	if len(recipients) == 0 {
		if err := cli.CheckPlainKeysAllowed(filepath.Dir(m.keys)); err != nil {
			return input.BadFlag("key-archive", "%w; add --passphrase-file or --encrypt-to", err)
		}
	}
	return m.withRows(r.cmd, func(rows *batch.Rows) error { return m.generate(r, rows, cfg, recipients) })
}

func (m *making) generate(r *report, rows *batch.Rows, cfg batch.MakeConfig, recipients []age.Recipient) error {
	keys, err := create(m.keys, 0o600)
	if err != nil {
		return err
	}
	defer keys.discard()
	return m.write(r, nil, "made", rows.Len, func(w *batch.Writer) ([]*output, error) {
		cfg.KeyArchive = keys
		if len(recipients) == 0 {
			return []*output{keys}, batch.Make(r.cmd.Context(), w, rows, cfg, r.add)
		}
		encrypted, err := age.Encrypt(keys, recipients...)
		if err != nil {
			return nil, err
		}
		cfg.KeyArchive = encrypted
		if err := batch.Make(r.cmd.Context(), w, rows, cfg, r.add); err != nil {
			return nil, err
		}
		return []*output{keys}, encrypted.Close()
	})
}

func (m *making) config(cmd *cobra.Command) (cfg batch.MakeConfig, err error) {
	t := ca.SelfIssueConfig{
		Organisation: cmp.Or(m.subject, m.org),
		Country:      m.country,
		HardwareType: m.hardware,
		NFTypes:      m.nfTypes,
		NotBefore:    cmp.Or(m.notBefore, time.Now()).Truncate(time.Second),
		NotAfter:     m.notAfter.Truncate(time.Second),
	}
	if t.Profile, err = input.ProfileNamed(m.profile); err != nil {
		return cfg, err
	}
	if t.Profile.Instance {
		t.Organisation = m.home
		if err := cli.Given(cmd, "country", "home-domain", "nf-type"); err != nil {
			return cfg, err
		}
	}
	if !t.NotAfter.IsZero() && !(t.NotAfter.After(t.NotBefore) && t.NotAfter.After(time.Now())) {
		return cfg, input.BadFlag("not-after", "--not-after must be in the future, and after --not-before")
	}
	cfg = batch.MakeConfig{Template: t, DNSSuffix: cmp.Or(m.suffix, m.org+".example")}
	cfg.KeyKind, err = input.Named("key type", m.kind, input.KeyKinds())
	return cfg, err
}

// encryption returns the age recipients of the key archive, or none if it is not to be encrypted.
func (m *making) encryption() ([]age.Recipient, error) {
	switch {
	case m.passphraseFile != "" && len(m.recipients) > 0:
		return nil, errors.New("give either --encrypt-to or --passphrase-file")
	case len(m.recipients) > 0:
		//lint:ignore SA1019 The user chooses the recipients, and age-keygen may have made classical ones.
		return age.ParseRecipients(strings.NewReader(strings.Join(m.recipients, "\n")))
	case m.passphraseFile == "":
		return nil, nil
	}
	data, err := input.ReadSmall(m.passphraseFile, 4096)
	if err != nil {
		return nil, err
	}
	line, _, _ := strings.Cut(string(data), "\n")
	r, err := age.NewScryptRecipient(strings.TrimSuffix(line, "\r"))
	if err != nil {
		return nil, err
	}
	return []age.Recipient{r}, nil
}
