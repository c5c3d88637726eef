package node

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/quorate-pki/quorate/ledger"
)

// clocks compares this member's clock with the Date headers of its peers' responses (RFC 9110 section 6.6.1). The times
// of blocks and cosignatures never go back, so one moment with a clock that is ahead would otherwise do lasting harm.
// It is safe for concurrent use.
type clocks struct {
	self string // this member's name

	mu      sync.Mutex
	samples map[string]clockSample // newest sample by peer
}

// A clockSample is the time that a peer has reported, with the local times of the request and of the response.
type clockSample struct{ date, asked, answered ledger.Millis }

// sampleLifetime is how long a sample counts. The announcer contacts each peer once a second.
const sampleLifetime ledger.Millis = 10_000

// recent reports whether the sample still counts. It goes by the wall clock on purpose, so that a step of this member's
// clock discards all samples. An error that a peer has corrected therefore cannot confirm one that begins here later.
func (s clockSample) recent(now ledger.Millis) bool {
	const overtaken = 1000 // Another goroutine may have taken the sample since the caller read the clock.
	return s.asked <= now+overtaken && now < s.asked+sampleLifetime
}

// latest returns the most that the peer's clock can show now. The header is rounded down to a second.
func (s clockSample) latest(now ledger.Millis) ledger.Millis {
	return s.date + 1000 + max(now, s.asked) - s.asked
}

// earliest returns the least that the peer's clock can show now.
func (s clockSample) earliest(now ledger.Millis) ledger.Millis {
	return s.date + max(now, s.answered) - s.answered
}

// note records the Date header of a peer's response.
func (c *clocks) note(peer, date string, asked, answered ledger.Millis) {
	t, err := http.ParseTime(date)
	if err != nil || t.Unix() < 0 {
		return
	}
	sample := clockSample{ledger.MillisOf(t), asked, answered}
	if !sample.recent(answered) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if old := c.samples[peer]; old.recent(answered) && old.asked > asked {
		return // A later request was answered first.
	}
	c.samples[peer] = sample
}

// quorumTime implements commit.Config.QuorumTime.
func (c *clocks) quorumTime(set *ledger.MemberSet, now ledger.Millis) ledger.Millis {
	c.mu.Lock()
	defer c.mu.Unlock()
	times := make([]ledger.Millis, len(set.Members)) // 0 for a member without a recent sample
	for i, m := range set.Members {
		if m.Name == c.self {
			times[i] = now
		} else if s := c.samples[m.Name]; s.recent(now) {
			times[i] = s.latest(now)
		}
	}
	slices.Sort(times)
	return times[len(times)-int(set.Quorum)]
}

// differing returns the members whose clocks are more than ledger.MaxTimeAhead earlier than now, and those whose clocks
// are that much later.
func (c *clocks) differing(set *ledger.MemberSet, now ledger.Millis) (earlier, later []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range set.Members {
		s := c.samples[m.Name]
		switch {
		case !s.recent(now):
		case now > s.latest(now)+ledger.MaxTimeAhead:
			earlier = append(earlier, m.Name)
		case s.earliest(now) > now+ledger.MaxTimeAhead:
			later = append(later, m.Name)
		}
	}
	return earlier, later
}

// wrong returns an error if now is ahead of, or behind, the clocks of more than half of the members. Such a member must
// not lead, because it would refuse every transaction. Fewer peers are not enough, because they may lie.
func (c *clocks) wrong(set *ledger.MemberSet, now ledger.Millis) error {
	earlier, later := c.differing(set, now)
	which := "ahead of"
	n := len(earlier)
	if len(later) > n {
		which = "behind"
		n = len(later)
	}
	if 2*n <= len(set.Members) {
		return nil
	}
	return fmt.Errorf("this node's clock is more than %ds %s those of %d other members",
		ledger.MaxTimeAhead/1000, which, n)
}

// disputed returns an error if so many clocks differ from now that the others are no quorum. With two members, for
// example, neither can tell whose clock is wrong, so both report it.
func (c *clocks) disputed(set *ledger.MemberSet, now ledger.Millis) error {
	if err := c.wrong(set, now); err != nil {
		return err
	}
	names := slices.Concat(c.differing(set, now))
	if len(set.Members)-len(names) >= int(set.Quorum) {
		return nil
	}
	return fmt.Errorf("this node's clock differs by more than %ds from the clock of %s; correct whichever is wrong",
		ledger.MaxTimeAhead/1000, strings.Join(names, ", "))
}
