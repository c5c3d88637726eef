//go:build e2e

package enrolment

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
)

// TestStolenLineKeyGuide runs the guide's commands for a stolen line key whose bulk revocation catches honest devices.
func TestStolenLineKeyGuide(t *testing.T) {
	t.Parallel()
	s, _ := newShell(t, "--members", "1", "--no-services")
	guide := string(testkit.Must(os.ReadFile("../../docs/guides/factory/lots.md")))
	_, section, _ := strings.Cut(guide, "## Bring devices back with the same keys")
	var steps []string
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1) {
		steps = append(steps, strings.ReplaceAll(block[1], "quorate sign --signer", "quorate sign --yes --signer"))
	}
	if len(steps) != 2 {
		t.Fatalf("the section has %d blocks of commands, want 2", len(steps))
	}
	// Boards 1 to 3 are honest, the admins have recalled board 4, and board 666 is the thief's.
	s.run(`cp q/orgs/acme-cells/*.key .
quorate key public line.key > line.pub
for n in 1 2 3 4 666; do quorate device new --org acme-cells --serial ACME-$n --out boards/$n; done
quorate batch import --org acme-cells --signer line.key --out lot.batch boards/[1-4]
quorate batch submit --signer line.key lot.batch
quorate cert submit --signer line.key boards/666/cert.pem
quorate batch revoke $VENDOR --range ACME-4..ACME-4 lot.batch`)
	s.run(`quorate org key revoke $VENDOR line.pub
quorate key new next-line
quorate org key register $VENDOR next-line.key`)
	s.fails(`quorate cert status acme-cells/ACME-1`, "verdict: revoked")

	s.run(`mkdir renewed
for n in 1 2 3 4; do
	openssl req -x509 -new -key boards/$n/key.pem -days 3000 -subj "/O=Acme Cells/serialNumber=ACME-$n" \
		-addext basicConstraints=critical,CA:FALSE -addext keyUsage=critical,digitalSignature \
		-addext subjectAltName=DNS:acme-$n.acme-cells.example -out renewed/$n.pem
done`)
	const honest = `3 × revives a device that was revoked in bulk: ACME-1\.\.ACME-3`
	s.run(steps[0], honest, `1 × revives a device that was recalled or revoked individually: ACME-4`)
	s.run(`rm renewed/4.pem revive.batch revive.offer`)
	s.run(steps[0], honest)
	s.fails(`quorate batch submit --signer next-line.key revive.batch`, "key-stopped")
	s.run(steps[1], honest, "3 items: 3 published, 0 refused")

	s.run(`quorate cert status acme-cells/ACME-1 acme-cells/ACME-2 acme-cells/ACME-3`, "3 good")
	s.fails(`quorate cert status boards/1/cert.pem acme-cells/ACME-4 acme-cells/ACME-666`, "3 revoked")
}
