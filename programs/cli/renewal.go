package cli

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/ledger"
)

// asksNodes is the annotation of the --policy flag of a command that contacts nodes.
const asksNodes = "asks-nodes"

// renewalTimeout limits a command's daily renewal of its trust policy.
const renewalTimeout = 3 * time.Second

// backgroundDelay is how long a command runs before it starts to renew its trust policy in the background.
const backgroundDelay = time.Minute

// RenewingClient is like [Remote.Client], for a command that keeps running or runs from a timer. It starts from the
// renewed policy in the file copy, and renews that if it is a day old. It then keeps renewing it until the command's
// context ends. If copy is empty, the file is in systemd's $STATE_DIRECTORY, or else in the user's configuration
// directory. If log is nil, warnings go to standard error.
func (r *Remote) RenewingClient(copy string, log *slog.Logger) (*client.Client, *trustpolicy.Keeper, error) {
	cfg, err := r.clientConfig()
	if err != nil {
		return nil, nil, err
	}
	ctx := r.Cmd.Context()
	if dir, _, _ := strings.Cut(os.Getenv("STATE_DIRECTORY"), ":"); copy == "" && dir != "" {
		copy = policyCopyIn(dir, r.Policy)
	}
	k, err := trustpolicy.Open(trustpolicy.Config{
		File:   r.Policy,
		Copy:   cmp.Or(copy, defaultPolicyCopy(ctx, r.Policy)),
		Client: cfg,
		Log:    cmp.Or(log, warningLog(r.Cmd)),
	})
	if err != nil {
		return nil, nil, err
	}
	c, err := r.keptChannel(k)
	if err != nil {
		return nil, nil, err
	}
	renewDaily(ctx, k)
	go func() {
		select {
		case <-time.After(backgroundDelay):
			k.Run(ctx)
		case <-ctx.Done():
		}
	}()
	return c, k, nil
}

// keptChannel returns the client for the channel that the flags select, and makes k keep that channel's policy.
func (r *Remote) keptChannel(k *trustpolicy.Keeper) (*client.Client, error) {
	name, id, err := r.selectedChannel()
	if err != nil {
		return nil, err
	}
	if c, err := k.Resume(name, id); c != nil || err != nil {
		return c, err
	}
	f, err := r.additionalChannel(k.Client())
	if err != nil {
		return nil, err
	}
	if f == nil {
		return k.Client(), nil
	}
	return k.Further(f)
}

func renewDaily(ctx context.Context, k *trustpolicy.Keeper) {
	ctx, cancel := context.WithTimeout(ctx, renewalTimeout)
	defer cancel()
	_ = k.RenewDaily(ctx) // The old policy is still valid, and the Keeper warns if it expires soon.
}

// warningLog returns a logger that writes only warnings and errors to a command's standard error.
func warningLog(cmd *cobra.Command) *slog.Logger {
	return slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: slog.LevelWarn}))
}

// useContextPolicy points --policy at the renewed copy of a context's trust policy, if there is one. A command that
// contacts nodes renews the copy first. If the policy cannot be used, the function warns and leaves the flag as it is,
// because some commands work without a policy.
func useContextPolicy(cmd *cobra.Command, saved savedContext) error {
	flag, copy := cmd.Flags().Lookup("policy"), defaultPolicyCopy(cmd.Context(), saved.Policy)
	if _, online := flag.Annotations[asksNodes]; online {
		nodes, _ := cmd.Flags().GetStringSlice("node")
		// The command reports the error.
		reader, _ := (&Remote{reader: cmd.Flags().Lookup("reader").Value.String()}).ReaderKey()
		k, err := trustpolicy.Open(trustpolicy.Config{File: saved.Policy, Copy: copy, Log: warningLog(cmd),
			Client: client.Config{Nodes: nodes, Reader: reader}})
		if err == nil {
			renewDaily(cmd.Context(), k)
		}
	}
	path, err := trustpolicy.InEffect(saved.Policy, copy, time.Now())
	if err != nil {
		PrintLine(cmd.ErrOrStderr(), "quorate: warning: %v", err)
		return nil
	}
	return setDefault(flag, path)
}

// defaultPolicyCopy returns where the user's configuration directory keeps the renewed copy of a trust policy file. It
// returns "" if there is no such directory.
func defaultPolicyCopy(ctx context.Context, file string) string {
	config := userConfigPath(ctx)
	if config == "" {
		return ""
	}
	return policyCopyIn(filepath.Dir(config), file)
}

// SavedPolicies returns the trust policy files of all saved contexts, and their renewed copies, which need not exist.
func SavedPolicies(ctx context.Context) (files []string, _ error) {
	c, err := readUserConfig(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range c.names() {
		if file := c.Contexts[name].Policy; file != "" {
			files = append(files, file, defaultPolicyCopy(ctx, file))
		}
	}
	return files, nil
}

// policyCopyIn returns the path below dir for the renewed copy of a trust policy file.
func policyCopyIn(dir, file string) string {
	if abs, err := filepath.Abs(file); err == nil {
		file = abs
	}
	id := ledger.Sum([]byte(file))
	return filepath.Join(dir, "policies", fmt.Sprintf("%x", id[:8]))
}

// removePolicyCopy deletes the renewed copy of a trust policy file, unless a context still uses that file.
func (c *userConfig) removePolicyCopy(file string) error {
	for _, other := range c.Contexts {
		if other.Policy == file {
			return nil
		}
	}
	return trustpolicy.RemoveCopy(policyCopyIn(filepath.Dir(c.path), file))
}
