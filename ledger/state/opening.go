package state

import (
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// The first block of each log after log 0 carries the log's opening, which proves that the previous log was sealed. The
// opening must start at the current state. It changes only the log number and the list of continuations.

// CheckOpening checks that an opening starts at this state and follows from its seals.
func (s *State) CheckOpening(o *ledger.SignedOpening, d *ledger.Opening) error {
	electors, err := s.Electors()
	if err != nil {
		return err
	}
	after, err := s.Members()
	if err != nil {
		return err
	}
	c := &s.channel
	switch {
	case s.clockReset && d.Reset == nil:
		return reason.New(reason.BadOpening, "it lacks the clock reset that this member has applied")
	case d.Log <= c.Log:
		return reason.New(reason.BadOpening, "it opens log %d, but the channel is already in log %d", d.Log, c.Log)
	case d.Start.Log < c.Log:
		return reason.New(reason.BadOpening, "its start is in log %d, but the channel is already in log %d",
			d.Start.Log, c.Log)
	}
	return o.Check(d, c.Channel, c.Header, c.Height, tlog.Checkpoint{Size: s.Size(), Root: s.Root()}, electors, after)
}

// ResetClock makes the state report the time of a clock reset as that of its block. The node that is to open a log with
// that reset calls it before any other use of the state, so that it accepts, dates and cosigns as the new log will. No
// record changes, and the next block sets the time in the same way at every node.
//
// The state then refuses an opening without a reset. A dishonest proposer could otherwise leave it out, and have the
// members accept a block that every auditor refuses.
func (s *State) ResetClock(r *ledger.ClockReset) {
	s.channel.Time = r.To
	s.clockReset = true
}

// checkLog checks that a header belongs to this state's log, or starts a later log with a valid opening.
func (s *State) checkLog(h *ledger.Header, o *ledger.BlockOpening) error {
	switch {
	case o == nil && h.Log != s.channel.Log:
		return fmt.Errorf("%w: it belongs to another log", ErrInvalidBlock)
	case o == nil:
		return nil
	case o.Decoded.Log != h.Log:
		return fmt.Errorf("%w: %w", ErrInvalidBlock,
			reason.New(reason.BadOpening, "it opens log %d, but its block belongs to log %d", o.Decoded.Log, h.Log))
	}
	if err := s.CheckOpening(o.Signed, o.Decoded); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalidBlock, err)
	}
	return nil
}

// opening appends the log entry for an opening that CheckHeader has accepted.
func (f *applier) opening(o *ledger.BlockOpening, raw []byte) {
	f.st.records.put(record.KindOpening, Uint64Key(o.Decoded.Log), record.Opening{
		LogIndex: f.st.Size(),
		Height:   f.head.Height,
		From:     f.st.channel.Log,
	})
	if c := &f.st.channel; o.Decoded.Log-c.Log >= ledger.ContinuationGap || o.Decoded.Reset != nil {
		next := ledger.Continuation{Log: o.Decoded.Log, Size: f.st.Size()}
		if set, _ := f.st.Members(); len(set.Members) == 1 { // CheckOpening has read the set.
			next.Time = uint64(f.head.Time / 1000)
		}
		if r := o.Decoded.Reset; r != nil {
			next.Misdated = r.From
			f.restartDelays()
		}
		c.Continuations = c.Continuations.With(next, f.head.Time)
	}
	f.append(raw)
}

// restartDelays lets the activation delay of each proposal that was approved under a wrong clock begin now. A vote that
// replaces stolen keys would otherwise wait until the wrong date has come.
func (f *applier) restartDelays() {
	for _, index := range f.st.registry.live() {
		p := *f.st.registry.proposals[index]
		if p.State == ledger.ProposalWaiting && p.Decided > f.head.Time {
			p.Decided = f.head.Time
			f.cloneRegistry()
			f.putProposal(index, &p)
		}
	}
}

// openingIn returns the opening that a block's entries begin with, or nil.
func openingIn(entries [][]byte) (*ledger.BlockOpening, error) {
	if len(entries) == 0 || !ledger.IsOpening(entries[0]) {
		return nil, nil
	}
	e, err := ledger.ParseEntry(entries[0])
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadEntries, err)
	}
	return &e.Opening.BlockOpening, nil
}
