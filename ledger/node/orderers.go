package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path"
	"slices"
	"strconv"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/peer"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
)

// Each log has its own orderer, with its own directory, Raft terms and connections. When the next log opens, the node
// stops the previous orderer, notifies the commit machine, and starts a new orderer at the start of the new log.

// ordering is the ordering engine of one log.
type ordering struct {
	log    uint64
	engine order.Orderer
	raft   *order.Raft // the same value as engine; nil in a single-member consortium
	// outgoing lists the leaders of earlier sealed logs, which this member avoids electing.
	outgoing []string
}

// retire stops the engine of a sealed log.
func (o *ordering) retire() error {
	if o.raft != nil {
		return o.raft.Retire()
	}
	return o.engine.Close()
}

// engine returns the engine of the open log. Between two logs it returns a placeholder that rejects all transactions.
func (n *Node) engine() order.Orderer {
	if o := n.orders.Load(); o != nil {
		return o.engine
	}
	return noEngine{diverged: n.diverged.Load()}
}

// raft returns the Raft engine of the open log. It returns nil in a single-member consortium and between two logs.
func (n *Node) raft() *order.Raft {
	if o := n.orders.Load(); o != nil {
		return o.raft
	}
	return nil
}

// noEngine is the placeholder that is used while no engine runs.
type noEngine struct {
	order.Orderer
	diverged bool // no engine will be started
}

// Submit implements order.Orderer. It always returns order.ErrBusy.
func (noEngine) Submit(context.Context, []byte) error {
	return fmt.Errorf("the orderer is being started: %w", order.ErrBusy)
}

// Status implements order.Orderer.
func (b noEngine) Status() order.Status {
	s := order.Status{Engine: "none", Tolerates: "nothing", Error: "the orderer is being started"}
	if b.diverged {
		s.Error = "this member has diverged and does not order blocks"
	}
	return s
}

// persistOpening durably records that the next log has opened, so that a restart begins in that log. It runs on the
// loop.
func (n *Node) persistOpening(o commit.Opened) error {
	file := layout.OpenedLog{Message: o.Message.Encode(), Blocks: [][]byte{}}
	for _, p := range o.Blocks {
		file.Blocks = append(file.Blocks, encodeBlock(p.Block))
	}
	d := o.Message.Decoded
	// After a crash before this write, the node starts in the sealed log, and peers resend the opening.
	if err := durablefs.Replace(n.cfg.FS, path.Join(n.cfg.Dir, layout.Opened), file.Encode()); err != nil {
		return fmt.Errorf("recording the opening of log %d: %w", d.Log, err)
	}
	n.opened = o.Message
	n.cfg.Log.Error("LOG OPENED: the previous log is sealed, and the channel continues in a new log", "log", d.Log, "start", d.Start.Height, "undecided", n.machine.Pending())
	n.signalLogChange()
	return nil
}

// encodeBlock returns the bytes of a block as it was ordered.
func encodeBlock(b *ledger.Block) []byte {
	var opening []byte
	if b.Opening != nil {
		opening = b.Opening.Raw
	}
	return ledger.EncodeBlock(b.Signed, opening, b.Txs)
}

// readOpened reads the opening of the newest log and the blocks that the log starts with. It returns nil in log 0.
func (n *Node) readOpened() (*ledger.OpeningMessage, []*ledger.Block, error) {
	name := path.Join(n.cfg.Dir, layout.Opened)
	if there, err := durablefs.Exists(n.cfg.FS, name); err != nil || !there {
		return nil, nil, err
	}
	raw, err := durablefs.Read(n.cfg.FS, name, layout.MaxOpened)
	if err != nil {
		return nil, nil, err
	}
	m, blocks, err := layout.ParseOpened(raw)
	if err != nil {
		return nil, nil, fmt.Errorf("reading %s: %w", layout.Opened, err)
	}
	return m, blocks, nil
}

// signalLogChange asks followLog to check that the running orderer belongs to the open log.
func (n *Node) signalLogChange() {
	select {
	case n.logChanged <- struct{}{}:
	default:
	}
}

// followLog starts a new orderer whenever a new log opens, until ctx ends.
func (n *Node) followLog(ctx context.Context) {
	for {
		select {
		case <-n.logChanged:
		case <-ctx.Done():
			return
		}
		if err := n.order(ctx); err != nil && ctx.Err() == nil {
			n.cfg.Log.Error("the node has failed and is stopping", "err", n.fail(err))
		}
	}
}

// order starts the orderer of the open log, after stopping that of an earlier log. It does nothing if the right one is
// running.
func (n *Node) order(ctx context.Context) error {
	if n.diverged.Load() {
		return nil // a running orderer continues, but its blocks have no effect
	}
	var last stalled
	log, err := onLoop(ctx, n, func() (uint64, error) { last = n.stalled; return n.machine.Log(), n.failed() })
	if err != nil {
		return err
	}
	old := n.orders.Load()
	if old != nil && old.log == log {
		return nil
	}
	if old != nil {
		n.orders.Store(nil)
		// This member had not asked for the seal, or knew no leader when it did.
		if last.log != old.log || last.leader == "" {
			last.leader = old.engine.Status().Leader
		}
		n.avoidLeader(last.leader)
		if err := old.retire(); err != nil {
			n.cfg.Log.Info("stopping the orderer of a sealed log", "log", old.log, "err", err)
		}
	}
	// Notify the machine even if no orderer was running, because the log may have opened while the node was starting.
	if err := n.run(ctx, func() error { return n.step(commit.Begun{Log: log}) }); err != nil {
		return err
	}
	if log < n.continued.Log {
		return nil // As a leader in this log, the member could sign a header that conflicts with one that it has lost.
	}
	next, start, err := n.newOrdering(ctx, log)
	if errors.Is(err, errOpeningUnknown) {
		n.cfg.Log.Info("waiting for a peer to send the log's opening", "log", log)
		return nil // order is called again when the opening arrives
	}
	if err != nil {
		return err
	}
	if err := next.engine.Start(ctx, start); err != nil {
		return errors.Join(err, next.engine.Close())
	}
	n.orders.Store(next)
	n.removeOldOrderers(log)
	return nil
}

// removeOldOrderers deletes the files of the orderers of earlier logs. They never run again once the new opening is
// durable, and Raft's database never shrinks. The next start removes whatever an error or a crash leaves behind.
func (n *Node) removeOldOrderers(open uint64) {
	if open == 0 {
		return
	}
	dir := path.Join(n.cfg.Dir, layout.Orderer)
	names, err := n.cfg.FS.List(dir)
	for _, name := range names {
		log, err2 := strconv.ParseUint(name, 10, 64)
		if err2 != nil {
			log = 0 // the files of log 0 are directly in dir
		}
		if log < open && name != layout.Rejoin {
			err = errors.Join(err, n.cfg.FS.RemoveAll(path.Join(dir, name)))
		}
	}
	if err != nil {
		n.cfg.Log.Info("removing the orderer files of sealed logs", "err", err)
	}
}

// origin describes the start of a log.
type origin struct {
	start   order.Ref // the block that precedes the log's first block
	members *ledger.MemberSet
}

// errOpeningUnknown means that the final checkpoint was cosigned in a log that has no final block yet, and this node
// lacks the opening. The members that opened the log resend the opening every 30 seconds.
var errOpeningUnknown = errors.New("this node has not received the log's opening yet")

// originOf returns the start of the open log. Log 0 starts at genesis. It runs on the loop.
func (n *Node) originOf(log uint64) (from origin, err error) {
	first := uint64(0) // height of the log's first block
	if o := n.opened; o != nil && o.Decoded.Log == log {
		from.start = order.Ref{Height: o.Decoded.Start.Height, Hash: o.Decoded.Start.Header}
		first = from.start.Height + 1
	} else if log > 0 {
		// The log's first block is final, so from.start is not needed.
		get := record.Getter(func(kind record.Kind, key []byte) ([]byte, error) { return n.store.Get(state.Key(kind, key)) })
		var r record.Opening
		if there, err := get.Into(record.KindOpening, state.Uint64Key(log), &r); err != nil {
			return from, err
		} else if !there {
			return from, fmt.Errorf("log %d: %w", log, errOpeningUnknown)
		}
		first = r.Height
	}
	from.members, err = n.machine.Head().MembersAt(first)
	return from, err
}

// avoidLeader records the leader of a sealed log, so that this member avoids electing it in the next log for a while.
// That leader may have stalled the log, although there is no proof. The list keeps only the most recent leaders, as
// many as can be dishonest. It is copied because the old engine still uses it.
func (n *Node) avoidLeader(leader string) {
	set := n.members()
	n.outgoing = slices.DeleteFunc(slices.Clone(n.outgoing), func(name string) bool { return name == leader })
	if leader != "" {
		n.outgoing = append(n.outgoing, leader)
	}
	n.outgoing = n.outgoing[max(0, len(n.outgoing)-(len(set.Members)-int(set.Quorum))):]
}

// newOrdering creates the engine for a log and the order.App to start it with.
func (n *Node) newOrdering(ctx context.Context, log uint64) (*ordering, order.App, error) {
	from, err := onLoop(ctx, n, func() (origin, error) { return n.originOf(log) })
	if err != nil {
		return nil, nil, err
	}
	dir := path.Join(n.cfg.Dir, layout.OrdererOf(log))
	pool := order.PoolConfig{Classify: n.parsed.classify, Work: n.parsed.work, Weight: n.parsed.weight,
		Account: n.poolAccount, Pause: n.pauseCalls}
	failed := func(err error) { _ = n.fail(err) }
	var start order.App = app{n: n, log: log, start: from.start}
	if n.cfg.orders != nil {
		start = n.cfg.orders(start)
	}
	if err := durablefs.MkdirAll(n.cfg.FS, n.cfg.Dir, dir); err != nil {
		return nil, nil, err
	}
	rejoin := layout.Rejoin
	if log > 0 {
		rejoin = path.Join("..", rejoin) // Init wrote the marker without knowing which log is open
	}
	protocol := peer.RaftOf(log)
	dial := func(ctx context.Context, member string) (net.Conn, error) {
		return n.cfg.Network.Dial(ctx, protocol, member)
	}
	if n.cfg.dial != nil {
		dial = n.cfg.dial(log, dial)
	}
	r := order.NewRaft(order.RaftConfig{Dir: dir, Storage: n.cfg.Storage,
		Self: n.cfg.Member, Members: memberNames(from.members), Quorum: int(from.members.Quorum),
		Now: n.engineMembers, Known: n.engineKnown, Listen: n.cfg.Network.Streams(protocol), Dial: dial,
		Forward: n.exchange.forward, Position: n.exchange.position(log), Banned: n.isBannedMember, Outgoing: n.outgoing, Pool: pool, Log: n.cfg.Log, Failed: failed, Rejoin: rejoin,
		Heartbeat: n.cfg.Heartbeat, Snapshot: n.cfg.Entries})
	return &ordering{log: log, engine: r, raft: r, outgoing: n.outgoing}, start, nil
}

// startPeers starts serving the other members and sending to them.
func (n *Node) startPeers() {
	n.serving = n.cfg.Network.ServeHTTP(n.peerHandler())
	requests := n.cfg.Network.Streams(peer.Exchange)
	n.exchange.wg.Go(func() { _ = n.serving.Serve(requests) })
	if n.cfg.Listen != nil {
		n.exchange.wg.Go(func() {
			if err := n.cfg.Network.Serve(n.cfg.Listen); err != nil {
				_ = n.fail(fmt.Errorf("listening for peers: %w", err))
			}
		})
	}
	n.exchange.start(n.running)
}
