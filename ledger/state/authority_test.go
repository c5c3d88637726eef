package state_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// allReasons lists all revocation reasons in use, and one number that is not a reason.
var allReasons = []uint64{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10}

// A cell is one cell of the table rights. The test deliberately repeats the table.
type cell struct {
	who     string // describes the signers in failure messages
	signers string
	scope   ledger.Scope
	revoke  []uint64    // the accepted reasons
	other   reason.Code // the result for all other reasons
	suspend reason.Code
	resume  reason.Code // the result of resuming a suspension by the key itself, or by the holder in the custody scope
}

var device = []uint64{0, 1, 3, 4, 5, 9}

// activationReasons are the reasons for which an activation can be revoked. keyCompromise applies only to keys.
var activationReasons = []uint64{0, 3, 4, 5, 9}

func cells() []cell {
	var unauthorised, bad, gone = reason.NotAuthorised, reason.BadReason, reason.ScopeUnavailable
	owner, quorum := "acme-cells/admin-1 acme-cells/admin-3", "ca-a/governance ca-b/governance ca-d/governance"
	cert, key, custody := ledger.ScopeCertificate, ledger.ScopeKey, ledger.ScopeCustody
	out := []cell{
		{"the key itself", "device/ACME-1", cert, device, bad, 0, 0},
		{"the key itself", "device/ACME-1", key, []uint64{1}, bad, unauthorised, unauthorised},
		{"line key", "acme-cells/line", cert, nil, unauthorised, 0, unauthorised},
		{"line key", "acme-cells/line", key, nil, unauthorised, unauthorised, unauthorised},
		{"owner's admins", owner, cert, device, bad, 0, 0},
		{"owner's admins", owner, key, device, bad, 0, 0},
		{"custodian", "op-one/admin-1", cert, nil, unauthorised, 0, 0},
		{"custodian", "op-one/admin-1", key, nil, unauthorised, unauthorised, unauthorised},
		{"quorum", quorum, cert, device, bad, 0, 0},
		{"quorum", quorum, key, device, bad, 0, 0},
		{"all of them", owner + " " + quorum + " acme-cells/line device/ACME-1 op-one/admin-1", cert,
			device, bad, 0, 0},
		{"line and device key", "acme-cells/line device/ACME-1", cert, device, bad, 0, 0},
		{"the key itself", "device/ACME-1", custody, nil, unauthorised, unauthorised, unauthorised},
		{"line key", "acme-cells/line", custody, nil, unauthorised, unauthorised, unauthorised},
		{"owner's admins", owner, custody, nil, unauthorised, unauthorised, unauthorised},
		{"custodian", "op-one/admin-1", custody, activationReasons, bad, 0, 0},
		{"quorum", quorum, custody, activationReasons, bad, 0, 0},
		{"all of them", owner + " " + quorum + " acme-cells/line device/ACME-1 op-one/admin-1", custody,
			activationReasons, bad, 0, 0},
		{"another operator", "op-two/admin-1", custody, nil, unauthorised, unauthorised, unauthorised},
	}
	for who, signers := range map[string]string{
		"another line key of the owner": "acme-cells/line-2",
		"a line key without the right":  "acme-cells/line-3",
		"one admin of two":              "acme-cells/admin-2",
		"admins of another vendor":      "other-cells/admin-1",
		"two of four members":           "ca-a/governance ca-c/governance",
		"members' admins":               "ca-a/admin-1 ca-b/admin-1 ca-c/admin-1 ca-d/admin-1",
		"another device":                "device/ACME-2",
		"half of each": "acme-cells/admin-2 ca-a/governance ca-c/governance device/ACME-2 " +
			"other-cells/line",
	} {
		for _, scope := range []ledger.Scope{cert, key, custody} {
			out = append(out, cell{who, signers, scope, nil, unauthorised, unauthorised, unauthorised})
		}
	}
	// The reserved scopes are refused for every signer, before any other check.
	for _, c := range slices.Clone(out) {
		if c.scope != cert {
			continue
		}
		for _, s := range []ledger.Scope{ledger.ScopeBatch, ledger.ScopeLineKey, ledger.ScopeCA} {
			out = append(out, cell{c.who, c.signers, s, nil, gone, gone, gone})
		}
	}
	return out
}

// startWithThirdLineKey returns a chain of four members with a second operator. Its vendor has a third line key, which
// lacks the right to suspend.
func startWithThirdLineKey(t *testing.T) *chain {
	return start(t, 4, plenty, func(f *ledger.GenesisConfig) {
		c := ledgertest.WithoutGenesis(7)
		l := f.LineKeys[0]
		l.Signer, l.SPKI, l.Rights = c.Signer("acme-cells/line-3"), c.SPKI("acme-cells/line-3"), ledger.RightPublish
		f.LineKeys = append(f.LineKeys, l)
		operators(f)
	})
}

// activateDevice publishes ACME-1 and ACME-2. The operator op-one holds ACME-1 and has activated it.
func (x *chain) activateDevice() uint64 {
	index := x.publish(x.c.Device("ACME-1", dns, 0))
	x.publish(x.c.Device("ACME-2", dns, 0))
	x.mustStep(&ledger.Transfer{To: x.org("op-one")}, "ACME-1", acme, "op-one/admin-1")
	x.mustStep(x.activation("ACME-1", "op-one"), "ACME-1", "op-one/admin-1")
	return index
}

// verdict validates a status change of ACME-1 against the chain's head, without changing the head.
func (x *chain) verdict(c ledger.StatusChange, signers string) reason.Code {
	x.t.Helper()
	names := strings.Fields(signers)
	// The operation carries the signing key's SPKI. An extra operation carries the SPKI of the other device.
	c.SPKI = x.c.SPKI("device/ACME-1")
	bodies := [][]byte{x.change("ACME-1", c)}
	if slices.Contains(names, "device/ACME-2") {
		other := onKey(ledger.Resume, ledger.RemoveFromCRL)
		other.SPKI = x.c.SPKI("device/ACME-2")
		bodies = append(bodies, x.change("ACME-2", other))
	}
	head, now, store, all := x.head, x.now, x.store, x.all
	x.store = store.Clone()
	e := x.block(x.tx(bodies, names...))
	x.head, x.now, x.store, x.all = head, now, store, all
	if len(e.Results) == 0 {
		x.t.Fatalf("the transaction was refused: %v", e.Refused[0].Why)
	}
	return e.Results[0].Verdicts[0].Code
}

// TestStatusChangeAuthority checks which signers may revoke, suspend and resume, in each scope and for each reason.
func TestStatusChangeAuthority(t *testing.T) {
	testtier.Slow(t)
	c := startWithThirdLineKey(t)
	index := c.activateDevice()
	good := c.head
	held := c.suspended(on(index, ledger.Suspend, 6), "device/ACME-1")
	idle := c.suspended(ledger.StatusChange{Action: ledger.Suspend, Scope: ledger.ScopeCustody, Reason: 6},
		"op-one/admin-1")
	for _, x := range cells() {
		t.Run(fmt.Sprintf("%s/scope %d", x.who, x.scope), func(t *testing.T) {
			c.t = t
			ask := func(on *ledger.StatusChange) reason.Code {
				on.Scope = x.scope
				if x.scope == ledger.ScopeCertificate {
					on.LogIndex = &index
				}
				return c.verdict(*on, x.signers)
			}
			expect := func(what string, got, want reason.Code) {
				t.Helper()
				if got != want {
					t.Errorf("%s: %s, want %s", what, got, want)
				}
			}
			c.head = good
			for _, r := range allReasons {
				want := x.other
				switch {
				case slices.Contains(x.revoke, r):
					want = reason.Accepted
				case (r == 6 || r == 8) && x.other != reason.ScopeUnavailable:
					want = reason.BadReason // the reason does not fit the action, whoever signs
				}
				expect(fmt.Sprintf("revoke for %d", r), ask(&ledger.StatusChange{Action: ledger.Revoke, Reason: r}),
					want)
			}
			for _, r := range allReasons {
				want := reason.BadReason
				if x.other == reason.ScopeUnavailable {
					want = x.other
				}
				if r != 6 {
					expect(fmt.Sprintf("suspend for %d", r),
						ask(&ledger.StatusChange{Action: ledger.Suspend, Reason: r}), want)
				}
				if r != 8 {
					expect(fmt.Sprintf("resume for %d", r), ask(&ledger.StatusChange{Action: ledger.Resume, Reason: r}),
						want)
				}
			}
			expect("suspend", ask(&ledger.StatusChange{Action: ledger.Suspend, Reason: 6}), x.suspend)
			if c.head = held; x.scope == ledger.ScopeCustody {
				c.head = idle
			}
			expect("resume", ask(&ledger.StatusChange{Action: ledger.Resume, Reason: 8}), x.resume)
		})
	}
}

// TestResumeNeedsEqualOrHigherAuthority checks that only an equal or higher authority can lift a suspension, and that
// only a higher one can take it over.
func TestResumeNeedsEqualOrHigherAuthority(t *testing.T) {
	c := startWithThirdLineKey(t)
	index := c.activateDevice()
	good := c.head
	who := []string{"device/ACME-1", "acme-cells/line", "op-one/admin-1", "acme-cells/admin-1 acme-cells/admin-2",
		"ca-a/governance ca-b/governance ca-c/governance"}
	for i, by := range who {
		c.head = good
		c.head = c.suspended(on(index, ledger.Suspend, 6), by)
		for k, other := range who {
			resume, suspend := reason.HigherAuthority, reason.AlreadySuspended
			if k >= i {
				resume = reason.Accepted
			}
			if other == "acme-cells/line" {
				resume = reason.NotAuthorised // a line key can only suspend
			}
			if k > i {
				suspend = reason.Accepted
			}
			if got := c.verdict(on(index, ledger.Resume, 8), other); got != resume {
				t.Errorf("suspended by %s, resumed by %s: %s, want %s", by, other, got, resume)
			}
			if got := c.verdict(on(index, ledger.Suspend, 6), other); got != suspend {
				t.Errorf("suspended by %s, again by %s: %s, want %s", by, other, got, suspend)
			}
		}
		// Resuming by key is all or nothing.
		if i == 4 {
			if got := c.verdict(onKey(ledger.Resume, 8), who[3]); got != reason.HigherAuthority {
				t.Errorf("the owner resumes by key after the quorum's suspension: got %s", got)
			}
		}
	}
}

// suspended returns the state after the signers have suspended ACME-1. It is not final, so the parent can be reused.
func (x *chain) suspended(c ledger.StatusChange, signers string) *state.State {
	x.t.Helper()
	c.SPKI = x.c.SPKI("device/ACME-1")
	e, err := state.Execute(x.head, x.next(x.tx([][]byte{x.change("ACME-1", c)}, strings.Fields(signers)...)),
		state.Direct{})
	if err != nil || len(e.Results) == 0 || e.Results[0].Verdicts[0].Code != 0 {
		x.t.Fatalf("%s suspends: %+v, %v", signers, e, err)
	}
	return e.State
}
