package contract_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// request sends a GET, or a POST if there is a body, and returns the status and the answer.
func request(t *testing.T, url, body string) (int, string) {
	t.Helper()
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	testkit.Check(t, err)
	resp, err := http.DefaultClient.Do(req)
	testkit.Check(t, err)
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	testkit.Check(t, err)
	return resp.StatusCode, string(answer)
}

func TestHTTP(t *testing.T) {
	n := start(t)
	base, key := n.Nodes[0]+"/v1/main/contracts/store", n.Caller(t, "op-one").Signer
	signed := func(arguments string, change func(*wire.Command)) string {
		_, answer := request(t, base+"/commands/put/prepare",
			fmt.Sprintf(`{"key":"%x","business":"B-1","arguments":%s}`, key.KeyID(), arguments))
		var c wire.Command
		err := json.Unmarshal([]byte(answer), &c)
		testkit.Check(t, err)
		c.Signature, err = key.SignCOSE(c.ToBeSigned)
		testkit.Check(t, err)
		change(&c)
		body, err := json.Marshal(c)
		testkit.Check(t, err)
		return string(body)
	}
	same := func(*wire.Command) {}
	second := signed(`{"key":"a","value":2}`, same)
	for _, test := range []struct {
		path, body string
		status     int
		want       string
	}{
		{"/commands/put", signed(`{"key":"a","value":18446744073709551617}`, same), 200, `"writes":2`},
		{"/commands/put", second, 200, `"result":18446744073709551617`},
		{"/commands/put", second, 200, `"result":18446744073709551617`}, // a repeat is not executed again
		{"/commands/put", signed(`{"key":"a","fail_after":true}`, same), 422, `"detail":"as requested","code":1007`},
		{"/commands/put", signed(`{"key":"a"}`, func(c *wire.Command) { c.Business = "B-2" }), 403, "bad-signature"},
		{"/commands/put", `{"arguments":{"key":"a"}}`, 400, "prepare"},
		{"/commands/put/prepare", `{"arguments":{"key":1}}`, 422, "bad-arguments"},
		{"/commands/nothing/prepare", `{}`, 422, "unknown-command"},
		{"/queries/keys?page.limit=1", "", 200, `{"result":["a"],"next":"a"}`},
		{"/queries/keys?page.after=a", "", 200, `{"result":["last"]}`},
		{"/queries/keys?page.after=z&prefix=a", "", 422, "cursor"},
		{"/queries/keys", `{"prefix":"l"}`, 200, `{"result":["last"]}`},
		{"/queries/keys?page.limit=1001", "", 400, "bad-request"},
		{"/queries/keys?other=1", "", 422, "bad-arguments"},
		{"/queries/put", "", 422, "unknown-command"},
		{"/value?key=a", "", 200, `"value":2`},
		{"/value?key=b", "", 404, "not-found"},
		{"x/value?key=a", "", 404, "unknown-contract"},
		{"/history?key=a&limit=1", "", 200, `"next":`},
		{"/history?key=a&from=1", "", 400, "not a write"},
		{"/history?business=B-2", "", 200, `{"entries":[]}`},
		{"/events?from=1000000&wait=0", "", 200, `{"calls":[],"next":1000000}`},
		{"/openapi.json", "", 200,
			`"fail_after":{"type":"boolean"},"key":{"type":"string"},"value":{"type":"integer"}},"required":["key"]`},
	} {
		status, answer := request(t, base+test.path, test.body)
		if status != test.status || !strings.Contains(answer, test.want) {
			t.Errorf("%s: got %d %.300s\nwant %d with %s", test.path, status, answer, test.status, test.want)
		}
	}
}

func TestEventStreamResumes(t *testing.T) {
	n := start(t)
	put(t, n, "first", 1)
	last := "0"
	for _, key := range []string{"first", "second"} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet,
			n.Nodes[0]+"/v1/main/contracts/store/events", nil)
		testkit.Check(t, err)
		req.Header = http.Header{"Accept": {"text/event-stream"}, "Last-Event-Id": {last}}
		resp, err := http.DefaultClient.Do(req)
		testkit.Check(t, err)
		defer resp.Body.Close()
		if key == "second" {
			put(t, n, key, 2) // while the stream is waiting
		}
		lines := bufio.NewScanner(resp.Body)
		for lines.Scan() && !strings.HasPrefix(lines.Text(), "data: ") {
			if id, ok := strings.CutPrefix(lines.Text(), "id: "); ok {
				last = id
			}
		}
		if want := `"events":[{"name":"put","value":{"key":"` + key + `"}}]`; !strings.Contains(lines.Text(), want) {
			t.Fatalf("got %s, want %s", lines.Text(), want)
		}
	}
}
