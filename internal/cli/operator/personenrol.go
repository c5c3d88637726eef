package operator

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/identity/esim"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/service/admin"
	"github.com/quorate-pki/quorate/internal/service/persons"
	"github.com/quorate-pki/quorate/reason"
)

type enrolFlags struct {
	service                         cli.Service
	phone, card, name, csv, simDate string
	claims                          []string
	json, noCard                    bool
}

func newPersonEnrol() *cobra.Command {
	var f enrolFlags
	cmd := &cobra.Command{
		Use:   "enrol (--phone NUMBER (--card CARD | --no-card) [--name NAME] [--claim NAME=VALUE]... [--sim-changed DATE] | --csv FILE) [--json]",
		Short: "Enrol one subscriber, or all in a CSV file",
		Long: `Enrol subscribers and print their DIDs. A card generates its key if it has none, and proves that it holds it. The ledger
receives only a salted commitment. Running the command again is safe: it skips those who are enrolled.

A subscriber without the SIM applet is enrolled with --no-card, and then needs "quorate person passkey-link".

With --csv, the command is the same as "quorate person import".`,
		Example: "  quorate person enrol --phone +8613800000001 --card alice.card --name \"Alice Wang\"\n" +
			"  quorate person enrol --csv subscribers.csv",
		Args: cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if f.csv == "" {
				return f.enrolOne(cmd)
			}
			if f.phone+f.card+f.name+f.simDate != "" || len(f.claims) > 0 || f.noCard {
				return input.Usage(errors.New("--csv cannot be combined with --phone, --card, --no-card, --name, --claim or --sim-changed"))
			}
			return f.importFile(cmd)
		},
	}
	f.service.Flags(cmd)
	cmd.Flags().StringVar(&f.phone, "phone", "", "the phone number in E.164 form")
	cmd.Flags().StringVar(&f.card, "card", "", esim.NameHelp)
	cmd.Flags().BoolVar(&f.noCard, "no-card", false, "enrol without a key, for a person who will use a passkey")
	cmd.Flags().StringVar(&f.name, "name", "", "the person's name; short for --claim name=NAME")
	cmd.Flags().StringArrayVar(&f.claims, "claim", nil, "a claim that the person can release to apps; may be repeated")
	cmd.Flags().StringVar(&f.simDate, "sim-changed", "", "when the number last got a SIM, as YYYY-MM-DD or RFC 3339 (default: unknown)")
	cmd.Flags().StringVar(&f.csv, "csv", "", "a CSV file with one subscriber on each line")
	cmd.Flags().BoolVar(&f.json, "json", false, "print JSON; with --csv, one object on each line")
	return cmd
}

func (f *enrolFlags) enrolOne(cmd *cobra.Command) error {
	if err := cli.Needs(map[string]string{"phone": f.phone}); err != nil {
		return err
	}
	if f.noCard == (f.card != "") {
		return input.Usage(errors.New("give either --card or --no-card"))
	}
	claims, err := parseClaims(f.claims, f.name)
	e := person.Enrolment{Phone: f.phone, Claims: claims, NoCard: f.noCard}
	if err == nil && f.simDate != "" {
		e.SIMChangedAt, err = person.ParseDate(f.simDate)
	}
	if err := cmp.Or(err, e.CheckAttributes()); err != nil {
		return input.Usage(err)
	}
	c, err := f.service.Client()
	if err != nil {
		return err
	}
	if !f.noCard {
		if e.Possession, err = possession(f.card, f.phone); err != nil {
			return err
		}
	}
	results, err := sendBatch(cmd.Context(), c, "enrol", persons.EnrolRequest{Persons: []person.Enrolment{e}}, 1)
	switch {
	case err != nil:
		return err
	case results[0].Err() != nil:
		return results[0].Err()
	case f.json:
		return cli.PrintJSON(cmd.OutOrStdout(), results[0])
	}
	cli.PrintLine(cmd.OutOrStdout(), "%s", results[0].DID)
	return nil
}

func (f *enrolFlags) importFile(cmd *cobra.Command) error {
	c, err := f.service.Client()
	if err != nil {
		return err
	}
	file, err := os.Open(f.csv)
	if err != nil {
		return input.Usage(err)
	}
	defer file.Close()
	reader, err := person.NewCSVReader(file)
	if err != nil {
		return input.Usage(err)
	}
	counts := map[string]int{}
	report := func(row person.Row, r persons.EnrolResult) { counts[f.printRow(cmd.OutOrStdout(), row, r)]++ }
	for b, done := new(importBatch), false; !done; {
		row, err := readRow(reader)
		if done = err == io.EOF; err != nil && !done {
			return err
		}
		if done || !b.add(row) {
			if err := b.send(cmd.Context(), c, report); err != nil {
				return fmt.Errorf("importing from line %d on (run the command again to finish): %w", b.rows[0].Line, err)
			}
			b = new(importBatch)
			b.add(row)
		}
		if err := cmd.Context().Err(); err != nil {
			return err
		}
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "%d changed, %d unchanged, %d enrolled, %d existing, %d refused\n",
		counts["changed"], counts["unchanged"], counts["enrolled"], counts["existing"], counts["refused"])
	if counts["refused"] > 0 {
		return cli.Exit(cli.ExitNo)
	}
	return nil
}

// readRow returns the next row, with the proof of its card.
func readRow(reader *person.CSVReader) (person.Row, error) {
	row, err := reader.Read()
	if err == nil && row.Err == nil && row.Card != "" {
		if row.Possession, row.Err = possession(row.Card, row.Phone); row.Err != nil {
			row.Err = reason.New(reason.BadPersonData, "%v", row.Err)
		}
	}
	return row, err
}

// An importBatch is as many lines of a file as two requests can apply. The changes go first, and then the enrolments.
type importBatch struct {
	rows     []person.Row
	update   persons.UpdateRequest
	enrol    persons.EnrolRequest
	enrolled map[string]bool // the numbers in enrol
	size     int
}

// add adds a row, unless the batch is full or the row must follow one of its enrolments.
func (b *importBatch) add(row person.Row) bool {
	const maxBytes = 900 << 10 // The admin API takes 1 MiB.
	if b.size >= maxBytes || len(b.rows) == person.MaxEnrolments || row.Change != nil && (b.enrolled[row.Phone] || b.enrolled[row.Change.NewPhone]) {
		return false
	}
	if b.rows == nil {
		b.enrolled = map[string]bool{}
	}
	var encoded []byte
	if b.rows = append(b.rows, row); row.Err == nil && row.Change != nil {
		b.update.Changes = append(b.update.Changes, *row.Change)
		encoded, _ = json.Marshal(row.Change)
	} else if row.Err == nil {
		b.enrol.Persons, b.enrolled[row.Phone] = append(b.enrol.Persons, row.Enrolment), true
		encoded, _ = json.Marshal(row.Enrolment)
	}
	b.size += len(encoded)
	return true
}

// send applies the batch and reports each row's result, in order.
func (b *importBatch) send(ctx context.Context, c *admin.Client, report func(person.Row, persons.EnrolResult)) error {
	changed, err := sendBatch(ctx, c, "update", b.update, len(b.update.Changes))
	if err != nil {
		return err
	}
	enrolled, err := sendBatch(ctx, c, "enrol", b.enrol, len(b.enrol.Persons))
	if err != nil {
		return err
	}
	for _, row := range b.rows {
		result := persons.Refusal(row.Err)
		if row.Err == nil && row.Change != nil {
			result, changed = changed[0], changed[1:]
		} else if row.Err == nil {
			result, enrolled = enrolled[0], enrolled[1:]
		}
		report(row, result)
	}
	return nil
}

// printRow prints the result of one line of a CSV file, and returns the word for its outcome.
func (f *enrolFlags) printRow(w io.Writer, row person.Row, r persons.EnrolResult) string {
	line, outcome, detail := row.Line, outcome(r, row.Change != nil), r.DID
	if r.Err() != nil {
		detail = r.Err().Error()
	}
	if f.json {
		_ = json.NewEncoder(w).Encode(struct { // The root command reports a failed write.
			Line int `json:"line"`
			persons.EnrolResult
		}{line, r})
	} else {
		cli.PrintLine(w, "line %d: %s %s", line, outcome, detail)
	}
	return outcome
}
