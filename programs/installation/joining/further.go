package joining

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/client/follow"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/reason"
)

// furtherTerms checks the main channel that a ledger's state names, and returns the terms that only a further channel
// has. It returns none for a main channel.
func (c *creation) furtherTerms(state records) ([]Term, error) {
	s := &survey{ctx: c.ctx, state: state}
	var channel record.Channel
	err := each(s, record.KindChannel, func(_ []byte, r *record.Channel) error {
		channel = *r
		return nil
	})
	if err != nil {
		return nil, err
	}
	switch {
	case channel.Main == nil && !c.Further.Given():
		return nil, nil
	case channel.Main == nil:
		return nil, input.Usage(errors.New("this ledger has no main channel; leave out --main-node and --main-policy"))
	}
	main := &c.Further
	if err := main.ReadMain(c.ctx); err != nil {
		return nil, err
	}
	if err := checkMain(&channel, main); err != nil {
		return nil, err
	}
	calls, err := c.calls()
	if err != nil {
		return nil, err
	}
	text := fmt.Sprintf("%s/%s, member set %d of %s, as in your trust policy",
		main.MainSet.Consortium, main.MainName, main.MainSet.Number, strings.Join(main.MainSet.Names(), ", "))
	return append([]Term{{Kind: "main channel", Text: text}}, calls...), nil
}

// checkMain fails unless a channel accepts proofs from the current members of the applicant's own main channel. The
// founder chose the first member set, so it could have chosen one whose keys it has: a false one, or a former one.
func checkMain(channel *record.Channel, own *installation.Further) error {
	if *channel.Main != own.MainID {
		return reason.New(reason.OtherMain, "its main channel has the id %x, but --main-policy is for %x",
			*channel.Main, own.MainID)
	}
	if channel.MainSet == nil || *channel.MainSet != ledger.Sum(ledger.Encode(own.MainSet)) {
		return reason.New(reason.OtherMain, "it does not trust member set %d of the main channel, which is the current one; if that set is new, try again in a minute, and otherwise do not join", own.MainSet.Number)
	}
	return nil
}

// calls returns a term for each command that an organisation has called. A founder decides alone until others join, so
// it could have registered any name, and made agreements in that name.
func (c *creation) calls() (terms []Term, _ error) {
	indexes := map[string][]uint64{}
	err := follow.Read(c.ctx, c.client, 0, func(b *follow.Batch) error {
		for _, e := range b.Events {
			if e.Call != nil {
				what := fmt.Sprintf("%s %s by %s", e.Call.Contract, e.Call.Command, e.Call.Submitter)
				indexes[what] = append(indexes[what], e.LogIndex)
			}
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("reading the contract calls: %w", err)
	}
	if len(indexes) == 0 {
		return []Term{{Kind: "calls", Text: "none so far"}}, nil
	}
	for _, what := range slices.Sorted(maps.Keys(indexes)) {
		at := indexes[what]
		text := fmt.Sprintf("%s: %d, from log index %d to %d", what, len(at), at[0], at[len(at)-1])
		terms = append(terms, Term{Kind: "calls", Text: text})
	}
	return terms, nil
}
