//go:build e2e

package enrolment

import (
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

// TestClockAheadOnce starts an installation once with a clock that is ahead, and repairs it as the guide says.
func TestClockAheadOnce(t *testing.T) {
	testtier.Soak(t)
	wrong := filepath.Join(t.TempDir(), "wrong")
	testkit.Check(t, harness.BuildWithClock("quorate", wrong))
	const day = 24 * time.Hour
	for _, ahead := range []time.Duration{day, 200 * day, 3650 * day} {
		t.Run(ahead.String(), func(t *testing.T) {
			s, reset := newInstallation(t, "--operator"), guide(t, "Back up and restore")[2]
			running := s.serveInstallation()
			s.run(`issue kept; issue gone; acme gone revoke --keep`)
			s.eventually(`statuses gone.pem`, revoked)
			before := s.run(`crl_number kept.pem`)
			running.stop()
			s.fails(strings.TrimSpace(reset), `nothing-changes`)

			// The daemon need not become ready in either run.
			runUntil := func(command, script, pattern string) {
				cmd := exec.Command("bash", "-c", "exec "+command+" serve --config corp/quorate.json > daemon.log 2>&1")
				cmd.Dir, cmd.Env = s.dir, s.env
				testkit.Check(t, cmd.Start())
				t.Cleanup((&process{t, cmd}).kill)
				s.eventually(script, pattern)
				_ = cmd.Process.Signal(os.Interrupt) // The daemon may have ended already.
				_ = cmd.Wait()
			}
			// Either line shows that the node has signed with the wrong clock. Ten years ahead the issuing CA has
			// expired, so the daemon renews its trust policy but never becomes ready.
			const signed = `(?m)^ready|renewed the trust policy from this folder's node`
			runUntil("env "+harness.NewClock(t, ahead).Env()+" "+wrong, `cat daemon.log`, signed)
			runUntil("quorate", `cat daemon.log`, `clock that was ahead.*run quorate node reset-clock`)
			s.fails(`quorate node reset-clock $CONFIG --signer safe/admin.key`, `not the governance key`)
			s.run(reset, `Kept all \d+ log entries`, `dates up to 20\d\d-.* will look fresh`, `quorate policy fetch`)

			running = s.serveInstallation()
			s.eventually(`statuses kept.pem`, good)
			s.eventually(`statuses gone.pem`, revoked)
			s.run(`issue new; quorate cert revoke --signer safe/admin.key kept.pem; quorate serve audit verify
				quorate cert status --save new.status new.pem
				quorate cert verify --status-proof new.status --receipt new.receipt new.pem`)
			s.eventually(`statuses kept.pem`, revoked)
			if after := s.run(`crl_number kept.pem`); after <= before {
				t.Errorf("the CRL number %s follows %s", after, before)
			}
			running.stop()
			s.run(`quorate node check $CONFIG; quorate backup monday.zip $CONFIG
				quorate restore monday.zip $CONFIG --sole-member`)
		})
	}
}
