package final

import (
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
)

// keptRekeys is the number of most recent refused rekeys that a node stores. The limit keeps submitters from filling
// the disk.
const keptRekeys = 1024

// noteRekeys adds the bodies of refused rekeys to the batch. The log has only their digests, and a body cannot be
// rebuilt from its certificate because it also has a proof of possession. Blocks obtained by catching up have no
// bodies.
func (s *index) noteRekeys(b *pebble.Batch, blocks []*commit.Pending) error {
	var fresh []record.Record
	for _, p := range blocks {
		if p.Block != nil {
			fresh = append(fresh, refusedRekeys(p)...)
		}
	}
	if len(fresh) == 0 {
		return nil
	}
	fresh = fresh[max(0, len(fresh)-keptRekeys):]
	var old [][]byte // oldest first
	for rec, err := range records(s.db, record.KindRekey, nil, nil) {
		if err != nil {
			return err
		}
		old = append(old, rec.Key)
	}
	for _, key := range old[:max(0, len(old)+len(fresh)-keptRekeys)] {
		if err := b.Delete(state.Key(record.KindRekey, key), nil); err != nil {
			return err
		}
	}
	for _, rec := range fresh {
		if err := b.Set(state.Key(record.KindRekey, rec.Key), rec.Value, nil); err != nil {
			return err
		}
	}
	return nil
}

// refusedRekeys returns the refused rekeys of a block, in log order.
func refusedRekeys(p *commit.Pending) (out []record.Record) {
	for _, r := range p.Results {
		if !slices.ContainsFunc(r.Verdicts, func(v ledger.Verdict) bool { return !v.Code.OK() }) {
			continue
		}
		i := slices.IndexFunc(p.Block.Txs, func(t *ledger.Parsed) bool { return t.ID == r.ID })
		for at, v := range r.Verdicts {
			if v.Code.OK() {
				continue
			}
			body := p.Block.Txs[i].Bodies[at]
			if !ledger.Announces(body, ledger.OpRekey) {
				continue
			}
			if _, _, err := ledger.ParseBody(body); err == nil {
				out = append(out, record.Record{Key: record.RekeyKey(r.LogIndex, uint16(at)), Value: body})
			}
		}
	}
	return out
}
