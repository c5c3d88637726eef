package contract

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/follow"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
)

func newList() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the deployed contracts", Example: "  quorate contract list"}
	return cli.Query(cmd,
		new(cli.Remote), func(cmd *cobra.Command, c *client.Client, _ []string) ([]wire.Contract, error) {
			return c.Contracts().List(cmd.Context())
		}, cli.Rows([]string{"NAME", "VERSION", "STATUS", "LOG INDEX"}, func(c wire.Contract) []any {
			return []any{c.Name, c.Version, status(&c), c.LogIndex}
		}))
}

func status(c *wire.Contract) string {
	if c.Paused {
		return "paused"
	}
	return "active"
}

func newShow() *cobra.Command {
	var source bool
	cmd := &cobra.Command{
		Use:     "show [--text] CONTRACT",
		Short:   "Show a contract's commands and queries",
		Example: "  quorate contract show parking",
		Args:    cobra.ExactArgs(1),
	}
	cmd.Flags().BoolVar(&source, "text", false, "print only the source text")
	return cli.Query(cmd,
		new(cli.Remote), func(cmd *cobra.Command, c *client.Client, args []string) (*wire.Contract, error) {
			return c.Contracts().Contract(cmd.Context(), args[0])
		}, func(w io.Writer, c *wire.Contract) error {
			if source {
				cli.PrintSource(w, "", c.Source)
				return nil
			}
			cli.PrintLine(w, "%s: version %d, %s, deployed at log index %d", c.Name, c.Version, status(c), c.LogIndex)
			cli.PrintSource(w, "", c.Declaration.Doc)
			if len(c.Declaration.Parameters) > 0 {
				cli.PrintLine(w, "parameters %s", c.Parameters)
			}
			printFunctions(w, "command", c.Declaration.Commands)
			printFunctions(w, "query", c.Declaration.Queries)
			return nil
		})
}

func printFunctions(w io.Writer, kind string, functions []contract.Function) {
	for _, f := range functions {
		words := []string{kind, f.Name}
		for _, a := range f.Arguments {
			word := fmt.Sprintf("%s=<%s>", a.Name, a.Type)
			if a.Optional {
				word = "[" + word + "]"
			}
			words = append(words, word)
		}
		fmt.Fprintln(w)
		cli.PrintLine(w, "%s", strings.Join(words, " "))
		cli.PrintSource(w, "    ", f.Doc)
	}
}

func newQuery() *cobra.Command {
	var page contract.Page
	cmd := &cobra.Command{
		Use:   "query [--limit N] [--after CURSOR] CONTRACT QUERY [ARGUMENT=VALUE...]",
		Short: "Run a query of a contract",
		Long: `Run a query at one node and print its result. The result carries no proof. Of a paged query, all items
are printed, one on each line. With --limit or --after, only one page is printed, together with the cursor of the
next.`,
		Example: "  quorate contract query parking free bay=12\n  quorate contract query parking bookings --limit 10",
		Args:    cobra.MinimumNArgs(2),
	}
	cmd.Flags().IntVar(&page.Limit, "limit", 0, "the most items of the page, up to 1000")
	cmd.Flags().StringVar(&page.After, "after", "", "the cursor that the previous page returned")
	return streaming(cmd, func(s *session, args []string) error {
		query, err := s.function(args[0], args[1], (*contract.Declaration).Query)
		if err != nil {
			return err
		}
		arguments, err := parseWords(args[2:], query.Arguments)
		if err != nil {
			return err
		}
		if query.Paged && page == (contract.Page{}) {
			for item, err := range s.client.Contracts().QueryAll(cmd.Context(), args[0], args[1], arguments) {
				if err != nil {
					return err
				}
				if err := s.emit(cli.Summarise(toJSON(item), "%s", toJSON(item))); err != nil {
					return err
				}
			}
			return nil
		}
		result, next, err := s.client.Contracts().Query(cmd.Context(), args[0], args[1], arguments, page)
		if err != nil {
			return err
		}
		err = s.emit(cli.Summarise(wire.QueryResult{Result: toJSON(result), Next: next}, "%s", toJSON(result)))
		if err != nil {
			return err
		}
		if next != "" && !cli.WantsJSON(cmd) {
			cli.PrintLine(cmd.ErrOrStderr(), "For the next page, add --after %q", next)
		}
		return nil
	})
}

func newGet() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "get CONTRACT KEY",
		Short:   "Print a contract's value, verified as current",
		Example: "  quorate contract get parking bay/12",
		Args:    cobra.ExactArgs(2),
	}
	cmd.Flags().Duration("max-age", 5*time.Minute, "how old the proof that the value is current may be")
	return cli.Query(cmd,
		new(cli.Remote), func(cmd *cobra.Command, c *client.Client, args []string) (*cli.Summary, error) {
			v, err := c.Contracts().Get(cmd.Context(), args[0], args[1])
			if err != nil {
				return nil, err
			}
			shown := map[string]any{
				"value":        toJSON(v.Value),
				"log_index":    v.LogIndex,
				"written":      v.Written,
				"as_of":        v.AsOf,
				"receipt":      string(v.Receipt),
				"status_proof": string(v.StatusProof),
			}
			if !cli.WantsJSON(cmd) {
				cli.PrintLine(cmd.ErrOrStderr(), "written in entry %d, verified as current at %s",
					v.LogIndex, v.AsOf.Format(time.RFC3339))
			}
			return cli.Summarise(shown, "%s", toJSON(v.Value)), nil
		}, cli.ShowSummary)
}

func newHistory() *cobra.Command {
	var business string
	cmd := &cobra.Command{
		Use:     "history CONTRACT (KEY | --business ID)",
		Short:   "List the values of a key, or the calls with a business id",
		Long:    "List the values of a key, newest first, or the accepted calls with a business id, oldest first. Each is verified.",
		Example: "  quorate contract history parking bay/12\n  quorate contract history parking --business B-17",
		Args:    cobra.RangeArgs(1, 2),
	}
	cmd.Flags().StringVar(&business, "business", "", "list the calls with this business id")
	return cli.Query(cmd,
		new(cli.Remote), func(cmd *cobra.Command, c *client.Client, args []string) ([]wire.Event, error) {
			if (len(args) == 2) == (business != "") {
				return nil, input.Usage(errors.New("give either a key or --business"))
			}
			if business != "" {
				return collect(c.Contracts().BusinessHistory(cmd.Context(), args[0], business))
			}
			return collect(c.Contracts().KeyHistory(cmd.Context(), args[0], args[1]))
		}, func(w io.Writer, events []wire.Event) error {
			if business == "" {
				return cli.Rows([]string{"LOG INDEX", "TIME", "VALUE"}, func(e wire.Event) []any {
					return []any{e.LogIndex, e.Write.Time.Format(time.RFC3339), string(e.Write.Value)}
				})(w, events)
			}
			return cli.Rows([]string{"LOG INDEX", "TIME", "SUBMITTER", "COMMAND", "ARGUMENTS"},
				func(e wire.Event) []any {
					return []any{
						e.LogIndex, e.Call.Time.Format(time.RFC3339), e.Call.Submitter, e.Call.Command,
						string(e.Call.Arguments),
					}
				})(w, events)
		})
}

func newEvents() *cobra.Command {
	var from uint64
	var wait bool
	cmd := &cobra.Command{
		Use:   "events [--from-index ENTRY] [--follow] CONTRACT",
		Short: "Print a contract's events",
		Long: `Print a contract's events in order. The whole log from the first entry on is verified, so no event can
be left out. To resume, give --from-index the index after that of the last entry that you have processed.`,
		Example: "  quorate contract events parking --follow",
		Args:    cobra.ExactArgs(1),
	}
	cmd.Flags().Uint64Var(&from, "from-index", 0, "the index of the first entry to read")
	cmd.Flags().BoolVar(&wait, "follow", false, "wait for new events until interrupted")
	return streaming(cmd, func(s *session, args []string) error {
		if _, err := s.client.Contracts().Contract(cmd.Context(), args[0]); err != nil {
			return err
		}
		var failed error // The follower retries after other errors, but not after this one.
		show := func(b *follow.Batch) error {
			failed = s.printEvents(args[0], b)
			return failed
		}
		if !wait {
			return follow.Read(cmd.Context(), s.client, from, show)
		}
		f := follow.New(follow.Config{Client: s.client, Sink: follow.Func(tlog.Checkpoint{Size: from}, show),
			Log: slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))})
		// An interrupt is the normal way to stop.
		_ = f.RunUntil(cmd.Context(), func(error) bool { return failed != nil })
		return failed
	})
}

// printEvents prints the events that the named contract has emitted in a batch of log entries.
func (s *session) printEvents(name string, b *follow.Batch) error {
	events, err := client.ContractEvents(name, b.Events)
	if err != nil {
		return err
	}
	for _, e := range events {
		shown := map[string]any{
			"log_index": e.LogIndex,
			"time":      e.Time,
			"command":   e.Command,
			"business":  e.Business,
			"name":      e.Name,
			"value":     toJSON(e.Value),
		}
		line := cli.Summarise(shown, "entry %-8d %s  %s %s",
			e.LogIndex, e.Time.Format(time.RFC3339), e.Name, toJSON(e.Value))
		if err := s.emit(line); err != nil {
			return err
		}
	}
	return nil
}
