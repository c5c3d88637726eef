package api_test

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// chunksOf returns the numbers of the chunks in an update.
func chunksOf(t *testing.T, update []byte) (numbers []uint64) {
	t.Helper()
	in := bufio.NewReader(bytes.NewReader(update))
	if _, err := verify.SnapshotReceipt(in); err != nil {
		t.Fatal(err)
	}
	zip, err := gzip.NewReader(in)
	if err != nil {
		t.Fatal(err)
	}
	body, err := io.ReadAll(zip)
	if err != nil {
		t.Fatal(err)
	}
	for record := range slices.Chunk(body[1+32*int(body[0]):], 8+ledger.ChunkSize) {
		numbers = append(numbers, binary.BigEndian.Uint64(record))
	}
	return numbers
}

func TestSnapshotUpdates(t *testing.T) {
	s := serve(t, 2100)
	oldFile := s.get(t, "/v1/main/snapshot")
	old, err := s.client(t).Snapshot(t.Context(), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	path := fmt.Sprintf("/v1/main/snapshot/%d", old.Size)
	oldUpdate := s.get(t, path)
	if got := chunksOf(t, oldUpdate); got != nil {
		t.Errorf("nothing has changed, but the update has the chunks %v", got)
	}
	index := s.oracle.Acked[0].Result.Verdicts[0].LogIndex
	revoke := ledgertest.Change(ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeCertificate, LogIndex: &index, Reason: ledger.KeyCompromise,
		Target: ledger.Sum(s.c.SPKI("device/ACME-0")),
	})
	if res, err := s.node.Submit(t.Context(), s.c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: 1}, [][]byte{revoke},
		"acme-cells/admin-1", "acme-cells/admin-2")); err != nil || !res.Verdicts[0].Code.OK() {
		t.Fatal(res, err)
	}
	if got := chunksOf(t, s.get(t, path)); !slices.Contains(got, 0) || slices.Contains(got, 1) {
		t.Errorf("a status in chunk 0 has changed, but the update has the chunks %v", got)
	}

	// ask uses a node that answers requests for updates with update, and then the other nodes.
	ask := func(
		previous *verify.Snapshot, update func(http.ResponseWriter), others ...string,
	) (*verify.Snapshot, error) {
		first := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.Contains(r.URL.Path, "/snapshot/") {
				update(w)
				return
			}
			s.server.Config.Handler.ServeHTTP(w, r)
		}))
		defer first.Close()
		c, err := client.New(client.Config{
			Nodes: append([]string{first.URL}, others...), Policy: s.c.Policy(), Patience: time.Hour,
		})
		if err != nil {
			t.Fatal(err)
		}
		return c.Snapshot(t.Context(), previous, nil)
	}
	newest := s.get(t, path)
	receipt, _ := verify.SnapshotReceipt(bufio.NewReader(bytes.NewReader(newest)))
	forged := func(w http.ResponseWriter) {
		w.Write(append(ledger.SnapshotHead(receipt), oldFile[len(oldFile)-60:]...))
	}
	if _, err := ask(old, forged); err == nil {
		t.Error("the client accepted a forged update")
	}
	next, err := ask(old, forged, s.server.URL)
	if err != nil || next.Status(index) != ledger.Revoked || old.Status(index) != ledger.Good {
		t.Fatalf("after a forged update, the client did not get the revocation from the other node: %v", err)
	}
	whole, err := ask(old, func(w http.ResponseWriter) { problem.Write(w, reason.New(reason.NotFound, "")) })
	if err != nil || whole.Counts != next.Counts {
		t.Errorf("without an update, the client did not download a snapshot: %v", err)
	}
	if _, err := ask(next, func(w http.ResponseWriter) { w.Write(oldUpdate) }); codeOf(err) != reason.Stale {
		t.Errorf("a replayed update: %v", err)
	}
}
