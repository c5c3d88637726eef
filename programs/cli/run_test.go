package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/reason"
)

// TestExitStatus checks the exit code and the final message for each way in which a command can end.
func TestExitStatus(t *testing.T) {
	cut := fmt.Errorf("%w: Get: %w", client.ErrNoNode, context.Canceled)
	for _, c := range []struct {
		name        string
		err         error
		interrupted bool
		code        int
		text        string
	}{
		{"success", nil, false, ExitYes, ""},
		{"success after Ctrl-C", nil, true, ExitYes, ""},
		{"request cancelled by Ctrl-C", cut, true, ExitUnknown, "Interrupted. "},
		{"request cancelled without Ctrl-C", cut, false, ExitNoNode, "no node answered"},
		{"refusal after Ctrl-C", reason.New(reason.NotFound, "entry 9"), true, ExitNo, "not-found"},
		{"error that is already reported", Exit(ExitNo), false, ExitNo, ""},
		{"usage", input.Usage(errors.New("--node is missing")), false, ExitUsage, "--node is missing"},
		{"diverged node, which a restart cannot fix", member.ExplainOpen(fmt.Errorf("opening: %w",
			reason.New(reason.Diverged, "why"))), false, ExitUsage, "data: "},
	} {
		code, text := exitStatus(c.err, c.interrupted)
		if code != c.code || !strings.HasPrefix(text, c.text) || (c.text == "") != (text == "") {
			t.Errorf("%s: %d %q, want %d %q", c.name, code, text, c.code, c.text)
		}
	}
}

// TestStickyWriter checks that the writer keeps its first error and writes nothing after it.
func TestStickyWriter(t *testing.T) {
	full := errors.New("no space left")
	var got []string
	o := &stickyWriter{w: writerFunc(func(p []byte) (int, error) {
		got = append(got, string(p))
		if len(got) == 2 {
			return 0, full
		}
		return len(p), nil
	})}
	for _, line := range []string{"a", "b", "c"} {
		_, _ = o.Write([]byte(line))
	}
	if o.err != full || len(got) != 2 {
		t.Errorf("got error %v after writes %q, want the first error and two writes", o.err, got)
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// TestInterruptedInput checks that a read from standard input ends when the command's context does.
func TestInterruptedInput(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	never, w := io.Pipe()
	defer w.Close()
	in := &interruptibleReader{ctx: ctx, in: io.MultiReader(strings.NewReader("one"), never)}
	b := make([]byte, 8)
	if n, err := in.Read(b); err != nil || string(b[:n]) != "one" {
		t.Fatalf("read %q, %v", b[:n], err)
	}
	interrupt()
	if _, err := in.Read(b); !errors.Is(err, context.Canceled) {
		t.Fatalf("read after the interrupt: got %v, want context.Canceled", err)
	}
	got, err := io.ReadAll(&interruptibleReader{ctx: t.Context(), in: strings.NewReader("all of it")})
	if err != nil || string(got) != "all of it" {
		t.Fatalf("read %q, %v", got, err)
	}
}
