package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// A candidacy makes the node of an admitted candidate a member. It stores nothing: each attempt starts from the final
// state, so a crash at any point costs only that attempt. catchUp.awaitAdmission fetches the log meanwhile.
type candidacy struct {
	cfg     *Config
	store   *final.Store
	failure *failure
	roster  *roster
	keyring *keyring
	peers   *peers

	attempts   int                    // owned by run
	waitingFor atomic.Pointer[string] // the result of the last attempt
}

const catchingUp = "admitted; catching up with the members' log"

// run tries to join until this node is a member, or ctx ends.
func (c *candidacy) run(ctx context.Context) {
	for c.roster.sets.Load().newest.ByName(c.cfg.Member) == nil && c.failure.cause() == nil {
		why := c.attempt(ctx)
		if last := c.waitingFor.Swap(&why); ctx.Err() == nil && (last == nil || *last != why) {
			c.cfg.Log.Warn("this node is not a member yet", "status", why)
		}
		if !sleep(ctx, catchUpPause, nil) {
			return
		}
	}
}

// status says in one sentence what the node waits for.
func (c *candidacy) status() string {
	why := "asking the members about its admission"
	if last := c.waitingFor.Load(); last != nil {
		why = *last
	}
	return "this node is not a member yet: " + why
}

// attempt goes as far towards membership as it can, and returns what the node then waits for.
func (c *candidacy) attempt(ctx context.Context) string {
	c.attempts++
	s, err := readStanding(ctx, c.cfg, c.store)
	admitted := err == nil && s.pending() && s.admission.Name == c.cfg.Member
	answers := c.askAll(ctx, http.MethodGet, pathHead, tlog.MaxNote)
	if why := explainRefusals(answers, admitted); why != "" {
		return why
	}
	if !admitted {
		return catchingUp
	}
	// A member that cannot sign would stop a ledger that needs it for every quorum.
	if err := c.keyring.haveKeysIn(s.admission.Set); err != nil {
		return err.Error()
	}
	if s.channel.ProtocolVersion > ledger.NewestProtocolVersion {
		return fmt.Sprintf("the channel uses protocol version %d; install a newer build", s.channel.ProtocolVersion)
	}
	ready := &ledger.Ready{Admission: s.admission.ID, Accepted: s.channel.LastDecision}
	if c.cfg.AcceptedDecision != nil {
		ready.Accepted = c.cfg.AcceptedDecision()
	}
	if decision := s.admission.DecisionToAccept(&s.channel); ready.Accepted < decision {
		return fmt.Sprintf("waiting for its owner to accept the members' decision at log index %d; run quorate join again to review it", decision)
	}
	var why string
	ready.Confirmations, why = c.gather(ctx, s)
	if !s.admission.Set.ConfirmedBy(ready.Confirmations) {
		return why
	}
	if err := c.submit(ctx, s, ready); err != nil {
		return fmt.Sprintf("admitted and confirmed; waiting for the members to add it (%.300q)", err.Error())
	}
	return catchingUp
}

// A reply is one member's answer to a candidate.
type reply struct {
	member string
	body   []byte
	err    error
}

// askAll sends a request without a body to all members at once, and returns the replies in the order of the set.
func (c *candidacy) askAll(ctx context.Context, method, path string, limit int64) []reply {
	ctx, cancel := context.WithTimeout(ctx, confirmTime+headTime)
	defer cancel()
	members := c.roster.others()
	replies := make([]reply, len(members))
	var wg sync.WaitGroup
	for i, member := range members {
		wg.Go(func() {
			body, err := c.peers.do(ctx, method, member, path, nil, limit)
			replies[i] = reply{member, body, err}
		})
	}
	wg.Wait()
	return replies
}

// explainRefusals returns why no member has given this node its checkpoint, or "" if one has. admitted says whether
// the node's own copy of the log admits it.
func explainRefusals(replies []reply, admitted bool) string {
	var reported string
	var unreachable []string
	for _, r := range replies {
		why, answered := errors.AsType[*reason.Error](r.err)
		network, failed := errors.AsType[*net.OpError](r.err)
		switch {
		case r.err == nil:
			return ""
		case answered && why.Code == reason.NoAdmission:
			reported = fmt.Sprintf("%s reports %.200q", r.member, why.Detail)
		case answered, failed && network.Op == "dial", errors.Is(r.err, context.DeadlineExceeded):
			unreachable = append(unreachable, r.member)
		}
	}
	// A member that does not know this node's key ends the handshake without a reason.
	switch {
	case reported != "":
		return reported
	case len(unreachable) == len(replies):
		return "waiting for an answer from " + strings.Join(unreachable, ", ")
	case admitted:
		return "the members no longer know its key, so its admission has ended; apply again"
	}
	return "waiting for a member to propose its application, and for the members' vote"
}

// gather asks all members to confirm this node. It returns the valid confirmations, and says why others are missing.
func (c *candidacy) gather(ctx context.Context, s *standing) (valid []ledger.Confirmation, missing string) {
	obstacles := map[string][]string{} // the members by what keeps them from confirming
	for _, r := range c.askAll(ctx, http.MethodPost, pathConfirmation, ledger.MaxStatement) {
		confirmation, obstacle := r.confirmation(s.admission.ID, s.members, ledger.MillisOf(c.cfg.Now()))
		if obstacle != "" {
			obstacles[obstacle] = append(obstacles[obstacle], r.member)
			continue
		}
		valid = append(valid, confirmation)
	}
	var parts []string
	for _, obstacle := range slices.Sorted(maps.Keys(obstacles)) {
		parts = append(parts, fmt.Sprintf(obstacle, strings.Join(obstacles[obstacle], ", ")))
	}
	return valid, "admitted, but " + strings.Join(parts, ", and ")
}

// confirmation returns the confirmation in a reply. If there is no valid one, it returns the obstacle as a format, in
// which %s stands for the members.
func (r reply) confirmation(
	id ledger.AdmissionID, members *ledger.MemberSet, now ledger.Millis,
) (c ledger.Confirmation, obstacle string) {
	why, _ := errors.AsType[*reason.Error](r.err)
	by := members.ByName(r.member)
	switch {
	case why != nil && why.Detail == cannotDial:
		return c, "%s cannot dial its peer address; check its entry in peers, and the firewall"
	case why != nil && why.Detail == isBehind:
		return c, "it is still catching up with %s"
	case r.err != nil || by == nil || ledger.Decode(r.body, &c) != nil || c.Member != by.Number ||
		c.Check(id, members, c.Time) != nil:
		return c, "it has no confirmation from %s yet"
	case c.Time > now+ledger.MaxTimeAhead || now > c.Time+ledger.MaxTimeAhead:
		return c, "its clock differs from that of %s" // As a member, it would refuse their blocks, or they its own.
	}
	return c, ""
}

// submit hands the operation to one of the confirming members, and waits until it is final there. Each attempt picks
// another member, so that a dishonest one cannot withhold it.
func (c *candidacy) submit(ctx context.Context, s *standing, ready *ledger.Ready) error {
	key := c.keyring.keyIn(s.admission.Set, ledger.KeyBlock)
	signer, err := ledger.NewSigner(key, s.admission.Candidate.Keys[ledger.KeyBlock])
	if err != nil {
		return err
	}
	tx := ledger.Tx{Channel: s.channel.Channel, Expires: ledger.MillisOf(c.cfg.Now()) + ledger.ConfirmationLifetime}
	signed, err := ledger.SignTx(tx, [][]byte{ready.Body()}, ledger.ForLedger, signer)
	if err != nil {
		return err
	}
	to := s.members.ByNumber(ready.Confirmations[c.attempts%len(ready.Confirmations)].Member)
	_, err = c.peers.post(ctx, to.Name, pathReady, signed.Encode(), 0)
	return err
}
