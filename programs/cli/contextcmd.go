package cli

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/ledger"
)

// NewContext returns the command "context".
func NewContext() *cobra.Command {
	cmd := Noun("context", "Save nodes, a trust policy and a service under a name",
		newContextAdd(), newContextUse(), newContextList(), newContextRemove())
	cmd.Long = `A context stores the defaults of --node, --policy and --service. Commands use the current context, or
the one that --context names. A flag overrides its environment variable, and the variable overrides the context.

Contexts are stored in quorate/config.json in your configuration directory (~/.config on Linux). Set QUORATE_CONFIG to
use another file.`
	return cmd
}

func newContextAdd() *cobra.Command {
	var saved savedContext
	var replace bool
	cmd := &cobra.Command{
		Use:   "add NAME [--node URL]... [--policy FILE] [--service FILE] [--key-dir DIR]",
		Short: "Save a context",
		Long: `Save a context. It becomes the current context if there is none. The context stores the paths of the
files, not their contents, so leave the files where they are.

Commands that use the context's nodes renew its trust policy once a day, and when they see a new member set. They keep
the renewed policy in the directory policies, next to the configuration file, and leave your file unchanged. If you
replace your file with a newer policy, they use that.`,
		Example:     "  quorate context add prod --node https://ca-a.example,https://ca-b.example --policy policy",
		Args:        cobra.ExactArgs(1),
		Annotations: map[string]string{IgnoresContext: "true"},
	}
	cmd.Flags().StringSliceVar(&saved.Nodes, "node", nil, nodeHelp)
	cmd.Flags().StringVar(&saved.Policy, "policy", "", policyHelp)
	cmd.Flags().StringVar(&saved.Service, "service", "", serviceHelp)
	cmd.Flags().StringVar(&saved.KeyDir, "key-dir", "", KeyDirHelp)
	cmd.Flags().BoolVar(&replace, "replace", false, "overwrite a context that has the same name")
	return Command(cmd, func(cmd *cobra.Command, args []string) (*Summary, error) {
		name := args[0]
		if !ledger.ValidName(name) {
			return nil, input.Usage(fmt.Errorf("invalid context name %q: use 1 to 32 lower-case letters, digits and hyphens", name))
		}
		if err := saved.resolve(cmd.Context()); err != nil {
			return nil, input.Usage(err)
		}
		return updateUserConfig(cmd, func(c *userConfig) (string, error) {
			if _, exists := c.Contexts[name]; exists && !replace {
				return "", input.Usage(fmt.Errorf("context %q already exists; pass --replace to overwrite it", name))
			}
			c.add(name, saved)
			if c.Current != name {
				return fmt.Sprintf("Saved context %s. To switch to it, run quorate context use %s", name, name), nil
			}
			return fmt.Sprintf("Saved context %s. It is the current context.", name), nil
		})
	}, ShowSummary)
}

// resolve validates a new context and makes its paths absolute. It does not contact any server.
func (c *savedContext) resolve(ctx context.Context) (err error) {
	if len(c.Nodes) == 0 && c.Policy == "" && c.Service == "" {
		return errors.New("the context would be empty; pass --node, --policy or --service")
	}
	if len(c.Nodes) > 0 {
		if _, err := client.New(client.Config{Nodes: c.Nodes}); err != nil {
			return err
		}
	}
	if c.Policy != "" {
		if c.Policy, err = filepath.Abs(c.Policy); err != nil {
			return err
		}
		if _, err := trustpolicy.InEffect(c.Policy, defaultPolicyCopy(ctx, c.Policy), time.Now()); err != nil {
			return err
		}
	}
	if c.KeyDir != "" {
		if c.KeyDir, err = filepath.Abs(c.KeyDir); err != nil {
			return err
		}
	}
	if c.Service != "" {
		if _, err := admin.Open(c.Service); err != nil {
			return err
		}
		c.Service, err = filepath.Abs(c.Service)
	}
	return err
}

func newContextUse() *cobra.Command {
	cmd := &cobra.Command{
		Use:               "use NAME",
		Short:             "Switch to another context",
		Example:           "  quorate context use prod",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: completeContexts,
	}
	return Command(cmd, func(cmd *cobra.Command, args []string) (*Summary, error) {
		return updateUserConfig(cmd, func(c *userConfig) (string, error) {
			if _, err := c.named(args[0]); err != nil {
				return "", err
			}
			c.Current = args[0]
			return fmt.Sprintf("Switched to context %s.", args[0]), nil
		})
	}, ShowSummary)
}

func newContextRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "remove NAME",
		Short: "Delete a context",
		Long: `Delete a context. If "quorate init" or "quorate join" saved it, this also deletes its copies of the
trust policy and the admin file. Other files stay.`,
		Example:           "  quorate context remove test",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: completeContexts,
	}
	Irreversible(cmd, "This deletes the context ARGS.")
	return Command(cmd, func(cmd *cobra.Command, args []string) (*Summary, error) {
		return updateUserConfig(cmd, func(c *userConfig) (string, error) {
			removed, err := c.named(args[0])
			if err != nil {
				return "", err
			}
			delete(c.Contexts, args[0])
			// The admin file has a token, so it is deleted even if the copy of the policy cannot be.
			if err := errors.Join(c.removePolicyCopy(removed.Policy), c.removeOwnFiles(args[0])); err != nil {
				return "", err
			}
			if c.Current != args[0] {
				return fmt.Sprintf("Removed context %s.", args[0]), nil
			}
			c.Current = ""
			return fmt.Sprintf("Removed context %s. There is no current context now.", args[0]), nil
		})
	}, ShowSummary)
}

// updateUserConfig applies change to the user's configuration. If change succeeds, it saves the result and returns the
// message that change returned.
func updateUserConfig(cmd *cobra.Command, change func(*userConfig) (message string, err error)) (*Summary, error) {
	c, err := readUserConfig(cmd.Context())
	if err != nil {
		return nil, err
	}
	message, err := change(c)
	if err != nil {
		return nil, err
	}
	return Summarise(map[string]any{"current": c.Current, "contexts": c.names()}, "%s", message), c.write()
}

func newContextList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the saved contexts",
		Example: "  quorate context list",
	}
	type row struct {
		Name    string `json:"name"`
		Current bool   `json:"current"`
		savedContext
	}
	return Command(cmd, func(cmd *cobra.Command, _ []string) ([]row, error) {
		c, err := readUserConfig(cmd.Context())
		if err != nil {
			return nil, err
		}
		rows := []row{}
		for _, name := range c.names() {
			r := row{name, name == c.Current, c.Contexts[name]}
			for i, node := range r.Nodes {
				r.Nodes[i] = client.RedactURL(node)
			}
			rows = append(rows, r)
		}
		return rows, nil
	}, Rows([]string{"NAME", "CURRENT", "NODES", "POLICY", "SERVICE"}, func(r row) []any {
		return []any{r.Name, map[bool]string{true: "yes"}[r.Current], strings.Join(r.Nodes, ","), r.Policy, r.Service}
	}))
}

// completeContexts offers the names of the saved contexts to the shell.
func completeContexts(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
	c, err := readUserConfig(cmd.Root().Context())
	if err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	return c.names(), cobra.ShellCompDirectiveNoFileComp
}
