package recovery

import (
	"archive/zip"
	"context"
	"errors"
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// LoggedKeys are the public keys that a copy of a log names. They are read from its entries without executing them.
type LoggedKeys struct {
	// Members is the member set that continues the log.
	Members *ledger.MemberSet
	// Registered has the ids of all line keys and service keys, including those that have ended or were only proposed.
	Registered map[ledger.Hash]bool

	genesis  ledger.Hash                       // of the first transaction's envelope
	sets     map[ledger.Hash]*ledger.MemberSet // including those that were only proposed
	previous *ledger.MemberSet                 // before the last change of members
}

// CheckCopy reads the channel's log in a backup. It checks that the entries begin with the genesis block and match the
// checkpoint, and that a quorum has cosigned that. It validates no block, so it shows damage, but not forgery.
func (c Channel) CheckCopy(ctx context.Context, backup *zip.Reader) (*LoggedKeys, error) {
	s, err := channelIn(backup, c.Data, c.Name)
	if err != nil {
		return nil, err
	}
	keys := &LoggedKeys{Registered: map[ledger.Hash]bool{}, sets: map[ledger.Hash]*ledger.MemberSet{}}
	err = readEntries(ctx, s, checkpointOf(s.note), func(_ tlog.Tile, _ []byte, entries [][]byte) error {
		for _, entry := range entries {
			if err := keys.addEntry(entry); err != nil {
				return fmt.Errorf("%s: %w", c.Data, err)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	genesis, err := ledger.ParseBlock(c.Genesis)
	if err != nil {
		return nil, err
	}
	if keys.genesis != ledger.Sum(genesis.Txs[0].Raw) {
		return nil, fmt.Errorf("the log in %s does not begin with the folder's genesis.block", c.Data)
	}
	if !isCosignedBy(keys.Members, s.note) && !isCosignedBy(keys.previous, s.note) {
		return nil, fmt.Errorf("the checkpoint in %s lacks valid cosignatures; stop the node and run quorate node check", c.Data)
	}
	return keys, nil
}

func isCosignedBy(set *ledger.MemberSet, note []byte) bool {
	if set == nil {
		return false
	}
	_, err := final.VerifyBy(set, note)
	return err == nil
}

func (k *LoggedKeys) addEntry(raw []byte) error {
	e, err := ledger.ParseEntry(raw)
	switch {
	case err != nil:
		return err
	case e.Tx != nil && k.genesis == ledger.Hash{}:
		k.genesis = ledger.Sum(e.Tx.Envelope)
	case e.Op != nil:
		k.addOperation(e.Op.Body)
	case e.Epoch != nil:
		set := k.sets[e.Epoch.MemberSet]
		if set == nil {
			return errors.New("a block names a member set that the log lacks")
		}
		if set != k.Members {
			k.previous = k.Members
			k.Members = set
		}
	}
	return nil
}

func (k *LoggedKeys) addOperation(body []byte) {
	_, args, _ := ledger.ParseBody(body) // The members have accepted it.
	var document []byte
	switch op := args.(type) {
	case *ledger.Consortium:
		document = op.MemberSet
	case *ledger.MemberSetChange:
		document = op.Document
	case *ledger.LineKey:
		k.Registered[ledger.Sum(op.SPKI)] = true
	case *ledger.Propose:
		for _, inner := range op.Bodies {
			k.addOperation(inner)
		}
	}
	if document != nil {
		k.sets[ledger.Sum(document)], _ = ledger.ParseMemberSet(document) // No block names an invalid one.
	}
}
