package operator

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"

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
	service                cli.Service
	phone, card, name, csv string
	claims                 []string
	json, noCard           bool
}

func newPersonEnrol() *cobra.Command {
	var f enrolFlags
	cmd := &cobra.Command{
		Use:   "enrol (--phone NUMBER (--card CARD | --no-card) [--name NAME] [--claim NAME=VALUE]... | --csv FILE) [--json]",
		Short: "Enrol one subscriber, or all in a CSV file",
		Long: `Enrol subscribers and print their DIDs. A card generates its key if it has none, and proves that it holds it. The ledger
receives only a salted commitment. Running the command again is safe: it skips those who are enrolled.

A subscriber without the SIM applet is enrolled with --no-card, and then needs "quorate person passkey-link".

A CSV file has the column phone; card, no_card, or public_key and proof; and one column for each claim.`,
		Example: "  quorate person enrol --phone +8613800000001 --card alice.card --name \"Alice Wang\"\n" +
			"  quorate person enrol --csv subscribers.csv",
		Args: cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if f.csv == "" {
				return f.enrolOne(cmd)
			}
			if f.phone+f.card+f.name != "" || len(f.claims) > 0 || f.noCard {
				return input.Usage(errors.New("--csv cannot be combined with --phone, --card, --no-card, --name or --claim"))
			}
			return f.enrolFile(cmd)
		},
	}
	f.service.Flags(cmd)
	cmd.Flags().StringVar(&f.phone, "phone", "", "the phone number in E.164 form")
	cmd.Flags().StringVar(&f.card, "card", "", esim.NameHelp)
	cmd.Flags().BoolVar(&f.noCard, "no-card", false, "enrol without a key, for a person who will use a passkey")
	cmd.Flags().StringVar(&f.name, "name", "", "the person's name; short for --claim name=NAME")
	cmd.Flags().StringArrayVar(&f.claims, "claim", nil, "a claim that the person can release to apps; may be repeated")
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
	e := person.Enrolment{Phone: f.phone, Claims: map[string]any{}, NoCard: f.noCard}
	for _, claim := range f.claims {
		name, value, ok := strings.Cut(claim, "=")
		if !ok {
			return input.Usage(fmt.Errorf("--claim %q is not NAME=VALUE", claim))
		}
		e.Claims[name] = person.ClaimValue(value)
	}
	if f.name != "" {
		e.Claims["name"] = f.name
	}
	if err := e.CheckAttributes(); err != nil {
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
	results, err := enrol(cmd.Context(), c, e)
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

func enrol(ctx context.Context, c *admin.Client, list ...person.Enrolment) ([]persons.EnrolResult, error) {
	var response persons.EnrolResponse
	err := c.Call(ctx, http.MethodPost, persons.Path+"enrol", persons.EnrolRequest{Persons: list}, &response)
	if err == nil && len(response.Results) != len(list) {
		err = fmt.Errorf("the service returned %d results for %d persons", len(response.Results), len(list))
	}
	return response.Results, err
}

func (f *enrolFlags) enrolFile(cmd *cobra.Command) error {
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
	for {
		rows, valid, err := readRows(cmd.Context(), reader)
		if err != nil {
			return err
		}
		if len(rows) == 0 {
			break
		}
		results, err := enrol(cmd.Context(), c, valid...)
		if err != nil {
			return fmt.Errorf("enrolling from line %d on (run the command again to finish): %w", rows[0].Line, err)
		}
		for _, row := range rows {
			result := persons.Refusal(row.Err)
			if row.Err == nil {
				result, results = results[0], results[1:]
			}
			counts[f.printRow(cmd.OutOrStdout(), row.Line, result)]++
		}
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "%d enrolled, %d existing, %d refused\n", counts["enrolled"], counts["existing"], counts["refused"])
	if counts["refused"] > 0 {
		return cli.Exit(cli.ExitNo)
	}
	return nil
}

// readRows reads as many rows as fit in one request, and returns them with the enrolments of the valid ones.
func readRows(ctx context.Context, reader *person.CSVReader) (rows []person.Row, valid []person.Enrolment, err error) {
	const maxBytes = 900 << 10 // The admin API takes 1 MiB.
	for size := 0; size < maxBytes && len(rows) < person.MaxEnrolments && ctx.Err() == nil; {
		row, err := reader.Read()
		if err == io.EOF {
			break
		}
		if err != nil {
			return nil, nil, err
		}
		if row.Err == nil && row.Card != "" {
			if row.Possession, err = possession(row.Card, row.Phone); err != nil {
				row.Err = reason.New(reason.BadPersonData, "%v", err)
			}
		}
		if rows = append(rows, row); row.Err == nil {
			encoded, _ := json.Marshal(row.Enrolment)
			valid, size = append(valid, row.Enrolment), size+len(encoded)
		}
	}
	return rows, valid, ctx.Err()
}

// printRow prints the result of one line of a CSV file, and returns the word for its outcome.
func (f *enrolFlags) printRow(w io.Writer, line int, r persons.EnrolResult) string {
	outcome, detail := "enrolled", r.DID
	switch {
	case r.Err() != nil:
		outcome, detail = "refused", r.Err().Error()
	case r.Existing:
		outcome = "existing"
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
