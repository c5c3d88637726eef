package daemon

import (
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
)

// A Command is the root of a program's commands, such as a cobra.Command.
type Command interface {
	OutOrStdout() io.Writer
	ErrOrStderr() io.Writer
	SetOut(io.Writer)
	SetErr(io.Writer)
}

// UnblockOutput makes a program wait at most a second for the reader of its output, as a [Settings.Logger] does. With
// a full pipe, a daemon would otherwise hang at its line "ready" or at its last error, and ignore SIGTERM.
func UnblockOutput(root Command) {
	root.SetOut(&logWriter{out: root.OutOrStdout()})
	root.SetErr(&logWriter{out: root.ErrOrStderr()})
}

// SurviveHangups keeps SIGHUP from ending the process until stop is called. Many hooks send that signal after they have
// renewed a certificate or rotated a log. A line in the log tells them that it has reloaded nothing.
func SurviveHangups(log *slog.Logger) (stop func()) {
	hangups := make(chan os.Signal, 1)
	signal.Reset(syscall.SIGHUP) // The command frame would cancel the command.
	// With signal.Ignore, the hooks and reload commands of a daemon would ignore the signal too.
	signal.Notify(hangups, syscall.SIGHUP)
	go func() {
		for range hangups {
			log.Warn("ignoring SIGHUP; a renewed TLS certificate needs no signal, and most settings need a restart")
		}
	}()
	return func() {
		signal.Stop(hangups)
		close(hangups)
	}
}
