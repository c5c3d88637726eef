package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/verify"
)

// Remote holds the flags of commands that talk to nodes.
type Remote struct {
	Cmd     *cobra.Command
	Nodes   []string
	Policy  string
	Channel string
	Proof   string // path of a further channel's proof
	wait    time.Duration
	MaxAge  time.Duration // oldest accepted proof if there is no --max-age flag; 0 accepts any
}

// Flags adds the flags to a command.
func (r *Remote) Flags(cmd *cobra.Command) {
	r.Cmd = cmd
	cmd.Flags().StringSliceVar(&r.Nodes, "node", nil, nodeHelp)
	cmd.Flags().StringVar(&r.Policy, "policy", "", policyHelp)
	cmd.Flags().StringVar(&r.Channel, "channel", "", "channel to use, verified through the main channel if the trust policy is for that (default: the policy's channel)")
	cmd.Flags().StringVar(&r.Proof, "channel-proof", "", "proof of the channel, from quorate channel proof (default: fetch it from the nodes)")
	cmd.Flags().DurationVar(&r.wait, "wait", 5*time.Minute, "how long to retry while the nodes are busy; the last attempt can take another 30s per node")
}

// Client returns a client for the channel that the flags select. If that is not the trust policy's own channel, Client
// first verifies the channel's proof.
func (r *Remote) Client() (*client.Client, error) {
	first := ""
	if len(r.Nodes) > 0 {
		first = r.Nodes[0]
	}
	if err := Needs(map[string]string{"node": first, "policy": r.Policy}); err != nil {
		return nil, err
	}
	p, err := input.ReadPolicy(r.Policy)
	if err != nil {
		return nil, err
	}
	own := ChannelOf(p.Origin)
	maxAge := r.MaxAge
	if r.Cmd != nil && r.Cmd.Flags().Lookup("max-age") != nil {
		if maxAge, err = r.Cmd.Flags().GetDuration("max-age"); err != nil {
			return nil, err
		}
	}
	c, err := client.New(client.Config{Nodes: r.Nodes, Channel: own, Policy: p, Wait: r.wait, MaxAge: maxAge})
	if err != nil {
		return nil, input.Usage(err)
	}
	var f *verify.Further
	switch {
	case r.Proof != "":
		if f, err = ReadChannelProof(r.Proof, c.Trust()); err == nil && r.Channel != "" && r.Channel != f.Name {
			err = input.Usage(fmt.Errorf("%s proves channel %q, not %q", r.Proof, f.Name, r.Channel))
		}
	case r.Channel == "" || r.Channel == own:
		return c, nil
	default:
		_, f, err = c.ChannelProof(r.Cmd.Context(), r.Channel)
	}
	if err != nil {
		return nil, err
	}
	return c.Of(f)
}

// FetchHealth fetches a node's /readyz, which is unverified. below is "" for all channels, or "/NAME" for one.
func FetchHealth(ctx context.Context, node, below string) (*wire.HealthPage, error) {
	// An unhealthy node sends the same page with status 503.
	data, _, err := FetchPage(ctx, node, "/readyz"+below, 4<<20)
	if err != nil {
		return nil, err
	}
	var h wire.HealthPage
	if err := json.Unmarshal(data, &h); err != nil {
		return nil, fmt.Errorf("decoding the health report of %s: %w", node, err)
	}
	return &h, nil
}

// FetchPage fetches at most most bytes of a node's page, and returns them with the HTTP status. The page is unverified.
func FetchPage(ctx context.Context, node, path string, most int64) (data []byte, status int, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimRight(node, "/")+path, nil)
	if err != nil {
		return nil, 0, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, 0, err
	}
	defer resp.Body.Close()
	data, err = io.ReadAll(io.LimitReader(resp.Body, most))
	return data, resp.StatusCode, err
}
