package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	remindInterval = 10 * time.Second // between two looks at the expiries
	remindTimeout  = 5 * time.Second  // for one list
	expiryGuide    = "docs/guides/runbook.md#what-expires"
)

// reminders warn an owner without Prometheus about what expires soon. They work in the background and are no readiness
// check, so that they can neither delay nor fail a probe.
type reminders struct {
	mu      sync.Mutex
	lists   []func(context.Context) []Expiry
	summary string // for /readyz; empty if nothing is due

	logged map[string]time.Time // when each warning was last logged; only look uses it
}

// setReminders starts the daemon's reminders, or shares those of within if that is not nil.
func (d *Daemon) setReminders(within *Daemon) {
	d.readiness.expiryWarnings = d.ExpiryWarnings
	if within != nil {
		d.reminders = within.reminders
		return
	}
	r := new(reminders)
	d.reminders = r
	d.Go(func(ctx context.Context) {
		lists := func() uint64 { return uint64(len(r.currentLists())) }
		Watch(ctx, d.Log, "check the expiries", remindInterval, lists, func(ctx context.Context) error {
			r.look(ctx, d.Log, d.Now().Round(0))
			return nil
		})
	})
}

// ExpiryWarnings returns the warning "expiry" for /readyz, or nil if nothing is [Expiry.Due]. Anybody may read it, so
// it has the earliest date of each kind, and no names.
func (d *Daemon) ExpiryWarnings() map[string]string {
	r := d.reminders
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.summary == "" {
		return nil
	}
	return map[string]string{"expiry": r.summary + "; see the log and " + expiryGuide}
}

func (r *reminders) add(list func(context.Context) []Expiry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lists = append(r.lists, list)
}

func (r *reminders) currentLists() []func(context.Context) []Expiry {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lists
}

// due returns the items that need a person, the earliest first.
func (r *reminders) due(ctx context.Context, now time.Time) (items []Expiry) {
	for _, list := range r.currentLists() {
		soon, cancel := context.WithTimeout(ctx, remindTimeout)
		items = append(items, list(soon)...)
		cancel()
		Progress(ctx)
	}
	items = slices.DeleteFunc(items, func(item Expiry) bool { return !item.Due(now) })
	slices.SortStableFunc(items, func(a, b Expiry) int { return a.At.Compare(b.At) })
	return items
}

// look updates the summary, and logs each warning once a day. As in the metric, only the earliest of the items with one
// kind and name counts, so another organisation cannot fill a node's log by registering keys.
func (r *reminders) look(ctx context.Context, log *slog.Logger, now time.Time) {
	var summary []string
	kinds := map[string]bool{}
	names := map[[2]string]bool{}
	logged := map[string]time.Time{}
	for _, item := range r.due(ctx, now) {
		name := [2]string{item.Kind, item.Name}
		if names[name] {
			continue
		}
		names[name] = true
		text := item.describe(now)
		if !kinds[item.Kind] {
			kinds[item.Kind] = true
			summary = append(summary, text)
		}
		warning := text + item.Name
		if last, ok := r.logged[warning]; ok && now.Sub(last).Abs() < day {
			logged[warning] = last
			continue
		}
		logged[warning] = now
		fields := []any{"what", text, "name", item.Name, "see", expiryGuide}
		if item.Repair != "" {
			fields = append(fields, "repair", item.Repair)
		}
		log.Warn("a renewal is due", fields...)
	}
	r.logged = logged
	r.mu.Lock()
	defer r.mu.Unlock()
	r.summary = strings.Join(summary, "; ")
}

// describe says when the item expires, without its name.
func (e Expiry) describe(now time.Time) string {
	at := e.At.UTC().Format(time.RFC3339)
	switch {
	case !e.At.After(now):
		return fmt.Sprintf("%s expired at %s", e.Kind, at)
	case e.Effect != "":
		return fmt.Sprintf("%s expires at %s, and %s", e.Kind, at, e.Effect)
	}
	return fmt.Sprintf("%s expires at %s", e.Kind, at)
}
