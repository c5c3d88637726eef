package gov

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
)

func TestAnnouncedNodeCannotChooseWhatIsRefused(t *testing.T) {
	node := func(halt *wire.Halt) string {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_ = json.NewEncoder(w).Encode(wire.Health{Member: "ca-a", Height: 6, Halted: halt})
		}))
		t.Cleanup(server.Close)
		return server.URL
	}
	halted, behind := node(&wire.Halt{Height: 7, Block: "01", Transaction: "02"}), node(nil)
	for configured, announced := range map[string]string{halted: behind, behind: halted} {
		c := testkit.Must(client.New(client.Config{Nodes: []string{configured}, Announced: http.DefaultTransport}))
		c.Nodes().SetAnnounced([]ledger.Announcement{{URL: announced}})
		cmd := new(cobra.Command)
		cmd.SetContext(t.Context())
		if _, err := reportedHalt(cmd, c); (err == nil) != (configured == halted) {
			t.Errorf("the configured node has halted: %t; got %v", configured == halted, err)
		}
	}
}
