package ocsp

import (
	"context"
	"crypto"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	second "golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/policies"
)

// readCounter is a node that counts the reads from its index, by kind.
type readCounter struct {
	*final.Reader
	reads map[record.Kind]int
}

func (c *readCounter) Record(ctx context.Context, kind record.Kind, key []byte) ([]byte, error) {
	c.reads[kind]++
	return c.Reader.Record(ctx, kind, key)
}

func (c *readCounter) Records(
	ctx context.Context, kind record.Kind, prefix, after []byte,
) iter.Seq2[record.Record, error] {
	c.reads[kind]++
	return c.Reader.Records(ctx, kind, prefix, after)
}

// startMember returns the only member of a consortium, and a function that makes a transaction final there.
func startMember(t *testing.T, c *ledgertest.Consortium) (_ *final.Reader, commit func(tx []byte)) {
	cfg := nodetest.Config(c, vfs.NewMem(), &ledgertest.Clock{})
	testkit.Check(t, node.Init(cfg))
	n := testkit.Must(node.Open(t.Context(), cfg))
	t.Cleanup(func() { _ = n.Close() })
	return n.Reader, func(tx []byte) { testkit.Must(n.Submit(t.Context(), tx)) }
}

// startReplica is like startMember, for a replica.
func startReplica(t *testing.T, c *ledgertest.Consortium) (_ *final.Reader, commit func(tx []byte)) {
	copies := make(chan *node.Copy, 1)
	follow := func(_ context.Context, to *node.Copy) { copies <- to }
	cfg := node.Config{FS: vfs.NewMem(), Dir: "node", Engines: policies.NewEngines(),
		Genesis: c.Genesis, Now: (&ledgertest.Clock{}).Now,
		Log: slog.New(slog.DiscardHandler)}
	testkit.Check(t, node.Init(cfg))
	n := testkit.Must(node.OpenReplica(cfg, node.ReplicaConfig{Trust: c.Policy(), Follow: follow}))
	log, to, at := ledgertest.NewChronicle(c), <-copies, ledgertest.Start
	t.Cleanup(func() { _ = n.Close() })
	return n.Reader, func(tx []byte) {
		at = at.Add(time.Second)
		log.Block(at, state.Direct{}, tx)
		log.Cosign(at, "ca-a")
		if err := to.Append(log.Entries[to.Position().Size:], testkit.Must(log.Head(t.Context())).Note); err != nil {
			t.Fatal(err)
		}
	}
}

// TestUncachedAnswerReadsOneRecord counts what a responder reads for a good certificate that it has not been asked
// about. A status chunk serves 1,024 entries, and is read again only after one of them has changed.
func TestUncachedAnswerReadsOneRecord(t *testing.T) {
	type reads = map[record.Kind]int
	for name, start := range map[string]func(*testing.T, *ledgertest.Consortium) (*final.Reader, func([]byte)){
		"member": startMember, "replica": startReplica,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := ledgertest.Bootstrap(3, 1)
			n, commit := start(t, c)
			var ders [][]byte
			publish := func(count int) {
				var bodies [][]byte
				for range count {
					ders = append(ders, c.Device(fmt.Sprint("ACME-", len(ders)), dns, 0))
					bodies = append(bodies, ledgertest.Publish(ders[len(ders)-1]))
				}
				options := ledgertest.TxOptions{Nonce: uint64(len(ders))}
				commit(c.Tx(ledgertest.Start, options, bodies, "acme-cells/line"))
			}
			counter := &readCounter{n, reads{}}
			r := responder(t, NewLedgerSource(counter), func(c *Config) { c.Now = (&ledgertest.Clock{}).Now })
			ask := func(i int, hash crypto.Hash, status int, want reads) {
				t.Helper()
				clear(counter.reads)
				body, _ := reply(t, r, newRequest(t, nil, certID(t, hash, ders[i])))
				if got, err := second.ParseResponse(body, nil); err != nil || got.Status != status {
					t.Fatalf("certificate %d: got %+v, %v, want the status %d", i, got, err, status)
				}
				if want != nil && !maps.Equal(counter.reads, want) {
					t.Errorf("certificate %d: read %v, want %v", i, counter.reads, want)
				}
			}
			for len(ders) < ledger.ChunkEntries {
				publish(ledger.ChunkEntries / 4)
			}
			ask(0, crypto.SHA1, second.Good, reads{record.KindCertID: 1, record.KindChunk: 1, record.KindCA: 1})
			for _, hash := range record.CertIDAlgorithms() {
				ask(1, hash, second.Good, reads{record.KindCertID: 1})
			}

			// A block makes the responder list the CAs once. It keeps the chunks that the block has not changed.
			publish(1)
			ask(2, crypto.SHA1, second.Good, reads{record.KindCertID: 1, record.KindCA: 1})
			ask(3, crypto.SHA1, second.Good, reads{record.KindCertID: 1})

			revocation := ledgertest.Change(ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeKey,
				Target: ledger.Sum(parseX509(t, ders[4]).RawSubjectPublicKeyInfo), Reason: ledger.KeyCompromise})
			commit(c.Tx(ledgertest.Start, ledgertest.TxOptions{}, [][]byte{revocation},
				"acme-cells/admin-1", "acme-cells/admin-2"))
			ask(4, crypto.SHA1, second.Revoked, nil)
			ask(5, crypto.SHA1, second.Good, reads{record.KindCertID: 1})
		})
	}
}
