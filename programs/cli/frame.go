package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
)

// Noun returns a command that only groups its verbs. Its example is that of the first verb.
func Noun(name, short string, verbs ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: name, Short: short, Args: Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			fmt.Fprintln(cmd.ErrOrStderr(), cmd.UsageString())
			return input.Usage(fmt.Errorf("a command is missing; see %s --help", cmd.CommandPath()))
		}}
	if len(verbs) > 0 {
		cmd.Example = verbs[0].Example
	}
	cmd.AddCommand(verbs...)
	return cmd
}

// Command completes a command that returns one value. It adds --json, and prints the value as one JSON document or with
// show. If run fails, nothing is printed unless the error comes from [AfterResult]. The command takes no arguments
// unless cmd.Args is set.
func Command[T any](
	cmd *cobra.Command, run func(cmd *cobra.Command, args []string) (T, error), show func(io.Writer, T) error,
) *cobra.Command {
	return frame(cmd, "print the result as JSON", func(cmd *cobra.Command, args []string) error {
		result, err := run(cmd, args)
		after, hasResult := errors.AsType[afterResult](err)
		if err != nil && !hasResult {
			return err
		}
		if receive := hostOf(cmd).Result; receive != nil {
			receive(result)
		}
		if WantsJSON(cmd) {
			err = PrintJSON(cmd.OutOrStdout(), result)
		} else {
			err = show(cmd.OutOrStdout(), result)
		}
		if err != nil {
			return err
		}
		return after.error // nil if run has succeeded
	})
}

// Query is like [Command] for a command that talks to nodes. It adds the flags of r, and passes r's client to run.
func Query[T any](
	cmd *cobra.Command,
	r *Remote,
	run func(cmd *cobra.Command, c *client.Client, args []string) (T, error),
	show func(io.Writer, T) error,
) *cobra.Command {
	r.Flags(cmd)
	return Command(cmd, func(cmd *cobra.Command, args []string) (result T, err error) {
		c, err := r.Client()
		if err != nil {
			return result, err
		}
		return run(cmd, c, args)
	}, show)
}

// Stream is like [Command] for a command that has any number of results. It prints each value that run passes to emit
// at once, as one line of JSON or with show.
func Stream[T any](cmd *cobra.Command, run func(cmd *cobra.Command, args []string, emit func(T) error) error,
	show func(io.Writer, T) error) *cobra.Command {
	return frame(cmd, "print JSON, one object on each line", func(cmd *cobra.Command, args []string) error {
		return run(cmd, args, func(v T) error {
			if WantsJSON(cmd) {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(v)
			}
			return show(cmd.OutOrStdout(), v)
		})
	})
}

func frame(cmd *cobra.Command, jsonHelp string, run func(*cobra.Command, []string) error) *cobra.Command {
	if cmd.Args == nil {
		cmd.Args = cobra.NoArgs
	}
	cmd.Args = Args(cmd.Args)
	cmd.RunE = run
	cmd.Flags().Bool("json", false, jsonHelp)
	return cmd
}

// AfterResult marks the error of a command that has a result too. [Command] prints the result and then fails with err,
// which is usually an [Exit]. AfterResult returns nil if err is nil.
func AfterResult(err error) error {
	if err == nil {
		return nil
	}
	return afterResult{err}
}

// NoIf returns the error of a command whose result is negative if no is set: the result is printed, and the exit code
// is 1.
func NoIf(no bool) error {
	if no {
		return afterResult{Exit(ExitNo)}
	}
	return nil
}

type afterResult struct{ error }

func (e afterResult) Unwrap() error { return e.error }

// WantsJSON reports whether cmd has a --json flag that is set.
func WantsJSON(cmd *cobra.Command) bool {
	set, _ := cmd.Flags().GetBool("json")
	return set
}

// Notes returns the writer for a command's progress and explanations. It is standard output, unless that carries JSON.
func Notes(cmd *cobra.Command) io.Writer {
	if WantsJSON(cmd) {
		return cmd.ErrOrStderr()
	}
	return cmd.OutOrStdout()
}

// Rows returns a function that shows a list as a [Table], with the cells that row returns for each item.
func Rows[T any](headers []string, row func(T) []any) func(io.Writer, []T) error {
	return func(w io.Writer, items []T) error {
		table := NewTable(headers...)
		for _, item := range items {
			table.Add(row(item)...)
		}
		return table.Print(w)
	}
}

// Line returns a function that shows a value as the line that text returns, with [Printable] applied.
func Line[T any](text func(T) string) func(io.Writer, T) error {
	return func(w io.Writer, v T) error {
		PrintLine(w, "%s", text(v))
		return nil
	}
}

// A Summary is the result of a command whose text is a few lines that do not follow from its JSON value alone.
type Summary struct {
	value any
	lines []string
}

// Summarise returns a Summary that is v in JSON, and otherwise the formatted line.
func Summarise(v any, format string, args ...any) *Summary {
	return (&Summary{value: v}).Add(format, args...)
}

// Add appends a line of text, and returns s.
func (s *Summary) Add(format string, args ...any) *Summary {
	s.lines = append(s.lines, fmt.Sprintf(format, args...))
	return s
}

// MarshalJSON encodes the summary's value.
func (s *Summary) MarshalJSON() ([]byte, error) { return json.Marshal(s.value) }

// ShowSummary prints the lines of s, with [Printable] applied.
func ShowSummary(w io.Writer, s *Summary) error {
	PrintLines(w, s.lines)
	return nil
}
