package member

import (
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

// Private reports whether the channel authenticates its readers.
func (c *Channel) Private() bool { return c.genesis.Private }
