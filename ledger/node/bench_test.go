package node_test

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
)

// BenchmarkPublish measures how long a single member takes to finalise a transaction of 800 certificates. To exclude
// certificate generation from a CPU profile, pass -focus 'ledger/node' to pprof.
func BenchmarkPublish(b *testing.B) {
	const certificates = 800
	c, fs := ledgertest.Bootstrap(12, 1), vfs.NewMem()
	cfg := nodetest.Config(c, fs, &ledgertest.Clock{})
	if err := node.Init(cfg); err != nil {
		b.Fatal(err)
	}
	n, err := node.Open(b.Context(), cfg)
	if err != nil {
		b.Fatal(err)
	}
	defer n.Close()
	b.ReportAllocs()
	for i := range b.N {
		b.StopTimer()
		var bodies [][]byte
		for k := range certificates {
			bodies = append(bodies,
				ledgertest.Publish(c.Device(fmt.Sprintf("ACME-%d", i*certificates+k), "acme-cells.example", 0)))
		}
		raw := c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: uint64(i + 1)}, bodies, "acme-cells/line")
		b.StartTimer()
		if r, err := n.Submit(b.Context(), raw); err != nil || !r.Verdicts[certificates-1].Code.OK() {
			b.Fatal(r.Verdicts, err)
		}
	}
}

// BenchmarkOne measures how long four idle members take to finalise one publication.
func BenchmarkOne(b *testing.B) {
	c := nodetest.NewCluster(b, 11, 4)
	c.Start(c.Names()...)
	leader := ""
	for leader == "" {
		h, err := c.Node("ca-a").Health(b.Context())
		if err != nil {
			b.Fatal(err)
		}
		leader = h.Orderer.Leader
	}
	i := 0
	for b.Loop() {
		i++
		der := c.C.Device(fmt.Sprintf("ACME-%d", i), "acme-cells.example", 0)
		raw := c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: uint64(i)}, [][]byte{ledgertest.Publish(der)},
			"acme-cells/line")
		if _, err := c.Submit(b.Context(), leader, raw); err != nil {
			b.Fatal(err)
		}
	}
}
