package cli

import (
	"strings"

	"github.com/spf13/cobra"
)

// NewProgram returns the root command of a small program that runs one daemon. The program itself does what the quorate
// command daemon does, and has the commands more below it.
func NewProgram(name string, daemon *cobra.Command, more ...*cobra.Command) *cobra.Command {
	word := daemon.Name()
	daemon.Use = name + strings.TrimPrefix(daemon.Use, word)
	daemon.AddCommand(more...)
	daemon.CompletionOptions.DisableDefaultCmd = true

	renamed := []string{"quorate " + word + " ", name + " "}
	for _, cmd := range more {
		renamed = append(renamed, "quorate "+cmd.Name(), name+" "+cmd.Name())
	}
	renameInExamples(daemon, strings.NewReplacer(renamed...))
	setUpRoot(daemon)
	describeDefaults(daemon)
	return daemon
}

func renameInExamples(cmd *cobra.Command, rename *strings.Replacer) {
	cmd.Example = rename.Replace(cmd.Example)
	for _, sub := range cmd.Commands() {
		renameInExamples(sub, rename)
	}
}

// setUpRoot gives the root command of a program the behaviour that all its commands share.
func setUpRoot(root *cobra.Command) {
	root.SilenceUsage = true
	root.SilenceErrors = true
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		if err := refuseRootByConfig(cmd); err != nil {
			return err
		}
		if err := refuseRootByOutput(cmd); err != nil {
			return err
		}
		if err := applyDefaults(cmd); err != nil {
			return err
		}
		if err := Durations(cmd.Flags()); err != nil {
			return err
		}
		return Given(cmd, strings.Fields(cmd.Annotations[requiredFlags])...)
	}
	root.Version = versionText()
	root.SetVersionTemplate("{{.Version}}")
	root.SetFlagErrorFunc(FlagError)
	setUpHelp(root)
}
