package client

import (
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// FuzzFollow checks that a follower returns only entries that are on the log, and does not advance after an error.
func FuzzFollow(f *testing.F) {
	world := ledgertest.Bootstrap(7, 1)
	cfg := nodetest.Config(world, vfs.NewMem(), &ledgertest.Clock{})
	if err := node.Init(cfg); err != nil {
		f.Fatal(err)
	}
	n, err := node.Open(f.Context(), cfg)
	if err != nil {
		f.Fatal(err)
	}
	h := api.New(api.Config{
		Channel: "main", Reader: n, Submit: n, Logger: slog.New(slog.NewTextHandler(io.Discard, nil)),
	})
	for _, path := range []string{"/v1/main/events?wait=0", "/v1/main/events?from=3&wait=0"} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		f.Add(w.Body.Bytes())
	}
	head, err := n.Head(f.Context())
	if err != nil {
		f.Fatal(err)
	}
	var log [][]byte
	for i := range head.Size {
		entry, err := n.Entry(f.Context(), i)
		if err != nil {
			f.Fatal(err)
		}
		log = append(log, entry)
	}
	if err := n.Close(); err != nil { // otherwise the fuzzer would attribute its goroutines to an input
		f.Fatal(err)
	}
	c, err := New(Config{Nodes: []string{"http://127.0.0.1:1"}, Policy: world.Policy()})
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		var page feedPage
		if json.Unmarshal(raw, &page) != nil {
			return
		}
		at, got := &Follower{c: c}, new(feedStep)
		if err := at.take(t.Context(), &page, got); err != nil {
			if at.Known().Size != 0 {
				t.Error("the follower advanced despite the error")
			}
			return
		}
		for i, e := range got.Events {
			if i >= len(log) || string(log[i]) != string(e.Entry) {
				t.Errorf("entry %d differs from the log", i)
			}
		}
	})
}

// FuzzHistory checks that an accepted history agrees with the log.
func FuzzHistory(f *testing.F) {
	world := ledgertest.WithoutGenesis(7)
	genesisOp, gov := world.GenesisConfig(1, ledgertest.Quotas{Day: 9, Total: 9})
	if err := world.Use(genesisOp, gov); err != nil {
		f.Fatal(err)
	}
	cfg := nodetest.Config(world, vfs.NewMem(), &ledgertest.Clock{})
	if err := node.Init(cfg); err != nil {
		f.Fatal(err)
	}
	n, err := node.Open(f.Context(), cfg)
	if err != nil {
		f.Fatal(err)
	}
	send := func(nonce uint64, body []byte, signers ...string) uint64 {
		res, err := n.Submit(f.Context(),
			world.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: nonce}, [][]byte{body}, signers...))
		if err != nil || !res.Verdicts[0].Code.OK() {
			f.Fatal(res, err)
		}
		return res.Verdicts[0].LogIndex
	}
	h := api.New(api.Config{
		Channel: "main", Reader: n, Submit: n, Logger: slog.New(slog.NewTextHandler(io.Discard, nil)),
	})
	target := ledger.Sum(world.SPKI("device/ACME-1"))
	at := send(1, ledgertest.Publish(world.Device("ACME-1", "acme-cells.example", 0)), "acme-cells/line")
	device := keyDevice(f, n, target)
	last := ""
	tell := func() {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, fmt.Sprintf("/v1/main/history/%x", device), nil))
		last = w.Body.String()
		f.Add(w.Body.Bytes())
	}
	tell()
	retire := ledger.Retire{Target: target, Previous: at}
	at = send(2, ledger.EncodeBody(ledger.OpRetire, &retire), "acme-cells/admin-1", "acme-cells/admin-2")
	tell()
	for _, cut := range []string{
		`"lifecycle":[]`, `"certificates":[]`, `"organisations":[]`, `"activations":[{"log_index":1}]`,
	} {
		name, _, _ := strings.Cut(cut, ":")
		begin := strings.Index(last, name)
		f.Add([]byte(last[:begin] + cut + "}"))
	}
	if err := n.Close(); err != nil {
		f.Fatal(err)
	}
	trust := world.Policy()
	f.Fuzz(func(t *testing.T, raw []byte) {
		reported := &wire.History{}
		if json.Unmarshal(raw, reported) != nil {
			return
		}
		p := historyVerifier{prover{trust}, &VerifiedHistory{History: reported, Names: map[string]string{}}}
		if p.prove(fmt.Sprintf("%x", device)) != nil {
			return
		}
		l := p.out
		if l.Names[l.Holder] != "acme-cells" || len(l.Keys) != 1 || l.Keys[0] != fmt.Sprintf("%x", target) ||
			l.Retired != (l.Next == at) {
			t.Errorf("%+v", l)
		}
	})
}

// keyDevice returns the device that a key belongs to.
func keyDevice(f *testing.F, n *node.Member, key ledger.Hash) ledger.Hash {
	k, err := record.ReadKey(record.GetterOf(f.Context(), n), key)
	if err != nil || k == nil {
		f.Fatal(k, err)
	}
	return k.Device
}
