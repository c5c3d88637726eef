package trustpolicy_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
)

// data returns what the node of the named organisation has if it believes what the world's nodes show.
func (w *world) data(name string) *trustpolicy.NodeData {
	return &trustpolicy.NodeData{Member: name, Set: w.set, AsOf: w.clock.Now()}
}

// TestExpiredPolicy tries each kind of folder with each history of the members. Thieves with the policy's keys could
// have signed any of these histories, so only the folder of an unchanged sole member may believe one without a person.
func TestExpiredPolicy(t *testing.T) {
	histories := []struct {
		members       int
		changes       string
		confirmations int
	}{
		{1, "", 1},
		{1, "+ca-b", 2},
		{1, "+ca-b -ca-b", 1},
		{1, "+ca-b -ca-a", 1},
		{2, "-ca-b", 1},
		{4, "", 2},
		{4, "-ca-a", 2},
	}
	folders := map[string]func(*world) *trustpolicy.NodeData{
		"a node that is down": func(*world) *trustpolicy.NodeData { return nil },
		"a replica":           func(w *world) *trustpolicy.NodeData { return w.data("replica") },
		"the founder":         func(w *world) *trustpolicy.NodeData { return w.data("ca-a") },
		"the second member":   func(w *world) *trustpolicy.NodeData { return w.data("ca-b") },
		"an old backup": func(w *world) *trustpolicy.NodeData {
			return &trustpolicy.NodeData{Member: "ca-a", Set: w.c.Set, AsOf: w.clock.Now().Add(-425 * day)}
		},
	}
	for _, h := range histories {
		for folder, data := range folders {
			t.Run(fmt.Sprintf("%d members %s with %s", h.members, h.changes, folder), func(t *testing.T) {
				w := worldOf(t, ledgertest.BootstrapGoverned(3, h.members, 1))
				for change := range strings.FieldsSeq(h.changes) {
					if change[0] == '+' {
						w.changeMembers(w.c.Joins(change[1:]))
					} else {
						w.changeMembers(ledgertest.Leaves(change[1:]))
					}
				}
				w.pass(425 * day)
				w.cfg.Own = &trustpolicy.OwnNode{
					URL:  "https://own.example",
					Data: func(context.Context) *trustpolicy.NodeData { return data(w) },
				}
				want := reason.PolicyExpired
				if h.members == 1 && h.changes == "" && folder == "the founder" {
					want = reason.Accepted
				}

				k := w.open()
				testkit.Check(t, trustpolicy.RenewCopy(w.cfg.File, w.cfg.Copy, data(w), w.clock.Now()))
				w.want(w.read(w.open().Client()), want)
				err := k.Renew(t.Context())
				w.want(err, want)
				w.want(w.read(k.Client()), want)
				if want == reason.Accepted {
					return
				}

				repair := err.Error()
				end := "main" + strings.Repeat(" --confirmed MEMBER=FINGERPRINT", h.confirmations) +
					" --out " + input.Quote(w.cfg.File)
				if !strings.HasSuffix(repair, end) || !strings.Contains(repair, "https://own.example,") {
					t.Errorf("the repair is %q, want the own node and the end %q", repair, end)
				}
				w.install(w.issue())
				w.renew(k)
				w.want(w.read(k.Client()), reason.Accepted)
			})
		}
	}
}

// TestOneNodeCannotLowerTheConfirmations has the nodes report a sole member whom the known members never elected.
func TestOneNodeCannotLowerTheConfirmations(t *testing.T) {
	w := newWorld(t)
	forged := worldOf(t, ledgertest.BootstrapGoverned(4, 2, 1))
	forged.changeMembers(ledgertest.Leaves("ca-b"))
	forged.pass(425 * day)
	w.pass(425 * day)
	w.show(forged.log.Fork(), forged.log.Fork())
	if err := w.open().CheckExpiry(t.Context()); strings.Count(fmt.Sprint(err), "--confirmed") != 2 {
		t.Errorf("the repair is %v", err)
	}
}

// TestRepairWithoutTheFounder checks that the repair names an announced node, but only one that the client may use.
func TestRepairWithoutTheFounder(t *testing.T) {
	w := newLocalWorld(t)
	other := w.newAnnouncedNode()
	w.announce(w.signed("ca-b/tls", other.url))
	w.learn()
	w.changeMembers(ledgertest.Leaves("ca-a"))
	w.pass(425 * day)
	w.show(nil, nil)
	if err := w.open().CheckExpiry(t.Context()); !strings.Contains(fmt.Sprint(err), other.url) {
		t.Errorf("the repair lacks the announced node: %v", err)
	}
	w.cfg.Outbound = outbound.Policy{}
	if err := w.open().CheckExpiry(t.Context()); strings.Contains(fmt.Sprint(err), other.url) {
		t.Errorf("the repair has an address that is not allowed: %v", err)
	}
}

// TestRenewedWhileAhead checks that a policy from a clock that was ahead does not keep its longer life.
func TestRenewedWhileAhead(t *testing.T) {
	for name, correct := range map[string]func(*world){
		"by the nodes": func(w *world) { w.renew(w.open()) },
		"by the own node": func(w *world) {
			testkit.Check(w.t, trustpolicy.RenewCopy(w.cfg.File, w.cfg.Copy, w.data("ca-a"), w.clock.Now()))
		},
		"by a new file": func(w *world) { w.install(w.issue()) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			tooLong := func() bool {
				return !w.open().Policy().ExpiredAt(w.clock.Now().Add(ledger.PolicyLifetime).Unix())
			}
			ahead := w.data("ca-a")
			ahead.AsOf = ahead.AsOf.Add(200 * day)
			testkit.Check(t, trustpolicy.RenewCopy(w.cfg.File, w.cfg.Copy, ahead, ahead.AsOf))
			w.pass(time.Hour)
			if !tooLong() {
				t.Fatal("the wrong clock has not renewed the policy")
			}
			correct(w)
			if tooLong() {
				t.Error("the policy still lasts for more than a year")
			}
		})
	}
}
