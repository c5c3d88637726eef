package cli

import (
	"context"
	"io"
	"strings"

	"github.com/spf13/cobra"
)

// A Host takes the place of the terminal for a command that another command runs, as "quorate ui" does for its pages.
type Host struct {
	// Out and Err receive standard output and standard error. They must be safe for concurrent use. Err may be a
	// [ProgressWriter].
	Out, Err io.Writer
	// Ask answers [Confirm]. The question is a format for fmt.Sprintf. The command goes on if Ask returns true. Without
	// Ask, the command behaves as it does without a terminal.
	Ask func(question string, args ...any) bool
	// Result, if not nil, receives the value that a [Command] would print with --json.
	Result func(any)
	// Review, if not nil, receives the value of [ShareReview], so that a page can show what the command has printed.
	Review func(any)

	outer *contextUse
}

// A ProgressWriter shows progress in its own way, in place of a bar or of lines of text.
type ProgressWriter interface {
	// Progress reports how many items are done. total is 0 if it is not known.
	Progress(done, total int)
}

type hostKey struct{}

// hostOf returns the host of a command. It has only zero fields if the command runs by itself.
func hostOf(cmd *cobra.Command) (h Host) {
	if ctx := cmd.Context(); ctx != nil {
		h, _ = ctx.Value(hostKey{}).(Host)
	}
	return h
}

// ShareReview passes the review of a file to the command's [Host], if it has one.
func ShareReview(cmd *cobra.Command, review any) {
	if receive := hostOf(cmd).Review; receive != nil {
		receive(review)
	}
}

// FromPage reports whether a [Host] runs the command that has the context. An argument that can be a name or a file is
// then always a name, because the files in the host's working directory have nothing to do with what a page has shown.
func FromPage(ctx context.Context) bool { return ctx.Value(hostKey{}) != nil }

// Run runs a command without standard input. ctx comes from the outer command, whose saved context this one uses even
// if the user has switched to another since. root must not have run before.
func (h Host) Run(ctx context.Context, root *cobra.Command, args []string) error {
	h.outer = contextUseOf(ctx)
	root.SetArgs(args)
	root.SetIn(strings.NewReader(""))
	root.SetOut(h.Out)
	root.SetErr(h.Err)
	return execute(context.WithValue(ctx, hostKey{}, h), root)
}

// ContextName returns the name of the saved context that a command uses, or "".
func ContextName(cmd *cobra.Command) string { return contextUseOf(cmd.Context()).name }
