// Package mec is the scenario in which people earn points by lending devices or parking bays to an operator of
// multi-access edge computing (MEC). Its adapter replays the City of Melbourne's bay-sensor files. See
// docs/guides/app/scenarios/mec.md.
package mec

import (
	"context"
	"crypto"
	_ "embed"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/scenarios"
)

const name = "mec"

//go:embed mec.star
var source string

// maxFile is the size limit of a sensor file, in bytes.
const maxFile = 16 << 20

// Scenario returns the MEC scenario.
func Scenario() scenarios.Scenario {
	return scenarios.Scenario{Name: name, Summary: "Earn points by lending devices or parking bays to an edge operator",
		Contracts: map[string]string{name: source}, Commands: commands, Story: story, Load: load}
}

func call(command string, arguments scenarios.Args, cosigners ...crypto.Signer) scenarios.Call {
	return scenarios.Call{Contract: name, Command: command, Arguments: arguments, Cosigners: cosigners}
}

// A Reading is one row of a sensor file.
type Reading struct {
	Line   int
	Bay    string
	Status string // "Present" or "Unoccupied"
}

// ParseSensors parses a CSV file of Melbourne's On-street Parking Bay Sensors. It needs the columns bay_id and status.
// It refuses a column of times, because every reading counts from the time of its block. An error names the line.
func ParseSensors(data []byte) (readings []Reading, _ error) {
	rows, err := scenarios.ReadTable(data, "bay_id", "status")
	if err != nil {
		return nil, err
	}
	for _, row := range rows {
		for title := range row.Fields {
			if strings.Contains(title, "time") || strings.Contains(title, "date") {
				return nil, scenarios.Row{Line: 1}.Errorf("readings count from now, so the column %.70q cannot be used; remove it", title)
			}
		}
		r := Reading{row.Line, row.Fields["bay_id"], row.Fields["status"]}
		if len(r.Bay) > 64 || strings.Trim(r.Bay, "0123456789") != "" {
			return nil, row.Errorf("the bay_id %.70q is not a number", r.Bay)
		}
		if r.Status != "Present" && r.Status != "Unoccupied" {
			return nil, row.Errorf("the status %.70q is neither Present nor Unoccupied", r.Status)
		}
		readings = append(readings, r)
	}
	return readings, nil
}

func sense(r Reading, sensor crypto.Signer) scenarios.Call {
	return call("sense", scenarios.Args{"bay": r.Bay, "status": r.Status}, sensor)
}

// Replay submits a call for each reading, signed by the key that sensor returns for its bay. If a key is missing, it
// submits nothing. It returns how many calls were accepted, and an error that names the lines of the others.
func Replay(
	ctx context.Context, l scenarios.Ledger, readings []Reading, sensor func(bay string) (crypto.Signer, error),
) (int, error) {
	var calls []scenarios.Call
	var lines []int
	for _, r := range readings {
		key, err := sensor(r.Bay)
		if err != nil {
			return 0, fmt.Errorf("line %d: the sensor's key: %w", r.Line, err)
		}
		calls = append(calls, sense(r, key))
		lines = append(lines, r.Line)
	}
	return scenarios.SubmitLines(ctx, l, calls, lines)
}

func commands(cli scenarios.CLI) []*cobra.Command {
	cmd := &cobra.Command{
		Use:   "replay --signer KEY --keys DIR FILE",
		Short: "Submit a bay-sensor CSV file as signed readings",
		Long: `Submit each row of a City of Melbourne bay-sensor file as a call of "sense", signed by that bay's
sensor. The readings count from now. If the file is malformed or a key is missing, nothing is submitted.`,
		Example: "  quorate-scenarios mec replay --signer service.key --keys sensors sensors.csv",
		Args:    cobra.ExactArgs(1),
	}
	dir := cmd.Flags().String("keys", ".", "the directory with each sensor's key, as BAY_ID.key")
	return []*cobra.Command{cli.Submitting(cmd, func(s *scenarios.Session, args []string) error {
		data, err := input.ReadSmall(args[0], maxFile)
		if err != nil {
			return input.Usage(err)
		}
		readings, err := ParseSensors(data)
		if err != nil {
			return fmt.Errorf("%s: %w", args[0], err)
		}
		accepted, err := Replay(s.Cmd.Context(), s.Ledger, readings, func(bay string) (crypto.Signer, error) {
			return scenarios.OpenKey(filepath.Join(*dir, bay+".key"))
		})
		// A refused line does not stop the others, so the counts are printed after an error too.
		return errors.Join(err, s.Print(map[string]int{"readings": len(readings), "accepted": accepted},
			"Readings in the file: %d. Accepted: %d.", len(readings), accepted))
	})}
}
