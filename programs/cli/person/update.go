package person

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/numbers"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/admincmd"
	"github.com/quorate-pki/quorate/programs/operator/persons"
	"github.com/quorate-pki/quorate/programs/operator/signin"
)

// parseClaims returns the claims of the flags --claim and --name.
func parseClaims(flags []string, name string) (map[string]any, error) {
	claims := map[string]any{}
	for _, claim := range flags {
		name, value, ok := strings.Cut(claim, "=")
		if !ok {
			return nil, input.BadFlag("claim", "--claim %q is not NAME=VALUE", claim)
		}
		claims[name] = person.ClaimValue(value)
	}
	if name != "" {
		claims["name"] = name
	}
	return claims, nil
}

func newPersonUpdate() *cobra.Command {
	var c person.Change
	var claims []string
	var name string
	cmd := &cobra.Command{
		Use:   "update PERSON [--claim NAME=VALUE]... [--group NAME]... [--remove-group NAME]... [--new-phone NUMBER]",
		Short: "Change a person's claims, groups or number",
		Long: `Change a person's claims, groups or number. Their DID and their sub at every app stay.
The value null removes a claim. A new value sets the claim's flag, such as email_verified, to false, unless the
command sets that too.

` + cli.ListHelp,
		Example: "  quorate person update +8613800000001 --claim email=alice@example.org --claim nickname=null",
		Args:    cobra.ExactArgs(1),
	}
	cmd.Flags().StringVar(&name, "name", "", "the person's name; short for --claim name=NAME")
	cmd.Flags().StringArrayVar(&claims, "claim", nil, "a claim to set; may be repeated")
	cmd.Flags().StringArrayVar(&c.AddGroups, "group", nil, "a group to put the person in; may be repeated")
	cmd.Flags().StringArrayVar(&c.RemoveGroups, "remove-group", nil, "a group to take them out of; may be repeated")
	cmd.Flags().StringVar(&c.NewPhone, "new-phone", "", "the new number in E.164 form")
	return personChangeCommand(cmd, &c, func([]string) (err error) {
		c.Event = person.Update
		c.Claims, err = parseClaims(claims, name)
		return err
	})
}

func newPersonReport() *cobra.Command {
	var c person.Change
	cmd := &cobra.Command{
		Use:   "report PERSON EVENT [--date DATE] [--to OPERATOR]",
		Short: "Report a SIM change, a termination, or a recycled or ported number",
		Long: `Report what has happened to a subscriber or a number. EVENT is one of these:

  sim-change   The number has got another SIM. The keys of cards that were added before the date are removed.
  termination  The contract has ended. The person is suspended at once and erased after a day.
  recycled     The same, and the number is free for its next owner at once. This also takes a ported number back.
  ported       The same, and the operator --to may assert the number.
               A porting by "quorate person port-in" needs no report.`,
		Example: "  quorate person report +8613800000001 sim-change --date 2026-03-01T09:30:00+08:00",
		Args:    cobra.ExactArgs(2),
	}
	cmd.Flags().StringVar(&c.To, "to", "", "for ported, the short name of the number's new operator")
	return personChangeCommand(cmd, &c, func(args []string) error {
		c.Event = args[1]
		return nil
	})
}

// personChangeCommand completes a command that sends one change for the person in its first argument.
func personChangeCommand(cmd *cobra.Command, c *person.Change, prepare func(args []string) error) *cobra.Command {
	cli.TimeFlag(cmd, &c.Date, "date", "when it happened, as YYYY-MM-DD or RFC 3339 (default: now)")
	return cli.AdminCommand(cmd,
		func(ctx context.Context, api *admin.Client, args []string) (r changedPerson, err error) {
			c.Person = args[0]
			c.Date = cmp.Or(c.Date, time.Now())
			if err := prepare(args); err != nil {
				return r, input.Usage(err)
			}
			results, err := persons.SendBatch(ctx, api, "update", persons.UpdateRequest{Changes: []person.Change{*c}},
				1)
			if err != nil {
				return r, err
			}
			warnOfDuplicates(cmd, "", results[0])
			r.EnrolResult = results[0]
			if err := r.Err(); err != nil {
				return r, err
			}
			if !cli.ListGiven(cmd.Flags(), "group") {
				return r, nil
			}
			view, err := admin.Post[persons.View](ctx, api, persons.Path+"show", persons.Request{Person: r.DID})
			if err != nil {
				return r, err
			}
			r.Groups = append([]string{}, view.Groups...)
			return r, nil
		}, showChangedPerson)
}

// A changedPerson is the result of one change. Groups is nil unless the change was about them.
type changedPerson struct {
	persons.EnrolResult
	Groups []string `json:"groups,omitzero"`
}

func showChangedPerson(w io.Writer, r changedPerson) error {
	cli.PrintLine(w, "%s", strings.TrimSpace(outcome(r.EnrolResult, true)+" "+r.DID))
	if r.Groups != nil {
		cli.PrintLine(w, "groups: %s", cmp.Or(strings.Join(r.Groups, " "), "none"))
	}
	return nil
}

// outcome returns the word for the result of an enrolment or a change.
func outcome(r persons.EnrolResult, change bool) string {
	switch {
	case r.Err() != nil:
		return "refused"
	case change && r.Existing:
		return "unchanged"
	case change:
		return "changed"
	case r.Existing:
		return "existing"
	}
	return "enrolled"
}

func newPersonList() *cobra.Command {
	var in persons.ListRequest
	cmd := &cobra.Command{Use: "list [--group NAME] [--erasing]", Short: "List the subscribers and their groups",
		Example: "  quorate person list --erasing"}
	cmd.Flags().BoolVar(&in.Erasing, "erasing", false, "list only those whose erasure can be cancelled")
	cmd.Flags().StringVar(&in.Group, "group", "", "list only the members of this group")
	return admincmd.List(cmd, persons.Path+"list", &in,
		[]string{"DID", "NUMBER OR ID", "NAME", "SUSPENDED", "ERASED AT", "GROUPS"},
		func(p person.Summary) []any {
			handle := (&person.Enrolment{Phone: p.Phone, ID: p.ID}).Handle()
			return []any{p.DID, handle, p.Name, p.Suspended, timeCell(p.EraseAt), strings.Join(p.Groups, " ")}
		})
}

// timeCell formats a time for a table. It is empty unless the time is after 1970.
func timeCell(t time.Time) string {
	if t.Unix() <= 0 {
		return ""
	}
	return t.UTC().Format(time.RFC3339)
}

func newNumber() *cobra.Command {
	list := admincmd.List(&cobra.Command{Use: "list", Short: "List the ported numbers that the operator knows",
		Example: "  quorate person number list"}, persons.NumbersPath+"list", new(admin.PageRequest),
		[]string{"NUMBER", "RANGE HOLDER", "RECIPIENT", "STATEMENT EXPIRES"}, func(s numbers.Statement) []any {
			return []any{s.Number, s.Holder, s.Recipient, timeCell(time.Unix(s.Expires, 0))}
		})
	renew := admincmd.Call(&cobra.Command{
		Use:     "renew",
		Short:   "Ask for the statements that are missing or due",
		Long:    "Ask the holders of ranges for the statements that are missing or due. The service also does this every 15 minutes.",
		Example: "  quorate person number renew",
	}, signin.RenewStatementsPath, struct{}{}, nil, cli.Line(func(r numbers.Renewal) string {
		return fmt.Sprintf("%d renewed, %d refused", r.Renewed, r.Refused)
	}))
	return cli.Noun("number", "List ported numbers and renew their statements", list, renew)
}
