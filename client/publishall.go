package client

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// maxUnderway limits the transactions in progress. While the members sign one, the client sends the next and checks
// the receipts of the previous.
const maxUnderway = 4

// A StreamConfig configures [Publisher.PublishAll]. Check and Report are required, and are never called concurrently.
type StreamConfig struct {
	DryRun bool          // use [Publisher.Try] and publish nothing
	Delay  time.Duration // how long an item waits for others to share its transaction; 0 waits until that is full
	// Check is called before an item is sent. A *reason.Error refuses only that item, unless the Publisher is Whole.
	// Any other error ends the run.
	Check func(Item) error
	// Report receives the results of each transaction, in order, and at once that of an item that is too large or
	// that Check refuses. An error ends the run.
	Report func([]Outcome) error
}

// pipeline is one run of PublishAll.
type pipeline struct {
	StreamConfig
	p        *Publisher
	channel  ledger.Hash
	sent     int               // the number of transactions
	underway []<-chan txResult // the transactions in progress, oldest first
	errs     []error           // the errors that end the run
}

// PublishAll publishes any number of items in bounded memory, and returns how many transactions it sent. Several are in
// progress at a time. Even after an error, PublishAll waits for those and reports their results.
func (p *Publisher) PublishAll(
	ctx context.Context, items iter.Seq2[Item, error], cfg StreamConfig,
) (transactions int, err error) {
	s := &pipeline{StreamConfig: cfg, p: p}
	if s.channel, err = p.Client.Channel(ctx); err != nil {
		return 0, err
	}
	err = s.sendAll(ctx, items)
	for len(s.underway) > 0 {
		s.finishOldest(<-s.underway[0])
	}
	return s.sent, errors.Join(append([]error{err}, s.errs...)...)
}

// txResult is the result of one transaction.
type txResult struct {
	out []Outcome
	err error // an error that affects the whole transaction
}

// sendAll sends batches as the certificates arrive, so that a stream of any length takes bounded memory and a slow
// stream is not delayed. It refuses oversized items locally, because they would overflow a batch. It stops at the first
// error.
func (s *pipeline) sendAll(ctx context.Context, items iter.Seq2[Item, error]) error {
	arrivals, stop := readAhead(items)
	defer stop()
	var batch []Item
	size := 0 // the bytes in batch
	var due <-chan time.Time
	startTimer := func() {
		if s.Delay > 0 {
			due = time.After(s.Delay)
		}
	}
	for more := true; more && len(s.errs) == 0; {
		var x arrival
		var oldest <-chan txResult
		if len(s.underway) > 0 {
			oldest = s.underway[0]
		}
		select {
		case x, more = <-arrivals:
		case <-due:
			x.due = true
		case a := <-oldest:
			s.finishOldest(a)
			continue
		case <-ctx.Done():
			s.errs = append(s.errs, ctx.Err())
			return nil
		}
		switch {
		case x.err != nil: // The certificates before the bad one in a stream are still sent.
			s.send(ctx, batch)
			return x.err
		case x.due, !more:
			s.send(ctx, batch)
			batch = nil
			size = 0
			due = nil
			continue
		}
		ok, err := s.screen(x.item)
		if err != nil {
			return err
		}
		if !ok {
			continue
		}
		if len(batch) == 0 {
			startTimer()
		}
		batch = append(batch, x.item)
		size += len(x.item.DER)
		if size > ledger.MaxSubmission {
			all := Batches(batch)
			rest := all[len(all)-1]
			s.send(ctx, batch[:len(batch)-len(rest)])
			batch = rest
			size = 0
			startTimer()
			for _, it := range rest {
				size += len(it.DER)
			}
		}
	}
	return nil
}

// screen reports whether an item may be sent. If the item is refused locally, screen reports that outcome.
func (s *pipeline) screen(it Item) (ok bool, err error) {
	if len(it.DER) > ledger.MaxCertificate {
		return false, s.Report([]Outcome{{Item: it, Code: reason.DERTooLarge}})
	}
	err = s.Check(it)
	if code, refused := reason.CodeOf(err); refused && !s.p.Whole {
		return false, s.Report([]Outcome{{Item: it, Code: code}})
	}
	if err != nil {
		return false, err
	}
	return true, nil
}

// An arrival is a certificate that was read, a read error, or the expiry of the delay.
type arrival struct {
	item Item
	err  error
	due  bool // the batch must be sent now
}

// readAhead reads items in a goroutine until stop is called.
func readAhead(items iter.Seq2[Item, error]) (arrivals <-chan arrival, stop func()) {
	out := make(chan arrival)
	done := make(chan struct{})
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

// send submits the items, unless an error has ended the run. It waits for an older transaction only if maxUnderway are
// in progress.
func (s *pipeline) send(ctx context.Context, items []Item) {
	for _, b := range Batches(items) {
		if len(s.underway) == maxUnderway {
			s.finishOldest(<-s.underway[0])
		}
		if len(s.errs) > 0 {
			return
		}
		publish := s.p.Publish
		if s.DryRun {
			publish = s.p.Try
		}
		s.sent++
		done := make(chan txResult, 1)
		s.underway = append(s.underway, done)
		go func() {
			out, err := publish(ctx, s.channel, b)
			done <- txResult{out, err}
		}()
	}
}

// finishOldest reports the results of the oldest transaction in progress. An error that repeats, or follows an
// interruption, is recorded only once.
func (s *pipeline) finishOldest(a txResult) {
	s.underway = s.underway[1:]
	if a.err != nil {
		known := slices.ContainsFunc(s.errs, func(earlier error) bool {
			return errors.Is(earlier, context.Canceled) || earlier.Error() == a.err.Error()
		})
		if !known {
			s.errs = append(s.errs, a.err)
		}
		return
	}
	if err := s.Report(a.out); err != nil {
		s.errs = append(s.errs, err)
	}
}
