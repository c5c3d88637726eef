package device

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
)

// soon is how long a certificate waits for others that go into the same transaction.
const soon = time.Second

// maxUnderway is how many transactions are under way: while the members sign one, the next are read, sent and judged,
// and receipts of the one before are checked.
const maxUnderway = 4

// fate is what became of a transaction.
type fate struct {
	out []client.Outcome
	err error // of all of it
}

// run submits what comes, and tells what becomes of it in the same order; what is refused without being sent, at once.
// What is under way is told to the end, whatever ends the run.
func (s *submission) run(ctx context.Context, items iter.Seq2[client.Item, error]) error {
	var err error
	if s.channel, err = s.p.Client.Channel(ctx); err != nil {
		return err
	}
	err = s.pass(ctx, items)
	for len(s.underway) > 0 {
		s.tell(ctx, <-s.underway[0])
	}
	if err = errors.Join(append([]error{err}, s.errs...)...); err != nil {
		return err
	}
	if s.tried > 1 {
		fmt.Fprintf(s.warn, "quorate: these are %d transactions, each judged as if it were the only one: what the others would take of quotas and names is not counted\n", s.tried)
	}
	if s.worst != cli.ExitYes {
		return cli.Exit(s.worst)
	}
	return nil
}

// pass sends batches as the certificates come, so that a stream of any length takes bounded memory, and none of a slow
// one waits for long. What cannot be a certificate at all is refused here, before it would spoil its batch's size.
// After an error no more is sent.
func (s *submission) pass(ctx context.Context, items iter.Seq2[client.Item, error]) error {
	come, stop := arriving(items)
	defer stop()
	var batch []client.Item
	size := 0 // of the batch
	var due <-chan time.Time
	later := func() { // a transaction that is all or nothing has all that it can, and files are there at once
		if s.stream && !s.p.Whole {
			due = time.After(soon)
		}
	}
	for more := true; more && len(s.errs) == 0; {
		var x arrival
		var oldest <-chan fate
		if len(s.underway) > 0 {
			oldest = s.underway[0]
		}
		select {
		case x, more = <-come:
		case <-due:
			x.due = true
		case a := <-oldest:
			s.tell(ctx, a)
			continue
		case <-ctx.Done():
			s.errs = append(s.errs, ctx.Err())
			return nil
		}
		switch {
		case x.err != nil: // in a stream: what came before it is sent
			s.send(ctx, batch)
			return x.err
		case x.due, !more:
			s.send(ctx, batch)
			batch, size, due = nil, 0, nil
			continue
		case len(x.item.DER) > ledger.MaxCertificate:
			if err := s.say(s.judged(ctx, x.item, reason.DERTooLarge)); err != nil {
				return err
			}
			continue
		}
		if err := s.takes(x.item); err != nil {
			return err
		}
		s.secondOpinion(x.item)
		if len(batch) == 0 {
			later()
		}
		if batch, size = append(batch, x.item), size+len(x.item.DER); size > ledger.MaxSubmission {
			all := client.Batches(batch)
			rest := all[len(all)-1]
			s.send(ctx, batch[:len(batch)-len(rest)])
			batch, size = rest, 0
			later()
			for _, it := range rest {
				size += len(it.DER)
			}
		}
	}
	return nil
}

// arrival is a certificate that was read, or why there is none.
type arrival struct {
	item client.Item
	err  error
	due  bool // what waits is to be sent
}

// arriving reads on while others are submitted, until stop is called.
func arriving(items iter.Seq2[client.Item, error]) (come <-chan arrival, stop func()) {
	out, done := make(chan arrival), make(chan struct{})
	go func() {
		defer close(out)
		for it, err := range items {
			select {
			case out <- arrival{item: it, err: err}:
			case <-done:
				return
			}
		}
	}()
	return out, func() { close(done) }
}

// send submits all that there is, unless something failed. It waits for older transactions only where too many are
// under way.
func (s *submission) send(ctx context.Context, items []client.Item) {
	for _, b := range client.Batches(items) {
		if len(s.underway) == maxUnderway {
			s.tell(ctx, <-s.underway[0])
		}
		if len(s.errs) > 0 {
			return
		}
		publish := s.p.Publish
		if s.dryRun {
			publish = s.p.Try
			s.tried++
		}
		done := make(chan fate, 1)
		s.underway = append(s.underway, done)
		go func() {
			out, err := publish(ctx, s.channel, b)
			done <- fate{out, err}
		}()
	}
}

// tell tells what became of the oldest transaction that is under way. When several meet the same fate as a whole, or
// the run was interrupted, it is told once.
func (s *submission) tell(ctx context.Context, a fate) {
	s.underway = s.underway[1:]
	if a.err == nil {
		a.err = s.outcomes(ctx, a.out)
	} else if slices.ContainsFunc(s.errs, func(told error) bool { return errors.Is(told, context.Canceled) || told.Error() == a.err.Error() }) {
		return
	}
	if a.err != nil {
		s.errs = append(s.errs, a.err)
	}
}
