package cli

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quorate-pki/quorate/internal/input"
)

// variableFor returns the environment variable that supplies the default of a flag in every command, or "".
func variableFor(flag string) string {
	switch flag {
	case "node":
		return "QUORATE_NODE"
	case "policy":
		return "QUORATE_POLICY"
	case "service":
		return "QUORATE_SERVICE"
	}
	return ""
}

// applyEnvironment fills in the flags that are not on the command line from their environment variables. Such a flag
// still reports Changed as false, so a command can tell where its value came from.
func applyEnvironment(flags *pflag.FlagSet) (err error) {
	flags.VisitAll(func(f *pflag.Flag) {
		variable := variableFor(f.Name)
		value := os.Getenv(variable)
		if f.Changed || value == "" || err != nil {
			return
		}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			err = list.Replace(strings.Fields(strings.ReplaceAll(value, ",", " ")))
		} else {
			err = f.Value.Set(value)
		}
		if err != nil {
			err = input.Usage(fmt.Errorf("%s: %w", variable, err))
		}
	})
	return err
}

// describeEnvironment adds the variables to the flags' help, in cmd and all commands below it.
func describeEnvironment(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		describeEnvironment(sub)
	}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if variable := variableFor(f.Name); variable != "" {
			f.Usage += " (default $" + variable + ")"
		}
	})
}
