package state_test

import (
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// TestRevocationCannotEscapeSuspension checks that a lower authority cannot end a higher one's suspension by a
// revocation that leaves the key usable. A report of key compromise is always accepted.
func TestRevocationCannotEscapeSuspension(t *testing.T) {
	x := start(t, 4, plenty, operators)
	index, good := x.activateDevice(), x.head
	who := []string{"device/ACME-1", acme, quorum}
	for i, by := range who {
		x.head = good
		x.head = x.suspended(on(index, ledger.Suspend, 6), by)
		for k, other := range who {
			want := reason.Accepted
			if k < i {
				want = reason.HigherAuthority
			}
			for change, want := range map[*ledger.StatusChange]reason.Code{
				{Scope: ledger.ScopeCertificate, LogIndex: &index, Reason: ledger.Superseded}:    want,
				{Scope: ledger.ScopeCertificate, LogIndex: &index, Reason: ledger.KeyCompromise}: reason.Accepted,
				{Scope: ledger.ScopeKey, Reason: ledger.KeyCompromise}:                           reason.Accepted,
			} {
				change.Action = ledger.Revoke
				if got := x.verdict(*change, other); got != want {
					t.Errorf("suspended by %s, revoked by %s in scope %d for %d: %s, want %s",
						by, other, change.Scope, change.Reason, got, want)
				}
			}
		}
	}
}

// TestLifecycleCannotEscapeSuspension checks that a transfer, return or rekey does not get around a suspended
// activation.
func TestLifecycleCannotEscapeSuspension(t *testing.T) {
	for name, c := range map[string]struct {
		step    func(*chain) ledger.LifecycleStep
		signers string
		held    bool
	}{
		"return":               {func(*chain) ledger.LifecycleStep { return &ledger.Return{} }, one, true},
		"return by the quorum": {func(*chain) ledger.LifecycleStep { return &ledger.Return{} }, quorum, false},
		"transfer": {func(x *chain) ledger.LifecycleStep { return &ledger.Transfer{To: x.org("op-two")} },
			one + " " + two, true},
		"rekey by the owner": {func(x *chain) ledger.LifecycleStep {
			return byOwnerAlone(x.rekey("ACME-1", "ACME-1b"))
		}, acme, true},
		"rekey by the old key": {func(x *chain) ledger.LifecycleStep { return x.rekey("ACME-1", "ACME-1b") },
			"acme-cells/line device/ACME-1", false},
		"retirement": {func(*chain) ledger.LifecycleStep { return &ledger.Retire{} },
			acme + " " + one, false},
	} {
		t.Run(name, func(t *testing.T) {
			x := start(t, 4, plenty, operators)
			x.activateDevice()
			suspend := ledger.StatusChange{Action: ledger.Suspend, Scope: ledger.ScopeCustody, Reason: 6}
			expect(t, x.one(x.change("ACME-1", suspend), strings.Fields(quorum)...), reason.Accepted)
			want := reason.Accepted
			if c.held {
				want = reason.HigherAuthority
			}
			expect(t, x.step(c.step(x), "ACME-1", c.signers), want)
		})
	}
}
