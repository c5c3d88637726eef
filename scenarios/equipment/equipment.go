// Package equipment is the scenario in which headquarters checks that each province inspects its equipment. Its adapter
// imports NetBox's device table. See docs/guides/app/scenarios/equipment.md.
package equipment

import (
	"crypto"
	_ "embed"
	"errors"
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/scenarios"
)

const name = "equipment"

// Contract is the name under which the contract is deployed.
const Contract = name

//go:embed equipment.star
var source string

// maxFile is the size limit of an export, in bytes.
const maxFile = 64 << 20

// Scenario returns the equipment scenario.
func Scenario() scenarios.Scenario {
	return scenarios.Scenario{Name: name, Summary: "Check that each province inspects its equipment",
		Contracts: map[string]string{name: source}, Commands: commands, Story: story, Load: load, Sample: sample}
}

func call(command string, arguments scenarios.Args, cosigners ...crypto.Signer) scenarios.Call {
	return scenarios.Call{Contract: name, Command: command, Arguments: arguments, Cosigners: cosigners}
}

func commands(cli scenarios.CLI) []*cobra.Command {
	return []*cobra.Command{cli.Submitting(&cobra.Command{
		Use:   "import --signer KEY FILE",
		Short: "Import a CSV export of NetBox's device table",
		Long: `Import sites and assets from NetBox. The signer or a cosigner must be a manager of each region in the
file. A malformed file submits nothing, and a second import of the same file changes nothing.`,
		Example: "  quorate-scenarios equipment import --signer service.key netbox_devices.csv",
		Args:    cobra.ExactArgs(1),
	}, runImport), cli.Reading(&cobra.Command{
		Use:   "faults",
		Short: "Show fault rates by type, vendor, batch, model and age",
		Long: `Show the faults per 100 years in service, and an alert for each batch that fails more often than the
rest of its model. One node reports the records, without a proof.`,
		Example: "  quorate-scenarios equipment faults",
	}, runFaults)}
}

func runImport(s *scenarios.Session, args []string) error {
	data, err := input.ReadSmall(args[0], maxFile)
	if err != nil {
		return input.Usage(err)
	}
	devices, err := ParseNetBox(data)
	if err != nil {
		return fmt.Errorf("%s: %w", args[0], err)
	}
	summary, err := Import(s.Cmd.Context(), s.Ledger, devices)
	text := fmt.Sprintf("Devices in the file: %d. Calls accepted: %d.", summary.Devices, summary.Calls)
	if len(summary.Kept) > 0 {
		text += fmt.Sprintf("\nThese assets keep a state that differs from the file's: %q", summary.Kept)
	}
	// A refused line does not stop the others, so the summary is printed after an error too.
	return errors.Join(err, s.Print(summary, "%s", text))
}

func runFaults(s *scenarios.Session, _ []string) error {
	fleet, err := ReadFleet(s.Cmd.Context(), s.Ledger)
	if err != nil {
		return err
	}
	rates := fleet.Rates(time.Now())
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "BY\tNAME\tASSETS\tYEARS IN SERVICE\tFAULTS\tPER 100 YEARS")
	for _, by := range Dimensions() {
		for _, g := range rates.By[by] {
			fmt.Fprintf(table, "%s\t%q\t%d\t%.1f\t%d\t%.1f\n", by, g.Name, g.Assets, g.Years, g.Faults, g.Rate)
		}
	}
	table.Flush()
	for _, a := range rates.Alerts {
		fmt.Fprintln(&text, "Alert:", a)
	}
	return s.Print(rates, "%sBatches compared: %d. Alerts: %d.", &text, rates.Compared, len(rates.Alerts))
}
