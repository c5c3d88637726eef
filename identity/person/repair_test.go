package person_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"testing"

	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// robbed is a ledger on which a thief has overwritten one commitment. TestStolenKeysGuide uses a real history.
type robbed struct {
	registry.Ledger
	commitment []byte
}

func (r robbed) Overwritten(context.Context, string, string) ([]json.RawMessage, error) {
	return []json.RawMessage{fmt.Appendf(nil, `{"operator": "op-one", "commitment": "%x"}`, r.commitment)}, nil
}

func TestResumeRepairsAnOverwrittenCommitment(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	before := testkit.Must(w.Get(ctx, w.alice))
	l := robbed{w.ledger.Operator("op-one"), before.Commitment}
	junk := map[string]any{"id": testkit.Must(login.PersonID(w.alice)), "version": 2, "commitment": make([]byte, 32)}
	testkit.Check(t, registry.One(l.Call(ctx, registry.Call{Contract: "persons", Command: "update", Arguments: junk})))
	expect(t, "before the eviction", w.Resume(ctx, w.alice), reason.RecordMismatch)

	evicted := testkit.Must(person.New(person.Config{DB: w.db, Ledger: l, Consortium: "test"}))
	const swap = `UPDATE person_records SET body = replace(body, $1, $2)`
	own := base64.StdEncoding.EncodeToString(keyOf(w.card).SPKI)
	forged := base64.StdEncoding.EncodeToString(keyOf(newCard()).SPKI)
	testkit.Must(w.db.Exec(swap, own, forged))
	expect(t, "an altered record", evicted.Resume(ctx, w.alice), reason.RecordMismatch)
	testkit.Must(w.db.Exec(swap, forged, own))
	expect(t, "an intact record", evicted.Resume(ctx, w.alice), ok)

	after := testkit.Must(w.ByPhone(ctx, alicePhone))
	if len(after.Keys) != 0 || !after.HadKey || after.Claims["name"] != before.Claims["name"] {
		t.Fatalf("the repaired record is %+v", after.Record)
	}
	expect(t, "adding the card again", w.addKey(w.card, nil), ok)
}
