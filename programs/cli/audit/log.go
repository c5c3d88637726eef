package audit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/follow"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/gov"
	"github.com/quorate-pki/quorate/reason"
)

// followRun is one run of "quorate audit log".
type followRun struct {
	cmd    *cobra.Command
	emit   func(wire.Event) error
	client *client.Client
	state  string // the file that stores the position; may be empty
	once   bool
	maxAge time.Duration

	fresh  time.Time              // the time of the newest checkpoint
	name   func(id string) string // names an organisation
	warned bool                   // the current series of failures has been reported
}

func newLog() *cobra.Command {
	var r cli.Remote
	var from uint64
	s := &followRun{}
	cmd := &cobra.Command{
		Use:   "log --node URL --policy FILE [--from-index INDEX | --state FILE] [--once] [--json] [--max-age 10m]",
		Short: "Print verified log entries as they are added",
		Long: `Print one line for each log entry, starting at --from-index, as soon as a quorum of members has
cosigned it. The command hashes the entries into a tree and compares it with the cosigned checkpoint, so a node
cannot alter, omit or reorder them.

With --state, the command stores its position in a file, and the next run continues from there. It refuses a node whose
log does not extend the stored one, even if the log number has changed. After an interruption an entry may be printed
twice, but none is skipped.

With --json each line is an event as described in docs/reference/api.md, including the entry's bytes.

Members renew their cosignatures every 30 seconds. If the newest checkpoint is older than --max-age, the command exits
with 3. If no node answers, it exits with 4.`,
		Example: `  quorate audit log --node http://127.0.0.1:8440 --policy q/policy --state followed
  quorate audit log --node http://127.0.0.1:8440 --policy q/policy --once --json --from-index 10`,
	}
	r.Flags(cmd)
	f := cmd.Flags()
	f.Uint64Var(&from, "from-index", 0, "log index to start at")
	f.StringVar(&s.state, "state", "", "file that stores the position between runs; created if it does not exist")
	f.BoolVar(&s.once, "once", false, "exit at the end of the log")
	f.DurationVar(&s.maxAge, "max-age", 10*time.Minute, "maximum age of the newest checkpoint")
	return cli.Stream(cmd, func(cmd *cobra.Command, _ []string, emit func(wire.Event) error) error {
		if s.state != "" && cmd.Flags().Changed("from-index") {
			return input.Usage(errors.New("--from-index cannot be combined with --state"))
		}
		renewed := ""
		if s.state != "" {
			renewed = s.state + ".policy"
		}
		c, _, err := r.RenewingClient(renewed, nil)
		if err != nil {
			return err
		}
		s.cmd = cmd
		s.emit = emit
		s.client = c
		s.fresh = time.Now()
		s.name = gov.Names(cmd.Context(), c)
		err = s.run(cmd.Context(), from)
		if cmd.Context().Err() != nil && errors.Is(err, context.Canceled) {
			return nil // Ctrl-C is the normal way to stop.
		}
		return err
	}, func(w io.Writer, e wire.Event) error {
		_, err := fmt.Fprintln(w, eventLine(e, s.name)) // The position must not pass an entry that was not printed.
		return err
	})
}

// start returns the position in the state file, or the log index from if there is none.
func (s *followRun) start(from uint64) (tlog.Checkpoint, error) {
	at := tlog.Checkpoint{Size: from}
	if s.state == "" {
		return at, nil
	}
	raw, err := input.ReadSmall(s.state, tlog.MaxNote)
	if errors.Is(err, os.ErrNotExist) {
		return at, nil
	} else if err != nil {
		return at, err
	}
	at, err = tlog.ParseBody(raw)
	if p := s.client.Trust().Policy(); err != nil || !p.Covers(at.Origin) {
		return at, input.Usage(fmt.Errorf("%s is not a state file for the log %s (%v)", s.state, p.Origin, err))
	}
	return at, nil
}

// run follows the log from the stored position, or else from the log index from.
func (s *followRun) run(ctx context.Context, from uint64) error {
	at, err := s.start(from)
	if err != nil {
		return err
	}
	verified := at.Origin != "" // by this run or an earlier one
	f := follow.New(follow.Config{Client: s.client, Sink: follow.Func(at, func(b *follow.Batch) error {
		verified = true
		return s.apply(b)
	})})
	// behind reports whether the nodes lack entries that were verified before.
	behind := func(err error) bool { return verified && errors.Is(err, ledger.ErrNotFound) }
	if s.once {
		err = f.Sync(ctx)
	} else {
		err = f.RunUntil(ctx, func(err error) bool {
			temporary := behind(err) || errors.Is(err, client.ErrNoNode) || errors.Is(err, ledger.ErrBusy) ||
				errors.Is(err, ledger.ErrStopping)
			if !temporary || time.Since(s.fresh) > s.maxAge {
				return true
			}
			if !s.warned {
				fmt.Fprintln(s.cmd.ErrOrStderr(), "quorate: "+cli.Message(err))
			}
			s.warned = true
			return false
		})
	}
	if behind(err) {
		return reason.New(reason.Stale, "no node has the %d log entries that an earlier run verified", f.State().Size)
	}
	return err
}

// apply prints verified entries and then stores the position. A crash in between makes the next run print them again.
func (s *followRun) apply(b *follow.Batch) error {
	s.fresh = b.AsOf
	s.warned = false
	for _, e := range b.Events {
		if err := s.emit(e); err != nil {
			return input.Usage(fmt.Errorf("writing: %w", err))
		}
	}
	if s.state != "" && len(b.Events) > 0 {
		if err := input.WriteNamed(s.state, []byte(b.End.Body())); err != nil {
			return err
		}
	}
	if time.Since(b.AsOf) > s.maxAge {
		return reason.New(reason.Stale, "the newest checkpoint is from %s", b.AsOf.Format(time.RFC3339))
	}
	if s.once && b.Latest && !cli.WantsJSON(s.cmd) {
		fmt.Fprintf(s.cmd.OutOrStdout(), "verified up to log index %d as of %s\n",
			b.End.Size-1, b.AsOf.Format(time.RFC3339))
	}
	return nil
}

// eventLine formats a log entry as one line: its index, its kind and a summary. name names an organisation's id.
func eventLine(e wire.Event, name func(id string) string) string {
	head := fmt.Sprintf("log index %-8d %-12s", e.LogIndex, e.Kind)
	switch {
	case e.Transaction != nil:
		counts := map[reason.Code]int{}
		var order []reason.Code
		for _, v := range e.Transaction.Verdicts {
			counts[v.Code]++
			if counts[v.Code] == 1 {
				order = append(order, v.Code)
			}
		}
		var words []string
		for _, c := range order {
			words = append(words, fmt.Sprintf("%d %s", counts[c], c))
		}
		return fmt.Sprintf("%s %s  %s", head, e.Transaction.ID, strings.Join(words, ", "))
	case e.Lifecycle != nil:
		x := e.Lifecycle
		line := fmt.Sprintf("%s device %s  by %s, holder %s", head, x.Device, x.By, name(x.Holder))
		if x.NewKey != "" {
			line += ", to key " + x.NewKey
		}
		return line
	case e.Publication != nil && e.Publication.ForeignDevice != nil:
		return fmt.Sprintf("%s %q  operator %s", head, e.Publication.ForeignDevice.Name, name(e.Publication.Owner))
	case e.Publication != nil:
		p := e.Publication
		return fmt.Sprintf("%s %s  owner %s  endorser %s", head, p.Certificate, name(p.Owner), p.Endorser)
	case e.Change != nil:
		c := e.Change
		var ranges []string
		for _, r := range c.Ranges {
			for i := range r.Count {
				ranges = append(ranges, fmt.Sprint(r.First+i))
			}
		}
		return fmt.Sprintf("%s %s log index %s  by %s, reason %s",
			head, c.Action, strings.Join(ranges, ","), c.By, c.Reason)
	case len(e.BulkRevocations) > 0:
		var revoked []string
		for _, c := range e.BulkRevocations {
			revoked = append(revoked, fmt.Sprintf("%s %s from log index %d, %d entries, by %s, reason %s",
				c.Scope, c.Target, c.From, c.Entries, c.By, c.Reason))
		}
		return fmt.Sprintf("%s bulk-revoked %s", head, strings.Join(revoked, "; "))
	case e.Call != nil:
		return fmt.Sprintf("%s %s %s  by %s", head, e.Call.Contract, cli.Printable(e.Call.Command), e.Call.Submitter)
	case e.Write != nil:
		return fmt.Sprintf("%s %s %s", head, e.Write.Contract, cli.Printable(e.Write.Key))
	case e.Opening != nil:
		return fmt.Sprintf("%s log %d  continues from height %d of log %d, sealed by %d keys",
			head, e.Opening.Log, e.Opening.Height, e.Opening.From, len(e.Opening.Sealed))
	case e.Epoch != nil:
		return fmt.Sprintf("%s height %d  %s", head, e.Epoch.Height, e.Epoch.Time.Format(time.RFC3339Nano))
	}
	return head + " " + decision(e, nil, name)
}
