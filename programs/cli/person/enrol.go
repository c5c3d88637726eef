package person

import (
	"context"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/esim"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/phone"
	"github.com/quorate-pki/quorate/programs/operator/persons"
	"github.com/quorate-pki/quorate/reason"
)

func newPersonEnrol() *cobra.Command {
	var e person.Enrolment
	var card, name string
	var claims []string
	cmd := &cobra.Command{
		Use:   "enrol (--phone NUMBER (--card CARD | --no-card) | --id ID) [--name NAME] [--claim NAME=VALUE]...",
		Short: "Enrol a subscriber",
		Long: `Enrol a subscriber and print their DID. A card generates its key if it has none, and proves that it
holds it. The ledger receives only a salted commitment. Running the command again is safe.

A subscriber without the SIM applet is enrolled with --no-card, and then needs "quorate person passkey-link". So does a
person without a phone number, who is enrolled with --id. Other commands then take id:ID as the person.

To enrol many subscribers, use "quorate person import".`,
		Example: "  quorate person enrol --phone +8613800000001 --card alice.card --name \"Alice Wang\"",
	}
	cmd.Flags().StringVar(&e.Phone, "phone", "", "the phone number in E.164 form")
	cmd.Flags().StringVar(&e.ID, "id", "", "your own id for a person without a number, such as a customer number")
	cmd.Flags().StringVar(&card, "card", "", esim.NameHelp)
	cmd.Flags().BoolVar(&e.NoCard, "no-card", false, "enrol without a key, for a person who will use a passkey")
	cmd.Flags().StringVar(&name, "name", "", "the person's name; short for --claim name=NAME")
	cmd.Flags().StringArrayVar(&claims, "claim", nil, "a claim that the person can release to apps; may be repeated")
	cmd.Flags().StringArrayVar(&e.Groups, "group", nil, "a group that the person is in; may be repeated")
	cli.TimeFlag(cmd, &e.SIMChangedAt, "sim-changed",
		"when the number last got a SIM, as YYYY-MM-DD or RFC 3339 (default: unknown)")
	enrol := func(ctx context.Context, api *admin.Client, _ []string) (r persons.EnrolResult, err error) {
		if err := cli.ExactlyOne(cmd, "phone", "id"); err != nil {
			return r, input.Usage(err)
		}
		if err := cli.ExactlyOne(cmd, "card", "no-card", "id"); err != nil {
			return r, input.Usage(err)
		}
		e.Claims, err = parseClaims(claims, name)
		if err != nil {
			return r, input.Usage(err)
		}
		if err := e.CheckAttributes(); err != nil {
			return r, input.Usage(err)
		}
		if card != "" {
			if e.Possession, err = phone.Possession(card, e.Phone); err != nil {
				return r, err
			}
		}
		results, err := persons.SendBatch(ctx, api, "enrol", persons.EnrolRequest{Persons: []person.Enrolment{e}}, 1)
		if err != nil {
			return r, err
		}
		warnOfDuplicates(cmd, "", results[0])
		return results[0], results[0].Err()
	}
	return cli.AdminCommand(cmd, enrol, cli.Line(func(r persons.EnrolResult) string { return r.DID }))
}

// warnOfDuplicates prints a warning on standard error for each claim that another person has too.
func warnOfDuplicates(cmd *cobra.Command, prefix string, r persons.EnrolResult) {
	for _, d := range r.Duplicates {
		cli.PrintLine(cmd.ErrOrStderr(), "%swarning: %s has the same %s, so apps may give both the same account; if they are different people, change one with quorate person update", prefix, d.DID, d.Claim)
	}
}

// readRow returns the next row, with the proof of its card.
func readRow(reader *person.CSVReader) (person.Row, error) {
	row, err := reader.Read()
	if err != nil {
		return row, err
	}
	if row.Err != nil || row.Card == "" {
		return row, nil
	}
	row.Possession, err = phone.Possession(row.Card, row.Phone)
	if err != nil {
		row.Err = reason.New(reason.BadPersonData, "%v", err)
	}
	return row, nil
}

func newPersonImport() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "import FILE",
		Short: "Apply the enrolments and events in a CSV file",
		Long: `Apply a CSV file of any size, and print a result for each line. A bad line is refused, and the rest is
applied. The column event says what a line is: enrol (the default), update, or an event of "quorate person report".
Running the command again is safe. docs/guides/operator/persons.md lists the columns.`,
		Example: "  quorate person import changes.csv",
		Args:    cobra.ExactArgs(1),
	}
	var svc cli.Service
	svc.Flags(cmd)
	return cli.Stream(cmd, func(cmd *cobra.Command, args []string, emit func(importedLine) error) error {
		api, err := svc.Client()
		if err != nil {
			return err
		}
		defer cli.ReportUnreachable(cmd)()
		return importFile(cmd, api, args[0], emit)
	}, cli.Line(importedLine.String))
}

// An importedLine is the result of one line of a CSV file.
type importedLine struct {
	Line int `json:"line"`
	persons.EnrolResult
	outcome string
}

func (l importedLine) String() string {
	if l.Err() != nil {
		return fmt.Sprintf("line %d: %s %v", l.Line, l.outcome, l.Err())
	}
	return fmt.Sprintf("line %d: %s %s", l.Line, l.outcome, l.DID)
}

func importFile(cmd *cobra.Command, api *admin.Client, path string, emit func(importedLine) error) error {
	file, err := os.Open(path)
	if err != nil {
		return input.Usage(err)
	}
	defer file.Close()
	reader, err := person.NewCSVReader(file)
	if err != nil {
		return input.Usage(err)
	}
	counts := map[string]int{}
	err = persons.Import(cmd.Context(), api, func() (person.Row, error) { return readRow(reader) },
		func(row person.Row, r persons.EnrolResult) {
			line := importedLine{row.Line, r, outcome(r, row.Change != nil)}
			counts[line.outcome]++
			_ = emit(line) // The root command reports a failed write.
			warnOfDuplicates(cmd, fmt.Sprintf("line %d: ", row.Line), r)
		})
	if err != nil {
		return err
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "%d changed, %d unchanged, %d enrolled, %d existing, %d refused\n",
		counts["changed"], counts["unchanged"], counts["enrolled"], counts["existing"], counts["refused"])
	if counts["refused"] > 0 {
		return cli.Exit(cli.ExitNo)
	}
	return nil
}
