package cli

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/service/admin"
	"github.com/quorate-pki/quorate/internal/trustpolicy"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
)

func newContext() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "context",
		Short: "Save nodes, a trust policy and a service under a name",
		Long: `A context stores the defaults of --node, --policy and --service. Commands use the current context, or the one
that --context names. A flag overrides its environment variable, and the variable overrides the context.

Contexts are stored in quorate/config.json in your configuration directory (~/.config on Linux). Set QUORATE_CONFIG to
use another file.`,
		Example: "  quorate context add prod --node https://ca-a.example,https://ca-b.example --policy policy",
		Args:    Args(cobra.NoArgs),
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newContextAdd(), newContextUse(), newContextList(), newContextRemove())
	return cmd
}

func newContextAdd() *cobra.Command {
	var saved savedContext
	var replace bool
	cmd := &cobra.Command{
		Use:   "add NAME [--node URL]... [--policy FILE] [--service FILE]",
		Short: "Save a context",
		Long: `Save a context. It becomes the current context if there is none. The context stores the paths of the files, not
their contents, so leave the files where they are.

Commands that use the context's nodes renew its trust policy once a day. They keep the renewed policy in the directory
policies, next to the configuration file, and leave your file unchanged. If you replace your file with a newer policy,
they use that.`,
		Example:     "  quorate context add prod --node https://ca-a.example,https://ca-b.example --policy policy",
		Args:        Args(cobra.ExactArgs(1)),
		Annotations: map[string]string{IgnoresContext: "true"},
		RunE: func(cmd *cobra.Command, args []string) error {
			name := args[0]
			if !ledger.ValidName(name) {
				return input.Usage(fmt.Errorf("invalid context name %q: use 1 to 32 lower-case letters, digits and hyphens", name))
			}
			if err := saved.resolve(cmd.Context()); err != nil {
				return input.Usage(err)
			}
			return updateUserConfig(cmd, func(c *userConfig) (string, error) {
				if _, exists := c.Contexts[name]; exists && !replace {
					return "", input.Usage(fmt.Errorf("context %q already exists; pass --replace to overwrite it", name))
				}
				if c.Contexts == nil {
					c.Contexts = map[string]savedContext{}
				}
				c.Contexts[name] = saved
				if c.Current != "" && c.Current != name {
					return fmt.Sprintf("Saved context %s. To switch to it, run quorate context use %s", name, name), nil
				}
				c.Current = name
				return fmt.Sprintf("Saved context %s. It is the current context.", name), nil
			})
		},
	}
	cmd.Flags().StringSliceVar(&saved.Nodes, "node", nil, nodeHelp)
	cmd.Flags().StringVar(&saved.Policy, "policy", "", policyHelp)
	cmd.Flags().StringVar(&saved.Service, "service", "", serviceHelp)
	cmd.Flags().BoolVar(&replace, "replace", false, "overwrite a context that has the same name")
	return cmd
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
	if c.Service != "" {
		if _, err := admin.Open(c.Service); err != nil {
			return err
		}
		c.Service, err = filepath.Abs(c.Service)
	}
	return err
}

func newContextUse() *cobra.Command {
	return &cobra.Command{
		Use:               "use NAME",
		Short:             "Switch to another context",
		Example:           "  quorate context use prod",
		Args:              Args(cobra.ExactArgs(1)),
		ValidArgsFunction: completeContexts,
		RunE: func(cmd *cobra.Command, args []string) error {
			return updateUserConfig(cmd, func(c *userConfig) (string, error) {
				_, err := c.named(args[0])
				c.Current = args[0]
				return fmt.Sprintf("Switched to context %s.", args[0]), err
			})
		},
	}
}

func newContextRemove() *cobra.Command {
	return &cobra.Command{
		Use:               "remove NAME",
		Short:             "Delete a context, but not the files that it names",
		Example:           "  quorate context remove test",
		Args:              Args(cobra.ExactArgs(1)),
		ValidArgsFunction: completeContexts,
		RunE: func(cmd *cobra.Command, args []string) error {
			return updateUserConfig(cmd, func(c *userConfig) (string, error) {
				removed, err := c.named(args[0])
				delete(c.Contexts, args[0])
				if err == nil {
					err = c.removePolicyCopy(removed.Policy)
				}
				if c.Current != args[0] {
					return fmt.Sprintf("Removed context %s.", args[0]), err
				}
				c.Current = ""
				return fmt.Sprintf("Removed context %s. There is no current context now.", args[0]), err
			})
		},
	}
}

// updateUserConfig applies change to the user's configuration. If change succeeds, it saves the result and prints the
// message that change returned.
func updateUserConfig(cmd *cobra.Command, change func(*userConfig) (message string, err error)) error {
	c, err := readUserConfig(cmd.Context())
	if err != nil {
		return err
	}
	message, err := change(c)
	if err != nil {
		return err
	}
	if err := c.write(); err != nil {
		return err
	}
	PrintLine(cmd.OutOrStdout(), "%s", message)
	return nil
}

func newContextList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the saved contexts",
		Example: "  quorate context list",
		Args:    Args(cobra.NoArgs),
	}
	asJSON := JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c, err := readUserConfig(cmd.Context())
		if err != nil {
			return err
		}
		type row struct {
			Name    string `json:"name"`
			Current bool   `json:"current"`
			savedContext
		}
		rows, table := []row{}, NewTable("NAME", "CURRENT", "NODES", "POLICY", "SERVICE")
		for _, name := range c.names() {
			r, mark := row{name, name == c.Current, c.Contexts[name]}, ""
			for i, node := range r.Nodes {
				r.Nodes[i] = client.RedactURL(node)
			}
			if r.Current {
				mark = "yes"
			}
			rows = append(rows, r)
			table.Add(name, mark, strings.Join(r.Nodes, ","), r.Policy, r.Service)
		}
		if *asJSON {
			return PrintJSON(cmd.OutOrStdout(), rows)
		}
		return table.Print(cmd.OutOrStdout())
	}
	return cmd
}

// completeContexts offers the names of the saved contexts to the shell.
func completeContexts(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
	c, err := readUserConfig(cmd.Root().Context())
	if err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	return c.names(), cobra.ShellCompDirectiveNoFileComp
}
