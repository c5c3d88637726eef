// Package replicatest creates replicas for tests.
package replicatest

import (
	"path/filepath"
	"testing"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/joining"
	"github.com/quorate-pki/quorate/programs/member"
)

// Create creates the folder of a replica that follows nodes under the trust policy in a file, and returns its
// configuration. The replica listens on a free port.
func Create(t testing.TB, policy string, nodes ...string) *member.Config {
	t.Helper()
	p := testkit.Must(input.ReadPolicy(policy))
	cfg := joining.Config{Dir: t.TempDir(), Ledger: client.Config{Nodes: nodes}, Fingerprint: p.Fingerprint(),
		NewKey: cli.NewKey("")}
	for _, w := range p.Witnesses {
		cfg.ConfirmedBy = append(cfg.ConfirmedBy, w.Name)
	}
	at := installation.Addresses{Host: "localhost", Port: testkit.Must(freeport.Range(installation.PortCount))}
	_, err := joining.CreateReplica(t.Context(), cfg, at)
	testkit.Check(t, err)
	return testkit.Must(member.ReadConfig(filepath.Join(cfg.Dir, installation.ConfigName)))
}
