//go:build e2e

package member_test

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
)

// startCache runs the recipe of deploy/nginx in front of a node. It returns the URL of nginx, and a counter of the
// requests that reach the node. The locations are added to the recipe's server.
func startCache(t *testing.T, node string, locations ...string) (string, *atomic.Int64) {
	nginx, dir, address, passed := testtier.Peer(t, "nginx"), t.TempDir(), need(freeport.Find(1))[0], new(atomic.Int64)
	counter := intercept(t, node, func(w http.ResponseWriter, r *http.Request, pass http.Handler) {
		passed.Add(1)
		pass.ServeHTTP(w, r)
	})
	recipe := strings.NewReplacer("127.0.0.1:8440", strings.TrimPrefix(counter, "http://"), "listen 80;",
		"listen "+address+";"+strings.Join(locations, ""),
		"/var/cache/quorate-nginx", "cache").Replace(string(need(os.ReadFile("../../deploy/nginx/quorate-cache.conf"))))
	config := "daemon off; master_process off; pid pid; events {} http { access_log off;\n"
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		config += fmt.Sprintf("%s_temp_path %[1]s;\n", kind)
	}
	if err := os.WriteFile(filepath.Join(dir, "nginx.conf"), []byte(config+recipe+"}"), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), nginx, "-p", dir, "-c", "nginx.conf", "-e", "stderr")
	cmd.Stderr = t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	await(t, "nginx answers", func() bool {
		resp, err := http.Get("http://" + address + "/healthz")
		return err == nil && resp.Body.Close() == nil
	})
	return "http://" + address, passed
}

func TestNginxCache(t *testing.T) {
	n := devnettest.Start(t, 1)
	r := startReplica(t, n, n.Nodes...)
	cache, passed := startCache(t, r.URL)
	good, late := via(n, cache).Publish(t, "ACME-1").DER, via(n, cache).Publish(t, "ACME-2").DER
	absent := need(harness.SelfIssued("ACME-3"))
	for _, c := range []struct {
		name, path string
		body       []byte
		ahead      time.Duration
		cached     bool
	}{
		{name: "hash tile", path: "/log/main/0/tile/0/000.p/2", cached: true},
		{name: "entry bundle", path: "/log/main/0/tile/entries/000.p/2", cached: true},
		{name: "OCSP", path: ocspPath(good, nil), cached: true},
		{name: "OCSP at another path", path: "/old" + ocspPath(good, nil), cached: true},
		{name: "future tile", path: "/log/main/0/tile/0/099"},
		{name: "checkpoint", path: "/log/main/0/checkpoint"},
		{name: "status proof", path: "/v1/main/status/1"},
		{name: "health", path: "/readyz"},
		{name: "responder certificate", path: "/ocsp/responder.pem"},
		{name: "nonce", path: ocspPath(good, bytes.Repeat([]byte{0xff}, 32))},
		{name: "POST", path: "/ocsp", body: ocspRequest(good, nil)},
		{name: "absent certificate", path: ocspPath(absent, nil)},
		{name: "malformed request", path: "/ocsp/MAAA"},
		{name: "near nextUpdate", path: ocspPath(late, nil), ahead: 14 * time.Minute},
		{name: "tryLater", path: ocspPath(late, nil), ahead: time.Hour},
	} {
		r.ahead.Store(int64(c.ahead))
		before, want, method := passed.Load(), int64(2), http.MethodGet
		if c.cached {
			want = 1
		}
		if c.body != nil {
			method = http.MethodPost
		}
		for range 2 {
			resp, err := http.DefaultClient.Do(need(http.NewRequest(method, cache+c.path, bytes.NewReader(c.body))))
			body, control := bodyOf(resp, err), resp.Header.Get("Cache-Control")
			if c.cached && strings.HasPrefix(c.name, "OCSP") &&
				(control != "public, no-transform, must-revalidate" || resp.Header.Get("Expires") == "") {
				t.Errorf("%s: other caches get the headers %v", c.name, resp.Header)
			}
			// Its base64 has several slashes in a row.
			if c.name == "nonce" && (len(body) < 100 || control != "no-store") {
				t.Errorf("the answer with a nonce is %x, with Cache-Control %q", body, control)
			}
		}
		if got := passed.Load() - before; got != want {
			t.Errorf("%s: %d of 2 requests reached the node, want %d", c.name, got, want)
		}
	}
}

// TestNginxServesCompressedBundles reads a full entry bundle with and without gzip: through the cache, and from a
// replica's files with the locations of the guide.
func TestNginxServesCompressedBundles(t *testing.T) {
	n := devnettest.Start(t, 1)
	r := startReplica(t, n, n.Nodes...)
	for i := 0; need(r.Node.Head(t.Context())).Size <= tlog.TileWidth; i++ {
		via(n, r.URL).Publish(t, fmt.Sprint("ACME-", i))
	}
	_, locations, _ := strings.Cut(string(need(os.ReadFile("../../docs/guides/replica.md"))), "```nginx\n")
	locations, _, _ = strings.Cut(locations, "```")
	locations = strings.ReplaceAll(locations, "/srv/quorate", r.data)
	full := tlog.Tile{Level: tlog.EntriesLevel, Width: tlog.TileWidth}
	partial := tlog.Tile{Level: tlog.EntriesLevel, Index: 1, Width: 1}
	for name, c := range map[string]struct {
		locations string
		passed    int64 // requests for the full bundle that reach the node
	}{"cache": {"", 2}, "gzip_static": {locations, 0}} {
		cache, passed := startCache(t, r.URL, c.locations)
		check := func(tile tlog.Tile, zipped bool) {
			web := &http.Client{Transport: &http.Transport{DisableCompression: !zipped, DisableKeepAlives: true}}
			resp, err := web.Get(cache + "/log/main/0/" + tile.Path())
			body, want := bodyOf(resp, err), need(r.Node.Tile(t.Context(), tile))
			if string(body) != string(want) || resp.Uncompressed != (zipped && tile == full) {
				t.Errorf("%s: %s with gzip %t: %s, %d of %d bytes, compressed %t",
					name, tile.Path(), zipped, resp.Status, len(body), len(want), resp.Uncompressed)
			}
		}
		before := passed.Load()
		for _, zipped := range []bool{true, false, true, false} {
			check(full, zipped)
		}
		if got := passed.Load() - before; got != c.passed {
			t.Errorf("%s: %d requests reached the node, want %d", name, got, c.passed)
		}
		check(partial, true)
		check(tlog.Tile{Width: tlog.TileWidth}, true)
	}
}

func TestNginxKeepsAPrivateChannelPrivate(t *testing.T) {
	private := devnettest.Start(t, 1).StartPrivate(t, time.Now)
	cache, _ := startCache(t, private.Nodes[0])
	// The token names the node.
	throughCache := &http.Transport{
		Proxy: http.ProxyURL(need(need(http.NewRequest(http.MethodGet, cache, nil)).URL, nil)),
	}
	reader := need(client.New(client.Config{
		Nodes:   private.Nodes,
		Channel: "b2b",
		HTTP:    &http.Client{Transport: throughCache},
		Reader:  private.Signer(t, "op-one", "service.key"),
	}))
	tile := tlog.Tile{Level: tlog.EntriesLevel, Width: 2}
	need(reader.Tile(t.Context(), tile))
	resp, err := http.Get(cache + "/log/b2b/0/" + tile.Path())
	if bodyOf(resp, err); resp.StatusCode != http.StatusUnauthorized {
		t.Errorf("a stranger gets %s for a tile that a reader has fetched", resp.Status)
	}
}
