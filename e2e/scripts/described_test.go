//go:build e2e

package scripts

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// described URL [CHANNEL] fetches every entry, history and proposal of a channel as JSON, and validates
// each response against the node's OpenAPI document. Scripts that write to the log end with it.
func scriptDescribed(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 1 || len(args) > 2 {
		ts.Fatalf("usage: described URL [CHANNEL]")
	}
	channel := "main"
	if len(args) == 2 {
		channel = args[1]
	}
	resp, err := http.Get(args[0] + "/v1/openapi.json")
	ts.Check(err)
	document, err := io.ReadAll(resp.Body)
	ts.Check(err)
	ts.Check(resp.Body.Close())
	d, err := ledgertest.ReadDescribed(document)
	ts.Check(err)
	kinds, err := (&describedLog{d: d, node: args[0], base: "/v1/" + channel}).read()
	ts.Check(err)
	ts.Logf("described: %v", kinds)
}

// A describedLog reads a channel through a node.
type describedLog struct {
	d    *ledgertest.Described
	node string
	base string
}

func (l *describedLog) get(path string, v any) error {
	body, err := l.d.Get(l.node, l.base+path)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, v)
}

// read fetches everything and returns the number of entries of each kind.
func (l *describedLog) read() (map[string]int, error) {
	var head wire.Head
	if err := l.get("/", &head); err != nil {
		return nil, err
	}
	kinds := map[string]int{}
	also := map[string]bool{
		"/proposals":                     true,
		"/history/certificate/999999999": true,
		"/transactions/00":               true,
		"/events?from=x":                 true,
	}
	for from := uint64(0); from < head.Size; {
		var page wire.Events
		if err := l.get(fmt.Sprintf("/events?from=%d", from), &page); err != nil {
			return nil, err
		}
		for _, raw := range page.Events {
			var e wire.Event
			if err := json.Unmarshal(raw, &e); err != nil {
				return nil, err
			}
			kinds[e.Kind]++
			switch {
			case e.Kind == "propose":
				also[fmt.Sprintf("/proposals/%d", e.LogIndex)] = true
			case e.Publication != nil:
				also[fmt.Sprintf("/history/certificate/%d", e.LogIndex)] = true
			case e.Lifecycle != nil:
				also["/history/"+e.Lifecycle.Device] = true
			}
		}
		from = page.Next
	}
	for path := range also {
		var any json.RawMessage
		if err := l.get(path, &any); err != nil {
			return nil, err
		}
	}
	return kinds, nil
}
