package member

import (
	"context"
	"maps"
	"net/http"
	"path/filepath"

	"github.com/quorate-pki/quorate/console"
	"github.com/quorate-pki/quorate/console/index"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/reason"
)

// ConsoleDir is the directory of the console's index within a channel's data directory. It can be deleted at any time.
const ConsoleDir = "console"

// maxConsolePages limits the console's pages in progress on all channels and addresses. One client may have a quarter.
const maxConsolePages = 32

// console returns the handler of a channel's console. The first call starts the channel's index, which runs until the
// address stops or the channel's node is closed. The caller holds the lock of listeners.
func (f *listener) console(c *Channel, n *node.Node) http.Handler {
	if f.m.cfg.NoConsole {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { problem.Write(w, reason.New(reason.ConsoleOff, "")) })
	}
	if h := f.consoles[c]; h != nil {
		return h
	}
	log := f.m.cfg.Log.With("channel", c.Name)
	x := index.New(index.Config{Path: filepath.Join(c.Data, ConsoleDir, "index.db"), Source: n, Logger: log})
	f.m.Listeners.indexing.Go(func() { x.Run(f.m.Daemon.Stopping()) })
	f.consoles[c] = console.New(console.Config{Channel: c.Name, Member: f.m.Name, Ledger: n, Contracts: n, Index: x,
		Health: c.consoleHealth, Channels: f.runningChannels, Slots: f.m.Listeners.pages, Now: f.m.cfg.Now, Logger: log})
	return f.consoles[c]
}

// runningChannels returns the names of the channels that are served at this address.
func (f *listener) runningChannels() (names []string) {
	for _, c := range *f.channels.Load() {
		if n, _ := c.running(); n != nil {
			names = append(names, c.Name)
		}
	}
	return names
}

func (c *Channel) consoleHealth(ctx context.Context) (console.Health, error) {
	h, err := c.health(ctx)
	cosigned := maps.Clone(h.Cosigned)
	for _, name := range h.Unreachable {
		delete(cosigned, name)
	}
	return console.Health{OK: h.OK, Error: h.Error, Leader: h.Orderer.Leader, Lag: h.Lag, Cosigned: cosigned}, err
}

// withHomePage serves a console's overview at the root, and passes all other requests on. OCSP clients POST to the root.
func withHomePage(overview, others http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if (r.URL.Path == "/" || r.URL.Path == console.Prefix) && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
			overview.ServeHTTP(w, r)
			return
		}
		others.ServeHTTP(w, r)
	})
}
