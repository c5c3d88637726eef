// Package roaming is the scenario in which two operators agree on a tariff and settle a month without showing prices to
// anyone else. Its adapter reads the GSMA's BWRP calculation files. See docs/guides/app/scenarios/roaming.md.
package roaming

import (
	_ "embed"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/sealedvalue"
	"github.com/quorate-pki/quorate/scenarios"
)

const name = "roaming"

// Contract is the name under which the contract is deployed.
const Contract = name

//go:embed roaming.star
var source string

// maxFile is the size limit of an input file, in bytes.
const maxFile = 64 << 20

// Scenario returns the roaming scenario.
func Scenario() scenarios.Scenario {
	return scenarios.Scenario{Name: name, Summary: "Agree on roaming tariffs and settle months in private",
		Contracts: map[string]string{name: source}, Commands: commands, Story: story, Load: load, Sample: sample}
}

// options are the flags of the adapter's commands.
type options struct {
	Side
	kind, arbiter string
	until, year   string
	replaces      int
	alone         bool
}

// command returns a command with the required flags in its usage line. example has the words that follow its name.
func (o *options) command(use, short, example string, files int) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short}
	cmd.Example = "  quorate-scenarios roaming " + cmd.Name() + " " + example
	add := func(value *string, flag, usage string) {
		if strings.Contains(use, "--"+flag+" ") {
			cmd.Flags().StringVar(value, flag, "", usage)
			cmd.MarkFlagRequired(flag)
		}
	}
	add(&o.Party, "party", "your operator")
	add(&o.Partner, "partner", "the other operator")
	add(&o.Month, "month", "a month, such as 2030-01")
	add((*string)(&o.Keys), "keys", "the directory with your organisation's encryption keys")
	cmd.Args = func(cmd *cobra.Command, words []string) error {
		return errors.Join(cmd.ValidateRequiredFlags(), cobra.ExactArgs(files)(cmd, words))
	}
	return cmd
}

func commands(cli scenarios.CLI) []*cobra.Command {
	const (
		who     = " --signer KEY --party ORG --partner ORG --month MONTH "
		example = "--signer service.key --party op-one --partner op-two --month 2030-01 "
	)
	o := &options{}
	propose := o.command("propose"+who+"FILE", "Seal and propose a tariff, AA.14 or IR.21 document",
		example+"--arbiter regulator deal.json", 1)
	propose.Flags().StringVar(&o.kind, "kind", "tariff", "tariff, aa14 or ir21")
	sign := o.command("sign"+who+"--keys DIR VERSION PROPOSER/COMMITMENT", "Check a proposed tariff and sign it",
		example+"--arbiter regulator --keys encryption-keys 1 op-one/$COMMITMENT", 2)
	for _, cmd := range []*cobra.Command{propose, sign} {
		cmd.Flags().StringVar(&o.arbiter, "arbiter", "", "for a tariff, the organisation that decides disputes")
		cmd.Flags().StringVar(&o.until, "last-month", "", "the document's last month (default: none)")
		cmd.Flags().StringVar(&o.year, "year-start", "", "a month from which tiers and commitments run over years")
	}
	propose.Flags().IntVar(&o.replaces, "replaces-version", 0, "the agreed version that the document replaces")
	settle := o.command("settle"+who+"--keys DIR", "Rate a month and offer the result",
		example+"--keys encryption-keys", 0)
	settle.Flags().BoolVar(&o.alone, "alone", false, "use your outbound usage in place of the partner's report")
	accept := o.command("accept"+who+"--keys DIR", "Recompute the partner's result and accept it if it is right",
		example+"--keys encryption-keys", 0)
	for _, cmd := range []*cobra.Command{settle, accept} {
		cmd.Flags().Func("despite-differences",
			"agree to owe up to this net `amount`, even if the partner charges over 1% more than your report shows",
			o.setLimit)
	}
	return []*cobra.Command{
		cli.Offline(o.command("rate FILE", "Price the usage in a BWRP file by its discounts", "request.json", 1),
			runRate),
		cli.Offline(o.command("compare OURS THEIRS",
			"List the months, networks and services on which two BWRP files disagree",
			"ours.json theirs.json", 2), runCompare),
		cli.Reading(o.command("show --party ORG --partner ORG --month MONTH --keys DIR",
			"Show a month's state, the offered result and the differences between the reports",
			"--party op-one --partner op-two --month 2030-01 --keys encryption-keys", 0), o.runShow),
		cli.Submitting(propose, o.runSend),
		cli.Submitting(sign, o.runSign),
		cli.Submitting(o.command("report"+who+"FILE", "Add up, seal and report the usage in a BWRP file",
			example+"usage.json", 1), o.runSend),
		cli.Submitting(settle, o.runSettle),
		cli.Submitting(accept, o.runAccept),
		cli.Submitting(o.command("dispute"+who+"FILE", "Seal evidence, and reject a settlement or a remittance",
			example+"evidence.txt", 1), o.runSend),
	}
}

// setLimit sets the side's limit to an amount such as 237.28. It is negative if the side is the creditor.
func (o *options) setLimit(text string) error {
	digits, negative := strings.CutPrefix(text, "-")
	amount, err := scenarios.ParseDecimal(digits)
	if err != nil {
		return err
	}
	cents, err := amount.Mul(scenarios.Ratio(100, 1)).Round()
	if err != nil {
		return err
	}
	if negative {
		cents = -cents
	}
	o.Limit = &cents
	return nil
}

func parseFiles(paths []string) (files []*File, _ error) {
	for _, path := range paths {
		data, err := input.ReadSmall(path, maxFile)
		if err != nil {
			return nil, input.Usage(err)
		}
		f, err := Parse(data)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		if f.Usage == nil {
			return nil, fmt.Errorf("%s: %w", path, invalid("it has no usage"))
		}
		files = append(files, f)
	}
	return files, nil
}

// table cuts long names, because every row is padded to the longest, and the partner can choose them.
func (r Result) table() string {
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "DIRECTION\tSERVICE\tVOLUME\tUNIT\tPRICE")
	for _, l := range r.Lines {
		fmt.Fprintf(table, "%s\t%.100q\t%s\t%.100q\t%s\n", l.Direction, l.Service, l.Volume, l.Unit, money(l.Cents))
	}
	table.Flush()
	return fmt.Sprintf("%sinbound %s, outbound %s, net %s", &text, money(r.Inbound), money(r.Outbound), r.net())
}

func (r Result) net() string {
	return strings.TrimSpace(money(r.Net) + " " + strings.Trim(strconv.Quote(r.Currency), `"`))
}

func runRate(s *scenarios.Session, args []string) error {
	files, err := parseFiles(args)
	if err != nil {
		return err
	}
	r, err := Rate(files[0], files[0], nil, "", "")
	if err != nil {
		return err
	}
	return s.Print(r, "%s", r.table())
}

func runCompare(s *scenarios.Session, args []string) error {
	files, err := parseFiles(args)
	if err != nil {
		return err
	}
	differences, err := Compare(files[0], files[1])
	if err != nil {
		return err
	}
	return s.Print(differences, "%s", differenceTable(differences))
}

func differenceTable(differences []Difference) string {
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "DIRECTION\tMONTH\tHOME\tVISITED\tSERVICE\tUNIT\tVISITED SIDE\tHOME SIDE\tDIFFERENCE")
	for _, d := range differences {
		fmt.Fprintf(table, "%s\t%s\t%.100q\t%.100q\t%.100q\t%.100q\t%s\t%s\t%d bp\n",
			d.Direction, d.Month, d.Home, d.Visitor, d.Service, d.Unit,
			d.Visited, d.AtHome, d.BasisPoints)
	}
	table.Flush()
	return fmt.Sprintf("%sDifferences of more than 100 bp: %d", &text, len(differences))
}

// runSend runs propose, report and dispute, which have the names of the contract's commands.
func (o *options) runSend(s *scenarios.Session, args []string) error {
	file, err := input.ReadSmall(args[0], maxFile)
	if err != nil {
		return input.Usage(err)
	}
	command := s.Cmd.Name()
	kind := command
	arguments := scenarios.Args{}
	o.Ledger = s.Ledger
	if command == "propose" {
		kind = o.kind
		arguments = scenarios.Args{
			"kind": o.kind, "replaces": o.replaces, "arbiter": o.arbiter, "until": o.until, "year": o.year,
		}
	}
	ref, version, err := o.Send(s.Cmd.Context(), command, kind, file, arguments)
	if err != nil {
		return err
	}
	if version != nil {
		return s.Print(map[string]any{"version": version, "value": ref}, "Proposed version %v as the sealed value %s",
			version, ref)
	}
	return s.Print(map[string]any{"value": ref}, "Sent the sealed value %s", ref)
}

func (o *options) runSign(s *scenarios.Session, args []string) error {
	version, err := strconv.Atoi(args[0])
	if err != nil {
		return input.Usage(fmt.Errorf("the version %q is not a number", args[0]))
	}
	ref, err := sealedvalue.ParseRef(args[1])
	if err != nil {
		return input.Usage(err)
	}
	o.Ledger = s.Ledger
	agreed, err := o.Sign(s.Cmd.Context(), ref,
		scenarios.Args{"version": version, "arbiter": o.arbiter, "until": o.until, "year": o.year})
	if err != nil {
		return err
	}
	state := "needs more signatures"
	if agreed {
		state = "is agreed"
	}
	return s.Print(map[string]bool{"agreed": agreed}, "Signed. Version %d %s.", version, state)
}

func (o *options) runSettle(s *scenarios.Session, _ []string) error {
	o.Ledger = s.Ledger
	r, err := o.Settle(s.Cmd.Context(), o.alone)
	if err != nil {
		return err
	}
	return s.Print(r, "%s", r.table())
}

func (o *options) runAccept(s *scenarios.Session, _ []string) error {
	o.Ledger = s.Ledger
	r, err := o.Accept(s.Cmd.Context())
	if err != nil {
		return err
	}
	return s.Print(r, "Accepted. The net amount that you owe is %s.", r.net())
}
