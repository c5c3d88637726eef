package devnettest

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// AtLiar returns a client whose configured node is down. Its only announced node passes the CBOR of each state record
// of one kind through change, and answers all other requests honestly.
func (n *Net) AtLiar(t testing.TB, kind record.Kind, change func(value []byte) []byte) *client.Client {
	honest := testkit.Proxy(testkit.Must(url.Parse(n.Nodes[0])))
	liar := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, fmt.Sprintf("/records/%c", kind)) {
			honest.ServeHTTP(w, r)
			return
		}
		r.Header.Del("Accept-Encoding")
		answer := httptest.NewRecorder()
		honest.ServeHTTP(answer, r)
		var page wire.Records
		if err := json.Unmarshal(answer.Body.Bytes(), &page); err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		for i, rec := range page.Records {
			page.Records[i].Value = hex.EncodeToString(change(testkit.Must(hex.DecodeString(rec.Value))))
		}
		w.Header().Set("Content-Type", "application/json")
		w.Write(testkit.Must(json.Marshal(page)))
	}))
	t.Cleanup(liar.Close)
	down := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(down.Close)
	c := testkit.Must(client.New(client.Config{
		Nodes: []string{down.URL}, Policy: n.Client.Trust().File(), Announced: http.DefaultTransport,
		Patience: time.Minute,
	}))
	c.Nodes().SetAnnounced([]ledger.Announcement{{URL: liar.URL}})
	return c
}
