package audittrail

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/reason"
)

// Contract is the name of the standard contract that holds the anchors.
const Contract = "audit"

// The contract's limits.
const (
	MinRetention = 30 * 24 * time.Hour
	MaxRetention = 11000 * 24 * time.Hour

	maxHeads   = 32
	maxStep    = 1 << 20 // by which the number of an anchor may grow
	anchorWork = 60_000
)

// notNewest is the refusal of an anchor that is not the newest.
var notNewest = reason.ContractRefused + 2

// quorumWait is how long Latest waits for a quorum of nodes before it relies on one.
const quorumWait = 2 * time.Second

// An Anchor is one value of a trail on the ledger. audit.star describes the fields. Its times are Unix seconds.
type Anchor struct {
	Number     int64  `json:"number"` // 0 if the trail has no anchor
	Previous   int64  `json:"previous"`
	Time       int64  `json:"time"`
	Heads      []Head `json:"heads"`
	KeepUntil  int64  `json:"keep_until"`
	RestoredTo *int64 `json:"restored_to"`
	Accepted   int64  `json:"accepted"` // the number of the newest anchor that has RestoredTo, or 0

	// EarlierUntil is the latest KeepUntil of all earlier anchors.
	EarlierUntil int64 `json:"earlier_until,omitempty"`

	// AsOf is when a quorum last confirmed that this is the newest anchor. Only Ledger.Latest sets it.
	AsOf time.Time `json:"-"`
}

// size returns how many records of a chain the anchor covers, or 0 if it does not name the chain.
func (a Anchor) size(chain string) (n int64) {
	for _, h := range a.Heads {
		if h.Chain == chain {
			n = h.Size
		}
	}
	return n
}

// A Head covers the records From+1 to Size of a chain. Hash and Time, in Unix milliseconds, are those of the last one.
type Head struct {
	Chain string `json:"chain"`
	From  int64  `json:"from"`
	Size  int64  `json:"size"`
	Hash  Hash   `json:"hash"`
	Time  int64  `json:"time"`
}

// Ledger is one trail's value on the ledger. A [Connection] implements it.
type Ledger interface {
	// Latest returns the newest anchor, or the zero anchor if the trail or the contract does not exist.
	Latest(ctx context.Context) (Anchor, error)
	// History yields all anchors, newest first.
	History(ctx context.Context) iter.Seq2[Anchor, error]
	// Call calls the contract's command "anchor".
	Call(ctx context.Context, arguments map[string]any) error
}

// A Connection is the Ledger of a real consortium. It verifies every anchor that it returns.
type Connection struct {
	Client       *client.Client
	Signer       ledger.Signer // the service key; only Call needs it
	Organisation string        // the operator's short name
	Trail        string
}

func (c Connection) key() string { return c.Organisation + "/" + c.Trail }

// Latest implements Ledger. One node cannot hide the newest anchor if the client can reach a quorum. Otherwise it can
// hide those of the last minute.
func (c Connection) Latest(ctx context.Context) (a Anchor, _ error) {
	wait, cancel := context.WithTimeout(ctx, quorumWait)
	defer cancel()
	nodes, err := c.Client.Newest(wait)
	if err != nil {
		nodes = c.Client
	}
	v, err := nodes.Contracts().Get(ctx, Contract, c.key())
	if err != nil {
		var found bool
		v, found, err = c.askEach(ctx, nodes)
		if err != nil {
			return a, err
		}
		if !found {
			return a, nil
		}
	}
	encoded, err := contract.ValueToJSON(v.Value)
	if err != nil {
		return a, err
	}
	a.AsOf = v.AsOf
	err = json.Unmarshal(encoded, &a)
	return a, err
}

// askEach reads the trail's value from one node after another. Nothing proves that a value does not exist, so askEach
// reports an absence only if no node has the value, and either all nodes or f+1 members say so.
func (c Connection) askEach(ctx context.Context, nodes *client.Client) (_ *client.Value, found bool, _ error) {
	ctx = client.WithAnnounced(ctx) // One announced node cannot establish an absence here.
	var absent client.Witnesses
	var failure error
	for _, node := range nodes.Each() {
		wait, cancel := context.WithTimeout(ctx, quorumWait)
		var v *client.Value
		var err error
		by := node.Attest(wait, func(ctx context.Context) { v, err = node.Contracts().Get(ctx, Contract, c.key()) })
		cancel()
		switch code, _ := reason.CodeOf(err); {
		case err == nil:
			return v, true, nil
		case code != reason.UnknownContract && !errors.Is(err, ledger.ErrNotFound):
			failure = err
		case by.NotFound:
			absent.Add(by.Witness)
		}
	}
	if absent.Enough() {
		return nil, false, nil
	}
	return nil, false, failure
}

// History implements Ledger.
func (c Connection) History(ctx context.Context) iter.Seq2[Anchor, error] {
	return func(yield func(Anchor, error) bool) {
		for e, err := range c.Client.Contracts().KeyHistory(ctx, Contract, c.key()) {
			if err != nil {
				yield(Anchor{}, err)
				return
			}
			var a Anchor
			if err := json.Unmarshal(e.Write.Value, &a); err != nil {
				yield(a, err)
				return
			}
			if !yield(a, nil) {
				return
			}
		}
	}
}

// Call implements Ledger.
func (c Connection) Call(ctx context.Context, arguments map[string]any) error {
	call, err := client.NewCall(Contract, "anchor", "", arguments)
	if err != nil {
		return err
	}
	if _, err = (&client.Caller{Client: c.Client, Signer: c.Signer, Work: anchorWork}).Call(ctx, call); err != nil {
		return fmt.Errorf("calling the contract %s: %w", Contract, err)
	}
	return nil
}
