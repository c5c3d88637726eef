package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/quorate-pki/quorate/client/input"
)

// YesFlag adds --yes to a command that calls [Confirm] or [DemandConfirmation], unless it has that flag. It returns the
// command.
func YesFlag(cmd *cobra.Command) *cobra.Command {
	if !Asks(cmd) {
		cmd.Flags().BoolP("yes", "y", false, "do not ask for confirmation")
	}
	return cmd
}

// Asks reports whether a command asks before it acts, which is so if it has the flag --yes.
func Asks(cmd *cobra.Command) bool { return cmd.Flags().Lookup("yes") != nil }

// WillAsk reports whether [Confirm] would ask: the command has the flag --yes, that flag is not set, and standard input
// is a terminal or the command has a [Host].
func WillAsk(cmd *cobra.Command) bool {
	yes, err := cmd.Flags().GetBool("yes")
	return err == nil && !yes && (hostOf(cmd).Ask != nil || terminal(cmd) != nil)
}

// Confirm shows what a command is about to do, and returns an error unless the user agrees. With --yes, or if standard
// input is not a terminal, it prints nothing and returns nil.
func Confirm(cmd *cobra.Command, format string, args ...any) error {
	switch host := hostOf(cmd); {
	case !WillAsk(cmd):
	case host.Ask == nil:
		PrintLine(cmd.ErrOrStderr(), format, args...)
		return ask(cmd.Context(), terminal(cmd), cmd.ErrOrStderr())
	case !host.Ask(format, args...):
		return errCancelled
	}
	return nil
}

// Irreversible adds --yes to cmd, and makes it call [Confirm] before it runs. In effect, the word ARGS stands for the
// command's arguments. It has no percent sign.
func Irreversible(cmd *cobra.Command, effect string) *cobra.Command {
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
		var values []any
		if strings.Contains(effect, "ARGS") {
			values = append(values, strings.Join(args, " "))
		}
		return Confirm(cmd, strings.Replace(effect, "ARGS", "%s", 1), values...)
	}
	return YesFlag(cmd)
}

// DemandConfirmation is like [Confirm] for a command that signs what it has printed. It first calls [NeedsAnswer].
func DemandConfirmation(cmd *cobra.Command, format string, args ...any) error {
	if err := NeedsAnswer(cmd); err != nil {
		return err
	}
	return Confirm(cmd, format, args...)
}

// NeedsAnswer requires --yes if there is nobody to ask, or if --json has kept the command from printing its review.
func NeedsAnswer(cmd *cobra.Command) error {
	if yes, _ := cmd.Flags().GetBool("yes"); !yes && (WantsJSON(cmd) || !WillAsk(cmd)) {
		return input.Usage(errors.New("nothing was signed; review the output, then add --yes to sign without a prompt"))
	}
	return nil
}

// terminal returns standard input if it is a terminal, and otherwise nil. A command that [Execute] runs has none.
func terminal(cmd *cobra.Command) io.Reader {
	if r, ok := cmd.InOrStdin().(*interruptibleReader); ok {
		if f, ok := r.in.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
			return f
		}
	}
	return nil
}

var errCancelled = errors.New("cancelled; nothing was changed")

// Prompt asks for a missing value. It does nothing if *value is set, or if standard input is not a terminal, so the
// caller still checks the value. An empty answer takes the suggestion. Without one, Prompt asks again.
func Prompt(cmd *cobra.Command, value *string, question, suggestion string) error {
	if suggestion != "" {
		question += " [" + suggestion + "]"
	}
	for in := terminal(cmd); in != nil && *value == ""; {
		answer, err := readAnswer(cmd.Context(), in, cmd.ErrOrStderr(), Printable(question)+": ")
		if err != nil {
			return err
		}
		*value = cmp.Or(answer, suggestion)
	}
	return nil
}

// ask returns an error unless the user agrees to continue.
func ask(ctx context.Context, in io.Reader, out io.Writer) error {
	answer, _ := readAnswer(ctx, in, out, "Continue? [y/N] ") // An error counts as no.
	answer = strings.ToLower(answer)
	if answer != "y" && answer != "yes" {
		return errCancelled
	}
	return nil
}

// readAnswer prompts on out and reads one line. A terminal returns one line at a time, so a passphrase that is typed
// next stays unread.
func readAnswer(ctx context.Context, in io.Reader, out io.Writer, prompt string) (string, error) {
	fmt.Fprint(out, prompt)
	answer := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(in).ReadString('\n') // The line is empty at the end of the input.
		answer <- line
	}()
	select {
	case line := <-answer:
		if line != "" {
			return strings.TrimSpace(line), nil
		}
	case <-ctx.Done():
	}
	fmt.Fprintln(out)
	return "", errCancelled
}
