// Package pebbledb opens a Pebble database so that a full disk gives an error, and passes Pebble's errors to a logger.
package pebbledb

import (
	"fmt"
	"log/slog"

	"github.com/cockroachdb/pebble/v2"
)

// Open opens or creates the database in dir. It sets the Logger and the EventListener of options.
//
// Open fails on the first background error. On a full disk, pebble.Open would retry for ever and could not be
// cancelled. After such a failure, Pebble's goroutines stay blocked and the database stays locked until the process
// exits.
func Open(dir string, options *pebble.Options, log *slog.Logger) (*pebble.DB, error) {
	type result struct {
		db  *pebble.DB
		err error
	}
	done := make(chan result, 1)
	failed := make(chan error)
	open := make(chan struct{})
	options.Logger = logger{log, dir}
	options.EventListener = &pebble.EventListener{BackgroundError: func(err error) {
		options.Logger.Errorf("%v", err)
		select {
		case <-open:
		case failed <- err:
			select {}
		}
	}}
	go func() {
		db, err := pebble.Open(dir, options)
		done <- result{db, err}
	}()
	select {
	case r := <-done:
		close(open)
		return r.db, r.err
	case err := <-failed:
		return nil, err
	}
}

// A logger implements pebble.Logger.
type logger struct {
	log *slog.Logger
	dir string
}

// Infof discards the message.
func (l logger) Infof(string, ...any) {}

// Errorf logs the message as an error.
func (l logger) Errorf(format string, args ...any) {
	l.log.Error("a database has reported an error", "dir", l.dir, "err", fmt.Sprintf(format, args...))
}

// Fatalf panics. Pebble requires that it does not return.
func (l logger) Fatalf(format string, args ...any) {
	panic(fmt.Errorf("the database in %s failed: %s", l.dir, fmt.Sprintf(format, args...)))
}
