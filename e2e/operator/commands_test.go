//go:build e2e

package operator

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/reason"
)

func TestCommands(t *testing.T) {
	harness.Uses(t)
	binary := filepath.Join(t.TempDir(), "quorate")
	if err := harness.Build("quorate", binary); err != nil {
		t.Fatal(err)
	}
	var w *world
	t.Cleanup(func() { // after the nodes have stopped
		if w == nil {
			return
		}
		for _, m := range w.Members {
			config := bootstrap.MemberPath(w.Dir, m.Name, bootstrap.ConfigName)
			if out, err := exec.Command(binary, "node", "check", "--config", config).CombinedOutput(); err != nil {
				t.Errorf("quorate node check: %v\n%s", err, out)
			}
		}
	})
	w = start(t, 4)
	dir := filepath.Dir(w.Dir)
	expand := strings.NewReplacer("$V", "--signer q/orgs/acme-cells/admin-1.key --signer q/orgs/acme-cells/admin-2.key",
		"$O", "--signer q/orgs/op-one/admin-1.key --signer q/orgs/op-one/admin-2.key", "$S",
		"--signer q/orgs/op-one/service.key")
	run := func(exit int, line, want string) []byte {
		t.Helper()
		cmd := exec.Command(binary, strings.Fields(expand.Replace(line))...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "QUORATE_NODE="+strings.Join(w.Nodes, ","),
			"QUORATE_POLICY="+w.Policy)
		out, _ := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != exit || !regexp.MustCompile(want).Match(out) {
			t.Fatalf("quorate %s: exit %d, want %d and %q:\n%s", line, cmd.ProcessState.ExitCode(), exit, want, out)
		}
		return out
	}
	write := func(name string, data []byte) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	run(0, "device new --org acme-cells --serial ACME-1 --out d", "")
	run(0, "cert submit --signer q/orgs/acme-cells/line.key d/cert.pem", "")
	run(0, "device transfer --to op-one --offer o --to-service-key $V d/cert.pem", "missing  service key of op-one")
	run(0, "device accept $S o", "held by op-one")
	run(0, "device activate $S --key d/key.pem d/cert.pem", "activated at log index")

	d := testkit.Must(w.Client.DeviceOf(t.Context(),
		testkit.Must(ca.ReadCertificate(filepath.Join(dir, "d/cert.pem")))))
	a, b := w.forDevice(d), w.forDevice(d)
	w.issue(reason.Accepted, a, b)
	write("a.pem", ca.EncodeCertificate(a.Certificate))
	write("b.pem", ca.EncodeCertificate(b.Certificate))
	run(0, "cert status --save a.status --save-receipt a.receipt a.pem", "status +good")
	run(0, "cert verify --receipt a.receipt --status-proof a.status a.pem", "good")
	run(0, "cert history a.pem", `(?s)as operator certificate.*service key.*key possession: attested`)
	run(0, "cert revoke $O --reason keyCompromise a.pem", "revoked")
	run(0, "cert suspend $V d/cert.pem", "suspended")
	run(1, "cert status b.pem", "status +suspended")
	run(1, "cert history b.pem", `(?s)ACME-1.*operator .*revoked.*operator .*suspended`)
	run(0, "audit follow --dir copy --once", "")

	run(0, "key new second", "")
	run(0, "org key register --kind service $O --org op-one --right accept,issue second.key", "registered  service key")
	write("service.pub", run(0, "key public q/orgs/op-one/service.key", "PUBLIC KEY"))
	run(0, "org key revoke $O service.pub", "")
	run(0, "org key list --org op-one", `op-one +revoked +upload,accept,activate,issue,call,appoint .*bulk-revoked`)
	run(0, "org key list --org op-one", `op-one +active +accept,issue +- +none +0/1000000 +0/100000000 +-\n`)
	run(1, "cert status b.pem", "status +revoked")
	run(0, "audit follow --dir copy --once", "")
}
