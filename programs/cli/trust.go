package cli

import (
	"fmt"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/verify"
)

// ChannelOf returns the name of the channel in a log's origin, or "" if the origin is malformed.
func ChannelOf(origin string) string {
	parts := strings.Split(origin, "/")
	if len(parts) < 2 {
		return ""
	}
	return parts[len(parts)-2]
}

// ReadTrust reads a trust policy and, if members is not empty, a file of the member sets that follow the policy's.
func ReadTrust(policy, members string) (*verify.Trust, error) {
	p, err := input.ReadPolicy(policy)
	if err != nil {
		return nil, err
	}
	t, err := verify.NewTrust(p, time.Now())
	if err != nil {
		return nil, err
	}
	if members == "" {
		return t, nil
	}
	raw, err := input.ReadSmall(members, ledger.MaxMemberChain)
	if err != nil {
		return nil, err
	}
	way, err := ledger.ParseMemberChain(raw)
	if err != nil {
		return nil, input.Usage(fmt.Errorf("%s: %w", members, err))
	}
	return t.Follow(way)
}
