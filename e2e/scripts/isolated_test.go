//go:build e2e

package scripts

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// runIsolated runs a script with its own network and /etc/hosts, so that the challenges can use the ports 80 and 443.
// The script gets HOME, PATH and the variables in env, which may replace those two.
func runIsolated(t *testing.T, script []byte, env ...string) {
	harness.Uses(t)
	t.Parallel()
	for _, peer := range strings.Fields("bash caddy certbot curl ip jq lego openssl python3 scepclient ss unshare") {
		testtier.Peer(t, peer)
	}
	isolate := []string{"--map-root-user", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"}
	if out, err := exec.Command("unshare", append(isolate, "true")...).CombinedOutput(); err != nil {
		t.Skipf("this user cannot create namespaces: %s", out)
	}
	text := alonePrelude + strings.ReplaceAll(string(script), "\nquorate serve --config ", "\nserve ")

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "unshare", append(isolate, "bash", "-eux", "-c", text)...)
	cmd.Dir = t.TempDir()
	cmd.Env = append([]string{"HOME=" + cmd.Dir, "PATH=" + os.Getenv("PATH")}, env...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v; the output ends with:\n%s", err, out[max(0, len(out)-12000):])
	}
}
