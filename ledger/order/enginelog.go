package order

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// engineLog forwards the errors of the Raft library to a slog.Logger. The library reports an unreachable member twice a
// second, so each distinct error is logged at most once a minute, with a count of the suppressed ones. Errors during
// shutdown are dropped. It is safe for concurrent use.
type engineLog struct {
	log   *slog.Logger
	ended context.Context // done when the engine starts to shut down
	logThrottle
}

// logThrottle suppresses repeated log messages. It is safe for concurrent use.
type logThrottle struct {
	now      func() time.Time
	mu       sync.Mutex
	messages map[string]*throttled
}

// throttled is the state of one distinct message.
type throttled struct {
	last     time.Time
	unlogged int // occurrences suppressed since last
}

const (
	throttleInterval = time.Minute
	maxThrottled     = 1024 // table size; enough for a few dozen errors for each of 16 members
)

func newEngineLog(ended context.Context, log *slog.Logger, now func() time.Time) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Level: hclog.Error, Output: io.Discard})
	l.RegisterSink(&engineLog{log: log, ended: ended, logThrottle: logThrottle{now: now}})
	return l
}

// Accept implements hclog.SinkAdapter.
func (l *engineLog) Accept(_ string, level hclog.Level, msg string, args ...any) {
	if level < hclog.Error || l.ended.Err() != nil {
		return
	}
	key := msg
	fields := []any{"err", msg}
	for i := 0; i+1 < len(args); i += 2 {
		name := fmt.Sprint(args[i])
		value := args[i+1]
		switch v := value.(type) {
		case raft.Server:
			value = string(v.ID)
		case error:
			value = v.Error()
		}
		switch name {
		case "peer":
			key += fmt.Sprint(" ", value)
		case "error":
			name = "cause"
		}
		fields = append(fields, name, value)
	}
	if unlogged, allowed := l.allow(key); allowed {
		l.log.Warn("raft", append(fields, "unlogged", unlogged)...)
	}
}

// allow reports whether to log the message with this key now, and how often it was suppressed since it was last logged.
func (l *logThrottle) allow(key string) (unlogged int, allowed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	s := l.messages[key]
	if s == nil {
		if l.messages == nil || len(l.messages) >= maxThrottled {
			l.messages = map[string]*throttled{}
		}
		l.messages[key] = &throttled{last: now}
		return 0, true
	}
	if since := now.Sub(s.last); since >= 0 && since < throttleInterval {
		s.unlogged++
		return 0, false
	}
	unlogged = s.unlogged
	*s = throttled{last: now}
	return unlogged, true
}
