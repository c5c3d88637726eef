package signin

import (
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
)

func TestAnnouncedNodeOnlyRemovesOperators(t *testing.T) {
	n := devnettest.Start(t, 1)
	own := n.Announcer(t)
	c := testkit.Must(client.New(client.Config{
		Nodes: []string{own.URL}, Policy: n.Client.Trust().File(), Announced: http.DefaultTransport,
	}))
	c.Nodes().SetAnnounced([]ledger.Announcement{{URL: n.Nodes[0]}})
	start := func() *directory {
		return &directory{caller: &client.Caller{Client: c}, log: slog.New(slog.DiscardHandler)}
	}
	expect := func(d *directory, want ...string) {
		t.Helper()
		got := slices.Sorted(maps.Keys(testkit.Must(d.activeOperators(t.Context(), "op-one"))))
		if !slices.Equal(got, want) {
			t.Errorf("got the operators %v, want %v", got, want)
		}
	}
	running := start()
	expect(running, "op-one", "op-two")
	own.Close()
	expect(running, "op-one", "op-two")
	expect(start(), "op-one")

	id := testkit.Must(c.Registry().Organisation(t.Context(), "op-two")).ID
	suspension := ledger.EncodeBody(ledger.OpBulkRevocation,
		ledger.BulkRevocation{Scope: ledger.ScopeOrganisation, Target: id[:], Reason: ledger.Cessation})
	testkit.Must(c.Operate(t.Context(), [][]byte{suspension}, ledger.EachAlone, time.Now(), n.Governors(t)...))
	expect(running, "op-one")
}
