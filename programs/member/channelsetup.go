package member

import (
	"errors"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/bootstrap"
)

// ReadGenesis returns the channel whose genesis block is in a file.
func ReadGenesis(path string) (*Channel, error) {
	raw, err := input.ReadSmall(path, ledger.MaxBlock)
	if err != nil {
		return nil, err
	}
	c, err := NewChannelOf(raw)
	if err != nil {
		return nil, input.Usage(err)
	}
	return c, nil
}

// CheckDraft checks that the draft of an additional channel names c as its main channel, with the members that c has. Unless
// the additional channel is private, its own members must have the same numbers, names and keys in c.
func (c *Channel) CheckDraft(d *ledger.ChannelDraft) error {
	set := c.Set
	if d.Main == (ledger.Hash{}) {
		return errors.New("this is the draft of a consortium, not of an additional channel; see quorate bootstrap --help")
	}
	if d.Main != c.ID {
		return fmt.Errorf("the draft is for main channel %x, but --main is channel %x", d.Main, c.ID)
	}
	if err := Within(d.Members(), set); err != nil {
		return err
	}
	if named := d.Consortium().MainSet; named == nil || *named != ledger.Sum(ledger.Encode(set)) {
		return fmt.Errorf("the draft does not name member set %d of the main channel; "+
			"if the members have changed, pass --node and --policy, or ask for a new draft", set.Number)
	}
	if d.Consortium().Private {
		return nil
	}
	for _, m := range d.Members().Members {
		i := slices.IndexFunc(set.Members, func(x ledger.Member) bool { return x.Number == m.Number && x.Name == m.Name })
		if i < 0 {
			return fmt.Errorf("the main channel has no member %d %s", m.Number, m.Name)
		}
		for purpose, spki := range m.Keys {
			if string(spki) != string(set.Members[i].Keys[purpose]) {
				return fmt.Errorf("%s of %s differs from its key on the main channel", bootstrap.MemberKeys[purpose], m.Name)
			}
		}
	}
	return nil
}
