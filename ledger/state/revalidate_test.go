package state_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// executeWithFalseFacts executes a block with false facts, and revalidates its entries with the true ones.
func executeWithFalseFacts(x *chain, b *ledger.Block, blind state.Facts, bodies state.Bodies) *state.Revalidation {
	x.t.Helper()
	e, err := state.Execute(x.head, b, blind)
	if err != nil {
		x.t.Fatal(err)
	}
	next, revalidation, err := state.Revalidate(x.head, e.Entries, facts, bodies)
	if err != nil {
		x.t.Fatal(err)
	}
	if next.Root() != e.State.Root() || next.Chunks().Root() != e.State.Chunks().Root() {
		x.t.Error("revalidation continued with a state other than the log's")
	}
	return revalidation
}

// oneDifference checks that a revalidation found exactly the expected difference.
func oneDifference(t *testing.T, j *state.Revalidation, want state.Difference) {
	t.Helper()
	if len(j.Differs) != 1 {
		t.Fatalf("%d differences, want one: %+v", len(j.Differs), j.Differs)
	}
	got := j.Differs[0]
	got.Detail, got.Operation, want.Operation = "", nil, nil
	if got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
}

// TestRevalidationFindsCollusion checks that revalidation reports the entry and the rule when the members have jointly
// accepted something invalid.
func TestRevalidationFindsCollusion(t *testing.T) {
	x := start(t, 4, ledgertest.Quotas{Day: 3, Total: 3}, nil)
	x.decide(x.proposal(1, ruleBody(0, nil, admit(`return "odd" if c.device_serial.endswith("1") else True`), "")))
	blind := func(change func(*ledgertest.Blind)) state.Facts {
		b := ledgertest.Blind{Facts: facts}
		change(&b)
		return b
	}
	publish := func(serial, suffix string) []byte {
		return x.tx([][]byte{ledgertest.Publish(x.c.Device(serial, suffix, 0))}, "acme-cells/line")
	}
	first := x.head.Size()

	t.Run("honest", func(t *testing.T) {
		j := executeWithFalseFacts(x, x.next(publish("ACME-2", dns)), facts, nil)
		if len(j.Differs) > 0 || j.Operations != 1 || j.Transactions != 1 {
			t.Errorf("%+v", j)
		}
	})
	t.Run("another owner's names", func(t *testing.T) {
		falseFacts := blind(func(b *ledgertest.Blind) { b.See = ledgertest.AsIfNamed("acme-2." + dns) })
		oneDifference(t, executeWithFalseFacts(x, x.next(publish("ACME-2", "other-cells.example")), falseFacts, nil),
			state.Difference{
				Code: reason.AgainstRules, LogIndex: first + 1, Op: ledger.OpPublish, Ruled: reason.NameNotOwned,
			})
	})
	t.Run("a member's rule", func(t *testing.T) {
		falseFacts := blind(func(b *ledgertest.Blind) {
			b.Rules = func(*ledger.Candidate) ledger.RuleVerdict { return ledger.RuleVerdict{} }
		})
		oneDifference(t, executeWithFalseFacts(x, x.next(publish("ACME-1", dns)), falseFacts, nil),
			state.Difference{
				Code: reason.AgainstRules, LogIndex: first + 1, Op: ledger.OpPublish, Ruled: reason.RuleRefused,
			})
	})
	t.Run("a signature of the transaction", func(t *testing.T) {
		raw := publish("ACME-2", dns)
		s, err := ledger.ParseSubmission(raw, ledger.ForLedger)
		if err != nil {
			t.Fatal(err)
		}
		s.Raw[len(s.Raw)-1] ^= 1 // the end of its signature
		falseFacts := blind(func(b *ledgertest.Blind) { b.Signed = true })
		oneDifference(t, executeWithFalseFacts(x,
			x.next((&ledger.Submission{Envelope: s.Raw, Bodies: s.Bodies}).Encode()), falseFacts, nil),
			state.Difference{Code: reason.AgainstRules, LogIndex: first, Ruled: reason.BadSignature})
	})
	t.Run("an unjustified refusal", func(t *testing.T) {
		b := x.next(publish("ACME-2", dns))
		falseFacts := blind(func(b *ledgertest.Blind) {
			b.Rules = func(*ledger.Candidate) ledger.RuleVerdict { return ledger.RuleVerdict{Code: reason.RuleRefused} }
		})
		oneDifference(t, executeWithFalseFacts(x, b, falseFacts, known(b, true)),
			state.Difference{
				Code: reason.RefusedAgainstRules, LogIndex: first, Op: ledger.OpPublish, Logged: reason.RuleRefused,
			})
		j := executeWithFalseFacts(x, b, falseFacts, nil)
		if len(j.Differs) != 0 || j.Taken[reason.RuleRefused] != 1 || j.Refusals != 0 {
			t.Errorf("without its body, which is not on the log: %+v", j)
		}
	})
	t.Run("other effects", func(t *testing.T) {
		// The colluding members saw the name as part of the serial's namespace.
		falseFacts := blind(func(b *ledgertest.Blind) { b.See = ledgertest.AsIfNamed() })
		j := executeWithFalseFacts(x, x.next(publish("ACME-2", dns)), falseFacts, nil)
		if len(j.Differs) != 1 || j.Differs[0].Code != reason.OtherEffects && j.Differs[0].Code != reason.AgainstRules {
			t.Errorf("%+v", j.Differs)
		}
	})
	t.Run("an unsigned header", func(t *testing.T) {
		b := x.next(publish("ACME-2", dns))
		b.Signed.Signature = append([]byte{}, b.Signed.Signature...)
		b.Signed.Signature[0] ^= 1
		oneDifference(t, executeWithFalseFacts(x, b, facts, nil),
			state.Difference{Code: reason.HeaderUnsigned, LogIndex: first + 2})
	})
	t.Run("over the quota, and later operations", func(t *testing.T) {
		// The previous operation was accepted against the rules. Later ones are validated against what the log
		// contains.
		falseFacts := blind(func(b *ledgertest.Blind) {
			b.Rules = func(*ledger.Candidate) ledger.RuleVerdict { return ledger.RuleVerdict{} }
		})
		b := x.next(publish("ACME-1", dns), publish("ACME-2", dns), publish("ACME-4", dns), publish("ACME-6", dns))
		j := executeWithFalseFacts(x, b, falseFacts, known(b, true))
		oneDifference(t, j, state.Difference{
			Code: reason.AgainstRules, LogIndex: first + 1, Op: ledger.OpPublish, Ruled: reason.RuleRefused,
		})
		if j.Operations != 3 || j.Refusals != 1 {
			t.Errorf("%+v", j)
		}
	})
}

// TestRevalidationChecksEverySigner checks that a signer whose key may be in a missing body does not stop the other
// signatures from being checked.
func TestRevalidationChecksEverySigner(t *testing.T) {
	x := start(t, 4, plenty, nil)
	serial := "" // a device whose key sorts before the admins' keys
	for n := 1; serial == "" || bytes.Compare(sum(x.c.SPKI("device/"+serial)), sum(x.c.SPKI(adminOne))) > 0 ||
		bytes.Compare(sum(x.c.SPKI("device/"+serial)), sum(x.c.SPKI(adminTwo))) > 0; n++ {
		serial = fmt.Sprintf("ACME-%d", n)
	}
	index := x.publish(x.c.Device(serial, dns, 0))
	revoke := x.change(serial, on(index, ledger.Revoke, ledger.Cessation))
	self := on(index, ledger.Action(3), ledger.RemoveFromCRL)
	self.SPKI = x.c.SPKI("device/" + serial)
	refused := x.change(serial, self)
	raw := x.tx([][]byte{revoke, refused}, adminOne, adminTwo, "device/"+serial)
	s, err := ledger.ParseSubmission(raw, ledger.ForLedger)
	if err != nil {
		t.Fatal(err)
	}
	honest := executeWithFalseFacts(x, x.next(raw), facts, nil)
	if len(honest.Differs) > 0 || honest.Signers != 1 || honest.Taken[reason.NotSuspended] != 1 {
		t.Fatalf("%+v", honest)
	}
	if len(s.Signatures) != 3 {
		t.Fatal("want three signatures")
	}
	for i := range s.Signatures {
		forged := append([]byte{}, s.Raw...)
		at := bytes.LastIndex(forged, s.Signatures[i].Bytes)
		forged[at] ^= 1
		j := executeWithFalseFacts(x, x.next((&ledger.Submission{Envelope: forged, Bodies: s.Bodies}).Encode()),
			ledgertest.Blind{Facts: facts, Signed: true}, nil)
		own := s.Signatures[i].KeyID == ledger.Sum(x.c.SPKI("device/"+serial))
		switch {
		case own && (len(j.Differs) > 0 || j.Signers != 1):
			t.Errorf("signature %d: %+v", i, j)
		case !own:
			oneDifference(t, j, state.Difference{
				Code: reason.AgainstRules, LogIndex: x.head.Size(), Ruled: reason.BadSignature,
			})
		}
	}
}

// TestRevalidationFindsImpossibleVerdicts checks that verdicts that no rule produces are found even though the
// operation is not on the log.
func TestRevalidationFindsImpossibleVerdicts(t *testing.T) {
	x := start(t, 4, plenty, nil)
	foreign := ledgertest.Publish(x.c.Device("ACME-1", "other-cells.example", 0))
	refusedBy := func(mode ledger.Mode, change func(codes []reason.Code)) *state.Revalidation {
		t.Helper()
		x.nonce++
		tx := x.c.Tx(x.now, ledgertest.TxOptions{Nonce: x.nonce, Mode: mode}, [][]byte{foreign, foreign},
			"acme-cells/line")
		e, err := state.Execute(x.head, x.next(tx), facts)
		if err != nil {
			t.Fatal(err)
		}
		entry, err := ledger.ParseEntry(e.Entries[0])
		if err != nil {
			t.Fatal(err)
		}
		change(entry.Tx.Codes)
		_, j, err := state.Revalidate(x.head, append([][]byte{entry.Tx.Encode()}, e.Entries[1:]...), facts, nil)
		if err != nil {
			t.Fatal(err)
		}
		return j
	}
	for _, c := range []struct {
		name   string
		mode   ledger.Mode
		change func([]reason.Code)
		want   int
	}{
		{"unchanged", ledger.EachAlone, func([]reason.Code) {}, 0},
		{"atomic, unchanged", ledger.AllOrNothing, func([]reason.Code) {}, 0},
		{"rolled back in a non-atomic transaction", ledger.EachAlone,
			func(c []reason.Code) { c[1] = reason.NotApplied }, 1},
		{"rolled back by the other operation", ledger.AllOrNothing, func(c []reason.Code) { c[1] = reason.NotApplied },
			0},
		{"rolled back without a cause", ledger.AllOrNothing, func(c []reason.Code) {
			c[0], c[1] = reason.NotApplied, reason.NotApplied
		}, 2},
		{"a code that only verifiers use", ledger.EachAlone, func(c []reason.Code) { c[0] = reason.NotIncluded }, 1},
		{"an unknown code", ledger.EachAlone, func(c []reason.Code) { c[0] = 9999 }, 1},
	} {
		if j := refusedBy(c.mode, c.change); len(j.Differs) != c.want {
			t.Errorf("%s: %v", c.name, j.Differs)
		}
	}
}
