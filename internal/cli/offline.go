package cli

import (
	"errors"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/verify"
)

// Offline are the flags of verbs that check proofs without a network.
type Offline struct {
	Policy         string
	members        string // that lead from the policy's to a newer set
	channel        string // proof of a further channel, by the policy
	channelMembers string // as members, of that channel
}

func (o *Offline) Flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.Policy, "policy", "", "policy file: the one thing trusted")
	f.StringVar(&o.members, "members", "", "member sets that lead from the policy's to a newer one, as quorate policy update --members writes them")
	f.StringVar(&o.channel, "channel-proof", "", "it is of a further channel, which this file proves by the main channel's policy")
	f.StringVar(&o.channelMembers, "channel-members", "", "with --channel-proof: member sets of that channel that lead from those it began with to a newer one")
}

// Trust is whom the proofs are checked by. It tells which further channel they are of.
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
			return nil, input.Usage(errors.New("--channel-members goes with --channel-proof"))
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
	TellChannel(out, f)
	return p, nil
}
