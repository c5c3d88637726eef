// Package cli holds what all commands share: the root command, exit codes, the flags that name nodes and the trust
// policy, and the printing of results. The commands themselves are in its subpackages, one for each audience.
package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"sync"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger/client"
)

// Exit codes of every command.
const (
	ExitYes     = 0
	ExitNo      = 1 // refused, invalid, revoked, suspended
	ExitUsage   = 2
	ExitUnknown = 3 // not established: status unchecked, unknown, stale, interrupted
	ExitNoNode  = 4 // no node answered, or all were busy
)

// garbage is the runtime's GOGC unless the environment sets it: how much may be allocated, in percent of what is in
// use, before garbage is collected. A member under load lives on short-lived memory, certificates on their way, beside
// a filter of 9 bytes a certificate; at 100 collecting takes 5 % of its processors' time, at 300 2 %, for twice the
// memory. GOMEMLIMIT bounds the memory, whatever this says.
const garbage = 200

// Main runs root with the arguments of the process and returns the exit code. An interrupt cancels the command.
func Main(root *cobra.Command) int {
	ctx, stop := signal.NotifyContext(withUserConfigDir(context.Background()), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(garbage)
	}
	out := &outlet{w: os.Stdout}
	root.SetOut(out)
	root.SetIn(&inlet{ctx: ctx, in: os.Stdin})
	err := root.ExecuteContext(ctx)
	if out.err != nil && (err == nil || errors.Is(err, out.err)) {
		err = input.Usage(fmt.Errorf("the output is cut short: %w", out.err))
	}
	code, text := ending(err, ctx.Err() != nil)
	if text != "" {
		fmt.Fprintln(os.Stderr, root.Name()+": "+text)
	}
	return code
}

// outlet remembers that writing failed: a yes that could not be printed is none. Safe for concurrent use.
type outlet struct {
	mu  sync.Mutex
	w   io.Writer
	err error // the first
}

func (o *outlet) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err != nil {
		return 0, o.err
	}
	n, err := o.w.Write(p)
	o.err = err
	return n, err
}

// inlet ends with its context, also while nothing comes: a command that waits for standard input can be interrupted. It
// reads nothing before it is asked to.
type inlet struct {
	ctx  context.Context
	in   io.Reader
	once sync.Once
	come *io.PipeReader
}

func (i *inlet) Read(p []byte) (int, error) {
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

// ending is the exit code of a command that ended with an error or without, and what is still to be told: nothing, when
// it told by itself.
func ending(err error, interrupted bool) (code int, text string) {
	if err == nil {
		return ExitYes, ""
	}
	if interrupted && errors.Is(err, context.Canceled) { // and no node's silence, which is what the connection says that was given up
		return ExitUnknown, "interrupted: what was printed holds, the rest may have come about or not; look, or run it again: what is refused then as done already had come about"
	}
	code, quiet := ExitCode(err)
	if quiet {
		return code, ""
	}
	return code, Message(err)
}

// Exit is the exit code of a command that has already printed its result. Nothing more is printed for it.
type Exit int

func (v Exit) Error() string { return fmt.Sprintf("exit %d", int(v)) }

// ExitCode is the one place where errors become exit codes.
func ExitCode(err error) (code int, quiet bool) {
	if v, ok := errors.AsType[Exit](err); ok {
		return int(v), true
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
	case reason.Stale, reason.FromTheFuture, reason.StatusNotChecked, reason.UnknownCertificate, reason.LeafNotCovered, reason.Timeout, reason.Held, reason.PolicyExpired, reason.NoEvidence:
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

// Message adds the sentence of a reason to what went wrong.
func Message(err error) string {
	text := Printable(err.Error())
	if c, ok := reason.CodeOf(err); ok {
		return text + "\n  " + reason.Of(c).Sentence
	}
	return text
}

// Execute runs a command in this process. It returns the exit code and everything that the command printed.
func Execute(ctx context.Context, root *cobra.Command, args ...string) (code int, output string) {
	var text strings.Builder
	out := &outlet{w: &text}
	root.SetArgs(args)
	root.SetOut(out)
	root.SetErr(out)
	code, last := ending(root.ExecuteContext(ctx), false)
	out.mu.Lock()
	defer out.mu.Unlock()
	return code, text.String() + last
}
