//go:build e2e

package scripts

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/quorate-pki/quorate/ca/esim/esimtest"
	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestSIMGuides runs the guides that need a modem, with the model of an awkward one.
func TestSIMGuides(t *testing.T) {
	t.Parallel()
	testtier.Peer(t, "curl")
	testtier.Peer(t, "jq")
	for page, heading := range map[string]string{
		"factory/sim.md":     "# Keep a device's key in its SIM",
		"operator/phones.md": "## Try a real card",
	} {
		t.Run(page, func(t *testing.T) {
			modem := esimtest.Start(t, esimtest.CGLA, esimtest.BasicOnly, esimtest.DER, esimtest.NoPublic)
			script := strings.ReplaceAll(quickStart(t, "../../docs/guides/"+page, heading), "/dev/ttyUSB2", modem.Device)
			followPages(t, script, script)
			if state := modem.State(); state.Generations != 1 || !state.Idle() {
				t.Errorf("the card's state is %+v", state)
			}
		})
	}
}

// TestSIMAndSignals sends a signal to a command while its channel and its signing session are open.
func TestSIMAndSignals(t *testing.T) {
	t.Parallel()
	harness.Uses(t)
	for _, signal := range []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP} {
		modem := esimtest.Start(t, esimtest.Filled, esimtest.LastingSession)
		started := make(chan struct{})
		cmd := exec.CommandContext(t.Context(), "quorate", "device", "new", "--org", "acme", "--serial", "ACME-1",
			"--key", "at:"+modem.Device, "--out", t.TempDir())
		signalled := false
		modem.Intercept(func(command string) string {
			<-started
			if strings.Contains(command, `"812B`) {
				signalled = cmd.Process.Signal(signal) == nil
			}
			return ""
		})
		testkit.Check(t, cmd.Start())
		close(started)
		err := cmd.Wait()
		if state := modem.State(); !signalled || !state.Idle() {
			t.Errorf("%v (sent: %t): the command has ended with %v, and left %+v", signal, signalled, err, state)
		}
	}
}

// TestDeviceNewWithKey gives "device new" the keys that are not in a SIM.
func TestDeviceNewWithKey(t *testing.T) {
	t.Parallel()
	testtier.Peer(t, "ssh-agent")
	const script = `
new() { quorate device new --org acme --serial ACME-1 "$@"; }
refused() { new --out none "$@" && exit 1; test $? = 2; test ! -e none; }
public() { openssl x509 -noout -pubkey -in $1/cert.pem; }
new --out first
new --out file --key first/key.pem
test "$(public file)" = "$(public first)"
test ! -e file/key.pem

export SSH_AUTH_SOCK=agent
ssh-agent -D -a agent &
until ssh-add first/key.pem; do sleep 0.1; done
new --out uri --key "ssh-agent:$(ssh-add -l | cut -d' ' -f2)"
grep ^ssh-agent: uri/key.pem
new --out reference --key uri/key.pem
test "$(public reference)" = "$(public first)"

refused --key missing.pem
refused --key ''
refused --key first/key.pem --key-type p384
`
	followPages(t, script, script)
}
