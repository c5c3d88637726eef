package daemon

import (
	"bytes"
	"io"
	"sync"
	"time"
)

const (
	logPatience   = time.Second // how long a caller waits for the log's reader
	maxLogBacklog = 1 << 20     // bytes of lines that may wait for that reader
)

// A logWriter keeps a daemon working when nobody reads its log, for example because stderr is a full pipe.
//
// Write normally returns after the line has been written, so nothing needs flushing at exit. If a line takes longer
// than logPatience, no caller waits again until the reader has caught up. Lines that exceed the backlog are dropped.
type logWriter struct {
	out           io.Writer
	reportDropped func(lines int) // writes directly to out; may be nil

	mu      sync.Mutex
	writing bool // drain is running
	backlog [][]byte
	size    int // of the backlog, in bytes
	dropped int // lines since the last report
}

// Write implements io.Writer. It takes one line at a time, as a slog.Handler writes them, and never fails.
func (w *logWriter) Write(line []byte) (int, error) {
	if !w.enqueue(line) {
		return len(line), nil
	}
	drained := make(chan struct{})
	go func() {
		defer close(drained)
		w.drain()
	}()
	select {
	case <-drained:
	case <-time.After(logPatience):
	}
	return len(line), nil
}

// enqueue adds a line to the backlog, and reports whether the caller must start drain.
func (w *logWriter) enqueue(line []byte) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.size >= maxLogBacklog {
		w.dropped++
		return false
	}
	w.backlog = append(w.backlog, bytes.Clone(line))
	w.size += len(line)
	idle := !w.writing
	w.writing = true
	return idle
}

// drain writes lines until the backlog is empty.
func (w *logWriter) drain() {
	for {
		w.mu.Lock()
		lines := w.backlog
		dropped := w.dropped
		w.backlog = nil
		w.size = 0
		w.dropped = 0
		w.writing = len(lines) > 0
		w.mu.Unlock()
		if len(lines) == 0 {
			return
		}
		for _, line := range lines {
			_, _ = w.out.Write(line) // There is no other place to report the error.
		}
		if dropped > 0 && w.reportDropped != nil {
			w.reportDropped(dropped)
		}
	}
}
