//go:build e2e

package scripts

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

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
func TestTakeOverCopiedStepCA(t *testing.T) {
	testtier.Soak(t)
	runWithStepCA(t, "testdata/stepca-copied.sh")
}

// runWithStepCA fills a script with the guides' commands, and runs it with step and step-ca in its PATH. Only soak
// tests may call it, because .ci/peers builds those programs only for the soak.
func runWithStepCA(t *testing.T, file string) {
	testtier.Peer(t, "/opt/step/bin/step-ca")
	step := testtier.Peer(t, "/opt/step/bin/step")
	script := strings.NewReplacer(
		"\n@plan\n", "\n"+scriptOf(t, movingGuide, "### Read the plan"),
		"\n@create\n", "\n"+scriptOf(t, movingGuide, "### Create the installation"),
		"\n@switch\n", "\n"+scriptOf(t, movingGuide, "### Switch"),
		"\n@check\n", "\n"+scriptOf(t, movingGuide, "### Check the result"),
		"\n@back\n", "\n"+scriptOf(t, movingGuide, "### Go back to step-ca"),
		"\n@container\n", "\n"+scriptOf(t, movingGuide, "### Move out of a container"),
		"\n@sign\n", "\n"+scriptOf(t, "../../docs/guides/operator/credentials.md", "## Sign a request"),
	).Replace(string(testkit.Must(os.ReadFile(file))))
	runIsolated(t, []byte(script), "PATH="+filepath.Dir(step)+":"+os.Getenv("PATH"))
}
