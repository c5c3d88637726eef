package node

import (
	"context"
	"runtime"

	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
)

// turns limits the work that runs beside the loop, and shares it between clients. A client is an address or a member.
// The API limits how many requests of each kind can wait.
type turns struct {
	checks  *share.Turns // decoding and authenticating transactions; one client gets half of the processors
	dryRuns *share.Turns // a quarter of the processors, because no quota pays for dry runs
	queries *share.Turns // half of the processors
}

func newTurns() turns {
	half, quarter := max(1, runtime.GOMAXPROCS(0)/2), max(1, runtime.GOMAXPROCS(0)/4)
	return turns{checks: share.NewTurns(2*half, half), dryRuns: share.NewTurns(quarter, quarter),
		queries: share.NewTurns(2*quarter, 2*quarter)}
}

// smallTransaction is the size in bytes up to which a client's transactions queue apart from its larger ones. A
// revocation then does not wait behind a factory's batches at the same address or member.
const smallTransaction = 16<<10 + ledger.SignatureRoom

// inTurn runs f, which checks a transaction of the given size, when the client in ctx has its turn. f must not wait for
// the loop or the network.
func (n *Node) inTurn(ctx context.Context, size int, f func() error) error {
	client := share.ClientOf(ctx)
	if size > smallTransaction {
		client += " large"
	}
	return n.turns.checks.Do(ctx, client, f)
}

// sizeOf returns the approximate size of a transaction in bytes.
func sizeOf(tx *ledger.Parsed) int {
	size := len(tx.Raw)
	for _, body := range tx.Bodies {
		size += len(body)
	}
	return size
}

// parseInTurn parses a transaction for the ledger when the client in ctx has its turn.
func (n *Node) parseInTurn(ctx context.Context, raw []byte) (tx *ledger.Parsed, err error) {
	err = n.inTurn(ctx, len(raw), func() error {
		tx, err = n.parsed.submission(raw)
		return err
	})
	return tx, err
}
