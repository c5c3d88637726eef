//go:build e2e

package faults

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/programs/installation"
)

// TestFounderWithAnOldBackup loses the whole folder of a founder whose only backup is from before three others joined.
func TestFounderWithAnOldBackup(t *testing.T) {
	testtier.Soak(t)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	g := newGrowth(t, ctx, "ca-a", "ca-b", "ca-c", "ca-d")
	g.found()
	config := "--config=" + g.members[0].config
	g.quorate("backup", "alone.zip", config)
	for i := 1; i < 4; i++ {
		g.add(i, i)
	}
	g.quorate("cert", "revoke", "--signer", "orgs/acme-cells/admin-1.key", "--signer", "orgs/acme-cells/admin-2.key",
		"first/cert.pem")

	g.kill(0)
	testkit.Check(t, os.RemoveAll(filepath.Join(g.dir, "ca-a")))
	g.quorate("restore", "alone.zip", config, "--peer", "ca-c=127.0.0.1:"+g.portOf(2, 1))
	g.serve(0)
	g.awaitSet(4)
	g.until("the founder votes again", func() bool {
		_, err := os.Stat(filepath.Join(g.dir, "ca-a", installation.NodeDataDir, "orderer", layout.Rejoin))
		return err != nil
	})
	out, _ := g.command("cert", "status", "--node", g.members[0].url, "first/cert.pem").Output() // It exits with 1.
	if !bytes.Contains(out, []byte("verdict: revoked")) {
		t.Errorf("the founder has lost the revocation: %s", out)
	}

	g.kill(1) // The next block needs the founder's signatures.
	g.quorate("device", "new", "--org", "acme-cells", "--serial", "ACME-000002", "--out", "second")
	g.quorate("cert", "submit", "--signer", "orgs/acme-cells/line.key", "second/cert.pem")
}
