package node

import (
	"context"
	"fmt"
	"net/http"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/order"
)

// Before a member installs a Raft snapshot, it asks its peers what their Raft logs contain at the snapshot's index.

// position is the wire format of order.Position.
type position struct {
	_             struct{} `cbor:",toarray"`
	Version       uint64
	Term          uint64
	Height        uint64
	Header        ledger.Hash
	View          uint64
	Configured    uint64
	Configuration ledger.Hash
}

const maxPosition = 256

// position returns the order.RaftConfig.Position function for a log.
func (p *peers) position(log uint64) func(ctx context.Context, peer string, index uint64) (order.Position, error) {
	return func(ctx context.Context, peer string, index uint64) (order.Position, error) {
		raw, err := p.do(ctx, http.MethodGet, peer, fmt.Sprintf("%s%d/%d", pathPosition, log, index), nil, maxPosition)
		if err != nil {
			return order.Position{}, err
		}
		var at position
		if err := ledger.Decode(raw, &at); err != nil {
			return order.Position{}, fmt.Errorf("decoding a peer's Raft position: %w", err)
		}
		if at.Version != 1 {
			return order.Position{}, fmt.Errorf("a position of version %d", at.Version)
		}
		return order.Position{
			Term:          at.Term,
			Head:          order.Ref{Height: at.Height, Hash: at.Header, View: at.View},
			Configured:    at.Configured,
			Configuration: at.Configuration,
		}, nil
	}
}

func (o *ordering) positionIn(log, index uint64) (order.Position, error) {
	engine := o.current.Load()
	if engine == nil || engine.log != log {
		return order.Position{}, order.ErrNoPosition
	}
	return engine.raft.Position(index)
}
