package api

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// FuzzAsk checks that a follower's request is refused or within the limits, and that a log index has only one spelling.
func FuzzAsk(f *testing.F) {
	f.Add("from=10&wait=5", "", "")
	f.Add("", "text/event-stream, */*;q=0.1", "12")
	f.Add("from=01&from=2&x=%zz", "*/*", "-1")
	f.Fuzz(func(t *testing.T, query, accept, last string) {
		r := httptest.NewRequest("GET", "/v1/main/events", nil)
		r.URL.RawQuery = query
		r.Header.Set("Accept", accept)
		if last != "" {
			r.Header.Set("Last-Event-ID", last)
		}
		q, err := parseFeedRequest(r)
		if err != nil {
			return
		}
		if q.wait < 0 || q.wait > maxWait {
			t.Errorf("waits %s", q.wait)
		}
		values, err := url.ParseQuery(query)
		if err != nil || len(values["from"]) > 1 || len(values["wait"]) > 1 || len(values) > 2 {
			t.Errorf("%q was accepted", query)
		}
	})
}

// FuzzDescribe checks that every entry that parses has a description, which includes the entry's bytes.
func FuzzDescribe(f *testing.F) {
	world := ledgertest.Bootstrap(7, 1)
	der := world.Device("ACME-0", "acme-cells.example", 0)
	op := ledger.OpEntry{Tx: 1, Body: ledgertest.Publish(der), Effects: ledger.Effects{Time: 1, ProtocolVersion: 1}}
	f.Add(op.Encode())
	index := uint64(7)
	op.Body = ledgertest.Change(ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeCertificate, LogIndex: &index,
	})
	f.Add(op.Encode())
	never := ledger.Millis(1 << 60)
	op.Body, op.Effects.Time = ledgertest.Change(ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeKey, Invalidity: &never,
	}), never
	f.Add(op.Encode())
	f.Fuzz(func(t *testing.T, raw []byte) {
		e, err := wire.Describe(1, raw)
		if err != nil {
			return
		}
		out, err := json.Marshal(e)
		if err != nil {
			t.Fatal(err)
		}
		var back wire.Event
		if err := json.Unmarshal(out, &back); err != nil || string(back.Entry) != string(raw) || back.Kind == "" {
			t.Errorf("%s does not read back: %v", out, err)
		}
	})
}

// FuzzBodies checks that a JSON request body is within the limits, or is refused with a reason that openapi.json lists.
func FuzzBodies(f *testing.F) {
	name := `"key":"` + strings.Repeat("0a", 32) + `","certificate":"` + strings.Repeat("0b", 32) + `"`
	for _, s := range []string{
		`{"log_indexes":[1,2]}`, `{"log_indexes":[1,1]}`, `{"log_indexes":[-1]} x`, `{"certificates":[{` + name + `}]}`,
		`{"certificates":[{` + name + `},{` + name + `}]}`, `[]`,
	} {
		f.Add([]byte(s))
	}
	a := &api{slots: NewCapacity(0)}
	f.Fuzz(func(t *testing.T, raw []byte) {
		refused := func(err error) bool {
			code, ok := reason.CodeOf(err)
			if err != nil && (!ok || code != reason.BadRequest && code != reason.TooLarge) {
				t.Errorf("%v", err)
			}
			return err != nil
		}
		request := func() *http.Request { return httptest.NewRequest("POST", "/", bytes.NewReader(raw)) }
		got, err := a.logIndexes(httptest.NewRecorder(), request(), 64)
		if !refused(err) && len(got.LogIndexes) > 64 {
			t.Errorf("%d entries", len(got.LogIndexes))
		}
		var q wire.Certificates
		if refused(a.readJSON(httptest.NewRecorder(), request(), 1<<10, 1<<10, &q)) {
			return
		}
		names, err := parseNames(q.Certificates)
		if !refused(err) && (len(names) == 0 || len(names) != len(q.Certificates) || len(raw) > 1<<10) {
			t.Errorf("%d names of %d", len(names), len(q.Certificates))
		}
	})
}
