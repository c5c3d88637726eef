package start_test

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/installation"
)

// TestCommandsUseAnnouncedNodes applies at a node that then goes down. The applicant's commands must go on at the node
// that the member announces, but only with the user's permission.
func TestCommandsUseAnnouncedNodes(t *testing.T) {
	net := devnettest.Start(t, 1)
	l, first := soleLedgerOf(t, net), net.Announcer(t)
	t.Setenv("QUORATE_CONFIG", l.path("config/config.json"))
	port := testkit.Must(freeport.Range(installation.PortCount))
	l.run(cli.ExitYes, "Saved the context", "join", l.path("op"), "--node", first.URL, l.confirmed, "--org", "op",
		"--operator", "--namespace", "dns:op.example", "--service-host", "localhost", "--port", strconv.Itoa(port))
	l.run(cli.ExitYes, "", "gov", "propose", l.founder, "--yes", l.path("op/application"))
	l.run(cli.ExitNo, "may not use this member's node.*none of the nodes has halted", "gov", "refuse", l.founder)

	first.Close()
	l.run(cli.ExitNoNode, "QUORATE_ALLOW_NETWORK", "join", l.path("op"))
	t.Setenv("QUORATE_ALLOW_NETWORK", "127.0.0.1/32")
	l.run(cli.ExitYes, "Registered the issuing CA", "join", l.path("op"))
	l.run(cli.ExitYes, "warning.*ca-a", "policy", "responders", "--out", l.path("responders.pem"))

	t.Chdir(l.dir)
	vendor := filepath.Join(l.keys, "acme-cells")
	expand := strings.NewReplacer(
		"ADMINS", "--signer "+vendor+"/admin-1.key --signer "+vendor+"/admin-2.key",
		"LINE", vendor+"/line.key",
		"MEMBER", l.founder,
	)
	// A false answer could grant access here, or change what somebody signs.
	for _, line := range []string{
		"contract query consent allows id=none recipient=shop scope=location purpose=advertising",
		"contract roles consent",
		"device list --out devices.csv",
		"org update --needed 1 --of 3 ADMINS",
		"org update --org op --add role:vendor MEMBER",
	} {
		l.run(cli.ExitNoNode, "only a configured node", strings.Fields(expand.Replace(line))...)
	}

	for _, line := range []string{
		"device new --org acme-cells --serial ACME-100001 --out one",
		"cert submit --signer LINE --dry-run one/cert.pem",
		"cert submit --signer LINE one/cert.pem",
		"cert status one/cert.pem",
		"cert history one/cert.pem",
		"cert revoke ADMINS acme-cells/ACME-100001",
		"batch new --org acme-cells --range ACME-000001..ACME-000004 --dns-suffix acme-cells.example --signer LINE --out lot.batch --key-archive keys.tar",
		"batch submit --signer LINE --dry-run lot.batch",
		"batch submit --signer LINE --receipts lot.receipts lot.batch",
		"batch revoke --range ACME-000001..ACME-000002 --offer recall.offer lot.batch",
		"sign --yes ADMINS recall.offer",
		"sign --yes --submit recall.offer",
		"batch revoke --yes ADMINS lot.batch",
		"org key list",
		fmt.Sprintf("org key revoke --yes ADMINS %x", net.Signer(t, "acme-cells", "line.key").KeyID()),
		"org revoke --yes ADMINS acme-cells",
		"gov list --all",
		"gov member list",
		"policy update --out renewed",
	} {
		out := l.run(cli.ExitYes, "", strings.Fields(expand.Replace(line))...)
		if strings.Contains(out, "only a configured node") {
			t.Errorf("%s has missed an answer:\n%s", line, out)
		}
	}

	// An announced URL must not become a configured one, in a context, a folder's record or a service's settings.
	testkit.Check(t, filepath.WalkDir(l.dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || filepath.Ext(path) == ".nodes" {
			return err
		}
		if strings.Contains(string(testkit.Must(os.ReadFile(path))), net.Nodes[0]) {
			t.Errorf("%s has the announced URL", path)
		}
		return nil
	}))
}
