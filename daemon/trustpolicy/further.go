package trustpolicy

import (
	"fmt"
	"strings"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/verify"
)

// firstSuffix ends the name of the file with the policy of a further channel's first members.
const firstSuffix = ".first"

// Further makes k also keep the policy of a further channel, and returns the client for that channel. f must have been
// verified with k's client. Further records the channel for [Keeper.Resume]. Call it at most once, before any other
// method but Resume.
func (k *Keeper) Further(f *verify.Further) (*client.Client, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	first, id := f.Set.PolicyOfKind(k.current.policy.PostQuantum(), 0, 0), fmt.Sprintf("%x", f.ID)
	if k.cfg.Copy != "" {
		if err := writeCopy(k.copyOf(f.Name)+firstSuffix, sourced{first, k.current.source + " " + id}); err != nil {
			k.cfg.Log.Warn("cannot record the verified channel, so the next start must verify it again", "error", err)
		}
	}
	return k.keepFurther(f.Name, id, first)
}

// Resume is like [Keeper.Further], for a channel that an earlier run has verified under the same configured policy.
// It needs neither a node nor the channel's proof, which the main channel's later members cannot verify. If id is not
// zero, the channel must have that id. Resume returns a nil client if it has no record of such a channel.
func (k *Keeper) Resume(name string, id ledger.Hash) (*client.Client, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.cfg.Copy == "" {
		return nil, nil
	}
	first, err := readCopy(k.copyOf(name) + firstSuffix)
	if err != nil || first.policy == nil || channelOf(first.policy) != name {
		return nil, err
	}
	recorded, ok := strings.CutPrefix(first.source, k.current.source+" ")
	if !ok || id != (ledger.Hash{}) && recorded != fmt.Sprintf("%x", id) {
		return nil, nil
	}
	return k.keepFurther(name, recorded, first.policy)
}

// copyOf returns the file for the renewed policy of a further channel, or "" if k keeps no files.
func (k *Keeper) copyOf(name string) string {
	if k.cfg.Copy == "" {
		return ""
	}
	return k.cfg.Copy + "-" + name
}

func (k *Keeper) keepFurther(name, id string, first *tlog.Policy) (*client.Client, error) {
	sub := &Keeper{cfg: k.cfg}
	sub.cfg.Copy = k.copyOf(name)
	// The channel starts again from its first members only when the admin installs another main policy.
	sub.installed = func() (sourced, error) {
		// The copy would otherwise keep the old kind for good.
		if first.PostQuantum() != k.current.policy.PostQuantum() {
			return sourced{}, fmt.Errorf("channel %s was verified under another kind of trust policy; "+
				"restart this program", name)
		}
		p := *first
		p.Expires = k.current.policy.Expires
		return sourced{&p, k.current.source + " " + id}, nil
	}
	err := sub.load()
	if err != nil {
		return nil, err
	}
	sub.client, err = k.client.Channels().Client(&verify.Further{
		Channel: ledger.Channel{Name: name},
		Policy:  sub.current.policy,
	})
	if err != nil {
		return nil, err
	}
	k.further = sub
	return sub.client, nil
}
