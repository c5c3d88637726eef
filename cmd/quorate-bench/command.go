package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
)

// figures are the results of a benchmark. They are printed as JSON or as a table.
type figures interface{ table(table) }

// A table aligns the cells that tabs separate.
type table struct{ io.Writer }

func (t table) row(what, format string, args ...any) {
	fmt.Fprintf(t, "%s\t%s\n", what, fmt.Sprintf(format, args...))
}

func printTable(out io.Writer, r figures) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	r.table(table{w})
	return w.Flush()
}

// A command runs one benchmark.
type command struct {
	*cobra.Command
	checks []func() error // of the flags
}

// command makes cmd check its flags, call run with a temporary directory in b.dir, and print the figures.
func (b *bench) command(run func() (figures, error), cmd *cobra.Command) *command {
	c, asJSON := &command{Command: cmd}, cmd.Flags().Bool("json", false, "print the figures as JSON")
	cmd.Flags().DurationVar(&b.syncDelay, "sync-delay", 0, syncDelayUsage)
	c.checks = append(c.checks, func() error { return checkRange("sync-delay", b.syncDelay, 0, time.Second) })
	cmd.Args = cli.Args(cobra.NoArgs)
	cmd.RunE = func(*cobra.Command, []string) error {
		for _, check := range c.checks {
			if err := check(); err != nil {
				return input.Usage(err)
			}
		}
		if b.syncDelay > 0 && !b.slowsServers {
			return restartOnSlowDisk(b.syncDelay)
		}
		dir, err := os.MkdirTemp("", "quorate-bench-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir)
		b.ctx, b.dir, b.log, b.begun = cmd.Context(), dir, cmd.ErrOrStderr(), time.Now()
		r, err := run()
		switch {
		case err != nil:
			return err
		case *asJSON:
			return cli.PrintJSON(cmd.OutOrStdout(), r)
		}
		return printTable(cmd.OutOrStdout(), r)
	}
	return c
}

// onConsortium returns a function that calls run while a new consortium is running.
func (b *bench) onConsortium(run func() (figures, error)) func() (figures, error) {
	return func() (figures, error) {
		if err := b.establish(); err != nil {
			return nil, err
		}
		r, err := run()
		return r, errors.Join(err, member.StopAll(b.running))
	}
}

// count adds a flag for a number from least to most.
func (c *command) count(p *int, name string, value, least, most int, usage string) {
	c.Flags().IntVar(p, name, value, usage)
	c.checks = append(c.checks, func() error { return checkRange(name, *p, least, most) })
}

func checkRange[T int | time.Duration](flag string, value, least, most T) error {
	if value < least || value > most {
		return fmt.Errorf("--%s %v: must be from %v to %v", flag, value, least, most)
	}
	return nil
}

func (c *command) members(p *int) {
	c.count(p, "members", bootstrap.DefaultMembers, 1, ledger.MaxMembers, "members of the consortium")
}

// childCommand returns a hidden command with n arguments, which a benchmark runs as a process of its own. The command
// calls start, and stops when its standard input closes, so it does not outlive the benchmark.
func childCommand(
	name string, n int, start func(*cobra.Command, []string) (stop func() error, _ error),
) *cobra.Command {
	return &cobra.Command{
		Use:    name,
		Hidden: true,
		Args:   cli.Args(cobra.ExactArgs(n)),
		RunE: func(cmd *cobra.Command, args []string) error {
			stop, err := start(cmd, args)
			if err != nil {
				return err
			}
			_, err = io.Copy(io.Discard, cmd.InOrStdin())
			return errors.Join(err, stop())
		},
	}
}
