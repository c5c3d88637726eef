package cert

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/refusal"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/reason"
)

// submission is one run of "quorate cert submit".
type submission struct {
	emit     func(*cli.Summary) error
	warn     io.Writer
	p        *client.Publisher
	why      *refusal.Explainer
	signer   string                   // the value of --signer
	receipts func(client.Item) string // returns the path of an item's receipt
	written  map[string]bool          // the receipt directories that are known to be writable
	dryRun   bool
	refused  bool // a certificate was refused, or is not good

	allowUnreadable bool

	keys  *client.KeyReader
	owner ledger.OrgID // of the line key or the CA; zero until keyStates has looked it up
}

func newSubmit() *cobra.Command {
	var r cli.Remote
	var later signing.Flags
	var signer, prof, outDir, issuer string
	var countersigners []string
	var dryRun, whole, allowUnreadable bool
	cmd := &cobra.Command{
		Use:   "submit --node URL --policy FILE --signer KEY [--ca CACERT] [--profile small-cell] [--dry-run] [--all-or-nothing] CERT... | - --out DIR",
		Short: "Publish certificates and check the receipts",
		Long: `Publish certificates. The command groups them into transactions of at most 480 KiB, signs those with
the line key, and returns when all are published. Up to four transactions are in progress at a time, so of two
certificates for one device either may win. Each receipt is checked against the policy and written to
CERT.tlog-proof. A certificate that is already published gets its receipt too, so you can run an interrupted command
again.

Only certificates are sent. A directory stands for the .pem, .crt, .cer, .der, .p7b and .p7c files below it. Those that
hold something else, such as a private key, are skipped and listed on standard error. If a certificate is damaged, or
a file that you name is not a certificate, nothing is sent. With "-" the certificates come as a PEM stream, and the
receipts go to DIR/<SHA-256 of the certificate>.tlog-proof.

With --ca, the registered CA that issued the certificates endorses them (quorate org ca register --namespace).
--signer is then a line key of the CA's owner, and the log records that possession of the devices' keys was not
shown. To show possession, submit one certificate with its own key as --signer. See
docs/guides/factory/existing-devices.md.

If the line key or the CA was revoked, the admins must sign too. Pass their keys with --countersigner, or use --offer
and "quorate sign". After the offer is submitted, run this command without --offer to get the receipts. Their
signatures also bring a revoked device back, so the command asks before each such certificate, or needs --yes.

One line per certificate: published, already published, or refused with the reason code, its sentence and the
offending value. With --json the line is an object of docs/guides/gateway/status.md.`,
		Example: `  quorate cert submit --node http://127.0.0.1:8440 --policy q/policy \
    --signer q/orgs/acme-cells/line.key dev1/cert.pem
  quorate cert submit --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/acme-cells/line.key devices/
  cat batch.pem | quorate cert submit --node http://127.0.0.1:8440 --policy q/policy --signer line.key --out receipts -
  quorate cert submit --node http://127.0.0.1:8440 --policy q/policy --ca ca.pem --signer dev1.key dev1.pem`,
		Args: cobra.MinimumNArgs(1),
	}
	r.Flags(cmd)
	f := cmd.Flags()
	f.StringVar(&signer, "signer", "", "line key, a file or a KMS URI; with --ca it may be the certificate's own key")
	f.StringVar(&issuer, "ca", "", "certificate file of the registered CA that issued the certificates")
	f.StringArrayVar(&countersigners, "countersigner", nil,
		"admin key, for a revoked line key or CA, or to revive a revoked device; may be repeated")
	f.StringVar(&prof, "profile", "small-cell", input.ProfileHelp())
	f.StringVar(&outDir, "out", "", "directory for the receipts; required with -")
	f.BoolVar(&dryRun, "dry-run", false, "only show what would be published or refused")
	f.BoolVar(&whole, "all-or-nothing", false,
		"if one certificate is refused, publish no other certificate of its transaction")
	cli.AllowUnreadableFlag(cmd, &allowUnreadable)
	later.AddOffer(cli.YesFlag(cmd))
	cli.Require(cmd, "signer")
	return cli.Stream(cmd, func(cmd *cobra.Command, files []string, emit func(*cli.Summary) error) error {
		if dryRun && later.Offer != "" {
			return input.Usage(errors.New("--dry-run cannot be combined with --offer"))
		}
		// This limits the age of the status of a certificate that is already published.
		r.MaxAge = defaultMaxAge
		c, err := r.Client()
		if err != nil {
			return err
		}
		key, _, err := input.ReadSigner(signer)
		if err != nil {
			return err
		}
		admins, err := input.ReadSigners(countersigners)
		if err != nil {
			return err
		}
		p, err := input.ProfileNamed(prof)
		if err != nil {
			return err
		}
		s := &submission{
			emit:     emit,
			warn:     cmd.ErrOrStderr(),
			dryRun:   dryRun,
			signer:   signer,
			receipts: cli.ReceiptBeside,
			written:  map[string]bool{},
			p: &client.Publisher{
				Client:         c,
				Signer:         key,
				Countersigners: admins,
				Profile:        uint64(p.ID),
				Whole:          whole,
				Now:            time.Now,
			},
		}
		s.allowUnreadable = allowUnreadable
		if issuer != "" {
			if s.p.CA, err = issuedBy(cmd.Context(), c, issuer, signer, key, files); err != nil {
				return err
			}
		}
		if later.Offer != "" {
			return offerPublications(cmd, &later, s.p, files, s.checkReadable)
		}
		return s.run(cmd, files, outDir)
	}, cli.ShowSummary)
}

// run publishes the certificates in files. outDir is the directory for the receipts, or "" to put each next to its
// file.
func (s *submission) run(cmd *cobra.Command, files []string, outDir string) error {
	ctx := cmd.Context()
	s.keys = s.p.Client.KeyReader()
	s.why = refusal.NewExplainer(s.p)
	cfg := client.StreamConfig{
		DryRun: s.dryRun,
		Check: func(it client.Item) error {
			if err := s.check(it); err != nil {
				return err
			}
			return s.confirmRevival(cmd, it)
		},
		Report: func(out []client.Outcome) error { return s.outcomes(ctx, out) },
	}
	if slices.Contains(files, "-") {
		if len(files) != 1 {
			return input.Usage(errors.New("- cannot be combined with files, because a stream is sent without checking all of it first"))
		}
		if err := cli.Given(cmd, "out"); err != nil && !s.dryRun {
			return err
		}
		if !s.p.Whole { // An all-or-nothing transaction should be as full as possible.
			cfg.Delay = time.Second
		}
	}
	items, err := cli.Readable(input.ImportCertificate, files, cmd.InOrStdin(), s.warn)
	if err != nil {
		return err
	}
	if outDir != "" {
		if err := os.MkdirAll(outDir, 0o755); err != nil {
			return input.Usage(err)
		}
		s.receipts = cli.ReceiptIn(outDir)
	}
	sent, err := s.p.PublishAll(ctx, items, cfg)
	if err != nil {
		return s.explainUnregistered(err)
	}
	if s.dryRun && sent > 1 {
		fmt.Fprintf(s.warn, "quorate: the dry run validated %d transactions separately, so it does not count the quotas and names that they would take from each other\n", sent)
	}
	if s.refused {
		return cli.Exit(cli.ExitNo)
	}
	return nil
}

// explainUnregistered replaces the error for a --signer that the ledger does not know with one that says what to do. It
// returns other errors unchanged.
func (s *submission) explainUnregistered(err error) error {
	refusal, ok := errors.AsType[*reason.Error](err)
	if !ok || refusal.Code != reason.NotAuthenticated || s.p.CA != nil ||
		!strings.Contains(refusal.Detail, fmt.Sprintf("%x", s.p.Signer.KeyID())) {
		return err
	}
	return reason.New(refusal.Code, "%s is not registered. Run `quorate org key register` first.",
		keystore.Redact(s.signer))
}

// issuedBy returns the id of the CA certificate in the file issuer. If the signer is not a line key, it must be the key
// of the one certificate, and issuedBy validates that certificate first: a node would refuse it without a log entry.
func issuedBy(
	ctx context.Context, c *client.Client, issuer, signer string, key ledger.Signer, files []string,
) (*ledger.Hash, error) {
	ctx = client.WithAnnounced(ctx) // The ledger makes the same check.
	info, err := os.Stat(files[0])
	exists := err == nil
	if len(files) == 1 && exists && info.Mode().IsRegular() {
		if cert, id, err := ReadIssued(issuer, files[0]); err == nil && ledger.Sum(cert.SPKI) == key.KeyID() {
			return id, nil // The certificate's own key signs, so no node needs to be asked about it.
		}
	}
	_, err = c.Registry().EndorsingKey(ctx, key.KeyID())
	if err == nil { // The signer is a line key.
		raw, err := input.ImportCertificate(issuer)
		if err != nil {
			return nil, err
		}
		id := ledger.Sum(raw)
		return &id, nil
	}
	if !errors.Is(err, ledger.ErrNotFound) {
		return nil, err
	}
	if len(files) != 1 || files[0] == "-" || exists && info.IsDir() {
		return nil, input.Usage(fmt.Errorf("%s is not a registered line key, so --ca takes only one certificate file",
			keystore.Redact(signer)))
	}
	cert, id, err := ReadIssued(issuer, files[0])
	if err != nil {
		return nil, err
	}
	if ledger.Sum(cert.SPKI) != key.KeyID() {
		return nil, input.Usage(fmt.Errorf("%s is not the key of %s, nor a registered line key",
			keystore.Redact(signer), files[0]))
	}
	return id, nil
}

// ReadIssued reads a certificate and the certificate of its CA, and checks that the CA issued it. It also returns the
// id of the CA's certificate.
func ReadIssued(issuer, path string) (*profile.Certificate, *ledger.Hash, error) {
	raw, err := input.ImportCertificate(issuer)
	if err != nil {
		return nil, nil, err
	}
	authority, err := profile.ParseAuthority(raw)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", issuer, err)
	}
	der, err := input.ImportCertificate(path)
	if err != nil {
		return nil, nil, err
	}
	cert, err := profile.ParseIssued(der)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	if refusal := cert.NamesIssuer(authority.Subject, authority.KeyID()); refusal != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, refusal)
	}
	if !cert.IssuedBy(authority.Key) {
		return nil, nil, fmt.Errorf("%s: %w", path, reason.New(reason.IssuerSignature, "by the key of %s", issuer))
	}
	id := ledger.Sum(raw)
	return cert, &id, nil
}

// secondOpinion warns if crypto/x509 disagrees with the strict parser about a certificate. Only the strict parser
// decides, but a disagreement may be a bug in either.
func (s *submission) secondOpinion(it client.Item) {
	if s.p.CA != nil {
		return // checkReadable covers CA-issued certificates.
	}
	// If the strict parser refuses the certificate, the ledger will do so too, with a reason code.
	cert, err := profile.Parse(it.DER)
	if err != nil {
		return
	}
	if err := cert.CheckSelfSignature(); err != nil {
		return
	}
	if err := ca.CheckWithX509(it.DER); err != nil {
		fmt.Fprintf(s.warn, "quorate: %s: the strict profile accepts it, but %v\n", it.Name, err)
	}
}

// outcomes prints the result for each certificate and writes the receipts. For a certificate that was already
// published, it fetches the status from the newest known tree, because an older proof could hide a revocation.
func (s *submission) outcomes(ctx context.Context, out []client.Outcome) error {
	var indexes []uint64
	var newest uint64
	for _, o := range out {
		newest = max(newest, o.Tx)
		if o.Code == reason.AlreadyPublished && o.Err == nil {
			indexes = append(indexes, o.Found.LogIndex)
			newest = max(newest, o.Found.Size-1)
		}
	}
	var statuses map[uint64]*client.VerifiedStatus
	var lost error
	if len(indexes) > 0 {
		lost = s.p.Client.Retry(ctx, func() (err error) {
			statuses, err = s.p.Client.VerifiedStatuses(ctx, indexes, newest)
			return err
		})
	}
	first, err := s.forecast(ctx, out)
	if err != nil {
		return err
	}
	var errs []error // One error must not keep the other certificates from getting their receipts.
	for i, o := range out {
		if err := s.outcome(ctx, o, first[i], statuses, lost); err != nil {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// checkReadable refuses a certificate that Go's TLS cannot read, unless --allow-unreadable is given.
func (s *submission) checkReadable(it client.Item) error {
	if s.allowUnreadable || s.p.CA == nil {
		return nil
	}
	if refusal := ca.CheckReadable(it.DER); refusal != nil {
		return fmt.Errorf("%s: %w", it.Name, refusal)
	}
	return nil
}

// check checks that an item can be used, and that its receipt can be written. It runs before submitting, because a
// publication cannot be undone.
func (s *submission) check(it client.Item) error {
	if err := s.checkReadable(it); err != nil {
		return err
	}
	s.secondOpinion(it)
	dir := durable.Dir(s.receipts(it))
	if s.dryRun || s.written[dir] {
		return nil
	}
	if err := durable.RefuseRoot(dir); err != nil {
		return input.Usage(fmt.Errorf("receipts cannot be written: %w", err))
	}
	f, err := os.CreateTemp(dir, ".receipt-*")
	if err != nil {
		return input.Usage(fmt.Errorf("receipts cannot be written: %w", err))
	}
	s.written[dir] = true
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

// outcome prints one result and writes its receipt. lost is the error of the status request for certificates that were
// already published. first is the certificate's result of forecast.
func (s *submission) outcome(
	ctx context.Context, o client.Outcome, first ledger.Status, statuses map[uint64]*client.VerifiedStatus, lost error,
) error {
	j := cli.ResultOf(o.Item, s.p.Client.Trust())
	j.SetResult(o.Code, s.why.Detail(ctx, o.DER, o.Code))
	j.DryRun = s.dryRun
	if !o.Code.OK() {
		s.refused = true
		return s.emit(cli.Summarise(j, "refused  %s  %s (%d): %s",
			j.Name, o.Code, o.Code, s.why.Message(ctx, o.DER, o.Code)))
	}
	if first > ledger.Good {
		s.refused = true
		j.Detail = fmt.Sprintf("it would start %s, because it has that status in advance", first)
	}
	if s.dryRun && o.Code == reason.Accepted {
		return s.emit(cli.Summarise(j, "%s", j.Line("would be published")))
	}
	if o.Err != nil {
		return fmt.Errorf("%s: %w", o.Name, o.Err)
	}
	j.Published = cli.ShowPublished(o.Found.Published)
	var unwritten error // The certificate is reported as published even if this is set.
	if !s.dryRun {
		j.Receipt = s.receipts(o.Item)
		err := durable.WriteFileUnsynced(j.Receipt, s.p.Client.Trust().Portable(o.Found.Receipt), 0o644)
		if err != nil {
			j.Receipt = ""
			unwritten = input.Usage(fmt.Errorf("%s is published, but its receipt cannot be written: %w",
				o.Name, err))
		}
	}
	if o.Code != reason.AlreadyPublished && j.Published.Advance != "" {
		s.refused = true
		return errors.Join(unwritten, s.emit(cli.Summarise(j, "%s",
			j.Line("published, but "+j.Published.Advance+" in advance"))))
	}
	if o.Code != reason.AlreadyPublished {
		return errors.Join(unwritten, s.emit(cli.Summarise(j, "%s", j.Line("published"))))
	}
	if lost != nil {
		return errors.Join(unwritten, fmt.Errorf("%s: %w", o.Name, lost))
	}
	st := statuses[o.Found.LogIndex]
	if err := st.Describes(o.Found.Published); err != nil {
		return errors.Join(unwritten, fmt.Errorf("%s: %w", o.Name, err))
	}
	if err := st.Fresh(time.Now(), defaultMaxAge); err != nil && st.Status != ledger.Revoked {
		return errors.Join(unwritten, fmt.Errorf("%s: %w", o.Name, err))
	}
	s.refused = s.refused || st.Status != ledger.Good
	j.Status = cli.ShowStatus(o.Found.Published, st.VerifiedStatus)
	line := fmt.Sprintf("already published  log index %d  %s  %s  %s", o.Found.LogIndex, st.Status, j.Name, j.Receipt)
	return errors.Join(unwritten, s.emit(cli.Summarise(j, "%s", strings.TrimSpace(line))))
}
