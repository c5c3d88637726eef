// Package cli holds what all commands share: the root command, exit codes, the flags that name nodes and the trust
// policy, confirmation, and the printing of results as text or JSON. The commands themselves are in its subpackages,
// which are named after the top-level commands. Package tree lists them.
package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"sync"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/reason"
)

// Exit codes of every command.
const (
	ExitYes     = 0
	ExitNo      = 1 // refused, invalid, revoked, suspended
	ExitUsage   = 2
	ExitUnknown = 3 // indeterminate: status unchecked, unknown or stale, or interrupted
	ExitNoNode  = 4 // no node answered, or all were busy
)

// defaultGOGC is the default of GOGC. Under load, a node mostly allocates short-lived memory. Garbage collection takes
// 5% of its CPU time at GOGC=100, and 2% at 300 for twice the memory. GOMEMLIMIT still applies.
const defaultGOGC = 200

// Main runs root with the arguments of the process and returns the exit code. An interrupt cancels the command.
func Main(root *cobra.Command) int {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	// A command must also clean up when its terminal goes away, or a SIM would keep one of its few channels open. Under
	// nohup, the signal stays ignored. RunDaemon takes the signal over.
	if !signal.Ignored(syscall.SIGHUP) {
		signals = append(signals, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(withUserConfigDir(context.Background()), signals...)
	defer stop()
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(defaultGOGC)
	}
	out := &stickyWriter{w: os.Stdout}
	completeFlags(root)
	root.SetOut(out)
	root.SetIn(&interruptibleReader{ctx: ctx, in: os.Stdin})
	err := execute(ctx, root)
	if out.err != nil && (err == nil || errors.Is(err, out.err)) {
		err = input.Usage(fmt.Errorf("cannot write the output: %w", out.err))
	}
	code, text := exitStatus(err, ctx.Err() != nil)
	if text != "" {
		fmt.Fprintln(root.ErrOrStderr(), root.Name()+": "+text)
	}
	return code
}

// execute runs root. A request for the help of an unknown command is an error, which cobra's help cannot return.
func execute(ctx context.Context, root *cobra.Command) error {
	use := new(contextUse)
	cmd, err := root.ExecuteContextC(context.WithValue(ctx, contextUseKey{}, use))
	use.keepNewerMembers(cmd)
	if err == nil && cmd.Flags().Changed("help") {
		return unknownCommand(cmd)
	}
	if cmd.Name() == "revoke" || cmd.Name() == "adopt" {
		err = NotRevoked(err)
	}
	err = withRepair(cmd, err)
	err = withAdminFile(cmd, err)
	return use.explain(err)
}

// stickyWriter is a writer that remembers its first error, so that a command whose output was lost does not exit with
// 0. It is safe for concurrent use.
type stickyWriter struct {
	mu  sync.Mutex
	w   io.Writer
	err error
}

func (o *stickyWriter) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err != nil {
		return 0, o.err
	}
	n, err := o.w.Write(p)
	o.err = err
	return n, err
}

// interruptibleReader is a reader that fails when its context ends, so that a command that waits for standard input can
// be interrupted. It reads nothing before the first call of Read.
type interruptibleReader struct {
	ctx  context.Context
	in   io.Reader
	once sync.Once
	come *io.PipeReader
}

func (i *interruptibleReader) Read(p []byte) (int, error) {
	i.once.Do(func() {
		r, w := io.Pipe()
		i.come = r
		context.AfterFunc(i.ctx, func() { w.CloseWithError(i.ctx.Err()) })
		go func() {
			_, err := io.Copy(w, i.in)
			w.CloseWithError(err)
		}()
	})
	return i.come.Read(p)
}

// exitStatus returns the exit code for a command's result, and the message to print. The message is empty if the
// command has already printed its result.
func exitStatus(err error, interrupted bool) (code int, text string) {
	if err == nil {
		return ExitYes, ""
	}
	// This is not the nodes' fault, although the client reports it that way.
	if interrupted && errors.Is(err, context.Canceled) {
		return ExitUnknown, "Interrupted. The results above are final. Run the command again to finish; completed items are skipped or refused as duplicates." + revocationNote(err)
	}
	code, quiet := ExitCode(err)
	if quiet {
		return code, ""
	}
	return code, Message(err)
}

// NotRevokedYet is what a command says if it could not get a revocation final. A node keeps such a revocation only in
// memory, so nobody but the sender can be relied on to repeat it.
const NotRevokedYet = "Not revoked yet. Relying parties accept a certificate until its revocation is final, so run the command again until it succeeds."

// notRevoked is an error that has left a revocation without a result.
type notRevoked struct{ error }

func (e notRevoked) Unwrap() error { return e.error }

// NotRevoked marks an error of a command that revokes, so that its message ends with [NotRevokedYet]. It returns
// a refusal or a usage error unchanged, because a second run would not help with those.
func NotRevoked(err error) error {
	code, coded := reason.CodeOf(err)
	temporary := code == reason.Timeout || code == reason.RateLimited || code == reason.Stale ||
		coded && problem.Status(code) >= http.StatusInternalServerError
	_, unanswered := errors.AsType[*url.Error](err)
	if temporary || unanswered || errors.Is(err, client.ErrNoNode) || errors.Is(err, context.Canceled) {
		return notRevoked{err}
	}
	return err
}

// revocationNote returns the last line of the message for an error that NotRevoked has marked, and otherwise "".
func revocationNote(err error) string {
	if _, ok := errors.AsType[notRevoked](err); ok {
		return "\n  " + NotRevokedYet
	}
	return ""
}

// Exit is the exit code of a command that has already printed its result. Nothing more is printed for it.
type Exit int

func (v Exit) Error() string { return fmt.Sprintf("exit %d", int(v)) }

// ExitCode returns the exit code for an error. quiet reports whether the command has already printed its result.
func ExitCode(err error) (code int, quiet bool) {
	if v, ok := errors.AsType[Exit](err); ok {
		return int(v), true
	}
	if errors.Is(err, keystore.ErrPINRefused) {
		return ExitUsage, false // A service manager that tried again would lock the token.
	}
	if errors.Is(err, keystore.ErrUnavailable) {
		return ExitNo, false // The module may return, so a service manager must try again.
	}
	if _, ok := errors.AsType[input.UsageError](err); ok {
		return ExitUsage, false
	}
	if errors.Is(err, client.ErrNoNode) {
		return ExitNoNode, false
	}
	c, ok := reason.CodeOf(err)
	if !ok {
		return ExitNo, false
	}
	switch c {
	case reason.Stale, reason.FromTheFuture, reason.StatusNotChecked, reason.UnknownCertificate, reason.IndexNotCovered,
		reason.Timeout, reason.PolicyExpired, reason.NoEvidence:
		return ExitUnknown, false
	case reason.DIDNotFound:
		return ExitUnknown, false
	case reason.Busy, reason.Stopping, reason.Starting, reason.Internal, reason.RateLimited:
		return ExitNoNode, false
	case reason.BadPolicy, reason.PolicyBreaksQuorum, reason.BadCertificateFile:
		return ExitUsage, false
	}
	return ExitNo, false
}

// Message returns an error's text for the terminal, followed by the explanation of its reason code if it has one.
// An unknown command is followed by suggestions, and a denied file by its owner.
func Message(err error) string {
	text := Printable(err.Error())
	if unknown, ok := errors.AsType[*noCommandError](err); ok {
		return text + unknown.hint()
	}
	if owners := explainPermission(err); owners != "" {
		return text + "\n  " + Printable(owners)
	}
	code, coded := reason.CodeOf(err)
	if _, ok := errors.AsType[trustpolicy.RepairError](err); ok || code == reason.AdminTokenRefused {
		return text // The command stays last, where it is easy to copy.
	}
	if coded {
		text += "\n  " + reason.Of(code).Sentence
	}
	return text + revocationNote(err)
}

// Execute runs a command in this process. It returns the exit code and everything that the command printed.
func Execute(ctx context.Context, root *cobra.Command, args ...string) (code int, output string) {
	var text strings.Builder
	out := &stickyWriter{w: &text}
	root.SetArgs(args)
	root.SetOut(out)
	root.SetErr(out)
	code, last := exitStatus(execute(ctx, root), false)
	out.mu.Lock()
	defer out.mu.Unlock()
	return code, text.String() + last
}
