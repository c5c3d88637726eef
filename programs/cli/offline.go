package cli

import (
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/verify"
)

// Offline holds the flags of commands that verify proofs without a network.
type Offline struct {
	Policy  string
	members string // member sets that follow the one in the policy
}

// Flags adds the flags to a command.
func (o *Offline) Flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.Policy, "policy", "", "trust policy file, against which the proofs are verified")
	f.StringVar(&o.members, "member-sets", "",
		"file of the member sets that follow the policy's, from quorate policy update --member-sets")
}

// Trust returns the members against which proofs are verified.
func (o *Offline) Trust() (*verify.Trust, error) {
	if err := Needs(map[string]string{"policy": o.Policy}); err != nil {
		return nil, err
	}
	return ReadTrust(o.Policy, o.members)
}
