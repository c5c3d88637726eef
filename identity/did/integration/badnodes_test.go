package integration

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/identity/did"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
)

func TestClientSkipsBadNodes(t *testing.T) {
	t.Parallel()
	net := devnettest.Start(t, 1)
	net.Publish(t, "ACME-000001")
	net.Publish(t, "ACME-000002")
	id := did.Device("quorate.example", "acme-cells", "ACME-000001")
	proxy := testkit.Proxy(testkit.Must(url.Parse(net.Nodes[0])))
	liar := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		other := did.Prefix + "/" + strings.ReplaceAll(id.String(), "01", "02")
		r = r.Clone(r.Context())
		r.URL = testkit.Must(url.Parse(other))
		proxy.ServeHTTP(w, r)
	}))
	defer liar.Close()
	broken := httptest.NewServer(http.NotFoundHandler())
	defer broken.Close()
	c := did.Client{Nodes: []string{liar.URL, broken.URL, net.Nodes[0]}, Trust: net.Client.Trust(), Now: time.Now}
	if result, err := c.Resolve(t.Context(), did.URL{DID: id}); err != nil || result.Document.ID != id.String() {
		t.Errorf("got %+v, %v", result, err)
	}
	c.Nodes = c.Nodes[:2]
	_, err := c.Resolve(t.Context(), did.URL{DID: id})
	if err == nil || !strings.Contains(err.Error(), "did-not-proved") {
		t.Errorf("without an honest node: %v", err)
	}
}
