package did_test

import (
	"crypto"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/quorate-pki/quorate/identity/did"
	"github.com/quorate-pki/quorate/internal/devnet/devnettest"
	"github.com/quorate-pki/quorate/internal/testtier"
)

func TestJavaScriptResolverVerifiesJWT(t *testing.T) {
	node := testtier.Peer(t, "node")
	if _, err := os.Stat("testdata/peer/node_modules/did-resolver"); err != nil {
		testtier.Missing(t, "npm's did-resolver")
	}
	net := devnettest.Start(t, 1)
	device, other := net.Publish(t, "ACME-000001"), net.Publish(t, "ACME-000002")
	id := did.Device("quorate.example", "acme-cells", "ACME-000001")
	thumbprint := must((&jose.JSONWebKey{Key: device.Key.Public()}).Thumbprint(crypto.SHA256))
	kid := id.String() + "#" + base64.RawURLEncoding.EncodeToString(thumbprint)
	verifyJWT := func(key crypto.Signer) (string, error) {
		signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: key}, new(jose.SignerOptions).WithHeader("kid", kid)))
		jwt := must(must(signer.Sign(fmt.Appendf(nil, `{"iss":%q,"reading":42}`, id))).CompactSerialize())
		out, err := exec.Command(node, "testdata/peer/verify.js", net.Nodes[0], jwt).CombinedOutput()
		return string(out), err
	}
	if out, err := verifyJWT(device.Key); err != nil || !strings.Contains(out, `"reading":42`) {
		t.Errorf("the device's JWT: %v\n%s", err, out)
	}
	if out, err := verifyJWT(other.Key); err == nil || !strings.Contains(out, "signature verification failed") {
		t.Errorf("a JWT that another device signed: %v\n%s", err, out)
	}
}

func TestClientSkipsBadNodes(t *testing.T) {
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
	if _, err := c.Resolve(t.Context(), did.URL{DID: id}); err == nil || !strings.Contains(err.Error(), "did-not-proved") {
		t.Errorf("without an honest node: %v", err)
	}
}
