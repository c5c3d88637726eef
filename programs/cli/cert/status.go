package cert

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// defaultMaxAge is the default limit on the age of a status proof. Nodes renew their proofs every 30 seconds.
const defaultMaxAge = wire.MaxAge

// maxAgeHelp describes the --max-age flag of commands that query nodes.
const maxAgeHelp = "maximum age of the status; nodes renew it every 30 seconds"

// statusQuery is one run of "quorate cert status".
type statusQuery struct {
	out    io.Writer
	c      *client.Client
	names  *cli.Resolver
	maxAge time.Duration
	now    func() time.Time
	good   io.Writer // receives the good certificates of a list; may be nil
	newest bool      // include every change that was final before the command started
	json   bool      // print a JSON object for each certificate
	waited bool      // --wait has run out once, so later requests to busy nodes are not retried
}

// begin prepares the client for --newest. It must be called before the first request.
func (q *statusQuery) begin(ctx context.Context) (err error) {
	if q.newest {
		q.c, err = q.c.Newest(ctx)
		if err != nil {
			return err
		}
		q.names = &cli.Resolver{Client: q.c, Notes: q.names.Notes}
	}
	return nil
}

func newStatus() *cobra.Command {
	var r cli.Remote
	var save saved
	var good string
	var newest, asJSON bool
	var maxAge time.Duration
	cmd := &cobra.Command{
		Use:   "status --node URL --policy FILE [--save FILE] [--save-receipt FILE] [--good FILE] [--max-age 10m] [--newest] [--json] CERT | CERT... | DIR... | -",
		Short: "Check whether certificates are good, suspended or revoked",
		Long: `Ask the nodes for the status of a certificate, and verify the proof. The result is good, suspended or
revoked, with the time and reason of the last change.

` + cli.DeviceNameHelp + `
For a device, it asks every node, and says which certificate it checks. That is a suspended one, because that suspends
the device, or else the newest that is valid now, or else the newest that is left.

With several arguments, a directory, or "-" for a PEM stream, the command prints one line per certificate and then the
totals. With --json it prints one object per line and no totals (see docs/guides/gateway/status.md).

There is no cryptographic proof that a certificate is absent from the log. The command reports a certificate as not
published only when enough members sign that answer (two in a four-member consortium), so pass at least that many
--node URLs.

A node's answer can be as old as --max-age. With --newest, the answer includes every change that was final before the
command started. Pass the URLs of a quorum of members (three of four).

Exit code 0: all certificates are good; 1: at least one is revoked, suspended or invalid; 3: at least one is unknown,
or its status is indeterminate.`,
		Example: `  quorate cert status --node http://127.0.0.1:8440 --policy q/policy --save dev1.status dev1/cert.pem
  quorate cert status --node http://127.0.0.1:8440 --policy q/policy acme-cells/ACME-000001
  cat batch.pem | quorate cert status --node http://127.0.0.1:8440 --node http://127.0.0.1:8441 --policy q/policy -
  quorate cert status --newest --node http://127.0.0.1:8440,http://127.0.0.1:8441,http://127.0.0.1:8442 \
    --policy q/policy dev1/cert.pem`,
		Args: cli.Args(cobra.MinimumNArgs(1)),
		RunE: func(cmd *cobra.Command, names []string) error {
			c, err := r.Client()
			if err != nil {
				return err
			}
			q := &statusQuery{out: cmd.OutOrStdout(), c: c, maxAge: maxAge, now: time.Now, newest: newest, json: asJSON}
			q.names = &cli.Resolver{Client: c, Notes: cmd.ErrOrStderr()}
			if good != "" {
				if save.any() {
					return input.Usage(errors.New("--good cannot be combined with --save or --save-receipt"))
				}
				return q.listAndSaveGood(cmd.Context(), names, cmd.InOrStdin(), good)
			}
			if isSingleCertificate(names) {
				return q.one(cmd.Context(), names[0], save)
			}
			if save.any() {
				return input.Usage(errors.New("--save and --save-receipt take only one certificate"))
			}
			return q.list(cmd.Context(), names, cmd.InOrStdin())
		},
	}
	r.Flags(cmd)
	cmd.Flags().StringVar(&save.status, "save", "", "write the status proof to this file")
	cmd.Flags().StringVar(&save.receipt, "save-receipt", "",
		"write a new receipt to this file, cosigned by the current members")
	cmd.Flags().StringVar(&good, "good", "",
		"write the good certificates to this file, as a PEM stream that quorate cert submit accepts")
	cmd.Flags().DurationVar(&maxAge, "max-age", defaultMaxAge, maxAgeHelp)
	cmd.Flags().BoolVar(&newest, "newest", false,
		"include every change that is final; needs a --node for each member of a quorum")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print a JSON object for each certificate")
	return cmd
}

// isSingleCertificate reports whether the arguments name a single certificate, as opposed to a list, a directory or a
// stream.
func isSingleCertificate(names []string) bool {
	if len(names) != 1 || names[0] == "-" {
		return false
	}
	info, err := os.Stat(names[0])
	return err != nil || !info.IsDir()
}

func (q *statusQuery) fresh(e *verify.Epoch) error { return e.Fresh(q.now(), q.maxAge) }

// saved holds the paths that proofs are written to. An empty path means that the proof is not saved.
type saved struct{ status, receipt string }

func (s saved) any() bool { return s != saved{} }

// lookup finds the log entries of certificates. It retries while the nodes are busy, but the whole run waits for --wait
// only once.
func (q *statusQuery) lookup(ctx context.Context, ders [][]byte) (places []client.LookupResult, err error) {
	ask := q.c.LookupAgain
	if q.waited {
		ask = q.c.Lookup
	}
	places, err = ask(ctx, ders, q.fresh)
	busy := func(p client.LookupResult) bool {
		code, _ := reason.CodeOf(p.Err)
		return code == reason.Busy || code == reason.RateLimited
	}
	q.waited = q.waited || errors.Is(err, ledger.ErrBusy) || slices.ContainsFunc(places, busy)
	return places, err
}

// retryWhileBusy runs a request, and retries it in the same way as lookup.
func (q *statusQuery) retryWhileBusy(ctx context.Context, ask func() error) error {
	if q.waited {
		return ask()
	}
	err := q.c.Retry(ctx, ask)
	q.waited = errors.Is(err, ledger.ErrBusy)
	return err
}

// one checks a single certificate, and prints everything that its proofs show.
func (q *statusQuery) one(ctx context.Context, name string, save saved) error {
	if err := q.begin(ctx); err != nil {
		return err
	}
	der, err := q.names.Certificate(ctx, name)
	if code, _ := reason.CodeOf(err); code == reason.ForeignDevice && !save.any() {
		return q.foreign(ctx, name)
	}
	if err != nil {
		return err
	}
	places, err := q.lookup(ctx, [][]byte{der})
	if err != nil {
		return err
	}
	p := places[0]
	j := cli.ResultOf(client.Item{Name: name, DER: der}, q.c.Trust())
	if p.Found == nil {
		if p.Err != nil && !p.Unknown() {
			return p.Err
		}
		j.Unknown(p)
		if !q.json {
			fmt.Fprintln(q.out, cli.Printable("unknown: "+j.Detail))
		} else if err := j.Print(q.out); err != nil {
			return err
		}
		return cli.Exit(cli.ExitUnknown)
	}
	var st *client.VerifiedStatus
	if err := q.retryWhileBusy(ctx, func() error {
		st, err = q.c.VerifiedStatusAfter(ctx, p.Found.LogIndex, p.Found.Size-1) // at least as new as the receipt
		return err
	}); err != nil {
		return err
	}
	no := verify.Verdict(p.Found.Published, st.VerifiedStatus, der, q.now(), q.maxAge)
	j.Published = cli.ShowVerified(p.Found.Published, der)
	j.Status = cli.ShowStatus(p.Found.Published, st.VerifiedStatus)
	out := cli.TextOut(q.out, q.json)
	if owner := p.Found.Effects.Owner; owner != nil && !q.json {
		// If the lookup fails, the id is printed.
		if org, err := q.c.Registry().OrganisationOf(ctx, *owner); err == nil {
			j.Published.OwnerName = org.Name
		}
	}
	j.Published.Print(out)
	j.Status.Print(out)
	if err := input.WriteEach(map[string][]byte{
		save.status:  st.Proof,
		save.receipt: q.c.Trust().Portable(p.Found.Receipt, st.Proof),
	}); err != nil {
		return err
	}
	return j.Conclude(q.out, q.json, no, false)
}

// foreign prints the status of a foreign device, which has no certificate.
func (q *statusQuery) foreign(ctx context.Context, name string) error {
	history, err := q.names.Device(ctx, name)
	if err != nil {
		return err
	}
	last := history.Certificates[len(history.Certificates)-1]
	j := cli.ResultOf(client.Item{Name: name}, q.c.Trust())
	e, err := ledger.ParseEntry(history.History.Certificates[len(history.Certificates)-1].Publication.Entry)
	if err != nil {
		return err
	}
	p := &verify.Published{LogIndex: last.LogIndex, Size: last.Size, Effects: e.Op.Effects}
	j.Published = cli.ShowPublished(p)
	j.Status = cli.ShowStatus(p, last)
	j.Published.OwnerName = history.Names[history.Owner]
	j.Published.Print(cli.TextOut(q.out, q.json))
	j.Status.Print(cli.TextOut(q.out, q.json))
	no := last.Fresh(q.now(), q.maxAge)
	code, bad := map[ledger.Status]reason.Code{
		ledger.Revoked:   reason.RevokedCertificate,
		ledger.Suspended: reason.SuspendedCert,
	}[last.Status]
	if bad {
		no = reason.New(code, "since %s", last.Since.Format(time.RFC3339))
	}
	return j.Conclude(q.out, q.json, no, false)
}

// checkFresh returns an error if an epoch is older than defaultMaxAge.
func checkFresh(e *verify.Epoch) error { return e.Fresh(time.Now(), defaultMaxAge) }

// findPublished returns the verified log entry of a certificate. The error has the code reason.UnknownCertificate if
// f+1 members have recently reported that it is not published, and reason.NoEvidence if fewer have.
func findPublished(ctx context.Context, c *client.Client, name string, der []byte) (*client.Found, error) {
	f, err := c.Find(ctx, der)
	if !errors.Is(err, ledger.ErrNotFound) {
		return f, err
	}
	places, err := c.Lookup(ctx, [][]byte{der}, checkFresh)
	if err != nil {
		return nil, err
	}
	switch p := places[0]; {
	case p.Found != nil:
		return p.Found, nil
	case p.Unknown():
		return nil, reason.New(reason.UnknownCertificate, "%s: %s", name, cli.DescribeAbsence(p))
	case p.Err != nil:
		return nil, p.Err
	default:
		return nil, reason.New(reason.NoEvidence, "%s: %s", name, cli.DescribeAbsence(p))
	}
}

// listAndSaveGood is like list, and also writes the good certificates to a file. If the run fails, it writes no file.
func (q *statusQuery) listAndSaveGood(ctx context.Context, names []string, in io.Reader, path string) error {
	if err := input.CheckNotPrivateKey(path); err != nil {
		return err
	}
	var answer error
	err := input.WriteThrough(path, func(w io.Writer) error {
		q.good = w
		answer = q.list(ctx, names, in)
		if _, printed := errors.AsType[cli.Exit](answer); printed {
			return nil // Some certificates are not good. The file has the others.
		}
		return answer
	})
	if _, printed := errors.AsType[cli.Exit](answer); err != nil && (answer == nil || printed) {
		return input.Usage(err) // A failure to write the file outranks the results.
	}
	return answer
}

// list checks certificates in batches as it reads them, so that a list of any length takes bounded memory.
func (q *statusQuery) list(ctx context.Context, names []string, in io.Reader) error {
	if err := q.begin(ctx); err != nil {
		return err
	}
	t := cli.NewTally(q.out, q.json)
	err := cli.Batched(q.names.Certificates(ctx, names, in), func(items []client.Item) error {
		return q.batch(ctx, t, items)
	})
	if err != nil {
		return err
	}
	return t.End()
}

func (q *statusQuery) batch(ctx context.Context, t *cli.Tally, items []client.Item) error {
	ders, at := cli.Distinct(items)
	places, err := q.lookup(ctx, ders)
	if errors.Is(err, ledger.ErrBusy) { // A busy node says nothing about the certificates.
		places = slices.Repeat([]client.LookupResult{{Err: err, Needed: 1}}, len(ders))
		err = nil
	}
	if err != nil {
		return err
	}
	var indexes []uint64
	newest := uint64(0) // the largest tree size that is known to exist
	for _, p := range places {
		if p.Found != nil {
			indexes = append(indexes, p.Found.LogIndex)
			newest = max(newest, p.Found.Size)
		}
	}
	statuses := map[uint64]*client.VerifiedStatus{}
	if len(indexes) > 0 {
		err = q.retryWhileBusy(ctx, func() (err error) {
			statuses, err = q.c.VerifiedStatuses(ctx, indexes, newest-1)
			return err
		})
		if code, _ := cli.ExitCode(err); err != nil && code != cli.ExitNoNode {
			return err
		}
	}
	for i, it := range items {
		if err := q.report(t, it, places[at[i]], statuses, err); err != nil {
			return err
		}
	}
	return nil
}

// report prints the result for one certificate. unanswered is the error of the status request, or nil if it succeeded.
func (q *statusQuery) report(
	t *cli.Tally, it client.Item, p client.LookupResult, statuses map[uint64]*client.VerifiedStatus, unanswered error,
) error {
	j := cli.ResultOf(it, q.c.Trust())
	if p.Found != nil {
		j.Published = cli.ShowVerified(p.Found.Published, it.DER)
		if unanswered != nil {
			return t.Verdict(j, unanswered)
		}
		st := statuses[p.Found.LogIndex]
		no := verify.Verdict(p.Found.Published, st.VerifiedStatus, it.DER, q.now(), q.maxAge)
		if no == nil && q.good != nil {
			if _, err := q.good.Write(ca.EncodeCertificate(it.DER)); err != nil {
				return input.Usage(err)
			}
		}
		j.Status = cli.ShowStatus(p.Found.Published, st.VerifiedStatus)
		return t.Verdict(j, no)
	}
	return t.Missing(j, p)
}
