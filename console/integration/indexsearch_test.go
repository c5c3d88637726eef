package integration

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/console/index"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
)

// TestSearch pages through searches with a budget of three devices. A slash ends each page.
func TestSearch(t *testing.T) {
	t.Parallel()
	n := devnettest.Start(t, 1)
	var devices []devnettest.Device
	for _, number := range []string{"15", "2", "11", "14", "12", "13", "16", "18", "17", "19"} {
		devices = append(devices, n.Publish(t, "ACME-"+number))
	}
	line := n.Signer(t, "acme-cells", "line.key").KeyID()
	revokeFrom := func(d devnettest.Device) {
		body := ledger.EncodeBody(ledger.OpBulkRevocation,
			ledger.BulkRevocation{Scope: ledger.ScopeLineKey, Target: line[:], From: d.LogIndex})
		testkit.Must(n.Client.Operate(t.Context(), [][]byte{body}, ledger.EachAlone, time.Now(),
			n.AdminKeys(t, "acme-cells")...))
	}
	x := index.New(index.Config{Path: filepath.Join(t.TempDir(), "index.db"), Source: &source{Reader: n.Client},
		SearchBudget: 3, Logger: slog.New(slog.DiscardHandler)})
	var running sync.WaitGroup
	running.Go(func() { x.Run(t.Context()) })
	t.Cleanup(running.Wait)
	expect := func(prefix string, status index.Status, want string) {
		t.Helper()
		eventually(t, want, func() (got string) {
			for after := uint64(0); ; {
				page, err := x.Search(t.Context(), prefix, index.Filter{Status: status}, time.Now(), after, 2)
				if err != nil {
					return err.Error()
				}
				for _, d := range page.Devices {
					got += fmt.Sprint(strings.TrimPrefix(d.Serial, "ACME-"), " ")
				}
				if got, after = got+"/", page.Next; after == 0 {
					return got
				}
			}
		})
	}
	expect("acme-1", "", "11 12 /13 14 /15 16 /17 18 /19 /")
	expect("ACME-2", "", "2 /")
	expect("BOLT", "", "/")

	revokeFrom(devices[7])
	expect("ACME-", index.Revoked, "17 18 /19 /") // They fit into the budget, so no other device is read.
	revokeFrom(devices[6])
	expect("ACME-", index.Revoked, "/16 /17 18 /19 /")
}
