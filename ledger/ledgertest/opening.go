package ledgertest

import (
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// Opening returns a signed opening of a log that starts at the given channel record. A quorum of the genesis members
// has voted for that header and sealed the previous log.
func (c *Consortium) Opening(on record.Channel, log uint64) *ledger.SignedOpening {
	start := ledger.Position{Log: on.Log, Height: on.Height, Header: on.Header}
	o := &ledger.Opening{Version: 1, Channel: on.Channel, Log: log, Start: start, Key: c.Set.Proposer(log)}
	var votes []ledger.SignedLogVote
	for _, m := range c.Set.Members[:c.Set.Quorum] {
		key := c.Key(m.Name + "/block")
		id := ledger.Sum(m.Keys[ledger.KeyBlock])
		o.Seals = append(o.Seals, ledger.SignSeal(&ledger.Seal{
			Version:  1,
			Channel:  on.Channel,
			Log:      log - 1,
			Position: start,
			Key:      id,
		}, key))
		votes = append(votes, ledger.SignVote(&ledger.LogVote{
			Version: 1,
			Channel: on.Channel,
			Log:     on.Log,
			Height:  on.Height,
			Header:  on.Header,
			Key:     id,
		}, key))
	}
	var err error
	if o.Certificate, err = ledger.Certify(votes); err != nil {
		panic(err)
	}
	who, _ := c.Set.ByBlockKey(o.Key)
	s := ledger.SignOpening(o, c.Key(who.Name+"/block"))
	return &s
}
