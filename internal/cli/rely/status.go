package rely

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
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/verify"
)

// DefaultMaxAge is how old a state may be where nobody says otherwise; nodes renew it every 30 seconds.
const DefaultMaxAge = api.MaxAge

// question is one run of `quorate status`.
type question struct {
	out    io.Writer
	c      *client.Client
	maxAge time.Duration
	now    func() time.Time
	good   io.Writer // takes the certificates of a list that are good; nil: nobody does
	newest bool      // say nothing older than now
	json   bool      // an object for each certificate
	waited bool      // for busy nodes, as long as --wait says: from now on they are asked once
}

// begin is called before anything is asked.
func (q *question) begin(ctx context.Context) (err error) {
	if q.newest {
		q.c, err = q.c.Newest(ctx)
	}
	return err
}

func newStatus() *cobra.Command {
	var r cli.Remote
	var save saved
	var good string
	var all, newest, asJSON bool
	var maxAge time.Duration
	cmd := &cobra.Command{
		Use:   "status --node URL --policy FILE [--channel NAME | --all-channels] [--save FILE] [--save-receipt FILE] [--good FILE] [--max-age 10m] [--newest] [--json] CERT | CERT... | DIR... | -",
		Short: "Ask how certificates stand, with proof",
		Long: `Ask nodes how a certificate stands, and check the proof: good, suspended or revoked, since when and why. For
several certificates (files, directories, "-" for a PEM stream) it is a line each, and the counts at the end;
exit 1 when one is refused, else 3 when one is not established. With --good those that are good are written to
a file.

That a certificate is unknown nobody can prove. "unknown" is what f+1 members say, each under its signature,
so that one honest member is among them: give the URLs of that many. It is exit 3, as is a certificate of
which fewer say so.

With --all-channels one certificate is asked for on the channel of the policy, the main one, and on every
further channel that it created and one of the nodes serves: each is proved first. The exit code is that of
the worst answer; that a channel knows no such certificate is none.

A node may be behind the others by a moment, and while it is cut off by up to --max-age. With --newest nothing
is left out that was final before, at whichever member: give the URLs of a quorum of members (three of four).
It is exit 3 when fewer say what is newest. OCSP tells of a revocation earlier: as on hold, from when a member
took it.

With --json it is an object of docs/guides/gateway/status.md for each certificate, one a line, and no counts.`,
		Example: `  quorate status --node http://127.0.0.1:8440 --policy q/policy --save dev1.status dev1/cert.pem
  cat batch.pem | quorate status --node http://127.0.0.1:8440 --node http://127.0.0.1:8441 --policy q/policy -
  quorate status --newest --node http://127.0.0.1:8440,http://127.0.0.1:8441,http://127.0.0.1:8442 --policy q/policy dev1/cert.pem`,
		Args: cli.Args(cobra.MinimumNArgs(1)),
		RunE: func(cmd *cobra.Command, names []string) error {
			c, err := r.Client()
			if err != nil {
				return err
			}
			q := &question{out: cmd.OutOrStdout(), c: c, maxAge: maxAge, now: time.Now, newest: newest, json: asJSON}
			if good != "" {
				if all || save.any() {
					return input.Usage(errors.New("--good goes with none of --all-channels, --save and --save-receipt"))
				}
				return q.keep(cmd.Context(), names, cmd.InOrStdin(), cmd.ErrOrStderr(), good)
			}
			if all {
				if !One(names) || save.any() || r.Channel != "" || r.Proof != "" || asJSON {
					return input.Usage(errors.New("--all-channels is for one certificate, without --save, --save-receipt, --channel and --json"))
				}
				x := &cli.Across{Out: q.out, Main: c}
				return x.Each(cmd.Context(), c.Name(), func(c *client.Client) error {
					of := *q
					of.c = c
					return of.one(cmd.Context(), names[0], saved{})
				})
			}
			if One(names) {
				return q.one(cmd.Context(), names[0], save)
			}
			if save.any() {
				return input.Usage(errors.New("--save and --save-receipt are for one certificate"))
			}
			return q.list(cmd.Context(), names, cmd.InOrStdin(), cmd.ErrOrStderr())
		},
	}
	r.Flags(cmd)
	cmd.Flags().BoolVar(&all, "all-channels", false, "ask on every channel that the nodes serve")
	cmd.Flags().StringVar(&save.status, "save", "", "write the status proof to this file")
	cmd.Flags().StringVar(&save.receipt, "save-receipt", "", "write a receipt of today to this file: one of before the members changed is renewed by it")
	cmd.Flags().StringVar(&good, "good", "", "write the certificates that are good to this file, as a PEM stream: what quorate submit takes to publish them elsewhere")
	cmd.Flags().DurationVar(&maxAge, "max-age", DefaultMaxAge, "how old the state may be; nodes renew it every 30 seconds")
	cmd.Flags().BoolVar(&newest, "newest", false, "leave out nothing that was final before; --node for a quorum of members")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print a JSON object for each certificate")
	return cmd
}

// One reports whether a command line names one certificate, and not a list that may have one.
func One(names []string) bool {
	if len(names) != 1 || names[0] == "-" {
		return false
	}
	info, err := os.Stat(names[0])
	return err != nil || !info.IsDir()
}

func (q *question) fresh(e *verify.Epoch) error { return e.Fresh(q.now(), q.maxAge) }

// saved are the files that proofs are written to, "" for none.
type saved struct{ status, receipt string }

func (s saved) any() bool { return s != saved{} }

// lookup asks where certificates are published, and waits while the nodes have no room for such a request: once as long
// as --wait says, however many certificates there are.
func (q *question) lookup(ctx context.Context, ders [][]byte) (places []client.Place, err error) {
	ask := q.c.LookupAgain
	if q.waited {
		ask = q.c.Lookup
	}
	places, err = ask(ctx, ders, q.fresh)
	busy := func(p client.Place) bool {
		code, _ := reason.CodeOf(p.Err)
		return code == reason.Busy || code == reason.RateLimited
	}
	q.waited = q.waited || errors.Is(err, ledger.ErrBusy) || slices.ContainsFunc(places, busy)
	return places, err
}

// insist asks for proofs of what was found, in the same way.
func (q *question) insist(ctx context.Context, ask func() error) error {
	if q.waited {
		return ask()
	}
	err := q.c.Insist(ctx, ask)
	q.waited = errors.Is(err, ledger.ErrBusy)
	return err
}

// one asks about one certificate, and tells all that is proved of it.
func (q *question) one(ctx context.Context, name string, save saved) error {
	der, err := input.ReadCertificate(name)
	if err != nil {
		return err
	}
	if err := q.begin(ctx); err != nil {
		return err
	}
	places, err := q.lookup(ctx, [][]byte{der})
	if err != nil {
		return err
	}
	p, j := places[0], cli.JudgementOf(client.Item{Name: name, DER: der}, q.c.Trust())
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
		return cli.NotThere(p)
	}
	var st *client.Standing
	if err := q.insist(ctx, func() error {
		st, err = q.c.StandingAfter(ctx, p.Found.Leaf, p.Found.Size-1) // not older than the receipt
		return err
	}); err != nil {
		return err
	}
	no := verify.Verdict(p.Found.Published, st.Standing, der, q.now(), q.maxAge)
	j.Published, j.Standing = cli.ShowPublished(p.Found.Published), cli.ShowStanding(p.Found.Published, st.Standing)
	out := cli.TextOut(q.out, q.json)
	j.Published.Tell(out)
	j.Standing.Tell(out)
	for path, proof := range map[string][]byte{save.status: st.Proof, save.receipt: q.c.Trust().Portable(p.Found.Receipt, st.Proof)} {
		if path == "" {
			continue
		}
		if err := input.WriteNamed(path, proof); err != nil {
			return err
		}
	}
	return j.Conclude(q.out, q.json, no, false)
}

// Lately demands that what members say is of the last minutes.
func Lately(e *verify.Epoch) error { return e.Fresh(time.Now(), DefaultMaxAge) }

// Find finds where a certificate is published. That it is not takes the word of f+1 members, of a state of the last
// minutes; where fewer say so that is not established (reason.NoEvidence).
func Find(ctx context.Context, c *client.Client, name string, der []byte) (*client.Found, error) {
	f, err := c.Find(ctx, der)
	if !errors.Is(err, ledger.ErrNotFound) {
		return f, err
	}
	places, err := c.Lookup(ctx, [][]byte{der}, Lately)
	if err != nil {
		return nil, err
	}
	switch p := places[0]; {
	case p.Found != nil:
		return p.Found, nil
	case p.Unknown():
		return nil, reason.New(reason.UnknownCertificate, "%s: %s", name, cli.Absent(p))
	case p.Err != nil:
		return nil, p.Err
	default:
		return nil, reason.New(reason.NoEvidence, "%s: %s", name, cli.Absent(p))
	}
}

// keep is list, and writes the certificates that are good to a file, all of them or no file.
func (q *question) keep(ctx context.Context, names []string, in io.Reader, skipped io.Writer, path string) error {
	if err := input.SparesKeys(path); err != nil {
		return err
	}
	var answer error
	err := input.WriteThrough(path, func(w io.Writer) error {
		q.good = w
		answer = q.list(ctx, names, in, skipped)
		if _, told := errors.AsType[cli.Exit](answer); told {
			return nil // of some certificates, which are not in the file
		}
		return answer
	})
	if _, told := errors.AsType[cli.Exit](answer); err != nil && (answer == nil || told) {
		return input.Usage(err) // of the file, whatever was said of the certificates
	}
	return answer
}

// list asks about certificates as they come, so that a list of any length takes bounded memory.
func (q *question) list(ctx context.Context, names []string, in io.Reader, skipped io.Writer) error {
	if err := q.begin(ctx); err != nil {
		return err
	}
	t := cli.NewTally(q.out, q.json)
	if err := cli.Batched(cli.Certificates(names, in, skipped), func(items []client.Item) error { return q.batch(ctx, t, items) }); err != nil {
		return err
	}
	return t.End()
}

func (q *question) batch(ctx context.Context, t *cli.Tally, items []client.Item) error {
	ders, at := cli.Distinct(items)
	places, err := q.lookup(ctx, ders)
	if errors.Is(err, ledger.ErrBusy) { // which says nothing of them
		places, err = slices.Repeat([]client.Place{{Err: err, Needed: 1}}, len(ders)), nil
	}
	if err != nil {
		return err
	}
	var leaves []uint64
	newest := uint64(0) // size of a tree that is known to exist
	for _, p := range places {
		if p.Found != nil {
			leaves, newest = append(leaves, p.Found.Leaf), max(newest, p.Found.Size)
		}
	}
	standings := map[uint64]*client.Standing{}
	if len(leaves) > 0 {
		err = q.insist(ctx, func() (err error) {
			standings, err = q.c.Standings(ctx, leaves, newest-1)
			return err
		})
		if code, _ := cli.ExitCode(err); err != nil && code != cli.ExitNoNode {
			return err
		}
	}
	for i, it := range items {
		if err := q.tell(t, it, places[at[i]], standings, err); err != nil {
			return err
		}
	}
	return nil
}

// tell tells of one certificate. unanswered is why no node says how those that are published stand, nil when they do.
func (q *question) tell(t *cli.Tally, it client.Item, p client.Place, standings map[uint64]*client.Standing, unanswered error) error {
	j := cli.JudgementOf(it, q.c.Trust())
	if p.Found != nil {
		j.Published = cli.ShowPublished(p.Found.Published)
		if unanswered != nil {
			return t.Verdict(j, unanswered)
		}
		st := standings[p.Found.Leaf]
		no := verify.Verdict(p.Found.Published, st.Standing, it.DER, q.now(), q.maxAge)
		if no == nil && q.good != nil {
			if _, err := q.good.Write(ca.EncodeCertificate(it.DER)); err != nil {
				return input.Usage(err)
			}
		}
		j.Standing = cli.ShowStanding(p.Found.Published, st.Standing)
		return t.Verdict(j, no)
	}
	return t.Missing(j, p)
}
