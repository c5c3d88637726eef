package member

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/peer"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// HealthPrefix is the path of the readiness check, whose body is the health report.
const HealthPrefix = "/readyz"

// maxProbes limits concurrent health checks. One client may have a quarter of them. The limit is generous, because a
// load balancer treats a refusal as a failure, and many load balancers may share one address.
const maxProbes = 256

// healthCacheTime is how long a health report is cached. Each report needs a turn of the node's main loop and two
// signature checks per member.
const healthCacheTime = 100 * time.Millisecond

// progress is how far a node has got in starting.
type progress struct {
	network   *peer.Network  // nil at first, and for a replica
	node      Node           // nil until the node is open; it then waits for its first quorum
	serving   bool           // the node serves clients
	responder *responder     // nil until the node serves clients
	row       *ledger.Member // this member's entry in the current member set; nil until it serves, and at a replica
}

// nodeStatus reports the health of the process's node. It does so before the node is open, so that an operator can see
// which members the node is waiting for.
type nodeStatus struct {
	cfg      MemberConfig
	channel  *Channel
	progress atomic.Pointer[progress]

	lock       chan struct{} // a lock that a context can interrupt; guards the fields below
	cached     wire.Health
	cachedAt   time.Time
	failingKey string // the file of the key that failed the last check
}

func newNodeStatus(cfg MemberConfig, channel *Channel) *nodeStatus {
	s := &nodeStatus{cfg: cfg, channel: channel, lock: make(chan struct{}, 1)}
	s.progress.Store(&progress{})
	return s
}

// running returns the node, or nil if it does not serve clients yet.
func (s *nodeStatus) running() Node {
	if p := s.progress.Load(); p.serving {
		return p.node
	}
	return nil
}

// health returns the node's health report.
func (s *nodeStatus) health(ctx context.Context) (wire.Health, error) {
	p := s.progress.Load()
	if p.node == nil {
		return s.starting(wire.Health{}, p.network), nil
	}
	select {
	case s.lock <- struct{}{}:
		defer func() { <-s.lock }()
	case <-ctx.Done():
		return wire.Health{}, ctx.Err()
	}
	if time.Since(s.cachedAt) < healthCacheTime {
		return s.cached, nil
	}
	h, err := p.node.Health(ctx)
	if s.cfg.replica != nil {
		s.cfg.replica.addHealth(&h)
	}
	if !p.serving {
		// A starting node has no checkpoint yet, but the rest of its report is valid. The report is not cached, because
		// it could outlive the ready line.
		return s.starting(h, p.network), nil
	}
	if err != nil {
		return h, err
	}
	s.checkKeys(&h, p.row)
	h.Readable = s.readable(ctx) == nil
	s.cached = h
	s.cachedAt = time.Now()
	return h, nil
}

// check is the node's readiness check at the monitor of a service in the same process.
func (s *nodeStatus) check(ctx context.Context) error {
	h, err := s.health(ctx)
	if err != nil {
		return err
	}
	if h.OK {
		return nil
	}
	fault := cmp.Or(faultOf(h), "the node is not healthy")
	if mayHaveLostQuorum(h) {
		fault += "; " + lostQuorumAdvice
	}
	return errors.New(fault)
}

// lostQuorumAdvice has a condition, because a node cannot tell a member that is down from one that has lost its disk.
const lostQuorumAdvice = "if this lasts because members have lost their data, the ledger needs a recovery plan from quorate node continue plan; see docs/guides/backups.md#a-quorum-has-lost-its-data"

// mayHaveLostQuorum reports whether one of several members cannot make blocks final for lack of the others. A member
// that has lost its data may well be reachable, and still neither vote for a leader nor for the block that is waiting.
func mayHaveLostQuorum(h wire.Health) bool {
	if h.OK || h.Reachability == nil || h.Replica != nil || h.Halted != nil || h.Diverged != "" {
		return false
	}
	if h.Reachability.MayFail < 0 {
		return true
	}
	return len(h.Cosigned) > 1 && (h.Orderer.Leader == "" || h.Lag > 0)
}

// faultOf returns the sentence that says why a node is not healthy. Anybody may read it, like the report itself. For a
// node that has diverged, it is the orderer's sentence, which has no details.
func faultOf(h wire.Health) string { return cmp.Or(h.Error, h.Orderer.Error) }

// starting marks a health report as that of a starting node, and adds the members that the node cannot reach.
func (s *nodeStatus) starting(h wire.Health, network *peer.Network) wire.Health {
	h.Channel = s.channel.Name
	h.Origin = s.channel.Set.Origin(0)
	h.Member = s.cfg.Name
	h.Starting = true
	h.OK = false
	why := "opening the data directory"
	if network != nil {
		h.Reachability = cmp.Or(h.Reachability, new(network.Reachability()))
		why = cmp.Or(network.MissingKey(), fmt.Sprintf("waiting for a quorum (%s)", h.Reachability))
	}
	h.Error = "starting: " + cmp.Or(h.Error, why)
	return h
}

// checkKeys marks h as unhealthy if a key outside the process does not sign. Anybody may read h, so only the log has
// the cause. The caller must hold s.lock.
func (s *nodeStatus) checkKeys(h *wire.Health, row *ledger.Member) {
	file, err := s.cfg.Keys.check(row)
	if err != nil {
		h.OK = false
		h.Error = fmt.Sprintf("the module or agent that has %s is slow or gone; the node resumes when it returns", file)
		if file != s.failingKey {
			s.cfg.Log.Error("a key failed its check", "file", file, "err", err)
		}
	}
	s.failingKey = file
}

// logWaiting logs which members or which command the node is waiting for, and again whenever that changes. It returns
// when the node is healthy for the first time, or when ctx ends.
func (s *nodeStatus) logWaiting(ctx context.Context) {
	started := time.Now()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for last := ""; ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		h, err := s.health(ctx)
		if err != nil || h.OK {
			return
		}
		if h.NeedsClockReset {
			continue // logClockReset has the whole command.
		}
		why := faultOf(h)
		// At first all members count as unreachable, because none has had the time to answer.
		missing := strings.Contains(why, "unreachable: ") && time.Since(started) > peer.SilentAfter
		if why != last && (missing || strings.Contains(why, "run quorate node ")) {
			s.cfg.Log.Warn(why)
			last = why
		}
	}
}

// logClockReset logs the command that a sole member needs each time that its clock turns out to have been ahead, until
// ctx ends. The health report is public, so it cannot have the paths.
func (s *nodeStatus) logClockReset(ctx context.Context) {
	key := filepath.Join(filepath.Dir(s.cfg.configFile), "offline", "governance.key")
	var logged bool
	for daemon.Sleep(ctx, 2*time.Second) {
		n := s.progress.Load().node
		if n == nil {
			continue
		}
		h, _ := n.Health(ctx) // A starting node returns its report together with an error.
		if h.NeedsClockReset && !logged {
			s.cfg.Log.Error(fmt.Sprintf("this node has signed with a clock that was ahead; if the clock is right now, stop the daemon and run quorate node reset-clock --config %s --signer %s",
				input.Quote(s.cfg.configFile), input.Quote(key)))
		}
		logged = h.NeedsClockReset
	}
}

// readiness serves /readyz. It answers 200 if the node is healthy and 503 otherwise, with the report as the body.
// /readyz/CHANNEL does the same, but only if the node runs that channel.
func readiness(
	channel string, health func(context.Context) (wire.Health, error), warnings func() map[string]string,
) http.Handler {
	return limitConcurrency(maxProbes, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if name, named := strings.CutPrefix(r.URL.Path, HealthPrefix+"/"); named && name != channel {
			problem.Write(w, reason.New(reason.UnknownChannel, "%q", name))
			return
		}
		h, err := health(r.Context())
		if err != nil {
			problem.Write(w, reason.New(reason.Stopping, ""))
			return
		}
		w.Header().Set("Content-Type", "application/json")
		if !h.OK {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		e := json.NewEncoder(w)
		e.SetIndent("", "  ")
		page := struct {
			wire.Health
			Warnings map[string]string `json:"warnings,omitempty"`
		}{h, map[string]string{}}
		maps.Copy(page.Warnings, warnings())
		if mayHaveLostQuorum(h) {
			page.Warnings["quorum"] = lostQuorumAdvice
		}
		_ = e.Encode(page) // The client may have disconnected.
	}))
}
