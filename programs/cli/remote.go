package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// Remote holds the flags of commands that talk to nodes.
type Remote struct {
	Cmd       *cobra.Command
	Nodes     []string
	Policy    string
	reader    string        // the key that reads a private channel
	readerKey ledger.Signer // once it is open
	wait      time.Duration
	MaxAge    time.Duration // oldest accepted proof if there is no --max-age flag; 0 accepts any
	// AwaitsPolicy is set for a daemon, which may start with an expired trust policy. It runs the keeper itself.
	AwaitsPolicy bool
}

// Flags adds the flags to a command.
func (r *Remote) Flags(cmd *cobra.Command) {
	r.Cmd = cmd
	cmd.Flags().StringSliceVar(&r.Nodes, "node", nil, nodeHelp)
	cmd.Flags().StringVar(&r.Policy, "policy", "", policyHelp)
	_ = cmd.Flags().SetAnnotation("policy", asksNodes, nil) // It fails only if the flag is missing.
	r.ReaderFlag(cmd)
	cmd.Flags().DurationVar(&r.wait, "wait", 5*time.Minute,
		"how long to retry while the nodes are busy; the last attempt can take another 30s per node")
}

// ReaderFlag adds only the flag --reader.
func (r *Remote) ReaderFlag(cmd *cobra.Command) {
	cmd.Flags().StringVar(&r.reader, "reader", "", "key that may read a private channel")
}

// ReaderKey returns the key of --reader, or nil.
func (r *Remote) ReaderKey() (_ ledger.Signer, err error) {
	if r.reader != "" && r.readerKey == nil {
		r.readerKey, _, err = input.ReadSigner(r.reader)
	}
	return r.readerKey, err
}

// ReaderName returns the value of --reader for a printed command. It leaves out a URI that has a PIN.
func (r *Remote) ReaderName() string {
	if strings.Contains(r.reader, "pin-value") {
		return "KEY"
	}
	return r.reader
}

// Client returns a client for the trust policy's channel.
func (r *Remote) Client() (*client.Client, error) {
	cfg, err := r.clientConfig()
	if err != nil {
		return nil, err
	}
	c, err := r.newClient(cfg)
	if err != nil {
		return nil, err
	}
	r.noteClient(c)
	return c, nil
}

// newClient returns a client for the trust policy's channel. If the nodes and the policy are those of a saved context,
// the client also knows the nodes that the members have announced. A user who names other nodes gets only those.
func (r *Remote) newClient(cfg client.Config) (_ *client.Client, err error) {
	if r.Cmd != nil {
		if u := contextUseOf(r.Cmd.Context()); r.Policy == u.policyFile && slices.Equal(r.Nodes, u.saved.Nodes) {
			return KeptClient(r.Cmd, u.saved.Policy, cfg)
		}
	}
	if cfg.Policy, err = input.ReadPolicy(r.Policy); err != nil {
		return nil, err
	}
	cfg.Channel = ChannelOf(cfg.Policy.Origin)
	c, err := client.New(cfg)
	if err != nil {
		return nil, input.Usage(err)
	}
	return c, nil
}

// clientConfig returns the client's settings from the flags, without the trust policy and the channel.
func (r *Remote) clientConfig() (cfg client.Config, err error) {
	if err := Needs(map[string]string{"node": strings.Join(r.Nodes, ""), "policy": r.Policy}); err != nil {
		return cfg, err
	}
	cfg = client.Config{Nodes: r.Nodes, Wait: r.wait, MaxAge: r.MaxAge}
	if cfg.Reader, err = r.ReaderKey(); err != nil {
		return cfg, err
	}
	if r.Cmd != nil {
		cfg.Waiting = printWaiting(r.Cmd.ErrOrStderr())
	}
	if r.Cmd != nil && r.Cmd.Flags().Lookup("max-age") != nil {
		cfg.MaxAge, err = r.Cmd.Flags().GetDuration("max-age")
	}
	return cfg, err
}

// printWaiting returns a function that prints who a waiting command is missing, whenever that changes. The function is
// safe for concurrent use.
func printWaiting(out io.Writer) func(wire.Reachability) {
	var mu sync.Mutex
	var last string
	return func(r wire.Reachability) {
		mu.Lock()
		defer mu.Unlock()
		if text := r.String(); text != last {
			PrintLine(out, "waiting for the result (%s)", text)
			last = text
		}
	}
}

// FetchHealth fetches a node's /readyz, which is unverified. below is "", or "/NAME" to require that channel.
func FetchHealth(ctx context.Context, h *http.Client, node, below string) (*wire.Health, error) {
	// An unhealthy node sends the same page with status 503.
	data, _, err := FetchPage(ctx, h, node, "/readyz"+below, 4<<20)
	if err != nil {
		return nil, err
	}
	var page wire.Health
	if err := json.Unmarshal(data, &page); err != nil {
		return nil, fmt.Errorf("decoding the health report of %s: %w", client.RedactURL(node), err)
	}
	return &page, nil
}

// FetchPage fetches at most most bytes of a node's page, and returns them with the HTTP status. The page is unverified.
func FetchPage(
	ctx context.Context, h *http.Client, node, path string, most int64,
) (data []byte, status int, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimRight(node, "/")+path, nil)
	if err != nil {
		return nil, 0, fmt.Errorf("%q is not the URL of a node", client.RedactURL(node))
	}
	resp, err := h.Do(req)
	if err != nil {
		return nil, 0, err
	}
	defer resp.Body.Close()
	data, err = io.ReadAll(io.LimitReader(resp.Body, most))
	return data, resp.StatusCode, err
}
