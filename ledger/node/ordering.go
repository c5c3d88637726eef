package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path"
	"strconv"
	"sync/atomic"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/peer"
)

// Each log has its own orderer, with its own directory, Raft terms and connections. When the next log opens, the node
// stops the previous orderer, notifies the commit machine, and starts a new orderer at the start of the new log.

// ordering holds the engine of the open log. Any goroutine may use the engine, but only one at a time replaces it.
type ordering struct {
	cfg      *Config
	failure  *failure
	roster   *roster
	peers    *peers
	evidence *evidence
	requests *order.Requests // They outlive a log, like the backlog.

	current    atomic.Pointer[logEngine] // nil between two logs
	logChanged chan struct{}             // signals that the open log may have changed
}

// logEngine is the engine of one log.
type logEngine struct {
	log  uint64
	raft *order.Raft
}

// raft returns the engine of the open log, or nil between two logs.
func (o *ordering) raft() *order.Raft {
	if engine := o.current.Load(); engine != nil {
		return engine.raft
	}
	return nil
}

// submit passes a transaction to the engine. It returns order.ErrBusy between two logs.
func (o *ordering) submit(ctx context.Context, tx order.Item) error {
	if engine := o.raft(); engine != nil {
		return engine.Submit(ctx, tx)
	}
	return fmt.Errorf("the orderer is being started: %w", order.ErrBusy)
}

// urge tells the engine with which transaction a member has asked for another leader. It does nothing between two logs.
func (o *ordering) urge(member string, tx order.Item) {
	if engine := o.raft(); engine != nil {
		engine.Urge(member, tx)
	}
}

func (o *ordering) status() order.Status {
	if engine := o.raft(); engine != nil {
		return engine.Status()
	}
	return order.Status{Engine: "none", Tolerates: "nothing", Error: "the orderer is being started"}
}

// stranded reports whether the engine of the open log can never elect a leader again.
func (o *ordering) stranded() bool {
	engine := o.raft()
	return engine != nil && engine.Stranded()
}

// runs reports whether the engine of a log is running.
func (o *ordering) runs(log uint64) bool {
	engine := o.current.Load()
	return engine != nil && engine.log == log
}

// retire stops the engine of a sealed log, if one runs.
func (o *ordering) retire() {
	old := o.current.Swap(nil)
	if old == nil {
		return
	}
	if err := old.raft.Retire(); err != nil {
		o.cfg.Log.Info("stopping the orderer of a sealed log", "log", old.log, "err", err)
	}
}

// signalLogChange asks followLog to check that the running orderer belongs to the open log.
func (o *ordering) signalLogChange() {
	select {
	case o.logChanged <- struct{}{}:
	default:
	}
}

// removeOldOrderers deletes the files of the orderers of earlier logs. They never run again once the new opening is
// durable, and Raft's database never shrinks. The next start removes whatever an error or a crash leaves behind.
func (o *ordering) removeOldOrderers(open uint64) {
	if open == 0 {
		return
	}
	dir := path.Join(o.cfg.Dir, layout.Orderer)
	names, err := o.cfg.FS.List(dir)
	for _, name := range names {
		log, parseErr := strconv.ParseUint(name, 10, 64)
		if parseErr != nil {
			log = 0 // the files of log 0 are directly in dir
		}
		if log < open && name != layout.Rejoin {
			err = errors.Join(err, o.cfg.FS.RemoveAll(path.Join(dir, name)))
		}
	}
	if err != nil {
		o.cfg.Log.Info("removing the orderer files of sealed logs", "err", err)
	}
}

// start starts the engine of a log that begins with the given members, and removes the files of earlier ones.
func (o *ordering) start(ctx context.Context, log uint64, first *ledger.MemberSet, app order.App) error {
	if o.cfg.orders != nil {
		app = o.cfg.orders(app)
	}
	dir := path.Join(o.cfg.Dir, layout.OrdererOf(log))
	if err := durablefs.MkdirAll(o.cfg.FS, o.cfg.Dir, dir); err != nil {
		return err
	}
	rejoin := layout.Rejoin
	if log > 0 {
		rejoin = path.Join("..", rejoin) // Init wrote the marker without knowing which log is open
	}
	protocol := peer.RaftOf(log)
	dial := func(ctx context.Context, member string) (net.Conn, error) {
		return o.cfg.Network.Dial(ctx, protocol, member)
	}
	if o.cfg.dial != nil {
		dial = o.cfg.dial(log, dial)
	}
	engine := order.NewRaft(order.RaftConfig{
		Dir: dir, Storage: o.cfg.Storage, Rejoin: rejoin,
		Self: o.cfg.Member, Members: first.Names(), Quorum: int(first.Quorum),
		Now: o.roster.engineMembers, Known: o.roster.engineKnown,
		Excluded: o.evidence.isExcludedMember, Sealed: log,
		Requested: func() bool { return o.requests.Continue(o.cfg.Now()) },
		Listen:    o.cfg.Network.Streams(protocol), Dial: dial,
		Forward: o.peers.forward, Position: o.peers.position(log),
		Heartbeat: o.cfg.Heartbeat, Snapshot: o.cfg.Entries,
		Log: o.cfg.Log, Failed: func(err error) { _ = o.failure.fail(err) },
	})
	if err := engine.Start(ctx, app); err != nil {
		return errors.Join(err, engine.Close())
	}
	o.current.Store(&logEngine{log: log, raft: engine})
	o.removeOldOrderers(log)
	return nil
}

// leaderView identifies a leader and its view (Raft term).
type leaderView struct {
	leader string
	view   uint64
}

func (o *ordering) leaderView() leaderView {
	s := o.status()
	return leaderView{s.Leader, s.View}
}
