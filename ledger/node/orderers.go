package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path"
	"slices"
	"strconv"

	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/peer"
	"github.com/quorate-pki/quorate/ledger/state"
)

// Every log has an orderer of its own, with its own directory, terms and connections. When the next log opens, the one
// of the log before is stopped, the machine is told that nothing more comes of it, and the next one is started where
// the log starts.

// ordering is the engine of a log.
type ordering struct {
	log    uint64
	engine order.Orderer
	raft   *order.Raft // the same; nil of a member alone
	// outgoing led logs before it when they were sealed, and are passed over.
	outgoing []string
}

// retire stops the engine of a log that is over.
func (o *ordering) retire() error {
	if o.raft != nil {
		return o.raft.Retire()
	}
	return o.engine.Close()
}

// engine is that of the log that is open. Between two logs it takes nothing.
func (n *Node) engine() order.Orderer {
	if o := n.orders.Load(); o != nil {
		return o.engine
	}
	return between{diverged: n.diverged.Load()}
}

// raft is engine of a member among several; nil of one alone, and between two logs.
func (n *Node) raft() *order.Raft {
	if o := n.orders.Load(); o != nil {
		return o.raft
	}
	return nil
}

// between is the engine while there is none.
type between struct {
	order.Orderer
	diverged bool // there will be none
}

func (between) Submit(context.Context, []byte) error {
	return fmt.Errorf("the orderer is being started: %w", order.ErrBusy)
}

func (b between) Status() order.Status {
	s := order.Status{Engine: "none", Tolerates: "nothing", Trouble: "the orderer is being started"}
	if b.diverged {
		s.Trouble = "this member diverged, and orders nothing"
	}
	return s
}

// opens makes the next log durable: from here on a restart begins in it. On the loop.
func (n *Node) opens(o commit.Opened) error {
	file := layout.OpenedLog{Message: o.Message.Encode(), Blocks: [][]byte{}}
	for _, p := range o.Blocks {
		file.Blocks = append(file.Blocks, encodeBlock(p.Block))
	}
	d := o.Message.Decoded
	// A crash before this: the log before, sealed; the peers tell of the opening again.
	if err := durable.Replace(n.cfg.FS, path.Join(n.cfg.Dir, layout.Opened), file.Encode()); err != nil {
		return fmt.Errorf("remembering that log %d opened: %w", d.Log, err)
	}
	n.opened = o.Message
	n.cfg.Log.Error("LOG OPENED: the log before it is sealed, and the channel goes on in the next", "log", d.Log, "start", d.Start.Height, "undecided", n.machine.Pending())
	n.turn()
	return nil
}

// encodeBlock is a block as it was ordered.
func encodeBlock(b *ledger.Block) []byte {
	var opening []byte
	if b.Opening != nil {
		opening = b.Opening.Raw
	}
	return ledger.EncodeBlock(b.Signed, opening, b.Txs)
}

// readOpened reads how the newest log opened; nil before any did.
func (n *Node) readOpened() (*ledger.OpeningMessage, []*ledger.Block, error) {
	name := path.Join(n.cfg.Dir, layout.Opened)
	if there, err := durable.Exists(n.cfg.FS, name); err != nil || !there {
		return nil, nil, err
	}
	raw, err := durable.Read(n.cfg.FS, name, layout.MaxOpened)
	if err != nil {
		return nil, nil, err
	}
	m, blocks, err := layout.ParseOpened(raw)
	if err != nil {
		return nil, nil, fmt.Errorf("reading %s: %w", layout.Opened, err)
	}
	return m, blocks, nil
}

// turn has the orderer of the log that is open be the one that runs.
func (n *Node) turn() {
	select {
	case n.turned <- struct{}{}:
	default:
	}
}

// followLog has the orderer follow the log until ctx ends.
func (n *Node) followLog(ctx context.Context) {
	for {
		select {
		case <-n.turned:
		case <-ctx.Done():
			return
		}
		if err := n.order(ctx); err != nil && ctx.Err() == nil {
			n.cfg.Log.Error("the node stops", "err", n.fail(err))
		}
	}
}

// order starts the orderer of the log that is open, after stopping another one's.
func (n *Node) order(ctx context.Context) error {
	if n.diverged.Load() {
		return nil // what runs goes on, and keeps nothing
	}
	var last stalled
	log, err := look(ctx, n, func() (uint64, error) { last = n.stalled; return n.machine.Log(), n.failed() })
	if err != nil {
		return err
	}
	old := n.orders.Load()
	if old != nil && old.log == log {
		return nil
	}
	if old != nil {
		n.orders.Store(nil)
		if last.log != old.log || last.leader == "" { // it heard that the log is sealed before it wanted that, or had lost sight of the leader then
			last.leader = old.engine.Status().Leader
		}
		n.passOver(last.leader)
		if err := old.retire(); err != nil {
			n.cfg.Log.Info("stopping the orderer of a log that is over", "log", old.log, "err", err)
		}
	}
	// Also where none ran: the log may have opened while this node was starting.
	if err := n.run(ctx, func() error { return n.step(commit.Begun{Log: log}) }); err != nil {
		return err
	}
	next, start, err := n.newOrdering(ctx, log)
	if errors.Is(err, errUntold) {
		n.cfg.Log.Info("waiting to be told how the log opened", "log", log)
		return nil // then it is this member's turn again
	}
	if err != nil {
		return err
	}
	if err := next.engine.Start(ctx, start); err != nil {
		return errors.Join(err, next.engine.Close())
	}
	n.orders.Store(next)
	n.forgetOrderers(log)
	return nil
}

// forgetOrderers removes what the orderers of logs before the open one kept: none runs again, since that this one
// opened is durable, and what raft takes of the disk it never gives back. What an error or a crash leaves goes with the
// next start.
func (n *Node) forgetOrderers(open uint64) {
	if open == 0 {
		return
	}
	dir := path.Join(n.cfg.Dir, layout.Orderer)
	names, err := n.cfg.FS.List(dir)
	for _, name := range names {
		log, no := strconv.ParseUint(name, 10, 64)
		if no != nil {
			log = 0 // its files lie there themselves
		}
		if log < open && name != layout.Rejoin {
			err = errors.Join(err, n.cfg.FS.RemoveAll(path.Join(dir, name)))
		}
	}
	if err != nil {
		n.cfg.Log.Info("removing the orderers of logs that are over", "err", err)
	}
}

// origin is where a log begins.
type origin struct {
	start   order.Ref // the block that its first one follows
	members *ledger.MemberSet
}

// errUntold: what is final here was cosigned in a log of which no block is final yet. How that opened only those know
// who opened it, and they tell it every half minute.
var errUntold = errors.New("how the log opened is not known here yet")

// originOf is where the log that is open begins, on the loop. Log 0 begins at genesis.
func (n *Node) originOf(log uint64) (from origin, err error) {
	first := uint64(0) // height
	if o := n.opened; o != nil && o.Decoded.Log == log {
		from.start = order.Ref{Height: o.Decoded.Start.Height, Hash: o.Decoded.Start.Header}
		first = from.start.Height + 1
	} else if log > 0 {
		// Its first block is final, so nobody asks what that follows.
		get := ledger.GetRecord(func(kind ledger.RecordKind, key []byte) ([]byte, error) { return n.store.Get(state.Key(kind, key)) })
		var r ledger.OpeningRecord
		if there, err := get.Into(ledger.RecordOpening, state.Uint64Key(log), &r); err != nil {
			return from, err
		} else if !there {
			return from, fmt.Errorf("log %d: %w", log, errUntold)
		}
		first = r.Height
	}
	from.members, err = n.machine.Head().MembersAt(first)
	return from, err
}

// passOver has who led a log when it was sealed lead none of the next for a while, as far as this member has a say in
// it. That it kept the log from going on is not proved; if it did, it would again. At most as many are passed over as
// may be dishonest, the last ones. The list of before is the old engine's.
func (n *Node) passOver(leader string) {
	set := n.members()
	n.outgoing = slices.DeleteFunc(slices.Clone(n.outgoing), func(name string) bool { return name == leader })
	if leader != "" {
		n.outgoing = append(n.outgoing, leader)
	}
	n.outgoing = n.outgoing[max(0, len(n.outgoing)-(len(set.Members)-int(set.Quorum))):]
}

// newOrdering makes the engine that the number of members asks for, in the log's own directory, and what it orders for.
func (n *Node) newOrdering(ctx context.Context, log uint64) (*ordering, order.App, error) {
	from, err := look(ctx, n, func() (origin, error) { return n.originOf(log) })
	if err != nil {
		return nil, nil, err
	}
	dir := path.Join(n.cfg.Dir, layout.OrdererOf(log))
	pool := order.PoolConfig{Classify: n.parsed.classify, Work: n.parsed.work}
	failed := func(err error) { _ = n.fail(err) }
	var start order.App = app{n: n, log: log, start: from.start}
	if n.cfg.orders != nil {
		start = n.cfg.orders(start)
	}
	if n.exchange == nil {
		return &ordering{log: log, engine: order.NewLocal(order.LocalConfig{FS: n.cfg.FS, Dir: dir, Log: n.cfg.Log, Rotate: n.cfg.Segment, Pool: pool, Failed: failed})}, start, nil
	}
	if err := durable.MkdirAll(n.cfg.FS, n.cfg.Dir, dir); err != nil {
		return nil, nil, err
	}
	rejoin := layout.Rejoin
	if log > 0 {
		rejoin = path.Join("..", rejoin) // Init made it before it knew which log is open
	}
	protocol := peer.RaftOf(log)
	dial := func(ctx context.Context, member string) (net.Conn, error) {
		return n.cfg.Network.Dial(ctx, protocol, member)
	}
	if n.cfg.dial != nil {
		dial = n.cfg.dial(log, dial)
	}
	r := order.NewRaft(order.RaftConfig{Dir: dir, Self: n.cfg.Member, Members: memberNames(from.members), Quorum: int(from.members.Quorum),
		Now: n.engineMembers, Known: n.engineKnown, Listen: n.cfg.Network.Streams(protocol), Dial: dial,
		Forward: n.exchange.forward, Position: n.exchange.position(log), Shun: n.shuns, Outgoing: n.outgoing, Pool: pool, Log: n.cfg.Log, Failed: failed, Rejoin: rejoin,
		Heartbeat: n.cfg.Heartbeat, Snapshot: n.cfg.Entries})
	return &ordering{log: log, engine: r, raft: r, outgoing: n.outgoing}, start, nil
}

// meetPeers serves the other members and begins to speak to them.
func (n *Node) meetPeers() {
	n.serving = n.cfg.Network.ServeHTTP(n.peerHandler())
	requests := n.cfg.Network.Streams(peer.Exchange)
	n.exchange.wg.Go(func() { _ = n.serving.Serve(requests) })
	n.exchange.wg.Go(func() {
		if err := n.cfg.Network.Serve(n.cfg.Listen); err != nil {
			_ = n.fail(fmt.Errorf("listening for peers: %w", err))
		}
	})
	n.exchange.start(n.running)
}
