package audittrail_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets/secretstest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/contract/contracttest"
	starlark "github.com/quorate-pki/quorate/policies/contract"
	"github.com/quorate-pki/quorate/policies/standard"
	"github.com/quorate-pki/quorate/reason"
)

const day = 24 * time.Hour

func wantCode(t *testing.T, what string, err error, want reason.Code) {
	t.Helper()
	if code, ok := reason.CodeOf(err); code != want || err != nil && !ok {
		t.Fatalf("%s: got %v, want %v", what, err, want)
	}
}

// A world has a database, and the real contract on a ledger in memory. It implements audittrail.Ledger.
type world struct {
	t        *testing.T
	db       *store.DB
	restores atomic.Int64 // calls of KeeperConfig.OnRestore

	mu      sync.Mutex
	ledger  *contracttest.Ledger
	key     contracttest.Key
	anchors []audittrail.Anchor // newest first
	calls   int
	work    uint64 // of the most expensive call
	down    bool
}

func newWorld(t *testing.T, db *store.DB) *world {
	w := &world{t: t, db: db, ledger: contracttest.New()}
	code, err := starlark.New().Load([]byte(standard.Audit))
	testkit.Check(t, err)
	testkit.Check(t, w.ledger.Deploy(audittrail.Contract, code, nil))
	w.ledger.Organisation("op", "operator")
	w.key = w.ledger.NewServiceKey("op")
	w.ledger.Appoint(audittrail.Contract, w.key, contract.Role{Name: "identity", Organisation: "op"})
	return w
}

// forget replaces the ledger with an empty one.
func (w *world) forget() {
	fresh := newWorld(w.t, w.db)
	fresh.ledger.Time = w.now()
	w.ledger, w.key, w.anchors = fresh.ledger, fresh.key, nil
}

func (w *world) now() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.ledger.Time
}

func (w *world) advance(d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ledger.Time = w.ledger.Time.Add(d)
}

func (w *world) Latest(context.Context) (a audittrail.Anchor, _ error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.down {
		return a, errors.New("the nodes are down")
	}
	if len(w.anchors) > 0 {
		a = w.anchors[0]
		a.AsOf = w.ledger.Time
	}
	return a, nil
}

func (w *world) History(context.Context) iter.Seq2[audittrail.Anchor, error] {
	return func(yield func(audittrail.Anchor, error) bool) {
		for _, a := range w.anchors {
			if !yield(a, nil) {
				return
			}
		}
	}
}

func (w *world) Call(_ context.Context, arguments map[string]any) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calls++
	out, err := w.ledger.Call(contracttest.Call{Contract: audittrail.Contract, Command: "anchor", Arguments: arguments,
		Signers: []contracttest.Key{w.key}})
	if refusal, ok := errors.AsType[*contract.Refusal](err); ok {
		return reason.New(reason.ContractRefused+reason.Code(refusal.Code), "%v", err)
	}
	if err != nil {
		return err
	}
	encoded, _ := contract.ValueToJSON(w.ledger.Get(audittrail.Contract, "op/main"))
	var a audittrail.Anchor
	err = json.Unmarshal(encoded, &a)
	w.anchors, w.work = slices.Insert(w.anchors, 0, a), max(w.work, out.Work)
	return err
}

// An instance is one process of the service.
type instance struct {
	*audittrail.Trail
	*audittrail.Keeper
	w *world
}

func (w *world) start() instance {
	trail, err := audittrail.New(w.t.Context(), audittrail.Config{
		DB: w.db, Secrets: secretstest.Open(w.t, w.db), Now: w.now,
	})
	testkit.Check(w.t, err)
	keeper, err := audittrail.NewKeeper(w.t.Context(), trail, audittrail.KeeperConfig{
		Ledger: w, Name: "main", Interval: time.Minute, Retention: 40 * day, Shared: true,
		OnRestore: func(context.Context, *store.Tx) error { w.restores.Add(1); return nil },
	})
	testkit.Check(w.t, err)
	return instance{trail, keeper, w}
}

// write records n logins, a minute apart.
func (i instance) write(n int) {
	i.w.t.Helper()
	for j := range n {
		i.w.advance(time.Minute)
		testkit.Check(i.w.t, i.Write(i.w.t.Context(), audittrail.Event{
			Actor: fmt.Sprint("person:", j), Action: "person.login",
		}))
	}
}

func (i instance) anchor() {
	i.w.t.Helper()
	testkit.Check(i.w.t, i.Anchor(i.w.t.Context()))
}

func (w *world) exec(statements ...string) {
	w.t.Helper()
	for _, statement := range statements {
		_, err := w.db.Exec(statement)
		testkit.Check(w.t, err)
	}
}

// backUp copies the tables, and returns a function that puts them back under the running instances.
func (w *world) backUp() (restore func()) {
	var back []string
	for _, table := range []string{"audit_records", "audit_chains", "audit_anchors", "audit_state"} {
		w.exec(`CREATE TABLE old_` + table + ` AS SELECT * FROM ` + table)
		back = append(back, `DELETE FROM `+table, `INSERT INTO `+table+` SELECT * FROM old_`+table)
	}
	return func() { w.exec(back...) }
}

// export returns the trail as a file has it.
func (i instance) export() []byte {
	t := i.w.t
	var file bytes.Buffer
	lines := json.NewEncoder(&file)
	h, err := i.Header(t.Context(), "op")
	testkit.Check(t, errors.Join(err, lines.Encode(h)))
	for cursor := ""; ; {
		page, err := i.Export(t.Context(), cursor, 3)
		if testkit.Check(t, err); len(page) == 0 {
			return file.Bytes()
		}
		for _, r := range page {
			cursor = r.Cursor()
			testkit.Check(t, lines.Encode(r))
		}
	}
}

func (w *world) verify(export []byte) *audittrail.Report {
	w.t.Helper()
	h, records, err := audittrail.ReadExport(bytes.NewReader(export))
	testkit.Check(w.t, err)
	report, err := audittrail.Verify(w.t.Context(), w, h, records)
	testkit.Check(w.t, err)
	return report
}
