package integration

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/tree"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
)

// TestThiefRekeysFirst lets a thief rekey a device after a command has signed the revocation of its key, and before the
// ledger gets that. Every way to revoke a key must report the new key.
func TestThiefRekeysFirst(t *testing.T) {
	t.Parallel()
	n, dir := devnettest.Start(t, 1), t.TempDir()
	quorate := func(node, line string) (int, string) {
		line = strings.NewReplacer("$D", dir, "$V", filepath.Join(n.Dir, "orgs", "acme-cells")).Replace(line)
		args := strings.Fields(line)
		if node != "" {
			args = append(args, "--node", node, "--policy", filepath.Join(n.Dir, "policy"))
		}
		return cli.Execute(t.Context(), tree.New(), args...)
	}
	const admins = " --signer $V/admin-1.key --signer $V/admin-2.key"
	for _, c := range []struct {
		serial, prepare, revoke string
		exit                    int
	}{
		{"NAME", "", "cert revoke acme-cells/ACME-# " + admins, cli.ExitNo},
		{"JSON", "", "cert revoke --json acme-cells/ACME-# " + admins, cli.ExitNo},
		{"KEY", "", "cert revoke --scope key $D/#/cert.pem" + admins, cli.ExitYes},
		{"FILE", "", "cert revoke $D/#/cert.pem" + admins, cli.ExitYes},
		{"SELF", "", "cert revoke --signer $D/#/key.pem", cli.ExitYes},
		{"OFFER", "cert revoke --offer $D/offer acme-cells/ACME-#" + admins, "sign --submit $D/offer", cli.ExitNo},
	} {
		t.Run(c.serial, func(t *testing.T) {
			must := func(node, line string) {
				if code, out := quorate(node, strings.ReplaceAll(line, "#", c.serial)); code != cli.ExitYes {
					t.Errorf("%s: exit %d\n%s", line, code, out)
				}
			}
			must("", "device new --org acme-cells --serial ACME-# --out $D/#")
			must("", "device new --org acme-cells --serial ACME-# --out $D/#-thief")
			must(n.Nodes[0], "cert submit --signer $V/line.key $D/#/cert.pem")
			if c.prepare != "" {
				must(n.Nodes[0], c.prepare)
			}
			rekey := sync.OnceFunc(func() {
				must(n.Nodes[0], "device rekey --new-cert $D/#-thief/cert.pem --new-key $D/#-thief/key.pem "+
					"--signer $D/#/key.pem --signer $V/line.key acme-cells/ACME-#")
			})
			proxy := testkit.Proxy(testkit.Must(url.Parse(n.Nodes[0])))
			slow := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if strings.HasSuffix(r.URL.Path, "/transactions") {
					rekey()
				}
				proxy.ServeHTTP(w, r)
			}))
			defer slow.Close()
			code, out := quorate(slow.URL, strings.ReplaceAll(c.revoke, "#", c.serial))
			if code != c.exit || !strings.Contains(out, "which this does not revoke") {
				t.Errorf("exit %d, want %d and the new key:\n%s", code, c.exit, out)
			}
		})
	}
}
