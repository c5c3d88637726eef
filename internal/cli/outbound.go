package cli

import (
	"fmt"
	"net/netip"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/outbound"
)

// OutboundFlags adds the flags of a command that fetches URLs from the ledger. The returned function reads them.
func OutboundFlags(cmd *cobra.Command) func() (outbound.Policy, error) {
	networks := cmd.Flags().StringSlice("allow-network", nil,
		"private network that URLs on the ledger may lead to, such as 10.0.0.0/8; may be repeated")
	proxy := cmd.Flags().String("proxy", "", "URL of an HTTP proxy for URLs on the ledger")
	return func() (outbound.Policy, error) {
		policy := outbound.Policy{Proxy: *proxy, Flag: "--allow-network"}
		for _, network := range *networks {
			prefix, err := netip.ParsePrefix(network)
			if err != nil {
				return policy, input.Usage(fmt.Errorf("--allow-network %q is not a network such as 10.0.0.0/8", network))
			}
			policy.Allow = append(policy.Allow, prefix)
		}
		if err := policy.Validate(); err != nil {
			return policy, input.Usage(err)
		}
		return policy, nil
	}
}
