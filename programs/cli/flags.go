package cli

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/outbound"
)

// requiredFlags is the annotation that lists a command's required flags, separated by spaces.
const requiredFlags = "required-flags"

// Require makes cmd fail with a usage error if one of the named flags is empty, and returns cmd. Unlike cobra's
// required flags, these may get their values from the environment or a context.
func Require(cmd *cobra.Command, names ...string) *cobra.Command {
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[requiredFlags] += " " + strings.Join(names, " ")
	return cmd
}

// Given returns a usage error for the first of the named flags that is empty.
func Given(cmd *cobra.Command, names ...string) error {
	for _, name := range names {
		if isEmpty(cmd, name) {
			return errMissing(name)
		}
	}
	return nil
}

// ExactlyOne returns a usage error unless exactly one of the named flags has a value.
func ExactlyOne(cmd *cobra.Command, names ...string) error {
	if len(slices.DeleteFunc(slices.Clone(names), func(name string) bool { return isEmpty(cmd, name) })) == 1 {
		return nil
	}
	last := len(names) - 1
	return input.Usage(fmt.Errorf("give exactly one of --%s and --%s", strings.Join(names[:last], ", --"), names[last]))
}

func isEmpty(cmd *cobra.Command, flag string) bool {
	return slices.Contains([]string{"", "[]", "false"}, cmd.Flags().Lookup(flag).Value.String())
}

func errMissing(flag string) error {
	if variable := variableFor(flag); variable != "" {
		return input.Usage(fmt.Errorf("--%s is missing; pass it or set %s", flag, variable))
	}
	return input.Usage(fmt.Errorf("--%s is missing", flag))
}

// TimeFlag adds a flag that takes a date, which means 00:00 UTC, an RFC 3339 time, or a time from now such as 12h or
// -30d. It leaves *t unchanged if the flag is not given.
func TimeFlag(cmd *cobra.Command, t *time.Time, name, usage string) {
	cmd.Flags().Var(timeValue{t}, name, usage)
}

type timeValue struct{ at *time.Time }

func (v timeValue) Type() string { return "time" }

func (v timeValue) String() string {
	if v.at.IsZero() {
		return ""
	}
	return v.at.UTC().Format(time.RFC3339)
}

func (v timeValue) Set(text string) error {
	number, inDays := strings.CutSuffix(text, "d")
	if days, err := strconv.ParseInt(number, 10, 16); inDays && err == nil {
		*v.at = time.Now().AddDate(0, 0, int(days))
		return nil
	}
	if d, err := time.ParseDuration(text); err == nil {
		*v.at = time.Now().Add(d)
		return nil
	}
	millis, err := input.Date("", text)
	if err != nil || millis == 0 {
		return errors.New("want a date such as 2027-06-30, an RFC 3339 time, or a time from now such as 12h or 30d")
	}
	*v.at = millis.Time()
	return nil
}

// OutboundFlags adds the flags of a command that fetches URLs from the ledger. The returned function reads them.
func OutboundFlags(cmd *cobra.Command) func() (outbound.Policy, error) {
	networks := cmd.Flags().StringSlice("allow-network", nil,
		"private network that URLs on the ledger may lead to, such as 10.0.0.0/8; may be repeated")
	proxy := cmd.Flags().String("proxy", "", "URL of an HTTP proxy for URLs on the ledger")
	return func() (outbound.Policy, error) {
		policy, err := allowNetworks("--allow-network", *networks)
		if err != nil {
			return policy, err
		}
		policy.Proxy = *proxy
		if err := policy.Validate(); err != nil {
			return policy, input.Usage(err)
		}
		return policy, nil
	}
}

// allowNetworks returns the policy that allows the networks which a flag or an environment variable lists.
func allowNetworks(source string, networks []string) (outbound.Policy, error) {
	policy := outbound.Policy{Flag: source}
	for _, network := range networks {
		prefix, err := netip.ParsePrefix(network)
		if err != nil {
			return policy, input.Usage(fmt.Errorf("%s %q is not a network such as 10.0.0.0/8", source, network))
		}
		policy.Allow = append(policy.Allow, prefix)
	}
	return policy, nil
}

// AllowUnreadableFlag adds --allow-unreadable, which overrides the refusal of ca.CheckReadable.
func AllowUnreadableFlag(cmd *cobra.Command, allow *bool) {
	cmd.Flags().BoolVar(allow, "allow-unreadable", false,
		"accept certificates that Go's TLS cannot read; they cannot be used for EST, SCEP or the gateway's TLS proxy")
}
