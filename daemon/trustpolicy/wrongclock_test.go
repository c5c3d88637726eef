package trustpolicy_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
)

// needsRepair checks that k believes no node and prints the repair, and that a new file then helps.
func (w *world) needsRepair(k *trustpolicy.Keeper) {
	w.t.Helper()
	w.want(w.read(k.Client()), reason.PolicyExpired)
	err := k.Renew(w.t.Context())
	w.want(err, reason.PolicyExpired)
	if !strings.Contains(err.Error(), "quorate policy fetch --node") || strings.Contains(err.Error(), "1970-") {
		w.t.Errorf("the error lacks the repair or the real date: %v", err)
	}
	w.want(w.read(k.Client()), reason.PolicyExpired)
	w.want(w.read(w.open().Client()), reason.PolicyExpired)

	w.install(w.issue())
	w.want(w.read(w.open().Client()), reason.Accepted)
	w.renew(k)
	w.want(w.read(k.Client()), reason.Accepted)
}

// TestWrongClockRevivesNoPolicy lets each kind of holder see the expiry on day 400, and then sets its clock to day 360.
// The nodes answer with the policy's keys, as a thief would.
func TestWrongClockRevivesNoPolicy(t *testing.T) {
	for name, see := range map[string]func(*world) *trustpolicy.Keeper{
		"a daemon that keeps running": func(w *world) *trustpolicy.Keeper {
			k := w.open()
			w.want(k.Renew(w.t.Context()), reason.PolicyExpired)
			return k
		},
		"a command": func(w *world) *trustpolicy.Keeper {
			w.want(w.open().CheckExpiry(w.t.Context()), reason.PolicyExpired)
			return w.open()
		},
		"a command without nodes": func(w *world) *trustpolicy.Keeper {
			testkit.Check(w.t, trustpolicy.SyncCopy(w.cfg.File, w.cfg.Copy, w.clock.Now()))
			return w.open()
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.clock.Advance(400 * day)
			k := see(w)
			w.pass(-40 * day)
			path := testkit.Must(trustpolicy.InEffect(w.cfg.File, w.cfg.Copy, w.clock.Now()))
			if !testkit.Must(input.ParsePolicyFile(path)).ExpiredAt(w.clock.Now().Unix()) {
				t.Errorf("another program would accept %s", path)
			}
			w.needsRepair(k)
		})
	}
}

// TestWrongClockAtTheFetch uses a file from a clock that was ahead on the real day 400.
func TestWrongClockAtTheFetch(t *testing.T) {
	for _, ahead := range []time.Duration{402 * day, 700 * day, 3000 * day} {
		for _, renewed := range []bool{false, true} {
			t.Run(fmt.Sprintf("%d days, renewed %t", ahead/day, renewed), func(t *testing.T) {
				w := newWorld(t)
				w.clock.Advance(ahead)
				w.install(w.issue())
				w.clock.Advance(2 * day)
				if renewed {
					testkit.Check(t, trustpolicy.RenewCopy(w.cfg.File, w.cfg.Copy, w.data("ca-a"), w.clock.Now()))
				}
				w.pass(398*day - ahead)
				testkit.Check(t, trustpolicy.RenewCopy(w.cfg.File, w.cfg.Copy, w.data("ca-a"), w.clock.Now()))
				w.needsRepair(w.open())
			})
		}
	}
}

// TestWrongClockThenANewFile replaces a policy that was renewed 300 days ahead. The holder is then idle until day 400.
func TestWrongClockThenANewFile(t *testing.T) {
	w := newWorld(t)
	w.clock.Advance(300 * day)
	testkit.Check(t, trustpolicy.RenewCopy(w.cfg.File, w.cfg.Copy, w.data("ca-a"), w.clock.Now()))
	w.pass(-299 * day)
	w.install(w.issue())
	testkit.Check(t, w.open().RenewDaily(t.Context()))
	w.pass(399 * day)
	w.needsRepair(w.open())
}

// TestWrongClockInSteps takes only the copy years ahead, with renewals that each come before the expiry.
func TestWrongClockInSteps(t *testing.T) {
	w := newWorld(t)
	for range 3 {
		w.clock.Advance(300 * day)
		testkit.Check(t, trustpolicy.RenewCopy(w.cfg.File, w.cfg.Copy, w.data("ca-a"), w.clock.Now()))
	}
	w.pass(-500 * day)
	w.needsRepair(w.open())
}

// TestWrongClockForAMoment starts daemons with a wrong clock. They must recover by themselves once it is right.
func TestWrongClockForAMoment(t *testing.T) {
	for _, x := range []struct{ members, days int }{{4, 200}, {4, -3}, {4, -9000}, {1, 3000}, {1, -9000}} {
		t.Run(fmt.Sprintf("%d members, %d days", x.members, x.days), func(t *testing.T) {
			w := worldOf(t, ledgertest.BootstrapGoverned(3, x.members, 1))
			data := w.data("ca-a")
			w.cfg.Own = &trustpolicy.OwnNode{Data: func(context.Context) *trustpolicy.NodeData { return data }}
			offset := time.Duration(x.days) * day
			w.clock.Advance(offset)
			k := w.open()
			if k.Renew(t.Context()) == nil {
				t.Fatal("the wrong clock has renewed the policy")
			}
			w.pass(-offset)
			for _, k := range []*trustpolicy.Keeper{w.open(), k} {
				w.renew(k)
				w.want(w.read(k.Client()), reason.Accepted)
			}
		})
	}
}

// TestWrongClockOrLongLife checks that holders with and without state tell a wrong clock from a user's choice.
func TestWrongClockOrLongLife(t *testing.T) {
	ahead := time.Now().Add(300 * day)
	for _, x := range []struct {
		issued time.Time
		valid  time.Duration
		want   reason.Code
	}{
		{time.Now(), ledger.PolicyLifetime, reason.Accepted},
		{time.Now(), 100 * ledger.PolicyLifetime, reason.Accepted},
		{ahead, ledger.PolicyLifetime, reason.PolicyExpired},
		{ahead, 30 * day, reason.PolicyExpired},
		{ahead, 10 * ledger.PolicyLifetime, reason.PolicyExpired},
		{ahead.Truncate(day), ledger.PolicyLifetime, reason.PolicyExpired},
	} {
		w := newWorld(t)
		w.cfg.Client.Now = time.Now
		w.install(w.issueAt(x.issued, x.valid))
		_, err := input.ReadPolicy(w.cfg.File)
		w.want(err, x.want)
		w.want(w.open().CheckExpiry(t.Context()), x.want)
	}
}
