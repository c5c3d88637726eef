// Package progress shows how far a command has got with many items.
package progress

import (
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/schollz/progressbar/v3"
	"golang.org/x/term"

	"github.com/quorate-pki/quorate/programs/cli"
)

// How often progress is shown.
const (
	barInterval  = 200 * time.Millisecond
	lineInterval = 2 * time.Second
)

// A Bar draws a bar on a terminal, feeds a cli.ProgressWriter, and prints plain lines elsewhere. It runs on a
// timer, because results arrive in bursts.
type Bar struct {
	w     io.Writer
	bar   *progressbar.ProgressBar // nil if w is not a terminal
	total int                      // 0 if not known
	begun time.Time

	mu      sync.Mutex
	done    int
	timer   *time.Timer
	stopped bool
}

// New starts to show progress. A total of 0 means that the number of items is not known.
func New(w io.Writer, total int) *Bar {
	p := &Bar{w: w, total: total, begun: time.Now()}
	interval := lineInterval
	if page, ok := w.(cli.ProgressWriter); ok {
		interval = barInterval
		page.Progress(0, total)
	} else if f, ok := w.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		interval = barInterval
		if total == 0 {
			total = -1 // a spinner
		}
		p.bar = progressbar.NewOptions(total, progressbar.OptionSetWriter(w), progressbar.OptionShowCount(),
			progressbar.OptionShowIts(),
			progressbar.OptionSetItsString("items"), progressbar.OptionSetPredictTime(true),
			progressbar.OptionSetWidth(20),
			progressbar.OptionSetSpinnerChangeInterval(0), progressbar.OptionSetRenderBlankState(true))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.timer = time.AfterFunc(interval, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if !p.stopped {
			p.show()
			p.timer.Reset(interval)
		}
	})
	return p
}

// Done returns the number of items so far. Only the goroutine that calls Add may call it.
func (p *Bar) Done() int { return p.done }

// Elapsed returns the time since New.
func (p *Bar) Elapsed() time.Duration { return time.Since(p.begun) }

// Rate returns the items per second. Only the goroutine that calls Add may call it.
func (p *Bar) Rate() float64 { return float64(p.done) / time.Since(p.begun).Seconds() }

// Add counts items.
func (p *Bar) Add(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.done += n
}

func (p *Bar) show() {
	switch page, hosted := p.w.(cli.ProgressWriter); {
	case hosted:
		page.Progress(p.done, p.total)
	case p.bar != nil:
		_ = p.bar.Set(p.done) // a bar that cannot be drawn does not stop the work
	case p.done == 0:
	case p.total == 0:
		fmt.Fprintf(p.w, "%d items, %.0f/s\n", p.done, p.Rate())
	default:
		left := time.Duration(float64(p.total-p.done) / p.Rate() * float64(time.Second))
		fmt.Fprintf(p.w, "%d of %d items (%d%%), %.0f/s, %s left\n",
			p.done, p.total, 100*p.done/p.total, p.Rate(), left.Round(time.Second))
	}
}

// Interrupt removes the bar while do runs.
func (p *Bar) Interrupt(do func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.bar != nil && !p.stopped {
		_ = p.bar.Clear()
	}
	do()
}

// Stop removes the bar for good. It may be called more than once.
func (p *Bar) Stop() {
	p.Interrupt(func() {
		p.stopped = true
		p.timer.Stop()
	})
}
