package member

import (
	"errors"
	"fmt"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

// A Channel describes the main channel or a further one, as its genesis block defines it.
type Channel struct {
	Name         string
	ID           ledger.Hash
	GenesisBlock []byte
	Set          *ledger.MemberSet
	genesis      ledger.Consortium
}

// NewChannelOf validates a genesis block and returns its channel.
func NewChannelOf(genesis []byte) (*Channel, error) {
	set, err := bootstrap.GenesisMembers(genesis)
	if err != nil {
		return nil, err
	}
	b, err := ledger.ParseBlock(genesis)
	if err != nil {
		return nil, fmt.Errorf("parsing the genesis block: %w", err)
	}
	_, args, err := ledger.ParseBody(b.Txs[0].Bodies[0])
	if err != nil {
		return nil, fmt.Errorf("parsing the first operation of the genesis block: %w", err)
	}
	return &Channel{Name: set.Channel, ID: b.Txs[0].ID, GenesisBlock: genesis, Set: set,
		genesis: *args.(*ledger.Consortium)}, nil
}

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

// Further reports whether the channel is not the main one.
func (c *Channel) Further() bool { return c.genesis.Main != nil }

// Private reports whether the channel authenticates its readers.
func (c *Channel) Private() bool { return c.genesis.Private }

// CheckDraft checks that the draft of an additional channel names c as its main channel, with the members that c has.
// The draft's members must not use any key of c's members.
func (c *Channel) CheckDraft(d *ledger.ChannelDraft) error {
	set := c.Set
	if d.Main == (ledger.Hash{}) {
		return errors.New("this is the draft of a consortium, not of an additional channel; see quorate channel --help")
	}
	if d.Main != c.ID {
		return fmt.Errorf("the draft is for main channel %x, but --main is channel %x", d.Main, c.ID)
	}
	if own := d.Members(); own.Consortium != set.Consortium {
		return fmt.Errorf("it belongs to consortium %q, not %q", own.Consortium, set.Consortium)
	} else if own.Channel == set.Channel {
		return fmt.Errorf("%q is the name of the main channel", own.Channel)
	}
	if named := d.Consortium().MainSet; named == nil || *named != ledger.Sum(ledger.Encode(set)) {
		return fmt.Errorf("the draft does not name member set %d of the main channel; "+
			"if the members have changed, pass --node and --policy, or ask for a new draft", set.Number)
	}
	used := ledger.NewMemberHistory(set)
	for _, m := range d.Members().Members {
		for purpose, spki := range m.Keys {
			if used.Has(ledger.Sum(spki)) {
				return fmt.Errorf("%s of %s is a key of the main channel; generate new keys with quorate channel keys",
					bootstrap.MemberKeys[purpose], m.Name)
			}
		}
	}
	return nil
}
