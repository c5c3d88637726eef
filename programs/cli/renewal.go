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
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// asksNodes is the annotation of the --policy flag of a command that contacts nodes.
const asksNodes = "asks-nodes"

// renewalTimeout limits a command's daily renewal of its trust policy.
const renewalTimeout = 3 * time.Second

// seenSuffix follows the name of a context's renewed policy in that of the file with the newest verified member set.
const seenSuffix = ".seen"

// backgroundDelay is how long a command runs before it starts to renew its trust policy in the background.
const backgroundDelay = time.Minute

// OpenPolicy is like trustpolicy.Open. The URLs that members announce may also lead to the networks in
// $QUORATE_ALLOW_NETWORK.
func OpenPolicy(cfg trustpolicy.Config) (_ *trustpolicy.Keeper, err error) {
	variable := variableFor("allow-network")
	if cfg.Outbound, err = allowNetworks(variable, splitList(os.Getenv(variable))); err != nil {
		return nil, err
	}
	return trustpolicy.Open(cfg)
}

// RenewingClient is like [Remote.Client], for a command that keeps running or runs from a timer. It starts from the
// renewed policy in the file copy, and renews that if it is a day old. It then keeps renewing it until the command's
// context ends. If copy is empty, the file is in systemd's $STATE_DIRECTORY, or else in the user's configuration
// directory. If log is nil, warnings go to standard error. An expired policy is an error, unless r.AwaitsPolicy.
func (r *Remote) RenewingClient(copy string, log *slog.Logger) (*client.Client, *trustpolicy.Keeper, error) {
	cfg, err := r.clientConfig()
	if err != nil {
		return nil, nil, err
	}
	ctx := r.Cmd.Context()
	if dir, _, _ := strings.Cut(os.Getenv("STATE_DIRECTORY"), ":"); copy == "" && dir != "" {
		copy = policyCopyIn(dir, r.Policy)
	}
	k, err := OpenPolicy(trustpolicy.Config{
		File:       r.Policy,
		Copy:       cmp.Or(copy, defaultPolicyCopy(ctx, r.Policy)),
		Client:     cfg,
		Log:        cmp.Or(log, warningLog(r.Cmd)),
		ReaderName: r.ReaderName(),
	})
	if err != nil {
		return nil, nil, err
	}
	r.noteClient(k.Client())
	if k.Expired() && r.AwaitsPolicy {
		return k.Client(), k, nil
	}
	if err := k.CheckExpiry(ctx); err != nil {
		return nil, nil, err
	}
	k.CheckNodes(ctx)
	renewDaily(ctx, k)
	go func() {
		select {
		case <-time.After(backgroundDelay):
			k.Run(ctx)
		case <-ctx.Done():
		}
	}()
	return k.Client(), k, nil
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
// contacts nodes renews the copy first. If the policy cannot be read, the function warns and leaves the flag as it is,
// because some commands work without a policy.
func useContextPolicy(cmd *cobra.Command, saved savedContext) error {
	flag := cmd.Flags().Lookup("policy")
	copy := defaultPolicyCopy(cmd.Context(), saved.Policy)
	if _, online := flag.Annotations[asksNodes]; online {
		if k, err := openContextPolicy(cmd, saved); err == nil && !k.Expired() {
			renewDaily(cmd.Context(), k)
		}
	}
	path, err := trustpolicy.InEffect(saved.Policy, copy, time.Now())
	if err != nil {
		PrintLine(cmd.ErrOrStderr(), "quorate: warning: %v", err)
		return nil
	}
	SyncPolicyCopy(cmd, saved.Policy)
	contextUseOf(cmd.Context()).policyFile = path
	return setDefault(flag, path)
}

// SyncPolicyCopy calls [trustpolicy.SyncCopy] for the user's copy of a trust policy file, and warns if that fails.
func SyncPolicyCopy(cmd *cobra.Command, file string) {
	if err := trustpolicy.SyncCopy(file, defaultPolicyCopy(cmd.Context(), file), time.Now()); err != nil {
		PrintLine(cmd.ErrOrStderr(), "quorate: warning: cannot update the renewed copy of %s: %v", file, err)
	}
}

// openContextPolicy returns the keeper of a context's trust policy, which asks the command's nodes.
func openContextPolicy(cmd *cobra.Command, saved savedContext) (*trustpolicy.Keeper, error) {
	nodes, _ := cmd.Flags().GetStringSlice("node")
	var r Remote
	r.reader, _ = cmd.Flags().GetString("reader")
	reader, _ := r.ReaderKey() // The command reports the error.
	return openUserPolicy(cmd, saved.Policy, client.Config{Nodes: nodes, Reader: reader})
}

// KeptClient returns a client with the given settings and a trust policy file. The user's configuration directory
// keeps the renewed policy and the URLs that the members announce, so that a later command can use them.
func KeptClient(cmd *cobra.Command, file string, cfg client.Config) (*client.Client, error) {
	k, err := openUserPolicy(cmd, file, cfg)
	if err != nil {
		return nil, err
	}
	if err := k.CheckExpiry(cmd.Context()); err != nil {
		return nil, err
	}
	k.CheckNodes(cmd.Context())
	return k.Client(), nil
}

// openUserPolicy returns the keeper of a trust policy file whose copy is in the user's configuration directory.
func openUserPolicy(cmd *cobra.Command, file string, cfg client.Config) (*trustpolicy.Keeper, error) {
	var r Remote
	r.reader, _ = cmd.Flags().GetString("reader")
	return OpenPolicy(trustpolicy.Config{
		File:       file,
		Copy:       defaultPolicyCopy(cmd.Context(), file),
		Log:        warningLog(cmd),
		Client:     cfg,
		ReaderName: r.ReaderName(),
	})
}

// keepNewerMembers renews the context's trust policy if the command, which has ended, verified a later member set.
//
// A renewal fails until a quorum of the new set has cosigned, and until then only the old policy can read the log. So
// the function first records the set in a file of its own, where a restore finds it in any case.
func (u *contextUse) keepNewerMembers(cmd *cobra.Command) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, c := range u.clients {
		first := c.Trust().File()
		newest := c.Trust().Policy()
		if first.Set == nil || newest.Set.Number <= first.Set.Number {
			continue
		}
		if err := recordSeen(defaultPolicyCopy(cmd.Context(), u.saved.Policy)+seenSuffix, newest); err != nil {
			PrintLine(cmd.ErrOrStderr(), "quorate: warning: cannot record member set %d in the context %s: %v",
				newest.Set.Number, u.name, err)
		}
		if k, err := openContextPolicy(cmd, u.saved); err == nil {
			ctx, cancel := context.WithTimeout(cmd.Context(), renewalTimeout)
			_ = k.Renew(ctx) // The next command that sees the set tries again.
			cancel()
		}
	}
}

// recordSeen writes a trust policy to a file, unless that names a later member set of the same ledger.
func recordSeen(file string, p *tlog.Policy) error {
	old, err := input.ParsePolicyFile(file)
	if err == nil && old.Set != nil && old.Covers(p.Origin) && old.Set.Number > p.Set.Number {
		return nil
	}
	if err := durable.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	return durable.WriteFile(file, p.Format(), 0o644)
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

// SavedPolicies returns the files in which the saved contexts name a member set: each trust policy, its renewed copy,
// and the newest set that a command has verified. The files need not exist.
func SavedPolicies(ctx context.Context) (files []string, _ error) {
	c, err := readUserConfig(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range c.names() {
		if file := c.Contexts[name].Policy; file != "" {
			copy := defaultPolicyCopy(ctx, file)
			files = append(files, file, copy, copy+seenSuffix)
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
