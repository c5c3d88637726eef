package ledger

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger/internal/fastcbor"
)

// Operations that deal with a transaction whose execution crashes the members' nodes.
const (
	OpCrashStatement Op = 90 // the only operation of a transaction that a quorum of governance keys signs
	OpRelease        Op = 91 // only in a proposal
)

// MaxStatementDelay is the number of blocks within which a [CrashStatement] must follow the block that it names. An
// audit reports a refusal that has no statement by then.
const MaxStatementDelay = 1000

// A CrashStatement tells the members that have halted at a block to execute it without running some transactions. Each
// operation of those transactions gets the result reason.Crashed, and their signers are quarantined.
//
// The block's entries do not contain the statement, because each signer can make many valid signatures and members with
// different copies would compute different logs. The statement enters the log afterwards, as an ordinary transaction.
type CrashStatement struct {
	Height       uint64 `cbor:"1,keyasint"`
	Block        Hash   `cbor:"2,keyasint"` // see SignedHeader.Hash
	Transactions []Hash `cbor:"3,keyasint"` // ids of all refused transactions of the block, in ascending order
}

func (a *CrashStatement) check() error {
	if a.Height == 0 || len(a.Transactions) == 0 || len(a.Transactions) > MaxUnlogged {
		return fmt.Errorf("a statement cannot refuse %d transactions at height %d", len(a.Transactions), a.Height)
	}
	for i := 1; i < len(a.Transactions); i++ {
		if bytes.Compare(a.Transactions[i-1][:], a.Transactions[i][:]) >= 0 {
			return errors.New("the statement's transactions are not sorted or not distinct")
		}
	}
	return nil
}

// Covers reports whether a refuses every transaction that b refuses.
func (a *CrashStatement) Covers(b *CrashStatement) bool {
	return a.Block == b.Block &&
		!slices.ContainsFunc(b.Transactions, func(id Hash) bool { return !slices.Contains(a.Transactions, id) })
}

// CrashStatementOf returns the statement that is the only operation of tx, or nil.
func CrashStatementOf(tx *Parsed) *CrashStatement {
	raw := tx.Bodies[0]
	// Nodes call this before they know the sender, so it decodes nothing that has more items than a statement.
	if len(tx.Bodies) > 1 || !Announces(raw, OpCrashStatement) || !fastcbor.AtMost(raw, MaxUnlogged+16) {
		return nil
	}
	_, args, _ := ParseBody(raw) // a body that does not parse is refused in its turn
	a, _ := args.(*CrashStatement)
	return a
}

// Release ends the quarantine (record.Quarantine) of an organisation and of its keys.
type Release struct {
	Organisation OrgID `cbor:"1,keyasint"`
}
