package offer

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// CommonHalt returns the halt that the nodes report. It returns an error if a statement should not be signed: no node
// has halted, the nodes disagree, one of them has executed the block, or no transaction is to blame.
func CommonHalt(reports []wire.Health) (*wire.Halt, error) {
	i := slices.IndexFunc(reports, func(h wire.Health) bool { return h.Halted != nil })
	if i < 0 {
		return nil, errors.New("none of the nodes has halted")
	}
	first := reports[i].Member
	halt := reports[i].Halted
	for _, h := range reports {
		switch {
		case h.Halted == nil && h.Height >= halt.Height:
			return nil,
				fmt.Errorf("%q has executed height %d, and would diverge if the others refused a transaction of it; give the halted nodes more memory and run quorate node retry", h.Member, halt.Height)
		case h.Halted != nil && (h.Halted.Block != halt.Block || h.Halted.Transaction != halt.Transaction ||
			!slices.Equal(h.Halted.Refused, halt.Refused)):
			return nil, fmt.Errorf("%q reports %q, but %q reports %q; agree on the transactions and name them with --transaction",
				first, halt, h.Member, h.Halted)
		}
	}
	if halt.Transaction == "" {
		return nil, fmt.Errorf("%q crashed at height %d outside any transaction, so a statement cannot help; report the bug", first, halt.Height)
	}
	return halt, nil
}

// StatementFor returns the statement that refuses the transaction that a node was running, if there is one, and those
// that it already refuses.
func StatementFor(h *wire.Halt) (*ledger.CrashStatement, error) {
	block, err := ledger.ParseHash(h.Block)
	if err != nil {
		return nil, fmt.Errorf("block %q: %w", h.Block, err)
	}
	a := &ledger.CrashStatement{Height: h.Height, Block: block}
	names := slices.Clone(h.Refused)
	if h.Transaction != "" {
		names = append(names, h.Transaction)
	}
	for _, name := range names {
		id, err := ledger.ParseHash(name)
		if err != nil {
			return nil, fmt.Errorf("transaction %q: %w", name, err)
		}
		a.Transactions = append(a.Transactions, id)
	}
	slices.SortFunc(a.Transactions, func(x, y ledger.Hash) int { return bytes.Compare(x[:], y[:]) })
	a.Transactions = slices.Compact(a.Transactions)
	return a, nil
}
