// Package roaming is the scenario in which two operators agree on a tariff and settle a month without showing prices to
// anyone else. Its adapter reads the GSMA's BWRP calculation files. See docs/guides/app/scenarios/roaming.md.
package roaming

import (
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/scenarios"
)

const name = "roaming"

//go:embed roaming.star
var source string

// maxFile is the size limit of a document, in bytes. An envelope may be twice as large.
const maxFile = 16 << 20

// Scenario returns the roaming scenario.
func Scenario() scenarios.Scenario {
	return scenarios.Scenario{Name: name, Summary: "Agree on roaming tariffs and settle months in private",
		Contracts: map[string]string{name: source}, Commands: commands, Story: story, Load: load}
}

// options are the flags of the adapter's commands.
type options struct {
	Side
	month, out, kind string
	replaces         int
}

// command returns a command with the required flags in its usage line. example has the words that follow its name.
func (o *options) command(use, short, example string, args cobra.PositionalArgs) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short}
	cmd.Example = "  quorate scenario roaming " + cmd.Name() + " " + example
	add := func(value *string, flag, usage string) {
		if strings.Contains(use, "--"+flag+" ") {
			cmd.Flags().StringVar(value, flag, "", usage)
			cmd.MarkFlagRequired(flag)
		}
	}
	add(&o.Party, "party", "your operator")
	add(&o.Partner, "partner", "the other operator")
	add(&o.month, "month", "a month, such as 2030-01")
	add(&o.out, "out", "the new file for the envelope, which you send to the partner")
	cmd.Args = func(cmd *cobra.Command, words []string) error {
		return errors.Join(cmd.ValidateRequiredFlags(), args(cmd, words))
	}
	return cmd
}

func commands(cli scenarios.CLI) []*cobra.Command {
	const (
		who     = " --signer KEY --party ORG --partner ORG --month MONTH "
		example = "--signer service.key --party op-one --partner op-two --month 2030-01 "
	)
	o, one := &options{}, cobra.ExactArgs(1)
	propose := o.command("propose"+who+"--out ENVELOPE FILE", "Seal and propose a tariff, AA.14 or IR.21 document",
		example+"--out tariff.sealed deal.json", one)
	propose.Flags().StringVar(&o.kind, "kind", "tariff", "tariff, aa14 or ir21")
	propose.Flags().IntVar(&o.replaces, "replaces", 0, "the agreed version that the document replaces")
	return []*cobra.Command{
		cli.Offline(o.command("rate FILE", "Price the usage in a BWRP file by its discounts", "request.json", one), runRate),
		cli.Offline(o.command("compare OURS THEIRS", "List the services on which two BWRP files disagree", "ours.json theirs.json",
			cobra.ExactArgs(2)), runCompare),
		cli.Offline(o.command("seal --out ENVELOPE FILE", "Seal any file, such as evidence", "--out evidence.sealed note.pdf", one), o.runSeal),
		cli.Offline(o.command("open ENVELOPE", "Check an envelope and print its document", "tariff.sealed", one), runOpen),
		cli.Submitting(propose, o.runPropose),
		cli.Submitting(o.command("report"+who+"--out ENVELOPE FILE", "Seal and report the usage in a BWRP file",
			example+"--out ours.sealed usage.json", one), o.runReport),
		cli.Submitting(o.command("settle"+who+"--out ENVELOPE TARIFF OURS THEIRS", "Rate a month from three envelopes and offer the result",
			example+"--out result.sealed tariff.sealed ours.sealed theirs.sealed", cobra.ExactArgs(3)), o.runSettle),
		cli.Submitting(o.command("accept"+who+"TARIFF OURS THEIRS RESULT", "Recompute the partner's result and accept it if it is right",
			example+"tariff.sealed ours.sealed theirs.sealed result.sealed", cobra.ExactArgs(4)), o.runAccept),
	}
}

// readFile reads a document and applies checks to it.
func readFile(path string, checks ...func([]byte) error) ([]byte, error) {
	data, err := input.ReadSmall(path, maxFile)
	if err != nil {
		return nil, input.Usage(err)
	}
	for _, check := range checks {
		if err := check(data); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}
	return data, nil
}

func readEnvelopes(paths []string) (envelopes []Envelope, _ error) {
	for _, path := range paths {
		data, err := input.ReadSmall(path, 2*maxFile)
		if err != nil {
			return nil, input.Usage(err)
		}
		e, err := Open(data)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		envelopes = append(envelopes, e)
	}
	return envelopes, nil
}

// write stores an envelope in a new file. It never overwrites one, because a lost salt cannot be recovered.
func (o *options) write(e Envelope) error {
	data, err := json.Marshal(e)
	if err != nil {
		return err
	}
	return input.WritePrivate(o.out, append(data, '\n'))
}

// submit stores an envelope and submits the call that has its seal. It removes the envelope if the call is refused.
func (o *options) submit(s *scenarios.Session, e Envelope, call scenarios.Call) (any, error) {
	if err := o.write(e); err != nil {
		return nil, err
	}
	results, err := s.Ledger.Submit(s.Cmd.Context(), call)
	if err != nil {
		return nil, fmt.Errorf("%s is kept, because the call may have been executed: %w", o.out, err)
	}
	if err := results[0].Err(); err != nil {
		return nil, errors.Join(err, os.Remove(o.out))
	}
	return results[0].Result, nil
}

func printResult(s *scenarios.Session, r Result) error {
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "DIRECTION\tSERVICE\tVOLUME\tPRICE")
	for _, l := range r.Lines {
		fmt.Fprintf(table, "%s\t%q\t%s\t%s\n", l.Direction, l.Service, l.Volume, money(l.Cents))
	}
	table.Flush()
	return s.Print(r, "%sinbound %s, outbound %s, net %s", &text, money(r.Inbound), money(r.Outbound), money(r.Net))
}

func runRate(s *scenarios.Session, args []string) error {
	file, err := readFile(args[0])
	if err != nil {
		return err
	}
	r, err := Rate(file, file, nil)
	if err != nil {
		return fmt.Errorf("%s: %w", args[0], err)
	}
	return printResult(s, r)
}

func runCompare(s *scenarios.Session, args []string) error {
	ours, err := readFile(args[0], checkReport)
	if err != nil {
		return err
	}
	theirs, err := readFile(args[1], checkReport)
	if err != nil {
		return err
	}
	differences, err := Compare(ours, theirs)
	if err != nil {
		return err
	}
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "DIRECTION\tSERVICE\tVISITED SIDE\tHOME SIDE\tDIFFERENCE")
	for _, d := range differences {
		fmt.Fprintf(table, "%s\t%q\t%s\t%s\t%d bp\n", d.Direction, d.Service, d.Visited, d.Home, d.BasisPoints)
	}
	table.Flush()
	return s.Print(differences, "%sServices that differ by more than 100 bp: %d", &text, len(differences))
}

func (o *options) runSeal(s *scenarios.Session, args []string) error {
	file, err := readFile(args[0])
	if err != nil {
		return err
	}
	e := Seal(file)
	if err := o.write(e); err != nil {
		return err
	}
	return s.Print(map[string]any{"seal": e.Seal}, "%x", e.Seal)
}

func runOpen(s *scenarios.Session, args []string) error {
	e, err := readEnvelopes(args)
	if err != nil {
		return err
	}
	if s.JSON {
		return s.Print(e[0], "")
	}
	fmt.Fprintf(s.Cmd.ErrOrStderr(), "seal %x\n", e[0].Seal)
	_, err = s.Cmd.OutOrStdout().Write(e[0].Body)
	return err
}

func (o *options) runPropose(s *scenarios.Session, args []string) error {
	var checks []func([]byte) error
	if o.kind == "tariff" {
		checks = append(checks, checkTariff)
	}
	file, err := readFile(args[0], checks...)
	if err != nil {
		return err
	}
	e := Seal(file)
	version, err := o.submit(s, e, o.call("propose", scenarios.Args{"kind": o.kind, "month": o.month, "seal": []byte(e.Seal), "replaces": o.replaces}))
	if err != nil {
		return err
	}
	return s.Print(map[string]any{"version": version, "seal": e.Seal}, "Proposed version %v with the seal %x.", version, e.Seal)
}

func (o *options) runReport(s *scenarios.Session, args []string) error {
	file, err := readFile(args[0], checkReport)
	if err != nil {
		return err
	}
	e := Seal(file)
	if _, err := o.submit(s, e, o.call("report", scenarios.Args{"month": o.month, "seal": []byte(e.Seal)})); err != nil {
		return err
	}
	return s.Print(map[string]any{"seal": e.Seal}, "Reported %s with the seal %x.", o.month, e.Seal)
}

func (o *options) runSettle(s *scenarios.Session, args []string) error {
	e, err := readEnvelopes(args)
	if err != nil {
		return err
	}
	r, sealed, call, err := o.Settle(Month{o.month, e[0], e[1], e[2]})
	if err != nil {
		return err
	}
	if _, err := o.submit(s, sealed, call); err != nil {
		return err
	}
	return printResult(s, r)
}

func (o *options) runAccept(s *scenarios.Session, args []string) error {
	e, err := readEnvelopes(args)
	if err != nil {
		return err
	}
	r, err := o.Accept(s.Cmd.Context(), s.Ledger, Month{o.month, e[0], e[1], e[2]}, e[3])
	if err != nil {
		return err
	}
	return s.Print(r, "Accepted. The net amount that you owe is %s.", money(r.Net))
}
