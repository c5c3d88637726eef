package recovery

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/reason"
)

// The limits of a question to a node, which may well be gone.
const (
	askTimeout = 5 * time.Second
	maxHealth  = 1 << 20 // bytes
)

// Newcomer returns the name of a member that a pending admission or a live proposal adds to the surveyed set, or "". It
// goes by the time of the copy, because what has lapsed by now may have succeeded before.
func (s *Survey) Newcomer(ctx context.Context, set *ledger.MemberSet) (string, error) {
	then := s.best.Plan(0).Time
	for rec, err := range s.best.Records(ctx, record.KindAdmission, nil, nil) {
		if err != nil {
			return "", err
		}
		var a record.Admission
		if err := ledger.Decode(rec.Value, &a); err != nil {
			return "", err
		}
		if a.StateAt(then) == record.AdmissionPending {
			return a.Name, nil
		}
	}
	for rec, err := range s.best.Records(ctx, record.KindProposal, nil, nil) {
		if err != nil {
			return "", err
		}
		var p record.Proposal
		if err := ledger.Decode(rec.Value, &p); err != nil {
			return "", err
		}
		if !p.State.Live() || p.State == ledger.ProposalOpen && p.Expires <= then {
			continue
		}
		if next := p.MemberSet(); next != nil && set.Newcomer(next) != nil {
			return set.Newcomer(next).Name, nil
		}
	}
	return "", nil
}

// LookAround adds the member sets that some trust policy files and nodes show to a channel from [ChannelOf]. The files
// need not exist, and the nodes need not answer. It fails with reason.DatabaseInUse if one of the nodes is the
// channel's own member.
func (c *Channel) LookAround(ctx context.Context, policies, urls []string) error {
	inPolicies, err := c.config.SeenInPolicies(policies...)
	if err != nil {
		return err
	}
	for _, file := range policies {
		data, _ := input.ReadSmall(file, tlog.MaxPolicy) // The file is readable, or it is no policy.
		if p, err := tlog.ParsePolicy(data); err == nil && p.Covers(c.config.Set.Origin(0)) {
			c.logSeen = max(c.logSeen, tlog.Checkpoint{Origin: p.Origin}.Log())
		}
	}
	atNodes, err := c.askNodes(ctx, urls)
	if err != nil {
		return err
	}
	c.Seen = append(c.Seen, inPolicies, atNodes)
	return nil
}

// askNodes returns the newest member set with valid signatures that the nodes at some URLs have. It ignores a node of
// another ledger.
func (c Channel) askNodes(ctx context.Context, urls []string) (node.Sighting, error) {
	asking, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	seen := make([]node.Sighting, len(urls))
	own := make([]bool, len(urls))
	var wg sync.WaitGroup
	for i, address := range urls {
		wg.Go(func() {
			h := healthAt(asking, address)
			if _, ok := c.config.Set.LogOf(h.Origin); !ok && h.Origin != "" {
				return
			}
			number, foreign := c.setAt(asking, address)
			seen[i] = node.Sighting{Set: number, Source: "the node at " + redacted(address)}
			own[i] = !foreign && !c.replica && h.Member == c.config.Member
		})
	}
	wg.Wait()
	for i := range urls {
		if own[i] {
			return node.Sighting{}, reason.New(reason.DatabaseInUse, "%s is running as %s, and a second copy would fork the ledger; stop it first", seen[i].Source, c.config.Member)
		}
	}
	return node.Newest(seen...), ctx.Err()
}

// setAt returns the number of a node's newest member set, or 0. foreign says that its sets are not this channel's.
func (c Channel) setAt(ctx context.Context, address string) (number uint64, foreign bool) {
	remote, err := client.New(client.Config{Nodes: []string{address}, Channel: c.Name, Wait: time.Second})
	if err != nil {
		return 0, false
	}
	links, err := remote.Members().Links(ctx)
	if err != nil {
		return 0, false
	}
	sets, refusal := ledger.Walk(ledger.Sum(ledger.Encode(c.config.Set)), links, profile.VerifySPKI)
	if refusal != nil {
		return 0, true
	}
	return sets[len(sets)-1].Number, false
}

// healthAt returns a node's health report, whether it is ready or not. The report is empty if there is no answer.
func healthAt(ctx context.Context, address string) (h wire.Health) {
	address = strings.TrimRight(address, "/") + member.HealthPrefix
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return h
	}
	req.Close = true // Nothing would use the connection again.
	resp, err := outbound.Named().Do(req)
	if err != nil {
		return h
	}
	defer resp.Body.Close()
	_ = json.NewDecoder(io.LimitReader(resp.Body, maxHealth)).Decode(&h) // Another program may have the port.
	return h
}

// redacted returns a URL without its password.
func redacted(address string) string {
	if u, err := url.Parse(address); err == nil {
		return u.Redacted()
	}
	return "an invalid URL"
}
