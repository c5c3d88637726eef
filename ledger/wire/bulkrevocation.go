package wire

import (
	"encoding/hex"
	"time"

	"github.com/quorate-pki/quorate/ledger"
)

// BulkRevocation describes a requested bulk revocation.
type BulkRevocation struct {
	Scope  string `json:"scope"`  // line-key, ca, organisation, batch
	Target string `json:"target"` // id of the line key, of the CA's key, of the organisation or of the batch
	From   uint64 `json:"from"`   // first log index to revoke
	Reason string `json:"reason"` // RFC 5280 section 5.3.1
}

// BulkRevocationEffect describes a bulk revocation that took effect.
type BulkRevocationEffect struct {
	BulkRevocation
	By      string    `json:"by"`
	Runs    uint64    `json:"runs"`    // number of ranges of entries that it revoked
	Entries uint64    `json:"entries"` // number of entries in those ranges
	Hash    string    `json:"hash"`    // tree hash over the ranges, hex
	Time    time.Time `json:"time"`    // block time
}

// Covers reports whether the bulk revocation, recorded at the log index at, revoked the publication p at the log index
// leaf.
func (c *BulkRevocationEffect) Covers(at, index uint64, p *Publication) bool {
	return c.From <= index && index < at &&
		(c.Scope == ledger.ScopeLineKey.String() &&
			(c.Target == p.Endorser && p.CA == "" || c.Target == p.ServiceKey) ||
			c.Scope == ledger.ScopeBatch.String() && c.Target == p.Batch ||
			c.Scope == ledger.ScopeCA.String() && c.Target == p.Endorser && p.CA != "" ||
			c.Scope == ledger.ScopeOrganisation.String() && c.Target == p.Owner)
}

// describeBulkRevocationEffects describes the bulk revocations among an entry's effects.
func describeBulkRevocationEffects(e *ledger.Effects) (out []BulkRevocationEffect) {
	for _, c := range e.BulkRevocations {
		asked := BulkRevocation{c.Scope.String(), hex.EncodeToString(c.Target), c.From, ledger.ReasonName(c.Reason)}
		out = append(out, BulkRevocationEffect{BulkRevocation: asked, By: e.Authority.String(),
			Runs: c.Runs, Entries: c.Entries, Hash: hex.EncodeToString(c.Hash[:]), Time: JSONTime(e.Time)})
	}
	return out
}
