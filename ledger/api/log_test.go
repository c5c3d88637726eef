package api_test

import (
	"bytes"
	"compress/gzip"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// inLog serves the node as if its newest log had the given number. The returned client has a policy of log 0.
func (s *testNode) inLog(t *testing.T, number uint64) (*client.Client, *httptest.Server) {
	t.Helper()
	n := &nodetest.LaterLog{Member: s.node, C: s.c, Number: number}
	web := httptest.NewServer(described(t, api.New(api.Config{
		Channel: "main", Reader: n, Submit: n, Epochs: n, Sealed: n, Changed: n.Changed,
		AbsenceSigner: api.AbsenceSigner{Member: 1, Key: s.c.Signer("ca-a/responder")}, Logger: slog.New(noErrors{t}),
	})))
	t.Cleanup(web.Close)
	c, err := client.New(client.Config{Nodes: []string{web.URL}, Policy: s.c.Set.PolicyUntil(0, 0)})
	if err != nil {
		t.Fatal(err)
	}
	return c, web
}

func fetch(t *testing.T, url string) (int, []byte) {
	t.Helper()
	resp, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, body
}

// TestLogURLs checks that each log of a channel is served under its own number.
func TestLogURLs(t *testing.T) {
	s := serve(t, 300)
	_, web := s.inLog(t, 2)
	origins := map[string]string{"1": "test.example/main/1", "2": "test.example/main/2"}
	for log, origin := range origins {
		code, note := fetch(t, web.URL+"/log/main/"+log+"/checkpoint")
		if c, _, err := tlog.ParseNote(note); code != http.StatusOK || err != nil || c.Origin != origin {
			t.Errorf("log %s: %d, %q, %v", log, code, c.Origin, err)
		}
	}
	for _, log := range []string{
		"0", "3", "02", "+2", "-1", "0x2", "a", "18446744073709551616", "18446744073709551615",
	} {
		if code, _ := fetch(t, web.URL+"/log/main/"+log+"/checkpoint"); code != http.StatusNotFound {
			t.Errorf("checkpoint of log %q: %d", log, code)
		}
	}
	want, err := s.node.Tile(t.Context(), tlog.Tile{Level: 0, Index: 0, Width: tlog.TileWidth})
	if err != nil {
		t.Fatal(err)
	}
	for log, found := range map[string]bool{"0": true, "1": true, "2": true, "3": false, "02": false, "": false} {
		code, data := fetch(t, web.URL+"/log/main/"+log+"/tile/0/000")
		if found != (code == http.StatusOK) || found && !bytes.Equal(data, want) {
			t.Errorf("tile of log %q: %d", log, code)
		}
	}
	if code, _ := fetch(t, s.server.URL+"/log/main/0/checkpoint"); code != http.StatusOK {
		t.Errorf("a channel in log 0: %d", code)
	}
}

// TestBundleEncodings checks that a full entry bundle is compressed only for a client that accepts gzip.
func TestBundleEncodings(t *testing.T) {
	s := serve(t, 300)
	raw := &http.Transport{DisableCompression: true}
	defer raw.CloseIdleConnections()
	get := func(path, accept string) (*http.Response, []byte) {
		req := testkit.Must(http.NewRequest(http.MethodGet, s.server.URL+"/log/main/0/"+path, nil))
		req.Header.Set("Accept-Encoding", accept)
		resp := testkit.Must(raw.RoundTrip(req))
		defer resp.Body.Close()
		return resp, testkit.Must(io.ReadAll(resp.Body))
	}
	want := testkit.Must(s.node.Tile(t.Context(), tlog.Tile{Level: tlog.EntriesLevel, Width: tlog.TileWidth}))
	for accept, encoding := range map[string]string{
		"gzip": "gzip", "br, GZIP ; q=0.5, zstd": "gzip",
		"": "", "identity": "", "br": "", "gzip;q=0": "", "*, gzip; q=0.000": "", "notgzip": "",
	} {
		resp, body := get("tile/entries/000", accept)
		if resp.Header.Get("Content-Encoding") != encoding || resp.Header.Get("Vary") != "Accept-Encoding" {
			t.Fatalf("%q: the headers are %v", accept, resp.Header)
		}
		if encoding == "gzip" {
			if len(body) > len(want)/2 {
				t.Errorf("%d bytes are compressed to %d", len(want), len(body))
			}
			body = testkit.Must(io.ReadAll(testkit.Must(gzip.NewReader(bytes.NewReader(body)))))
		}
		if !bytes.Equal(body, want) {
			t.Errorf("%q: the bundle differs", accept)
		}
	}
	for path, status := range map[string]int{
		"tile/entries/000.p/17": 200, "tile/0/000": 200, "tile/entries/001": 404, "tile/entries/000.gz": 404,
	} {
		if resp, _ := get(path, "gzip"); resp.StatusCode != status || resp.Header.Get("Content-Encoding") != "" {
			t.Errorf("%s: %s with the headers %v", path, resp.Status, resp.Header)
		}
	}
}

// TestClientLimitsDecompression checks that a node cannot fill a client's memory with an endless compressed bundle.
func TestClientLimitsDecompression(t *testing.T) {
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		zip, zeros := testkit.Must(gzip.NewWriterLevel(w, gzip.BestSpeed)), make([]byte, 1<<20)
		for err := error(nil); err == nil; {
			_, err = zip.Write(zeros)
		}
	}))
	defer web.Close()
	c := testkit.Must(client.New(client.Config{Nodes: []string{web.URL}}))
	_, err := c.Tile(t.Context(), tlog.Tile{Level: tlog.EntriesLevel, Width: tlog.TileWidth})
	if err == nil || !strings.Contains(err.Error(), "too large") {
		t.Errorf("got the error %v", err)
	}
}

// TestReaderInLaterLog runs the Reader oracle on a channel in log 7 with a policy of log 0. It covers receipts,
// statuses and checkpoints.
func TestReaderInLaterLog(t *testing.T) {
	s := serve(t, 20)
	c, _ := s.inLog(t, 7)
	if err := s.oracle.Check(t.Context(), remote{c}); err != nil {
		t.Error(err)
	}
	h, err := c.Head(t.Context())
	if err != nil || h.Origin != "test.example/main/7" {
		t.Errorf("the newest log is %q, %v", h.Origin, err)
	}
	if _, epoch, err := c.Members().Current(t.Context()); err != nil || epoch.Tree().Log() != 7 {
		t.Errorf("%+v, %v", epoch, err)
	}
	all, err := c.Snapshot(t.Context(), nil, nil)
	if err == nil {
		all, err = c.Snapshot(t.Context(), all, nil)
	}
	if err != nil || all.Origin != "test.example/main/7" {
		t.Errorf("the snapshot is %+v, %v", all, err)
	}
}

// TestFollowIntoLaterLog follows a channel from log 0 into logs 1 and 5, and checks that the follower rejects another
// history.
func TestFollowIntoLaterLog(t *testing.T) {
	s, other := serve(t, 5), serve(t, 6)
	first, _ := s.inLog(t, 0)
	f, err := first.Follow(t.Context(), 0, nil)
	if err != nil {
		t.Fatal(err)
	}
	caughtUp(t, f, 0)
	for _, log := range []uint64{1, 5} {
		known := f.Known()
		s.publish(t, 100+int(log))
		c, _ := s.inLog(t, log)
		if f, err = c.Follow(t.Context(), known.Size, &known.Root); err != nil {
			t.Fatal(err)
		}
		caughtUp(t, f, log)
		if got := f.Known(); got.Origin != s.c.Set.Origin(log) || got.Size <= known.Size {
			t.Errorf("followed from %+v to %+v", known, got)
		}
		if err := c.Continues(t.Context(), known, f.Known()); err != nil {
			t.Errorf("log %d does not continue the one before: %v", log, err)
		}
	}
	// The same members sign another, longer history in log 9.
	for i := range 5 {
		other.publish(t, 200+i)
	}
	known := f.Known()
	liar, _ := other.inLog(t, 9)
	if _, err := liar.Follow(t.Context(), known.Size, &known.Root); !refused(err) {
		t.Errorf("another history followed from its tiles: %v", err)
	}
	h, err := liar.Head(t.Context())
	if err != nil || h.Size <= known.Size {
		t.Fatal(h, err)
	}
	if err := liar.Continues(t.Context(), known,
		tlog.Checkpoint{Origin: h.Origin, Size: h.Size, Root: h.Root}); !refused(err) {
		t.Errorf("another history continues: %v", err)
	}
}

// TestFollowerMeetsAnotherHistory checks that the follower stops if its node switches to another history at the start
// of the next log.
func TestFollowerMeetsAnotherHistory(t *testing.T) {
	s, other := serve(t, 5), serve(t, 6)
	node := &nodetest.LaterLog{Member: s.node, C: s.c}
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		api.New(api.Config{
			Channel: "main", Reader: node, Submit: node, Epochs: node, Logger: slog.New(noErrors{t}),
		}).ServeHTTP(w, r)
	}))
	defer web.Close()
	c, err := client.New(client.Config{Nodes: []string{web.URL}, Policy: s.c.Policy()})
	if err != nil {
		t.Fatal(err)
	}
	f, err := c.Follow(t.Context(), 0, nil)
	if err != nil {
		t.Fatal(err)
	}
	caughtUp(t, f, 0)
	known := f.Known()
	for i := range 5 {
		other.publish(t, 200+i)
	}
	*node = nodetest.LaterLog{Member: other.node, C: s.c, Number: 1}
	if got, err := f.Next(t.Context(), 0); !refused(err) {
		t.Errorf("%+v, %v", got, err)
	}
	if f.Known() != known {
		t.Errorf("the follower moved to %+v from %+v", f.Known(), known)
	}
	*node = nodetest.LaterLog{Member: s.node, C: s.c, Number: 1}
	s.publish(t, 300)
	caughtUp(t, f, 1)
}

// caughtUp follows to the end of a log.
func caughtUp(t *testing.T, f *client.Follower, log uint64) {
	t.Helper()
	for {
		got, err := f.Next(t.Context(), 0)
		if err != nil {
			t.Fatal(err)
		}
		if got.Log != log {
			t.Fatalf("in log %d, want %d", got.Log, log)
		}
		if f.Known().Size == got.Size {
			return
		}
	}
}

func refused(err error) bool {
	code, _ := reason.CodeOf(err)
	return code == reason.AnswerNotTrusted
}

var _ record.Reader = (*nodetest.LaterLog)(nil)
