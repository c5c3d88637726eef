package order

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// errSilent is the result of this member's own requests while it stays out of leadership.
var errSilent = errors.New("this member is staying out of leadership")

// transport implements raft.Transport with one raft.NetworkTransport per peer. The library trusts the sender named in a
// message, so transport rejects any message whose sender is not the peer that authenticated the connection.
type transport struct {
	self        string
	vet         vet
	snapshot    func(peer string, in *raft.InstallSnapshotRequest, raw []byte) error // Raft.vetSnapshot
	cfg         RaftConfig
	ended       context.Context // done when the engine starts to shut down
	library     hclog.Logger
	mu          sync.Mutex
	peers       map[string]*peerTransport // every current or former member contacted so far
	progress    progress
	in          chan raft.RPC
	quit        chan struct{}
	hasEntry    func(index, term uint64) bool
	log         *slog.Logger
	refused     logThrottle  // throttles the log of rejected messages, by peer
	rejoining   atomic.Bool  // this member is recovering its log and stays out of elections
	caughtUp    func()       // called when the recovering member has caught up
	excluded    []string     // the members that the rotation excludes
	excludeFrom time.Time    // when this member begins to refuse their messages
	silentUntil atomic.Int64 // until when this member sends no requests, in nanoseconds since begin
	begin       time.Time
	leadership  atomic.Pointer[context.Context] // ends with this member's leadership; nil if it has never led
	close       sync.Once
	calls       sync.WaitGroup // running calls of whileOpen; Add is guarded by mu
	onHeartbeat atomic.Pointer[func(raft.RPC)]
}

// peerTransport is the transport for one peer.
type peerTransport struct {
	*raft.NetworkTransport
	stream *stream
	beats  chan struct{} // signals that the peer has answered a heartbeat
}

// errUnreachable means that a connection to the peer failed.
var errUnreachable = errors.New("the member cannot be reached")

// newTransport returns a transport that receives requests until Close, and sends requests until ended is done.
func newTransport(
	ended context.Context,
	cfg RaftConfig,
	hasEntry func(index, term uint64) bool,
	v vet,
	snapshot func(string, *raft.InstallSnapshotRequest, []byte) error,
	log hclog.Logger,
) *transport {
	t := &transport{
		ended:    ended,
		cfg:      cfg,
		library:  log,
		hasEntry: hasEntry,
		log:      cfg.Log,
		self:     cfg.Self,
		vet:      v,
		snapshot: snapshot,
		peers:    map[string]*peerTransport{},
		in:       make(chan raft.RPC),
		quit:     make(chan struct{}),
		begin:    time.Now(),
		refused:  logThrottle{now: time.Now},
	}
	if cfg.Listen != nil {
		go func() {
			<-t.quit
			_ = cfg.Listen.Close()
		}()
	}
	return t
}

// peer returns the transport for a member, and creates it on first use. It returns nil for an unknown name, for this
// member itself, and for a new peer after Close.
func (t *transport) peer(m string) *peerTransport {
	if m == t.self || !slices.ContainsFunc(t.vet.known(), func(set []string) bool { return slices.Contains(set, m) }) {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.peers[m]; p != nil {
		return p
	}
	select {
	case <-t.quit:
		return nil
	default:
	}
	s := &stream{
		peer:   m,
		dial:   t.cfg.Dial,
		accept: make(chan net.Conn),
		large:  make(chan struct{}, maxLarge),
		ended:  t.ended,
		quit:   make(chan struct{}),
	}
	p := &peerTransport{raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:  s,
		MaxPool: 3,
		Timeout: messageTimeout,
		Logger:  t.library,
	}), s, make(chan struct{}, 1)}
	p.SetHeartbeatHandler(func(rpc raft.RPC) { t.heartbeat(m, rpc) })
	t.peers[m] = p
	go t.merge(m, p)
	return p
}

// heartbeat passes a peer's heartbeat to the library. The library handles it on the connection's goroutine, which its
// shutdown does not wait for, and panics if it cannot store a new term. Close must therefore wait for the handler,
// because the store is closed next.
func (t *transport) heartbeat(peer string, rpc raft.RPC) {
	if !t.admit(peer, rpc) {
		return
	}
	handle := t.onHeartbeat.Load()
	if handle == nil {
		t.pass(rpc) // the library has not started yet; queue the heartbeat so that the leader does not time out
		return
	}
	err := t.whileOpen(func() error {
		(*handle)(rpc)
		return nil
	})
	if err != nil {
		rpc.Respond(nil, err)
	}
}

// accept passes each incoming connection to the transport of its authenticated peer.
func (t *transport) accept(l net.Listener) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		from, ok := c.(interface{ Peer() string })
		var p *peerTransport
		if ok {
			p = t.peer(from.Peer())
		}
		if p == nil {
			_ = c.Close()
			continue
		}
		select {
		case p.stream.accept <- c:
		case <-t.quit:
			_ = c.Close()
			return
		}
	}
}

// merge checks a peer's requests and passes them to the library.
func (t *transport) merge(peer string, p *peerTransport) {
	for {
		select {
		case rpc := <-p.Consumer():
			if !t.admit(peer, rpc) {
				continue
			}
			select {
			case t.in <- rpc:
			case <-t.quit:
				return
			}
		case <-t.quit:
			return
		}
	}
}

// admit reports whether a request may be passed to the library. The request must name its real sender and be one that
// an honest member could send. admit responds to rejected requests itself, and passes snapshots on through install.
func (t *transport) admit(peer string, rpc raft.RPC) bool {
	msg, ok := rpc.Command.(raft.WithRPCHeader)
	if !ok || string(msg.GetRPCHeader().ID) != peer || string(msg.GetRPCHeader().Addr) != peer {
		t.refuse(peer, rpc, invalidMessage("a message that names a different sender"))
		return false
	}
	if t.excludes(peer) { // check this before the costly validation of its blocks
		t.refuse(peer, rpc, errExcluded)
		return false
	}
	if err := t.whileOpen(func() error { return t.vet.message(peer, rpc.Command) }); err != nil {
		t.refuse(peer, rpc, err)
		return false
	}
	switch c := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		t.follow(c)
		return true
	case *raft.InstallSnapshotRequest:
		return t.install(peer, c, rpc)
	default:
		if t.rejoining.Load() {
			rpc.Respond(nil, errRejoins)
			return false
		}
		return true
	}
}

// whileOpen runs ask, which uses the app or the store, unless the transport is closed. Close waits for running calls.
func (t *transport) whileOpen(ask func() error) error {
	t.mu.Lock()
	select {
	case <-t.quit:
		t.mu.Unlock()
		return ErrStopped
	default:
	}
	t.calls.Add(1)
	t.mu.Unlock()
	defer t.calls.Done()
	return ask()
}

func (t *transport) refuse(peer string, rpc raft.RPC, err error) {
	if !errors.Is(err, errExcluded) && !errors.Is(err, errNoLeader) {
		if unlogged, allowed := t.refused.allow(peer); allowed {
			t.log.Warn("a message is refused", "peer", peer, "err", err, "unlogged", unlogged)
		}
	}
	if rpc.Reader != nil {
		_, _ = io.Copy(io.Discard, rpc.Reader) // skip the snapshot data to reach the next message
	}
	rpc.Respond(nil, err)
}

// install reads and checks a snapshot, and passes it to the library if it is valid. It always returns false.
func (t *transport) install(peer string, in *raft.InstallSnapshotRequest, rpc raft.RPC) bool {
	raw, err := t.readSnapshot(peer, in, rpc.Reader)
	if errors.Is(err, errSnapshotApplied) { // report success, so that the leader continues after the snapshot
		term := t.vet.term()
		rpc.Respond(&raft.InstallSnapshotResponse{Term: term, Success: in.Term >= term}, nil)
		return false
	}
	if err != nil {
		t.refuse(peer, rpc, err)
		return false
	}
	return t.pass(raft.RPC{Command: in, Reader: bytes.NewReader(raw), RespChan: rpc.RespChan})
}

// readSnapshot reads the snapshot that follows a request, and checks it.
func (t *transport) readSnapshot(peer string, in *raft.InstallSnapshotRequest, from io.Reader) ([]byte, error) {
	raw, err := io.ReadAll(from)
	if err != nil {
		return nil, err
	}
	if int64(len(raw)) != in.Size {
		return nil, errSnapshot
	}
	if err := t.whileOpen(func() error { return t.snapshot(peer, in, raw) }); err != nil {
		return nil, err
	}
	return raw, nil
}

// errRejoins is the response to vote requests while this member is recovering its log.
var errRejoins = errors.New("this member is still recovering its Raft log")

// follow lets a recovering member vote again once it has an entry that the leader committed in its own term. Its log
// then contains everything that it may have helped to commit before the loss.
func (t *transport) follow(a *raft.AppendEntriesRequest) {
	if t.rejoining.Load() && a.LeaderCommitIndex > 0 && t.hasEntry(a.LeaderCommitIndex, a.Term) {
		t.rejoining.Store(false)
		t.caughtUp()
	}
}

// hasEntry returns a function that reports whether this member has the entry with an index and term, either in its log
// or under a snapshot that ends in that term.
func hasEntry(logs raft.LogStore, snapshots raft.SnapshotStore) func(index, term uint64) bool {
	return func(index, term uint64) bool {
		var l raft.Log
		if logs.GetLog(index, &l) == nil {
			return l.Term == term
		}
		// The library answers no request between storing a snapshot and restoring it.
		kept, err := snapshots.List()
		return err == nil && len(kept) > 0 && kept[0].Index >= index && kept[0].Term == term
	}
}

// errExcluded is the response to a peer that this member currently excludes.
var errExcluded = errors.New("this member is excluding the sender")

// errNoLeader is the response to a transfer of leadership while this member knows no leader.
var errNoLeader = errors.New("this member knows no leader")

// exclude rejects all messages of the given members from a time on. It replaces the list of the previous call.
func (t *transport) exclude(members []string, from time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.excluded = members
	t.excludeFrom = from
}

// mayLead reports whether a member is neither excluded nor about to be.
func (t *transport) mayLead(member string) bool {
	t.mu.Lock()
	excluded := slices.Contains(t.excluded, member)
	t.mu.Unlock()
	return !excluded && !t.excludes(member)
}

// excludes reports whether a peer is excluded now. Either the rotation has chosen it and it has had its time to hand
// over, or RaftConfig.Excluded names it.
func (t *transport) excludes(peer string) bool {
	t.mu.Lock()
	inTurn := slices.Contains(t.excluded, peer) && !time.Now().Before(t.excludeFrom)
	t.mu.Unlock()
	return inTurn || t.cfg.Excluded != nil && t.cfg.Excluded(peer)
}

// pass queues a request for the library. It returns false, so that the caller does not also pass the original.
func (t *transport) pass(rpc raft.RPC) bool {
	select {
	case t.in <- rpc:
	case <-t.quit:
	}
	return false
}

// silence stops this member's outgoing requests for the duration d, so it can neither lead nor be a candidate. The
// others elect a new leader, who overwrites any entries that only this member has.
func (t *transport) silence(d time.Duration) { t.silentUntil.Store(int64(time.Since(t.begin) + d)) }

func (t *transport) to(id raft.ServerID) (*peerTransport, error) {
	if time.Since(t.begin) < time.Duration(t.silentUntil.Load()) {
		return nil, errSilent
	}
	p := t.peer(string(id))
	if p == nil {
		return nil, fmt.Errorf("no member %q", id)
	}
	return p, nil
}

// Consumer implements raft.Transport.
func (t *transport) Consumer() <-chan raft.RPC { return t.in }

// LocalAddr implements raft.Transport.
func (t *transport) LocalAddr() raft.ServerAddress { return raft.ServerAddress(t.self) }

// AppendEntriesPipeline implements raft.Transport. Pipelining is not supported, because a pipeline would keep sending
// while this member is silenced. Only one block is in flight at a time anyway.
func (t *transport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// AppendEntries implements raft.Transport. While this member leads, it waits for an unreachable peer instead of
// returning an error. The library would back off exponentially, so a peer that returns after 30 seconds would get
// nothing for up to ten more.
func (t *transport) AppendEntries(
	id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	args.Entries = isolateConfiguration(args.Entries) // the library advances by the entries that were actually sent
	for {
		p, err := t.to(id)
		if err != nil {
			return err
		}
		err = t.checkResponse(id, p.AppendEntries(id, target, args, resp), args.Term, &resp.Term)
		heartbeat := args.PrevLogEntry == 0 && len(args.Entries) == 0 // It has its own backoff limit.
		if !heartbeat && errors.Is(err, errUnreachable) && t.awaitPeer(p, string(id), args.Term) {
			continue
		}
		if err != nil {
			return err
		}
		if heartbeat {
			signal(p.beats)
		} else if resp.Success {
			t.progress.note(string(id), args.PrevLogEntry+uint64(len(args.Entries)))
		}
		return nil
	}
}

// awaitPeer waits until a peer answers a heartbeat again. It returns false if this member no longer leads the term, or
// the peer is no longer a member.
func (t *transport) awaitPeer(p *peerTransport, name string, term uint64) bool {
	leadership := t.leadership.Load()
	if leadership == nil {
		return false
	}
	look := time.NewTicker(electionFor * t.cfg.Heartbeat)
	defer look.Stop()
	for {
		select {
		case <-p.beats:
			return true
		case <-look.C:
			if members, _ := t.cfg.Now(); t.vet.term() != term || !slices.Contains(members, name) {
				return false
			}
		case <-(*leadership).Done():
			return false
		case <-t.ended.Done():
			return false
		case <-t.quit:
			return false
		}
	}
}

// RequestVote implements raft.Transport.
func (t *transport) RequestVote(
	id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	if t.rejoining.Load() {
		return errRejoins
	}
	p, err := t.to(id)
	if err != nil {
		return err
	}
	return t.checkResponse(id, p.RequestVote(id, target, args, resp), args.Term, &resp.Term)
}

// RequestPreVote implements raft.WithPreVote.
func (t *transport) RequestPreVote(
	id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	if t.rejoining.Load() {
		return errRejoins
	}
	p, err := t.to(id)
	if err != nil {
		return err
	}
	return t.checkResponse(id, p.RequestPreVote(id, target, args, resp), args.Term, &resp.Term)
}

// InstallSnapshot implements raft.Transport.
func (t *transport) InstallSnapshot(
	id raft.ServerID,
	target raft.ServerAddress,
	args *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse,
	data io.Reader,
) error {
	p, err := t.to(id)
	if err != nil {
		return err
	}
	return t.checkResponse(id, p.InstallSnapshot(id, target, args, resp, data), args.Term, &resp.Term)
}

// TimeoutNow implements raft.Transport.
func (t *transport) TimeoutNow(
	id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse,
) error {
	p, err := t.to(id)
	if err != nil {
		return err
	}
	return p.TimeoutNow(id, target, args, resp)
}

// checkResponse rejects a response with an implausibly high term. It also rejects a higher term from an excluded peer,
// which would end this member's term. An excluded peer's response in the same term is accepted, because its vote may be
// needed for a majority.
func (t *transport) checkResponse(id raft.ServerID, err error, asked uint64, term *uint64) error {
	answered := *term
	*term = 0 // The library must not see the term of a response that is rejected.
	if err != nil {
		return err
	}
	if err := t.vet.checkTerm(answered); err != nil {
		return err
	}
	if answered > asked && t.excludes(string(id)) {
		return errExcluded
	}
	*term = answered
	return nil
}

// EncodePeer implements raft.Transport. An address is a member's name.
func (t *transport) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte { return []byte(addr) }

// DecodePeer implements raft.Transport.
func (t *transport) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

// SetHeartbeatHandler implements raft.Transport.
func (t *transport) SetHeartbeatHandler(cb func(raft.RPC)) { t.onHeartbeat.Store(&cb) }

// Close implements raft.WithClose.
func (t *transport) Close() error {
	var errs []error
	t.close.Do(func() {
		t.mu.Lock()
		close(t.quit)
		for _, p := range t.peers {
			errs = append(errs, p.Close()) // also closes its stream
		}
		t.mu.Unlock()
		t.calls.Wait()
		// Close does not wait for goroutines that are reading a snapshot. They end when the connection's owner closes
		// it.
	})
	return errors.Join(errs...)
}
