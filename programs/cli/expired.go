package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/reason"
)

// PolicyOf returns a keeper for a command's --policy and --node, or for those of its context. The policy may have
// expired. PolicyOf fails if the command has no policy or knows no node.
func PolicyOf(cmd *cobra.Command) (*trustpolicy.Keeper, error) {
	var r Remote // A flag that the command lacks stays empty.
	r.Nodes, _ = cmd.Flags().GetStringSlice("node")
	r.Policy, _ = cmd.Flags().GetString("policy")
	r.reader, _ = cmd.Flags().GetString("reader")
	reader, err := r.ReaderKey()
	if err != nil {
		return nil, err
	}
	cfg := client.Config{Nodes: r.Nodes, Reader: reader}
	u := contextUseOf(cmd.Context())
	if u.policy && (len(r.Nodes) == 0 || slices.Equal(r.Nodes, u.saved.Nodes)) {
		cfg.Nodes = u.saved.Nodes
		return openUserPolicy(cmd, u.saved.Policy, cfg)
	}
	return OpenPolicy(trustpolicy.Config{File: r.Policy, Client: cfg, ReaderName: r.ReaderName()})
}

// withRepair replaces a command's error about an expired trust policy with one that names the repair. It returns other
// errors unchanged, and also that of a command that knows no node.
func withRepair(cmd *cobra.Command, failure error) error {
	code, _ := reason.CodeOf(failure)
	_, hasRepair := errors.AsType[trustpolicy.RepairError](failure)
	if code != reason.PolicyExpired || hasRepair {
		return failure
	}
	k, err := PolicyOf(cmd)
	if err != nil {
		return failure
	}
	if repair := k.CheckExpiry(cmd.Context()); repair != nil {
		return repair
	}
	return failure
}

// withAdminFile completes the command with which a service's refusal of a token ends. That command finds a context's
// admin file by itself, but no other.
func withAdminFile(cmd *cobra.Command, failure error) error {
	code, _ := reason.CodeOf(failure)
	file, _ := cmd.Flags().GetString("service")
	if code != reason.AdminTokenRefused || file == "" || contextUseOf(cmd.Context()).service {
		return failure
	}
	return fmt.Errorf("%w --out %s", failure, input.Quote(file))
}

// RenewExpiredContext renews a saved context's trust policy if that has expired and a node's data justifies it. It
// reports whether the policy is still expired. data may be nil.
func RenewExpiredContext(ctx context.Context, name string, data *trustpolicy.NodeData) (expired bool, _ error) {
	c, err := readUserConfig(ctx)
	if err != nil {
		return false, err
	}
	file := c.Contexts[name].Policy
	copy := defaultPolicyCopy(ctx, file)
	if !hasExpired(file, copy) {
		return false, nil
	}
	if err := trustpolicy.RenewCopy(file, copy, data, time.Now()); err != nil {
		return true, err
	}
	return hasExpired(file, copy), nil
}

// hasExpired reports whether the policy in effect can be read and has expired.
func hasExpired(file, copy string) bool {
	path, err := trustpolicy.InEffect(file, copy, time.Now())
	if err != nil {
		return false
	}
	_, err = input.ReadPolicy(path)
	code, _ := reason.CodeOf(err)
	return code == reason.PolicyExpired
}
