package commit

import (
	"github.com/quorate-pki/quorate/ledger"
)

// A fetcher holds the blocks that this member has requested from its peers by hash.
type fetcher struct {
	chain *chain

	missing map[ledger.Hash]bool          // requested
	blocks  map[ledger.Hash]*ledger.Block // received
}

// keep keeps a block if the machine requested it and a member signed it.
func (ft *fetcher) keep(b *ledger.Block) {
	if !ft.missing[b.Hash] {
		return
	}
	if pub, ok := ft.chain.signer(b.Header.Proposer); !ok || !b.Signed.VerifiedBy(pub) {
		return
	}
	if len(ft.blocks) >= maxAhead {
		clear(ft.blocks)
	}
	ft.blocks[b.Hash] = b
}

// knownBlock returns the queued or fetched block with the given hash, or nil.
func (ft *fetcher) knownBlock(hash ledger.Hash) *ledger.Block {
	for _, o := range ft.chain.ordered {
		if o.Block.Hash == hash {
			return o.Block
		}
	}
	return ft.blocks[hash]
}
