package did_test

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/identity/did"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
)

func TestClientSkipsBadNodes(t *testing.T) {
	t.Parallel()
	net := devnettest.Start(t, 1)
	net.Publish(t, "ACME-000001")
	net.Publish(t, "ACME-000002")
	id := did.Device("quorate.example", "acme-cells", "ACME-000001")
	liar := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL, _ = url.Parse(net.Nodes[0] + did.Prefix + "/" + strings.ReplaceAll(id.String(), "01", "02"))
	}})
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
