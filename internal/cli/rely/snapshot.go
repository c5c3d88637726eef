package rely

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/verify"
)

func newSnapshot() *cobra.Command {
	cmd := &cobra.Command{Use: "snapshot", Short: "All statuses in one file, for sites without a network",
		Long: `A snapshot is one file with the status of every leaf and the epoch that a quorum of members cosigned: a
quarter of a megabyte for a million certificates. Pull it where there is a network, carry it, and check
certificates by it, with their receipts, where there is none.`,
		Args: func(cmd *cobra.Command, a []string) error {
			if len(a) > 0 {
				return cli.NoCommand(cmd, a[0])
			}
			return input.Usage(fmt.Errorf("pull or check; see %s --help", cmd.CommandPath()))
		},
		RunE: func(*cobra.Command, []string) error { return nil }, Example: "  quorate snapshot pull --node http://127.0.0.1:8440 --policy q/policy --out all.status"}
	cmd.AddCommand(newSnapshotPull(), newSnapshotCheck())
	return cmd
}

func newSnapshotPull() *cobra.Command {
	var r cli.Remote
	var out string
	var maxAge time.Duration
	cmd := &cobra.Command{
		Use:   "pull --node URL --policy FILE --out FILE [--max-age 10m]",
		Short: "Fetch a snapshot and verify it",
		Long: `Fetch the status snapshot of a node and verify it while it comes. The file is replaced when all of it is
verified, and fresh, and of a tree that continues the one of the snapshot that is there, be it of an earlier
log of the channel; else it stays as it is, and the next node is asked.`,
		Example: "  quorate snapshot pull --node http://127.0.0.1:8440 --policy q/policy --out all.status",
		Args:    cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.Needs(map[string]string{"out": out}); err != nil {
				return err
			}
			c, err := r.Client()
			if err != nil {
				return err
			}
			before, err := snapshotBefore(c.Trust(), out)
			if err != nil {
				return err
			}
			var s *verify.Snapshot
			err = c.Snapshot(cmd.Context(), func(p tlog.NoteVerifier, body io.Reader) (err error) {
				s, err = takeSnapshot(p, body, out, func(s *verify.Snapshot) error {
					if err := continues(cmd.Context(), c, before, s); err != nil {
						return err
					}
					return s.Fresh(time.Now(), maxAge)
				})
				return err
			})
			if err != nil {
				return err
			}
			showSnapshot(c.Trust(), s).tell(cmd.OutOrStdout())
			fmt.Fprintln(cmd.OutOrStdout(), out)
			return nil
		},
	}
	r.Flags(cmd)
	cmd.Flags().StringVar(&out, "out", "", "the snapshot file to write or replace")
	cmd.Flags().DurationVar(&maxAge, "max-age", 10*time.Minute, "how old the state may be; nodes renew it every 30 seconds")
	return cmd
}

// snapshotBefore is the snapshot that is there: only one that continues its tree may replace it. It is nil when there
// is none, or one that does not verify any more; a file that is something else is not replaced.
func snapshotBefore(p *verify.Trust, path string) (*verify.Snapshot, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() && !info.IsDir() {
		return nil, input.Usage(fmt.Errorf("%s is no regular file: what is not verified yet would be written there", path))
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
	if n, err := io.ReadFull(f, head); n > 0 && !verify.IsSnapshot(head) {
		return nil, input.Usage(fmt.Errorf("%s is there and is no snapshot", path))
	} else if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, nil
	} else if err != nil { // a directory, among others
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

// takeSnapshot writes a snapshot to a file while it verifies it; the file stays as it was unless all of it is in order.
// What goes wrong with the file itself is a Halt: the next node cannot help.
func takeSnapshot(p tlog.NoteVerifier, body io.Reader, path string, check func(*verify.Snapshot) error) (s *verify.Snapshot, err error) {
	var sent error // what is wrong with what the node sent
	err = input.WriteThrough(path, func(w io.Writer) error {
		disk := &failing{w: w}
		if s, sent = verify.ReadSnapshot(p, io.TeeReader(body, disk)); sent == nil {
			sent = check(s)
		}
		if disk.err != nil {
			sent = nil
			return disk.err
		}
		return sent
	})
	if err != nil && sent == nil {
		return nil, client.Halt{Err: input.Usage(err)}
	}
	return s, sent
}

// failing remembers that writing failed, where a reader in between tells it in its own words.
type failing struct {
	w   io.Writer
	err error
}

func (f *failing) Write(p []byte) (int, error) {
	n, err := f.w.Write(p)
	if err != nil {
		f.err = err
	}
	return n, err
}

// continues refuses a snapshot of another history than the one before it, or of less of it.
func continues(ctx context.Context, c *client.Client, before, s *verify.Snapshot) error {
	switch {
	case before == nil:
		return nil
	case s.Size < before.Size:
		return reason.New(reason.Stale, "of a tree of %d leaves, and the snapshot that is there is of %d", s.Size, before.Size)
	}
	return c.Continues(ctx, before.Tree(), s.Tree())
}

// shownSnapshot is what a snapshot proves of all leaves, as JSON.
type shownSnapshot struct {
	Channel   string    `json:"channel"`
	Size      uint64    `json:"size"` // leaves of the log
	AsOf      time.Time `json:"as_of"`
	Good      uint64    `json:"good"`
	Suspended uint64    `json:"suspended"`
	Revoked   uint64    `json:"revoked"`
}

func showSnapshot(p *verify.Trust, s *verify.Snapshot) *shownSnapshot {
	return &shownSnapshot{Channel: cli.ChannelOf(p.Policy().Origin), Size: s.Size, AsOf: s.AsOf,
		Good: s.Counts[ledger.Good], Suspended: s.Counts[ledger.Suspended], Revoked: s.Counts[ledger.Revoked]}
}

func (s *shownSnapshot) tell(w io.Writer) {
	fmt.Fprintf(w, "snapshot   %d leaves as of %s: %d good, %d suspended, %d revoked\n", s.Size, s.AsOf.Format(time.RFC3339), s.Good, s.Suspended, s.Revoked)
}

func newSnapshotCheck() *cobra.Command {
	var trusted cli.Offline
	var receipts string
	var asJSON bool
	var maxAge time.Duration
	cmd := &cobra.Command{
		Use:   "check --policy FILE [--members FILE] [--channel-proof FILE [--channel-members FILE]] SNAPSHOT [CERT... | DIR... | -] [--receipts DIR] [--max-age 24h] [--json]",
		Short: "Verify a snapshot offline, and certificates by it",
		Long: `Verify a snapshot offline, and say how certificates stand by it: a line for each, then the counts. A
certificate is found in it by its receipt, which is expected at CERT.tlog-proof; with --receipts at
DIR/<SHA-256 of the certificate>.tlog-proof, where submit --out writes it. A snapshot says who is revoked and
not why; quorate status does.

With --json it is an object of docs/guides/gateway/status.md for each certificate, one a line, and no counts; without
certificates one about the snapshot.`,
		Example: `  quorate snapshot check --policy q/policy all.status dev1/cert.pem
  cat batch.pem | quorate snapshot check --policy q/policy --receipts receipts all.status -`,
		Args: cli.Args(cobra.MinimumNArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			out := cli.TextOut(cmd.OutOrStdout(), asJSON)
			p, err := trusted.Trust(out)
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
				return otherMembers(err)
			}
			all := showSnapshot(p, s)
			all.tell(out)
			if len(a) == 1 {
				if asJSON {
					if err := json.NewEncoder(cmd.OutOrStdout()).Encode(all); err != nil {
						return err
					}
				}
				return s.Fresh(time.Now(), maxAge)
			}
			at := cli.ReceiptBeside
			if receipts != "" {
				at = cli.ReceiptIn(receipts)
			}
			t := cli.NewTally(cmd.OutOrStdout(), asJSON)
			by := &bySnapshot{trust: p, known: tlog.Remember(p), snapshot: s, file: f, maxAge: maxAge}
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
	cmd.Flags().StringVar(&receipts, "receipts", "", "directory with the receipts; default: beside each certificate")
	cmd.Flags().DurationVar(&maxAge, "max-age", 24*time.Hour, "how old the snapshot may be")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print a JSON object for each certificate")
	return cmd
}

// bySnapshot checks certificates by a snapshot and their receipts.
type bySnapshot struct {
	trust    *verify.Trust
	known    tlog.NoteVerifier // trust, for many receipts under one checkpoint, as those of one submission are
	snapshot *verify.Snapshot
	file     io.ReaderAt
	maxAge   time.Duration
}

func (b *bySnapshot) check(t *cli.Tally, it client.Item, receipt string, now time.Time) error {
	j := cli.JudgementOf(it, b.trust)
	raw, err := input.ReadSmall(receipt, input.MaxProofFile)
	if errors.Is(err, os.ErrNotExist) {
		j.Rule(reason.NoEvidence, "")
		j.Receipt = receipt
		return t.Say(j, "no receipt", cli.ExitUnknown)
	}
	if err != nil {
		return err
	}
	pub, err := verify.Receipt(b.known, raw, it.DER)
	if err != nil {
		pub, err = verify.Receipt(b.trust, raw, it.DER) // which looks at the member sets that it brings, too
	}
	if err != nil {
		return t.Verdict(j, err)
	}
	j.Published = cli.ShowPublished(pub)
	st, err := b.snapshot.Standing(b.file, pub.Leaf)
	if err != nil {
		return t.Verdict(j, err)
	}
	no := verify.Verdict(pub, st, it.DER, now, b.maxAge)
	j.Standing = cli.ShowStanding(pub, st)
	return t.Verdict(j, no)
}
