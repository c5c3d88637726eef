package node

import (
	"context"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/state"
)

// Health is what a node says of itself.
type Health struct {
	Channel   string               `json:"channel"`
	Origin    string               `json:"origin"`
	Member    string               `json:"member"`
	MemberSet uint64               `json:"member_set"` // number of the one in force
	Orderer   order.Status         `json:"orderer"`
	Height    uint64               `json:"height"`
	Final     uint64               `json:"final_height"`
	Lag       uint64               `json:"lag"` // ordered blocks that are not final here
	Size      uint64               `json:"size"`
	Cosigned  map[string]time.Time `json:"cosigned"`          // by member of the set in force: when it cosigned last, by its own clock
	Unheard   []string             `json:"unheard,omitempty"` // members that cosigned nothing since this node started: for them Cosigned is when that was
	Recovery  recoveryHealth       `json:"recovery"`
	Held      heldHealth           `json:"held"`
	Diverged  string               `json:"diverged,omitempty"`
	Trouble   string               `json:"trouble,omitempty"`
	Freshness time.Time            `json:"freshness"`
	Rules     uint64               `json:"rules"`             // version that the next block is judged by
	Newest    uint64               `json:"newest_rules"`      // version that this build judges by
	Builds    map[string]uint64    `json:"builds"`            // by member: newest protocol version of its build, as far as it told this node
	Upgrade   *Upgrade             `json:"upgrade,omitempty"` // a version that this build does not know
	OK        bool                 `json:"ok"`

	// Of a node that answers no readers yet; whoever starts it tells.
	Starting  bool     `json:"starting,omitempty"`
	Unreached []string `json:"unreached,omitempty"` // members that it has no connection with
}

// recoveryHealth is where a node is with votes, seals and openings: what stands between the members and a dishonest
// leader.
type recoveryHealth struct {
	Log       uint64            `json:"log"`             // number of the log that is open
	Votes     bool              `json:"votes"`           // blocks are voted for before they are cosigned
	Voted     int               `json:"voted"`           // blocks above the final one that this member voted for
	Certified uint64            `json:"certified"`       // height up to which a quorum voted
	Sealed    bool              `json:"sealed"`          // this member sealed the log, and the next has not opened
	Contested bool              `json:"contested"`       // two blocks of one height above the final one have votes
	Wants     map[string]uint64 `json:"wants,omitempty"` // by member: the log that it wants sealed
	spares    bool              // a quorum is there without any one member
	Dishonest []string          `json:"dishonest,omitempty"` // members that were proved to have signed two headers for one place; they do not lead
}

// heldHealth are the revocations that are shown as suspensions here, and that no final block has decided.
type heldHealth struct {
	Revocations int     `json:"revocations"`
	Oldest      float64 `json:"oldest_seconds"` // age; 0: there is none
}

// stuckFor is how long a block may wait for its quorum before the node calls it trouble.
const stuckFor = 10 * time.Second

// busyFor is how long the node may be at one thing before it says so instead of what it would find out.
const busyFor = 2 * time.Second

// Health asks the node how it is. It answers even when the disk does not.
func (n *Node) Health(ctx context.Context) (Health, error) {
	soon, cancel := context.WithTimeout(ctx, busyFor)
	defer cancel()
	h, err := look(soon, n, func() (Health, error) {
		h := n.loopHealth()
		n.healthy.Store(&h)
		return h, nil
	})
	switch {
	case err != nil && ctx.Err() == nil && soon.Err() != nil:
		if last := n.healthy.Load(); last != nil {
			h = *last // what it found out before: who watches the node's figures is to see none of them fall to nothing
		}
		h.Trouble = fmt.Sprintf("the node has been at one thing for over %s: its disk hangs, or the machine has too much to do", busyFor)
	case err != nil:
		return h, err
	}
	h.Member, h.Orderer = n.cfg.Member, n.engine().Status()
	switch {
	case n.exchange == nil:
	case h.Recovery.Votes && h.Recovery.spares:
		h.Orderer.Tolerates += "; a dishonest leader halts a log, and the others open the next"
	default:
		h.Orderer.Tolerates += "; no dishonest leader"
	}
	h.Newest, h.Builds = ledger.NewestRules, n.exchange.told(n.cfg.Member)
	h.Cosigned, h.Unheard = n.cosigned()
	now := n.cfg.Now()
	held, _, waits := n.holds.undecided(now)
	h.Held = heldHealth{held, waits.Seconds()}
	head, err := n.Head(ctx)
	if err != nil {
		return h, err
	}
	h.Origin, h.Final, h.Size, h.Freshness = head.Origin, head.Height, head.Size, head.Time
	if err := n.failed(); err != nil {
		h.Trouble = err.Error()
	}
	if h.Upgrade != nil && h.Upgrade.Stage == state.StageInForce.String() {
		h.Trouble = h.Upgrade.Message
	}
	h.OK = h.Diverged == "" && h.Trouble == "" && h.Orderer.Healthy
	return h, nil
}

// loopHealth is what only the loop knows.
func (n *Node) loopHealth() (h Health) {
	ch := n.machine.Head().Channel()
	h.MemberSet = n.members().Number
	if row := n.members().ByName(n.cfg.Member); row == nil && n.removedAt.IsZero() {
		h.Trouble = "this member is none yet: it waits for a member set that has it"
	} else if row == nil {
		h.Trouble = fmt.Sprintf("this member was removed by member set %d", n.members().Number)
	} else if err := n.haveKeys(); err != nil {
		h.Trouble = err.Error()
	} else if n.cfg.Network != nil {
		if err := n.cfg.Network.Shows(n.stands.Load().met); err != nil {
			h.Trouble = fmt.Sprintf("%v: %v", ErrKeys, err)
		}
	}
	h.Rules, h.Upgrade = ch.Rules, n.missing()
	h.Recovery = n.recovery()
	h.Channel, h.Height, h.Lag = ch.Name, ch.Height, uint64(n.machine.Pending())
	if why := n.machine.Divergence(); why != nil {
		h.Diverged = why.Error()
	}
	if d := n.ahead(); d > 0 {
		h.Trouble = fmt.Sprintf("the log is %s ahead of this node's clock; no new blocks until then", d)
	}
	if err := n.clockWrong(); err != nil {
		h.Trouble = err.Error()
	}
	if waits := n.cfg.Now().Sub(n.stuck); n.stuckAt != 0 && waits > stuckFor {
		h.Trouble = fmt.Sprintf("height %d has been without a quorum of cosignatures for %s", n.stuckAt, waits.Round(time.Second))
	}
	if !n.cleared {
		h.Trouble = n.waitingForQuorum()
	}
	if h.Recovery.Sealed {
		h.Trouble = fmt.Sprintf("log %d is sealed here: nothing is published until a quorum has sealed it and opened the next", h.Recovery.Log)
		if !h.Recovery.Votes && n.removedAt.IsZero() { // the others seal nothing any more, and need this member
			h.Trouble = fmt.Sprintf("log %d is sealed here, and since the members changed every one is needed in it: wipe this member, and have it rejoin", h.Recovery.Log)
		}
	}
	return h
}

// recovery is what the machine says of it, with members' names. On the loop.
func (n *Node) recovery() recoveryHealth {
	r := n.machine.Recovery()
	out := recoveryHealth{Log: n.machine.Log(), Votes: r.Votes, spares: r.Spares, Voted: r.Voted, Certified: r.Certified, Sealed: r.Sealed > n.machine.Log(), Contested: r.Contested, Wants: map[string]uint64{}}
	for _, m := range n.members().Members {
		if log, ok := r.Wants[n.members().CosignerName(m.Name)]; ok {
			out.Wants[m.Name] = log
		}
		if n.shuns(m.Name) {
			out.Dishonest = append(out.Dishonest, m.Name)
		}
	}
	if r.Want != nil {
		out.Wants[n.cfg.Member] = *r.Want
	}
	return out
}

// listened notes for Health what the machine has heard; on the loop, or before it runs.
func (n *Node) listened() {
	heard := n.machine.Cosigned()
	n.heard.Store(&heard)
}

// lastSecond is the last one that JSON has a form for, of the year 9999. A member may call any time its own.
const lastSecond = 253_402_300_799

// cosigned is when each member cosigned last. Who was never heard of gets older from this node's start on, as one that
// stopped then.
func (n *Node) cosigned() (at map[string]time.Time, unheard []string) {
	at = map[string]time.Time{}
	heard, set := *n.heard.Load(), n.members()
	for _, m := range set.Members {
		if t, ok := heard[set.CosignerName(m.Name)]; ok {
			at[m.Name] = time.Unix(int64(min(t, lastSecond)), 0).UTC()
			continue
		}
		at[m.Name], unheard = n.started.UTC(), append(unheard, m.Name)
	}
	return at, unheard
}
