package cli

import (
	"bytes"
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

// OfferPassphrase asks for a passphrase for the new keys in a directory, twice and without echo. It returns nil if the
// user enters none. It asks nothing with --yes, or if standard input is not a terminal.
func OfferPassphrase(cmd *cobra.Command, dir string) ([]byte, error) {
	in, ok := terminal(cmd).(*os.File)
	for ok && WillAsk(cmd) {
		first, err := readSecret(cmd, in, "Passphrase to protect the keys in "+Printable(dir)+" (empty for none): ")
		if err != nil || len(first) == 0 {
			return nil, err
		}
		second, err := readSecret(cmd, in, "Repeat it. Nobody can recover the keys without it: ")
		if err != nil || bytes.Equal(first, second) {
			return first, err
		}
		PrintLine(cmd.ErrOrStderr(), "The two passphrases differ.")
	}
	return nil, nil
}

// readSecret prompts for one line, which the terminal does not show. After Ctrl-C, it switches the echo on again.
func readSecret(cmd *cobra.Command, in *os.File, prompt string) ([]byte, error) {
	before, err := term.GetState(int(in.Fd()))
	if err != nil {
		return nil, err
	}
	fmt.Fprint(cmd.ErrOrStderr(), prompt)
	defer fmt.Fprintln(cmd.ErrOrStderr())
	answer := make(chan []byte, 1)
	go func() {
		defer close(answer)
		if line, err := term.ReadPassword(int(in.Fd())); err == nil {
			answer <- line
		}
	}()
	select {
	case line, ok := <-answer:
		if ok {
			return line, nil
		}
	case <-cmd.Context().Done():
		_ = term.Restore(int(in.Fd()), before) // The command ends in any case.
	}
	return nil, errCancelled
}
