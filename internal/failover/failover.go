// Package failover is the rule by which every reader chooses among the members' nodes.
//
// A request goes to the node that answered last. If that node fails, or is still silent after a short time, the request
// also goes to the next one, and so on. The earlier requests stay open, so a slow node can still answer. A node that
// was silent is not waited for again for a while. An answer that is much older than others counts as a failure.
package failover

import (
	"cmp"
	"context"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/reason"
)

const (
	// Patience is the default time for which a node may be silent before the next one is asked too.
	Patience = 400 * time.Millisecond
	// Long is the extra time that a node gets if repeating its work elsewhere is costly or unsafe.
	Long = 5 * time.Second

	silentFor = 30 * time.Second // how long a node's silence is remembered
	aliveFor  = 10 * time.Second // how long its answer is
	// maxAge is the age from which a proof shows that its node is behind. Members cosign every 30 seconds.
	maxAge = time.Minute
	// maxLag is how much older a proof may be than the newest one from any node.
	maxLag = 5 * time.Second
)

// Nodes is what a reader knows about its nodes, which are numbered from 0. It is safe for concurrent use.
type Nodes struct {
	first    atomic.Int64
	patience time.Duration
	*history
}

// history is shared by forks.
type history struct {
	count  atomic.Int64
	mu     sync.Mutex
	nodes  map[int]contact
	newest time.Time // of the proofs passed to Saw
}

// A contact is the outcome of the last request to a node.
type contact struct {
	at     time.Time
	silent bool
}

// New returns the state for count nodes. A patience of 0 means [Patience].
func New(count int, patience time.Duration) *Nodes {
	n := &Nodes{patience: cmp.Or(patience, Patience), history: &history{nodes: map[int]contact{}}}
	n.Resize(count)
	return n
}

// Count returns the number of nodes.
func (n *Nodes) Count() int { return int(n.count.Load()) }

// Resize changes the number of nodes, also for the forks of n. A call of [Ask] that has begun keeps the old number.
func (n *Nodes) Resize(count int) { n.count.Store(int64(count)) }

// Fork returns Nodes that share what n learns, but have their own first node.
func (n *Nodes) Fork() *Nodes {
	out := &Nodes{patience: n.patience, history: n.history}
	out.Prefer(n.First())
	return out
}

// First returns the node that the next request goes to first.
func (n *Nodes) First() int { return int(n.first.Load()) % n.Count() }

// Prefer makes a node the first. The number may exceed the count, and then wraps around.
func (n *Nodes) Prefer(node int) { n.first.Store(int64(node % n.Count())) }

// Alive reports whether the first node has answered within the last seconds.
func (n *Nodes) Alive() bool {
	last := n.contact(n.First())
	return !last.silent && time.Since(last.at) < aliveFor
}

// Saw records the time of a verified proof from any node.
func (n *Nodes) Saw(asOf, now time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.newest.After(now.Add(maxLag)) { // The clock was set back, and every node would seem to be behind.
		n.newest = time.Time{}
	}
	if asOf.After(n.newest) && !asOf.After(now.Add(maxLag)) {
		n.newest = asOf
	}
}

// Behind reports whether a verified proof that was attested at asOf is so old that the next node should be asked.
func (n *Nodes) Behind(asOf, now time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return now.Sub(asOf) > maxAge || n.newest.Sub(asOf) > maxLag
}

func (h *history) contact(node int) contact {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.nodes[node]
}

func (h *history) record(node int, silent bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.nodes[node] = contact{time.Now(), silent}
}

// An Answer is the result of a request to one node.
type Answer[T any] struct {
	Node  int
	Value T
	Err   error
	Alone bool // no other request is open
}

// Ask calls ask for one node after another, possibly concurrently, and yields the results as they arrive. The caller
// leaves the loop at the first result that it accepts, which cancels the other requests, and should call Prefer.
//
// Each node gets the time extra on top of the patience. Once all nodes have been asked and half of them have answered,
// Ask gives up on the rest soon, and yields nothing for them. An error counts as an answer if it has a reason code.
func Ask[T any](
	ctx context.Context, n *Nodes, extra time.Duration, ask func(ctx context.Context, node int) (T, error),
) iter.Seq[Answer[T]] {
	return func(yield func(Answer[T]) bool) {
		count := n.Count()
		first := n.First()
		if count == 1 {
			v, err := ask(ctx, 0)
			yield(Answer[T]{0, v, err, true})
			return
		}
		asking, cancel := context.WithCancel(ctx)
		defer cancel()
		r := round{Nodes: n, total: count, extra: extra, open: map[int]time.Time{}}
		defer r.finish(ctx)
		answers := make(chan Answer[T], count)
		for asked := 0; asked < count || len(r.open) > 0; {
			var timeout <-chan time.Time
			if asked < count {
				node := (first + asked) % count
				asked++
				r.open[node] = time.Now()
				go func() {
					v, err := ask(asking, node)
					answers <- Answer[T]{Node: node, Value: v, Err: err}
				}()
				timeout = time.After(r.wait(node, n.patience))
			}
			if asked == count {
				timeout = r.giveUp()
			}
			select {
			case a := <-answers:
				r.close(a.Node, a.Err)
				a.Alone = len(r.open) == 0
				if !yield(a) {
					return
				}
			case <-timeout:
				if asked == count && len(answers) == 0 {
					return
				}
			}
		}
	}
}

// A round is the state of one call of Ask.
type round struct {
	*Nodes
	total    int // of the nodes, when the round began
	extra    time.Duration
	open     map[int]time.Time // when each unanswered request was sent
	answered int
}

// wait returns how long to wait for a node that would normally get the time d.
func (r *round) wait(node int, d time.Duration) time.Duration {
	if last := r.contact(node); last.silent && r.extra == 0 && time.Since(last.at) < silentFor {
		return 0
	}
	return d + r.extra
}

// giveUp returns a channel that fires when the open requests are not worth waiting for, or nil while too few nodes have
// answered. A dishonest node answers fastest, so its answer alone must not end the wait for several others.
func (r *round) giveUp() <-chan time.Time {
	if 2*r.answered < r.total {
		return nil
	}
	limit := 2 * r.patience
	if len(r.open) > 1 {
		limit += Long
	}
	var left time.Duration
	for node, sent := range r.open {
		// A node that was silent still gets a moment, because it may have been asked only now.
		left = max(left, max(r.wait(node, limit), r.patience/4)-time.Since(sent))
	}
	return time.After(left)
}

func (r *round) close(node int, err error) {
	delete(r.open, node)
	if _, coded := reason.CodeOf(err); err == nil || coded {
		r.answered++
		r.record(node, false)
	}
}

// finish remembers the nodes that have used up their time.
func (r *round) finish(ctx context.Context) {
	for node, sent := range r.open {
		if ctx.Err() == nil && time.Since(sent) >= r.patience+r.extra {
			r.record(node, true)
		}
	}
}
