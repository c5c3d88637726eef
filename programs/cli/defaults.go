package cli

import (
	"cmp"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quorate-pki/quorate/client/input"
)

// The help texts of the flags that have defaults in the environment and in a context.
const (
	nodeHelp    = "URL of a node; may be repeated"
	policyHelp  = "trust policy file, against which the nodes' answers are verified"
	serviceHelp = "admin file of the operator's service, from quorate serve admin add"
	// KeyDirHelp is that of --key-dir.
	KeyDirHelp = "directory in which quorate ui looks for the keys that can sign"
)

// IgnoresContext is the annotation of a command that takes no defaults from a saved context.
const IgnoresContext = "ignores-context"

// variableFor returns the environment variable that supplies the default of a flag in every command, or "".
func variableFor(flag string) string {
	switch flag {
	case "node":
		return "QUORATE_NODE"
	case "policy":
		return "QUORATE_POLICY"
	case "reader":
		return "QUORATE_READER"
	case "service":
		return "QUORATE_SERVICE"
	case "key-dir":
		return "QUORATE_KEY_DIR"
	case "allow-network":
		return "QUORATE_ALLOW_NETWORK"
	}
	return ""
}

// applyDefaults fills in --node, --policy and --service if they are not on the command line: from the environment, or
// else from the selected context. Such a flag still reports Changed as false.
func applyDefaults(cmd *cobra.Command) error {
	var unset []*pflag.Flag
	needsContext := cmd.Flags().Changed("context")
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if variable := variableFor(f.Name); variable != "" && !f.Changed {
			unset = append(unset, f)
			needsContext = needsContext || os.Getenv(variable) == "" && f.Name != "reader" // A context has no reader.
		}
	})
	use := contextUseOf(cmd.Context())
	if needsContext {
		var err error
		if use.name, use.saved, err = selectedContext(cmd); err != nil {
			return err
		}
	}
	saved := use.saved
	for _, f := range unset {
		variable := variableFor(f.Name)
		value := cmp.Or(os.Getenv(variable), saved.valueFor(f.Name))
		if value == "" {
			continue
		}
		if cmd.Flags().Changed("context") && saved.valueFor(f.Name) != "" && value != saved.valueFor(f.Name) {
			PrintLine(cmd.ErrOrStderr(), "quorate: warning: %s overrides --%s of the context", variable, f.Name)
		}
		if err := setDefault(f, value); err != nil {
			return input.Usage(fmt.Errorf("default of --%s: %w", f.Name, err))
		}
		if os.Getenv(variable) == "" {
			use.policy = use.policy || f.Name == "policy"
			use.service = use.service || f.Name == "service"
		}
	}
	if use.policy {
		return useContextPolicy(cmd, saved)
	}
	return nil
}

// setDefault sets a flag without marking it as changed. Commas or spaces separate the items of a list.
func setDefault(f *pflag.Flag, value string) error {
	if list, ok := f.Value.(pflag.SliceValue); ok {
		return list.Replace(splitList(value))
	}
	return f.Value.Set(value)
}

func splitList(value string) []string { return strings.Fields(strings.ReplaceAll(value, ",", " ")) }

// selectedContext returns the context that --context names, or else the current one. It returns an empty context if
// there is neither, if --context is empty, or if the command does not use contexts.
func selectedContext(cmd *cobra.Command) (name string, saved savedContext, _ error) {
	f := cmd.Flags().Lookup("context")
	if f == nil || f.Changed && f.Value.String() == "" {
		return "", saved, nil
	}
	if outer := hostOf(cmd).outer; outer != nil {
		return outer.name, outer.saved, nil
	}
	c, err := readUserConfig(cmd.Context())
	if err != nil {
		return "", saved, err
	}
	name = cmp.Or(f.Value.String(), c.Current)
	if name != "" {
		saved, err = c.named(name)
	}
	return name, saved, err
}

// describeDefaults adds the environment variables to the flags' help, and adds --context to each command that has such
// a flag. It covers cmd and all commands below it.
func describeDefaults(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		describeDefaults(sub)
	}
	hasDefaults := false
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if variable := variableFor(f.Name); variable != "" {
			f.Usage += " (default $" + variable + ")"
			hasDefaults = true
		}
	})
	if hasDefaults && cmd.Annotations[IgnoresContext] == "" {
		cmd.Flags().String("context", "", "saved context to use instead of the current one (see quorate context)")
	}
}
