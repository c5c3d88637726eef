package node

import (
	"context"
	"errors"
	"runtime"

	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// newCheckTurns shares the processors for decoding and authenticating transactions. A client is an address or a member,
// and gets half of them at most. The API limits how many requests can wait.
func newCheckTurns() *share.Turns {
	half := max(1, runtime.GOMAXPROCS(0)/2)
	return share.NewTurns(2*half, half)
}

// smallTransaction is the size in bytes up to which a client's transactions queue apart from its larger ones. A
// revocation then does not wait behind a factory's batches at the same address or member.
const smallTransaction = 16<<10 + ledger.SignatureRoom

// inTurn runs f, which checks a transaction of the given size, when the client in ctx has its turn. f must not wait for
// the loop or the network.
func (in *intake) inTurn(ctx context.Context, size int, f func() error) error {
	client := share.ClientOf(ctx)
	if size > smallTransaction {
		client += " large"
	}
	return in.turns.Do(ctx, client, f)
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
func (in *intake) parseInTurn(ctx context.Context, raw []byte) (tx *ledger.Parsed, err error) {
	err = in.inTurn(ctx, len(raw), func() error {
		tx, err = in.parsed.submission(raw)
		return err
	})
	return tx, err
}

// onTip waits for a turn of the client in ctx, and runs check on the newest tip.
//
// The transaction may depend on the block that the loop is executing, because other members can have made that block
// final already. So if check returns a *reason.Error, onTip waits for the loop, and checks once more if the tip is new.
func (in *intake) onTip(ctx context.Context, tx *ledger.Parsed, check func(*tip) error) error {
	var checked *state.State
	var outcome error
	attempt := func() error {
		t, err := in.tips.acquire()
		if err != nil {
			return err
		}
		defer t.Release()
		if t.ofHead != checked {
			checked = t.ofHead
			outcome = check(t)
		}
		return outcome
	}
	err := in.inTurn(ctx, sizeOf(tx), attempt)
	if _, refused := errors.AsType[*reason.Error](err); !refused {
		return err
	}
	if err := in.loop.await(ctx); err != nil {
		return err
	}
	return in.inTurn(ctx, sizeOf(tx), attempt)
}
