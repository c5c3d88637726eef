package member

import (
	"context"
	"net/http"
	"path/filepath"

	"github.com/quorate-pki/quorate/console"
	"github.com/quorate-pki/quorate/console/index"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/reason"
)

// ConsoleDir is the directory of the console's index within the node's data directory. It can be deleted at any time.
const ConsoleDir = "console"

// maxConsolePages limits the console's pages in progress. One client may have a quarter.
const maxConsolePages = 32

// startConsole returns the console's handler. It starts the console's index, which runs until the member stops.
func (m *Member) startConsole() http.Handler {
	if m.cfg.NoConsole {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			problem.Write(w, reason.New(reason.ConsoleOff, ""))
		})
	}
	n := m.Node
	log := m.cfg.Log
	x := index.New(index.Config{Path: filepath.Join(m.cfg.Data, ConsoleDir, "index.db"), Source: n, Logger: log})
	m.indexing.Go(func() { x.Run(m.Daemon.Stopping()) })
	return console.New(console.Config{Channel: m.channel.Name, Member: m.Name, Ledger: n, Contracts: n, Index: x,
		Health: m.status.consoleHealth, Slots: share.NewDividedSlots(maxConsolePages, 4), Now: m.cfg.Now, Logger: log})
}

func (s *nodeStatus) consoleHealth(ctx context.Context) (console.Health, error) {
	h, err := s.health(ctx)
	return console.Health{OK: h.OK, Error: h.Error, Leader: h.Orderer.Leader, Lag: h.Lag, Cosigned: h.Cosigned,
		Reachability: h.Reachability}, err
}

// withHomePage serves a console's overview at the root, and passes all other requests on. OCSP clients POST to the
// root.
func withHomePage(overview, others http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if (r.URL.Path == "/" || r.URL.Path == console.Prefix) &&
			(r.Method == http.MethodGet || r.Method == http.MethodHead) {
			overview.ServeHTTP(w, r)
			return
		}
		others.ServeHTTP(w, r)
	})
}
