//go:build e2e

package login

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/devnet/subscriber"
	"github.com/quorate-pki/quorate/programs/operator/signin"
)

// stockClient is like shell, for MinIO and Vault.
func stockClient(t *testing.T, a *app, program, script string, env ...string) *exec.Cmd {
	bin, dir := filepath.Dir(testtier.CondaPeer(t, "/opt/stock-clients/bin/"+program)), t.TempDir()
	cmd := exec.CommandContext(t.Context(), "bash", "-euc", script)
	cmd.Dir, cmd.Env = dir, append(append(a.env(), "HOME="+dir, "PATH="+bin+":"+os.Getenv("PATH")), env...)
	return cmd
}

// call sends a request to an app's API as its own pages would, and decodes the answer unless into is nil. A request
// without a body is a GET.
func call(address string, body map[string]string, into any, cookies ...*http.Cookie) ([]*http.Cookie, error) {
	method, content := http.MethodGet, ""
	if body != nil {
		method, content = http.MethodPost, string(testkit.Must(json.Marshal(body)))
	}
	req := testkit.Must(http.NewRequest(method, address, strings.NewReader(content)))
	req.Header.Set("Content-Type", "application/json")
	for _, c := range cookies {
		req.AddCookie(c)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode >= http.StatusBadRequest {
		err = fmt.Errorf("%s answers %s: %s", address, resp.Status, answer)
	}
	if err == nil && into != nil {
		err = json.Unmarshal(answer, into)
	}
	return resp.Cookies(), err
}

// testMinIO signs in to MinIO's console, which asks for every scope in the discovery document and sends no nonce.
func (w *world) testMinIO(t *testing.T) {
	recipe := example(t, "minio.sh") // The gate checks that the guide still has it.
	testtier.Soak(t)
	a := w.registerAt(t, oidc.Registration{}, "/oauth_callback")
	serve(t, a, stockClient(t, a, "minio",
		recipe+`exec minio server --quiet --address "$API" --console-address "$CONSOLE" data`,
		"API="+testkit.Must(freeport.Find(1))[0], "CONSOLE="+a.address))
	var offered struct{ RedirectRules []struct{ Redirect string } }
	await(t, t.Context(), func() error {
		if _, err := call(a.url()+"/api/v1/login", nil, &offered); err != nil || len(offered.RedirectRules) == 0 {
			return fmt.Errorf("the console offers no provider: %v", err)
		}
		return nil
	})
	visit := subscriber.Visit{URL: offered.RedirectRules[0].Redirect, Claims: []string{"name"}}
	response := signIn(t, w.alice, visit, a.url()).URL.Query()
	cookies, err := call(a.url()+"/api/v1/login/oauth2/auth",
		map[string]string{"code": response.Get("code"), "state": response.Get("state")}, nil)
	testkit.Check(t, err)
	_, err = call(a.url()+"/api/v1/buckets", map[string]string{"name": "photos"}, nil, cookies...)
	testkit.Check(t, err)
}

// testVault signs in through Vault's web page and through its command line, which are one app.
func (w *world) testVault(t *testing.T) {
	recipe := example(t, "vault.sh") // The gate checks that the guide still has it.
	testtier.Soak(t)
	addresses := testkit.Must(freeport.Find(3)) // Vault also listens on the port after its own.
	_, port, _ := strings.Cut(addresses[2], ":")
	const site = "https://vault.example:8200"
	web, loopback := site+"/ui/vault/auth/oidc/oidc/callback", "http://localhost:"+port+"/oidc/callback"
	a := &app{address: addresses[0]}
	testkit.Check(t, w.OpOne.Admin.Call(t.Context(), http.MethodPost, signin.AppsPath,
		oidc.Registration{Name: "Vault", RedirectURIs: []string{web, loopback}}, &a.Client))
	vault := func(script string) *exec.Cmd {
		return stockClient(t, a, "vault", script, "VAULT_ADDR="+a.url(), "APP_URL="+site)
	}
	serve(t, a, vault("exec vault server -dev -log-level=error -dev-root-token-id=root -dev-listen-address="+a.address))
	await(t, t.Context(), func() error { return vault("VAULT_TOKEN=root vault token lookup").Run() })
	setUp := "export VAULT_TOKEN=root\n" + strings.ReplaceAll(recipe, "8250", port)
	if output, err := vault(setUp).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}

	var begun struct{ Data map[string]string }
	testkit.Must(call(a.url()+"/v1/auth/oidc/oidc/auth_url", map[string]string{"redirect_uri": web}, &begun))
	response := signIn(t, w.alice, subscriber.Visit{URL: begun.Data["auth_url"]}, site).URL.Query()
	var onPage, onCommandLine struct {
		Auth struct {
			Entity string `json:"entity_id"`
		}
	}
	query := url.Values{"code": response["code"], "state": response["state"]}
	testkit.Must(call(a.url()+"/v1/auth/oidc/oidc/callback?"+query.Encode(), nil, &onPage))

	var output strings.Builder
	cmd := vault("exec vault login -format=json -method=oidc skip_browser=true port=" + port)
	cmd.Stdout = &output
	messages := bufio.NewScanner(testkit.Must(cmd.StderrPipe()))
	testkit.Check(t, cmd.Start())
	for messages.Scan() {
		t.Log(messages.Text())
		if line := strings.TrimSpace(messages.Text()); strings.HasPrefix(line, a.Issuer) {
			signIn(t, w.alice, subscriber.Visit{URL: line})
		}
	}
	testkit.Check(t, cmd.Wait())
	testkit.Check(t, json.Unmarshal([]byte(output.String()), &onCommandLine))
	if onPage.Auth.Entity == "" || onPage != onCommandLine {
		t.Errorf("Alice is %q on the page, and %q on the command line", onPage.Auth.Entity, onCommandLine.Auth.Entity)
	}
}
