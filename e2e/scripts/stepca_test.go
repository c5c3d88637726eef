//go:build e2e

package scripts

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

const movingGuide = "../../docs/guides/operator/moving.md"

// TestTakeOverStepCA follows the guide with a real step-ca and its real clients, there, back and there again.
func TestTakeOverStepCA(t *testing.T) {
	testtier.Soak(t)
	runWithStepCA(t, "testdata/stepca.sh")
}

// TestTakeOverCopiedStepCA follows the guide for a container, and checks that nothing unlisted changes.
func TestTakeOverCopiedStepCA(t *testing.T) { runWithStepCA(t, "testdata/stepca-copied.sh") }

// runWithStepCA runs a script with its own network and /etc/hosts, so that the challenges can use the ports 80 and 443.
func runWithStepCA(t *testing.T, file string, env ...string) {
	harness.Uses(t)
	t.Parallel()
	for _, peer := range strings.Fields("bash caddy certbot curl ip jq lego openssl python3 scepclient ss unshare") {
		testtier.Peer(t, peer)
	}
	testtier.Peer(t, "/opt/step/bin/step-ca")
	step := testtier.Peer(t, "/opt/step/bin/step")
	isolate := []string{"--map-root-user", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"}
	if out, err := exec.Command("unshare", append(isolate, "true")...).CombinedOutput(); err != nil {
		t.Skipf("this user cannot create namespaces: %s", out)
	}
	script := strings.NewReplacer(
		"\n@plan\n", "\n"+scriptOf(t, movingGuide, "### Read the plan"),
		"\n@create\n", "\n"+scriptOf(t, movingGuide, "### Create the installation"),
		"\n@switch\n", "\n"+scriptOf(t, movingGuide, "### Switch"),
		"\n@check\n", "\n"+scriptOf(t, movingGuide, "### Check the result"),
		"\n@back\n", "\n"+scriptOf(t, movingGuide, "### Go back to step-ca"),
		"\n@container\n", "\n"+scriptOf(t, movingGuide, "### Move out of a container"),
		"\n@sign\n", "\n"+scriptOf(t, "../../docs/guides/operator/credentials.md", "## Sign a request"),
	).Replace(string(testkit.Must(os.ReadFile(file))))
	script = alonePrelude + strings.ReplaceAll(script, "\nquorate serve --config ", "\nserve ")

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "unshare", append(isolate, "bash", "-eux", "-c", script)...)
	cmd.Dir = t.TempDir()
	cmd.Env = append(env, "HOME="+cmd.Dir, "PATH="+filepath.Dir(step)+":"+os.Getenv("PATH"))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v; the output ends with:\n%s", err, out[max(0, len(out)-12000):])
	}
}
