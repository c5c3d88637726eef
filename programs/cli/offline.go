package cli

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/verify"
)

// Offline holds the flags of commands that verify proofs without a network.
type Offline struct {
	Policy         string
	members        string // member sets that follow the one in the policy
	channel        string // proof of an additional channel
	channelMembers string // member sets that follow the first one of that channel
}

// Flags adds the flags to a command.
func (o *Offline) Flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.Policy, "policy", "", "trust policy file, against which the proofs are verified")
	f.StringVar(&o.members, "member-sets", "",
		"file of the member sets that follow the policy's, from quorate policy update --member-sets")
	f.StringVar(&o.channel, "channel-proof", "",
		"proof of the additional channel that the proofs belong to, from quorate channel proof")
	f.StringVar(&o.channelMembers, "channel-member-sets", "",
		"with --channel-proof: file of the member sets that follow that channel's first one")
}

// Trust returns the members against which proofs are verified. If they belong to an additional channel, it prints that
// channel to out.
func (o *Offline) Trust(out io.Writer) (*verify.Trust, error) {
	if err := Needs(map[string]string{"policy": o.Policy}); err != nil {
		return nil, err
	}
	p, err := ReadTrust(o.Policy, o.members)
	if err != nil {
		return nil, err
	}
	if o.channel == "" {
		if o.channelMembers != "" {
			return nil, input.Usage(errors.New("--channel-member-sets requires --channel-proof"))
		}
		return p, nil
	}
	f, err := ReadChannelProof(o.channel, p)
	if err != nil {
		return nil, err
	}
	if p, err = verify.NewTrust(f.Policy, time.Now()); err != nil {
		return nil, err
	}
	if p, err = followFile(p, o.channelMembers); err != nil {
		return nil, err
	}
	fmt.Fprintln(out, DescribeChannel(f))
	return p, nil
}
