package ledgertest

import (
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// TwoHeaders has a member's block key sign two headers, of the version that genesis has, that differ in time alone.
func (c *Consortium) TwoHeaders(blockKey string, at ledger.Header) *ledger.Contradiction {
	at.Version, at.Proposer = ledger.HeaderVersion, ledger.Sum(c.SPKI(blockKey))
	a := ledger.SignHeader(&at, c.Key(blockKey))
	at.Time++
	b := ledger.SignHeader(&at, c.Key(blockKey))
	return ledger.Contradict(ledger.TwoHeaders, ledger.Encode(a), ledger.Encode(b))
}

// TwoVotes has a member's block key vote for two headers in one place.
func (c *Consortium) TwoVotes(blockKey string, at ledger.LogVote) *ledger.Contradiction {
	at.Version, at.Key = 1, ledger.Sum(c.SPKI(blockKey))
	a := ledger.SignVote(&at, c.Key(blockKey))
	at.Header[0]++
	b := ledger.SignVote(&at, c.Key(blockKey))
	return ledger.Contradict(ledger.TwoVotes, ledger.Encode(a), ledger.Encode(b))
}

// Cosigned is a checkpoint with a member's cosignature alone.
func (c *Consortium) Cosigned(cp tlog.Checkpoint, member, key string, time uint64) []byte {
	return tlog.FormatNote(cp, []tlog.Signature{tlog.Cosign(cp, c.Set.CosignerName(member), time, c.Key(key))})
}
