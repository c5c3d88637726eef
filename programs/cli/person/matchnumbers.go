package person

import (
	"bytes"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/match"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/operator/matching"
)

// readNumbers returns the numbers in the arguments and in a CSV file, if one is named. A line of the file has a number,
// and optionally a name and an ID number. It checks them all, so that a bad line cannot stop a command halfway.
func readNumbers(args []string, file string) (queries []match.Query, err error) {
	for _, phone := range args {
		if err := match.CheckNumber(phone); err != nil {
			return nil, input.Usage(fmt.Errorf("%q: %w", phone, err))
		}
		queries = append(queries, match.Query{Phone: phone})
	}
	var data []byte
	if file != "" {
		if data, err = input.ReadSmall(file, 1<<30); err != nil {
			return nil, err
		}
	}
	r := csv.NewReader(bytes.NewReader(data))
	r.FieldsPerRecord = -1
	for {
		fields, err := r.Read()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, input.Usage(fmt.Errorf("%s: %w", file, err))
		}
		fields = append(fields, "", "")
		q := match.Query{Phone: strings.TrimSpace(fields[0]), Name: fields[1], IDNumber: fields[2]}
		if err := q.Check(); err != nil {
			line, _ := r.FieldPos(0)
			return nil, input.Usage(fmt.Errorf("%s:%d: %w", file, line, err))
		}
		queries = append(queries, q)
	}
	if len(queries) == 0 {
		return nil, input.Usage(errors.New("give at least one number, as an argument or with --file"))
	}
	return queries, nil
}

func newMatchQuery() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "query [NUMBER]... [--name NAME --id-number ID] [--file CSV] [--operator OPERATOR]...",
		Args:  cobra.ArbitraryArgs,
		Short: "Check numbers against the other operators' lists",
		Long: `Ask the other operators whether a number is on their blocklist or is their subscriber. With a name and
an ID number, also ask whether they have registered the number to someone else. They do not learn the number, the
name or the ID number.

A warning is a reason to review a case, never to block a number automatically. The exit code is therefore 0 with or
without warnings. It is 3 if an operator did not answer.`,
		Example: `  quorate person match query +8613900000002 --name "Bob Li" --id-number 110101199001011234
  quorate person match query --file applicants.csv --json`,
	}
	name := cmd.Flags().String("name", "", "the name that the person gave")
	idNumber := cmd.Flags().String("id-number", "", "the ID number that the person gave")
	file := cmd.Flags().String("file", "", "CSV file without a header; a line is NUMBER or NUMBER,NAME,ID")
	sources := cmd.Flags().StringSlice("operator", nil, "ask only this operator; may be repeated")
	return cli.AdminCommand(cmd, func(ctx context.Context, api *admin.Client, args []string) (*match.Report, error) {
		queries, err := readNumbers(args, *file)
		if err != nil {
			return nil, err
		}
		if *name+*idNumber != "" {
			if len(args) != 1 || *file != "" {
				return nil, input.Usage(errors.New("--name and --id-number describe one number; use --file for several"))
			}
			queries[0].Name = *name
			queries[0].IDNumber = *idNumber
		}
		report, err := matching.CheckAll(ctx, api, queries, *sources)
		if err != nil {
			return nil, err
		}
		if len(report.Failures) > 0 {
			return &report, cli.AfterResult(cli.Exit(cli.ExitUnknown))
		}
		return &report, nil
	}, printMatchReport)
}

func printMatchReport(w io.Writer, report *match.Report) error {
	none := "none"
	if len(report.Failures) > 0 {
		none = "unknown"
	}
	table := cli.NewTable("NUMBER", "SUBSCRIBER OF", "WARNING", "SOURCE", "EXPIRES")
	for _, r := range report.Results {
		for _, source := range r.ClaimedBy {
			r.SubscriberOf = append(r.SubscriberOf, source+" (unverified)")
		}
		operators := strings.Join(r.SubscriberOf, ", ")
		if len(r.Warnings) == 0 {
			table.Add(r.Phone, operators, none)
		}
		for _, warning := range r.Warnings {
			if warning.Reason != "" {
				warning.Kind += " (" + warning.Reason + ")"
			}
			if warning.Unverified {
				warning.Source += " (unverified)"
			}
			table.Add(r.Phone, operators, warning.Kind, warning.Source, warning.Expires.Format(time.RFC3339))
		}
	}
	if err := table.Print(w); err != nil {
		return err
	}
	for _, f := range report.Failures {
		cli.PrintLine(w, "The results are incomplete, because %s did not answer: %s", f.Source, f.Detail)
	}
	return nil
}

func printChanged(format string) func(io.Writer, matching.Changed) error {
	return func(w io.Writer, c matching.Changed) error {
		cli.PrintLine(w, format, cli.Count(int(c.Count), "number"))
		return nil
	}
}

func newMatchAdd() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "add [NUMBER]... [--file FILE] --reason REASON [--days 90]",
		Args:    cobra.ArbitraryArgs,
		Short:   "Put numbers on the operator's blocklist",
		Long:    "Put numbers on the blocklist, or replace their entries. Other operators that check such a number get its reason and expiry.",
		Example: "  quorate person match add +8613900000666 --reason fraud --days 30",
	}
	file := cmd.Flags().String("file", "", "file with one number on each line")
	why := cmd.Flags().String("reason", "", "one of "+strings.Join(match.Reasons(), ", "))
	days := cmd.Flags().Int("days", 90, "days until the entries expire")
	return cli.AdminCommand(cmd,
		func(ctx context.Context, api *admin.Client, args []string) (none matching.Changed, _ error) {
			if !slices.Contains(match.Reasons(), *why) {
				return none, input.Usage(fmt.Errorf("--reason is %q; want one of %s",
					*why, strings.Join(match.Reasons(), ", ")))
			}
			if *days < 1 || *days > match.MaxBlockDays {
				return none, input.Usage(fmt.Errorf("--days is %d; want 1 to %d", *days, match.MaxBlockDays))
			}
			numbers, err := readNumbers(args, *file)
			if err != nil {
				return none, err
			}
			expiry := time.Now().UTC().Truncate(time.Second).AddDate(0, 0, *days)
			return matching.ChangeBlocklist(ctx, api, "add", numbers, func(c *matching.Change, phone string) {
				c.Entries = append(c.Entries, match.Block{Phone: phone, Reason: *why, Expires: expiry})
			})
		}, printChanged("Added %s to the blocklist."))
}

func newMatchRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "remove [NUMBER]... [--file FILE]",
		Args:    cobra.ArbitraryArgs,
		Short:   "Take numbers off the operator's blocklist",
		Example: "  quorate person match remove +8613900000666",
	}
	file := cmd.Flags().String("file", "", "file with one number on each line")
	cli.Irreversible(cmd, "This takes the given numbers off the blocklist.")
	return cli.AdminCommand(cmd, func(ctx context.Context, api *admin.Client, args []string) (matching.Changed, error) {
		numbers, err := readNumbers(args, *file)
		if err != nil {
			return matching.Changed{}, err
		}
		return matching.ChangeBlocklist(ctx, api, "remove", numbers, func(c *matching.Change, phone string) {
			c.Phones = append(c.Phones, phone)
		})
	}, printChanged("Removed %s from the blocklist."))
}

func newMatchList() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the operator's blocklist", Example: "  quorate person match list"}
	return cli.AdminCommand(cmd, func(ctx context.Context, api *admin.Client, _ []string) ([]match.Block, error) {
		all := []match.Block{}
		for after := ""; ; after = all[len(all)-1].Phone {
			page, err := matching.Call[[]match.Block](ctx, api, "list", matching.Change{After: after})
			if err != nil {
				return nil, err
			}
			all = append(all, page...)
			if len(page) < match.MaxChanges {
				return all, nil
			}
		}
	}, cli.Rows([]string{"NUMBER", "REASON", "EXPIRES"}, func(b match.Block) []any {
		return []any{b.Phone, b.Reason, b.Expires.Format(time.RFC3339)}
	}))
}
