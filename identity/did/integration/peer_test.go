//go:build e2e

package integration

import (
	"crypto"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/identity/did"
	"github.com/quorate-pki/quorate/identity/endpoints"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
)

// resolverPeer returns the path of Node.js, if npm's did-resolver is installed too.
func resolverPeer(t *testing.T) string {
	node := testtier.Peer(t, "node")
	if _, err := os.Stat("../testdata/peer/node_modules/did-resolver"); err != nil {
		testtier.Missing(t, "npm's did-resolver")
	}
	return node
}

func TestJavaScriptResolverVerifiesJWT(t *testing.T) {
	node := resolverPeer(t)
	net := devnettest.Start(t, 1)
	device, other := net.Publish(t, "ACME-000001"), net.Publish(t, "ACME-000002")
	id := did.Device("quorate.example", "acme-cells", "ACME-000001")
	thumbprint := testkit.Must((&jose.JSONWebKey{Key: device.Key.Public()}).Thumbprint(crypto.SHA256))
	kid := id.String() + "#" + base64.RawURLEncoding.EncodeToString(thumbprint)
	verifyJWT := func(key crypto.Signer) (string, error) {
		signer := testkit.Must(jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: key},
			new(jose.SignerOptions).WithHeader("kid", kid)))
		jwt := testkit.Must(testkit.Must(signer.Sign(fmt.Appendf(nil, `{"iss":%q,"reading":42}`,
			id))).CompactSerialize())
		out, err := exec.Command(node, "../testdata/peer/verify.js", net.Nodes[0], jwt).CombinedOutput()
		return string(out), err
	}
	if out, err := verifyJWT(device.Key); err != nil || !strings.Contains(out, `"reading":42`) {
		t.Errorf("the device's JWT: %v\n%s", err, out)
	}
	if out, err := verifyJWT(other.Key); err == nil || !strings.Contains(out, "signature verification failed") {
		t.Errorf("a JWT that another device signed: %v\n%s", err, out)
	}
}

func TestJavaScriptResolverFollowsAService(t *testing.T) {
	node := resolverPeer(t)
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, "served ", r.URL)
	}))
	defer site.Close()
	net := devnettest.Start(t, 1)
	record := endpoints.Record{Services: []endpoints.Service{{ID: "files", Type: "Files", URL: site.URL + "/files"},
		{ID: "login", Type: "OpenIDProvider", URL: "https://op-one.example"}}}
	if err := endpoints.Update(t.Context(),
		&client.Caller{Client: net.Client, Signer: net.Signer(t, "op-one", "service.key")}, record); err != nil {
		t.Fatal(err)
	}
	const didURL = "did:quorate:quorate.example:org:op-one?service=files&relativeRef=%2Fterms.pdf%3Fv%3D2#page-3"
	out, err := exec.Command(node, "../testdata/peer/service.js", net.Nodes[0], didURL).CombinedOutput()
	if want := site.URL + "/files/terms.pdf?v=2\nserved /files/terms.pdf?v=2\n"; err != nil || string(out) != want {
		t.Errorf("got %q, %v; want %q", out, err, want)
	}
}
