package audit_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client/audit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// TestManyAlarms checks that thousands of violations do not fill the auditor's disk, and that the dropped alarms are
// counted.
func TestManyAlarms(t *testing.T) {
	w := newWorld(t)
	var bodies [][]byte
	for i := range 300 {
		bodies = append(bodies, ledgertest.Publish(w.c.Device(fmt.Sprintf("ACME-%d", i), other, 0)))
	}
	eyes := ledgertest.Blind{Facts: facts, See: ledgertest.AsIfNamed("acme-2." + dns)}
	w.block(w.log, eyes, w.tx(bodies, "acme-cells/line"))
	if got := w.round(); len(got) != 256 {
		t.Errorf("%d alarms", len(got))
	}
	if r := w.report(); r.Checked.Dropped != 44 {
		t.Errorf("%d were not kept", r.Checked.Dropped)
	}
}

// TestPolicySetNotOnLog covers a policy whose keys sign the log, but whose member set is not on it.
func TestPolicySetNotOnLog(t *testing.T) {
	w := newWorld(t)
	w.publish(w.log, "ACME-1")
	p, set := *w.cfg.Policy, *w.cfg.Policy.Set
	set.Hash[0] ^= 1
	p.Set, w.cfg.Policy = &set, &p
	if got := w.want(reason.OtherMemberSets); got[0].Subject != "policy" {
		t.Errorf("%+v", got)
	}
}

// TestUnknownProtocolVersion checks that the auditor stops before an unknown protocol version and says so, without
// raising an alarm.
func TestUnknownProtocolVersion(t *testing.T) {
	w := newWorld(t)
	w.publish(w.log, "ACME-1")
	w.decide(w.log,
		ledger.EncodeBody(ledger.OpParameters, ledger.Parameters{Version: ledger.NewestProtocolVersion + 1}))
	known := len(w.log.Entries)
	w.want()
	w.log.AppendUnchecked(w.log.Entries[known-3:]...) // stands for a block of the newer version
	w.advance(time.Second)
	a, err := audit.Open(w.cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := a.Round(t.Context()); !errors.Is(err, state.ErrNewerProtocol) {
		t.Errorf("%v", err)
	}
	if len(a.OpenAlarms()) > 0 {
		t.Errorf("%+v", a.OpenAlarms())
	}
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	if r := w.report(); r.Log.Entries != uint64(known) {
		t.Errorf("%d entries", r.Log.Entries)
	}
}

// TestDecisions checks that votes, admission rules and bulk revocations are revalidated and appear in the report.
func TestDecisions(t *testing.T) {
	w := newWorld(t)
	index := w.publish(w.log, "ACME-1")
	w.decide(w.log, ledger.EncodeBody(ledger.OpRule, ledger.RuleChange{
		Text: "def admit(c):\n    return \"odd\" if c.device_serial.endswith(\"1\") else True\n",
	}))
	w.publish(w.log, "ACME-2")
	line := ledger.Sum(w.c.SPKI("acme-cells/line"))
	w.decide(w.log, ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeLineKey, Target: line[:], From: index, Reason: ledger.Superseded,
	}))
	w.want()
	r := w.report()
	kinds := map[string]int{}
	for _, d := range r.Decisions {
		kinds[d.Kind]++
	}
	if kinds["propose"] != 2 || kinds["vote"] != 2 {
		t.Errorf("%v", kinds)
	}
	for _, o := range r.Organisations {
		if o.Name == "acme-cells" && (o.BulkRevoked != 2 || o.Published != 2) {
			t.Errorf("%+v", o)
		}
	}
	// Revalidation applies the rule too, so members that ignore it are found.
	ignores := ledgertest.Blind{
		Facts: facts,
		Rules: func(*ledger.Candidate) ledger.RuleVerdict { return ledger.RuleVerdict{} },
	}
	w.block(w.log, ignores, w.tx([][]byte{ledgertest.Publish(w.c.Device("ACME-11", dns, 0))}, "acme-cells/line-2"))
	if got := w.want(reason.AgainstRules); got[0].Rule != reason.RuleRefused {
		t.Errorf("%+v", got)
	}
}

// TestRevalidationDifferences covers cosigned blocks with wrong effects, an unjustified refusal and an unsigned header.
func TestRevalidationDifferences(t *testing.T) {
	// impose appends a block that the members edited after executing it correctly.
	impose := func(w *world, tx []byte, change func(e *ledger.Entry) []byte) {
		w.now = w.now.Add(10 * time.Second)
		honest := w.log.Fork()
		n := len(honest.Entries)
		honest.Block(w.now, facts, tx)
		var entries [][]byte
		for _, raw := range honest.Entries[n:] {
			e, err := ledger.ParseEntry(raw)
			if err != nil {
				t.Fatal(err)
			}
			if changed := change(e); changed != nil {
				raw = changed
			}
			entries = append(entries, raw)
		}
		w.log.AppendUnchecked(entries...)
		w.log.Cosign(w.now, members...)
	}
	t.Run("effects", func(t *testing.T) {
		w := newWorld(t)
		eyes := ledgertest.Blind{Facts: facts, See: ledgertest.AsIfNamed()}
		index := w.block(w.log, eyes,
			w.tx([][]byte{ledgertest.Publish(w.c.Device("ACME-1", dns, 0))}, "acme-cells/line"))
		if got := w.want(reason.OtherEffects); *got[0].LogIndex != index {
			t.Errorf("%+v", got)
		}
	})
	t.Run("refusal", func(t *testing.T) {
		w := newWorld(t)
		w.publish(w.log, "ACME-1")
		again := w.tx([][]byte{ledgertest.Publish(w.c.Device("ACME-1", dns, 0))}, "acme-cells/line")
		impose(w, again, func(e *ledger.Entry) []byte {
			if e.Tx == nil {
				return nil
			}
			e.Tx.Codes[0] = reason.NotAPublisher
			return e.Tx.Encode()
		})
		if got := w.want(reason.RefusedAgainstRules); got[0].Rule != reason.AlreadyPublished {
			t.Errorf("%+v", got)
		}
	})
	t.Run("header", func(t *testing.T) {
		w := newWorld(t)
		w.publish(w.log, "ACME-1")
		again := w.tx([][]byte{ledgertest.Publish(w.c.Device("ACME-1", dns, 0))}, "acme-cells/line")
		impose(w, again, func(e *ledger.Entry) []byte {
			if e.Epoch == nil {
				return nil
			}
			e.Epoch.Header.Signature[0] ^= 1
			return e.Epoch.Encode()
		})
		w.want(reason.HeaderUnsigned)
	})
}
