package gateway

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/reason"
)

const (
	commandTimeout = time.Minute
	maxHookInput   = 256 << 10       // bytes for one run of the hook, roughly
	hookPosition   = "hook-position" // a file in the state directory: the first log index that the hook has not covered
)

// A Notice is one line of the hook's standard input. It names a certificate that the gateway now refuses.
type Notice struct {
	SHA256 string `json:"sha256"` // of the certificate's DER, in hex
	DID    string `json:"did"`
	Vendor string `json:"vendor,omitempty"`
	Serial string `json:"serial,omitempty"`
	Reason string `json:"reason"` // a slug from docs/reference/reasons.md
}

// watchHook passes changes to the hook, until it fails. It saves its position only after the hook has succeeded, so the
// hook receives every notice at least once.
func (g *Gateway) watchHook(ctx context.Context, working func()) error {
	file := filepath.Join(g.cfg.Path(g.cfg.State), hookPosition)
	save := func(position uint64) error {
		return durable.WriteFile(file, strconv.AppendUint(nil, position, 10), 0o666)
	}
	var from uint64
	saved, err := os.ReadFile(file)
	switch {
	case errors.Is(err, fs.ErrNotExist): // A new hook gets no notices of earlier changes.
		err := g.view.Read(func(s *mirror.State) error {
			from = s.Size
			return save(from)
		})
		if err != nil {
			return err
		}
	case err != nil:
		return err
	default:
		if from, err = strconv.ParseUint(string(saved), 10, 64); err != nil {
			return err
		}
	}

	for {
		changed := g.view.Changed()
		err = g.view.Read(func(s *mirror.State) error {
			if s.LastChange < from {
				return nil
			}
			if err := g.notify(ctx, s, from); err != nil {
				return err
			}
			from = s.Size
			return save(from)
		})
		if err != nil {
			return err
		}
		working()
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}

// notify runs the hook for the refused certificates that changed at or after a log index. It leaves out those that no
// rule could ever have admitted.
func (g *Gateway) notify(ctx context.Context, s *mirror.State, from uint64) error {
	var input bytes.Buffer
	for c, err := range s.Changes(from) {
		if err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		rules := *g.rules.Load()
		refusal := rules.Decide(c, g.Now())
		if refusal == nil || !slices.ContainsFunc(rules, func(r Rule) bool { return r.coversKind(c) }) {
			continue
		}
		notice := Notice{hex.EncodeToString(c.Hash[:]), c.DID, c.Vendor, c.Serial, reason.Of(refusal.Code).Slug}
		if err := json.NewEncoder(&input).Encode(notice); err != nil {
			return err
		}
		if input.Len() >= maxHookInput {
			if err := g.runCommand(ctx, g.cfg.Hook, input.Bytes()); err != nil {
				return err
			}
			input.Reset()
		}
	}
	if input.Len() == 0 {
		return nil
	}
	return g.runCommand(ctx, g.cfg.Hook, input.Bytes())
}

// runCommand runs a program without a shell. Its error has the end of the program's output.
func (g *Gateway) runCommand(ctx context.Context, command []string, input []byte) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir = g.cfg.Dir
	cmd.Stdin = bytes.NewReader(input)
	cmd.WaitDelay = time.Second
	// ErrWaitDelay means that the program succeeded and left a daemon behind, which still has its output open.
	if out, err := cmd.CombinedOutput(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return fmt.Errorf("running %s: %w: %s", command[0], err, bytes.TrimSpace(out[max(0, len(out)-500):]))
	}
	return nil
}
