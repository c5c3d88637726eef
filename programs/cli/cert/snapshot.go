package cert

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

func newSnapshot() *cobra.Command {
	cmd := cli.Noun("snapshot", "Check certificates offline with a file of all statuses", newSnapshotFetch(),
		newSnapshotVerify())
	cmd.Long = `A snapshot is one file with the status of every certificate, cosigned by a quorum of members. It
takes about 20 kB for a million certificates. Fetch it where there is a network, and carry it to the offline site.
There, check certificates against it with their receipts.`
	return cmd
}

func newSnapshotFetch() *cobra.Command {
	var out string
	var maxAge time.Duration
	cmd := &cobra.Command{
		Use:   "fetch --node URL --policy FILE --out FILE [--max-age 10m] [--json]",
		Short: "Download and verify a snapshot",
		Long: `Download a status snapshot and verify it. If the file already holds a snapshot, the command downloads
only what has changed. It replaces the file only with a snapshot that is valid, fresh, and consistent with that one.
Otherwise it keeps the file and tries the next node.`,
		Example: "  quorate cert snapshot fetch --node http://127.0.0.1:8440 --policy q/policy --out all.status",
	}
	cmd.Flags().StringVar(&out, "out", "", "the snapshot file to write or replace")
	cmd.Flags().DurationVar(&maxAge, "max-age", defaultMaxAge, maxAgeHelp)
	return cli.Query(cli.Require(cmd, "out"),
		new(cli.Remote), func(cmd *cobra.Command, c *client.Client, _ []string) (*cli.Summary, error) {
			before, err := existingSnapshot(c.Trust(), out)
			if err != nil {
				return nil, err
			}
			s, err := c.Snapshot(cmd.Context(), before, func(s *verify.Snapshot) error {
				return s.Fresh(time.Now(), maxAge)
			})
			if err != nil {
				return nil, err
			}
			err = input.WriteThrough(out, func(w io.Writer) error {
				_, err := w.Write(s.Encode())
				return err
			})
			if err != nil {
				return nil, input.Usage(err)
			}
			return describeSnapshot(c.Trust(), s).Add("%s", out), nil
		}, cli.ShowSummary)
}

// existingSnapshot reads the snapshot that a new one must be consistent with. It returns nil if there is none, or if it
// no longer verifies. It returns an error if the file is not a snapshot, so that the file is not overwritten.
func existingSnapshot(p *verify.Trust, path string) (*verify.Snapshot, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() && !info.IsDir() {
		return nil, input.Usage(fmt.Errorf("%s is not a regular file; choose another --out", path))
	}
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, input.Usage(err)
	}
	defer f.Close()
	head := make([]byte, len(ledger.SnapshotLine))
	n, err := io.ReadFull(f, head)
	if n > 0 && !verify.IsSnapshot(head) {
		return nil, input.Usage(fmt.Errorf("%s exists and is not a snapshot; choose another --out", path))
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, nil
	}
	if err != nil { // for example, path is a directory
		return nil, input.Usage(err)
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return nil, input.Usage(err)
	}
	s, err := verify.ReadSnapshot(p, f)
	if err != nil {
		return nil, nil
	}
	return s, nil
}

// describeSnapshot describes a snapshot's totals. Its size is the number of log entries.
func describeSnapshot(p *verify.Trust, s *verify.Snapshot) *cli.Summary {
	good := s.Counts[ledger.Good]
	suspended := s.Counts[ledger.Suspended]
	revoked := s.Counts[ledger.Revoked]
	return cli.Summarise(map[string]any{
		"channel":   cli.ChannelOf(p.Policy().Origin),
		"size":      s.Size,
		"as_of":     s.AsOf,
		"good":      good,
		"suspended": suspended,
		"revoked":   revoked,
	},
		"snapshot   %d log entries as of %s: %d good, %d suspended, %d revoked",
		s.Size, s.AsOf.Format(time.RFC3339), good, suspended, revoked)
}

func newSnapshotVerify() *cobra.Command {
	var trusted cli.Offline
	var receipts string
	var asJSON bool
	var maxAge time.Duration
	cmd := &cobra.Command{
		Use:   "verify --policy FILE [--member-sets FILE] SNAPSHOT [CERT... | DIR... | -] [--receipts DIR] [--max-age 24h] [--json]",
		Short: "Verify a snapshot offline, and check certificates against it",
		Long: `Verify a snapshot offline, and print the status of each certificate and then the totals. Each
certificate needs its receipt, which is read from CERT.tlog-proof. With --receipts it is read from DIR/<SHA-256 of
the certificate>.tlog-proof, where quorate cert submit --out writes it. A snapshot has no revocation reasons; quorate
cert status shows them.

With --json the command prints one object per certificate and no totals (see docs/guides/gateway/status.md). Without
certificates, it prints one object that describes the snapshot.`,
		Example: `  quorate cert snapshot verify --policy q/policy all.status dev1/cert.pem
  cat batch.pem | quorate cert snapshot verify --policy q/policy --receipts receipts all.status -`,
		Args: cli.Args(cobra.MinimumNArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			out := cli.TextOut(cmd.OutOrStdout(), asJSON)
			p, err := trusted.Trust()
			if err != nil {
				return err
			}
			f, err := os.Open(a[0])
			if err != nil {
				return input.Usage(err)
			}
			defer f.Close()
			s, err := verify.ReadSnapshot(p, f)
			if err != nil {
				return withMemberSetHint(err)
			}
			all := describeSnapshot(p, s)
			if asJSON && len(a) == 1 {
				err = json.NewEncoder(cmd.OutOrStdout()).Encode(all)
			} else {
				err = cli.ShowSummary(out, all)
			}
			if err != nil {
				return err
			}
			if len(a) == 1 {
				return s.Fresh(time.Now(), maxAge)
			}
			at := cli.ReceiptBeside
			if receipts != "" {
				at = cli.ReceiptIn(receipts)
			}
			t := cli.NewTally(cmd.OutOrStdout(), asJSON)
			by := &snapshotChecker{trust: p, known: tlog.CachingVerifier(p), snapshot: s, maxAge: maxAge}
			for it, err := range cli.Certificates(a[1:], cmd.InOrStdin(), cmd.ErrOrStderr()) {
				if err != nil {
					return err
				}
				if err := by.check(t, it, at(it), time.Now()); err != nil {
					return err
				}
			}
			return t.End()
		},
	}
	trusted.Flags(cmd)
	cmd.Flags().StringVar(&receipts, "receipts", "", "directory with the receipts (default: next to each certificate)")
	cmd.Flags().DurationVar(&maxAge, "max-age", 24*time.Hour, "maximum age of the snapshot")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print a JSON object for each certificate")
	return cmd
}

// snapshotChecker checks certificates against a snapshot, using their receipts.
type snapshotChecker struct {
	trust    *verify.Trust
	known    tlog.NoteVerifier // trust with a cache, because receipts often share a checkpoint
	snapshot *verify.Snapshot
	maxAge   time.Duration
}

func (b *snapshotChecker) check(t *cli.Tally, it client.Item, receipt string, now time.Time) error {
	j := cli.ResultOf(it, b.trust)
	raw, err := input.ReadSmall(receipt, input.MaxProofFile)
	if errors.Is(err, os.ErrNotExist) {
		j.SetResult(reason.NoEvidence, "")
		j.Receipt = receipt
		return t.Report(j, "no receipt", cli.ExitUnknown)
	}
	if err != nil {
		return err
	}
	pub, err := verify.Receipt(b.known, raw, it.DER)
	if err != nil {
		pub, err = verify.Receipt(b.trust, raw, it.DER) // This also follows the member sets in the receipt.
	}
	if err != nil {
		return t.Verdict(j, err)
	}
	j.Published = cli.ShowVerified(pub, it.DER)
	st, err := b.snapshot.VerifiedStatus(pub.LogIndex)
	if err != nil {
		return t.Verdict(j, err)
	}
	no := verify.Verdict(pub, st, it.DER, now, b.maxAge)
	j.Status = cli.ShowStatus(pub, st)
	return t.Verdict(j, no)
}
