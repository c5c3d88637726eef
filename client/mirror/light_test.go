package mirror_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/verify"
)

// TestPolicyBecomesPostQuantum replaces the policy of a mirror and a Light that are open.
func TestPolicyBecomesPostQuantum(t *testing.T) {
	type view interface {
		Find(context.Context, *mirror.Peer, time.Time) (*mirror.Certificate, error)
		Run(context.Context)
	}
	n := devnettest.Start(t, 1)
	d := n.Publish(t, "ACME-A")
	full := testkit.Must(mirror.Open(mirror.Config{Client: n.Client, Dir: t.TempDir(), MaxAge: time.Hour}))
	defer full.Close()
	views := []view{
		full,
		testkit.Must(mirror.OpenLight(mirror.LightConfig{Client: n.Client, Dir: t.TempDir(), MaxAge: time.Hour,
			Admits: func(*mirror.Certificate) bool { return true }})),
	}
	peer := &mirror.Peer{Hash: ledger.Sum(d.DER), DER: d.DER}
	runUntilFound := func() {
		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for _, v := range views {
			running.Go(func() { v.Run(ctx) })
			for tick := time.Tick(10 * time.Millisecond); ; <-tick {
				if c, err := v.Find(ctx, peer, time.Now()); c != nil {
					break
				} else if ctx.Err() != nil {
					t.Fatalf("%T does not find the certificate: %v", v, err)
				}
			}
		}
	}
	runUntilFound()
	testkit.Check(t, n.Client.UsePostQuantum(t.Context()))
	for _, v := range views {
		if c, err := v.Find(t.Context(), peer, time.Now()); c != nil || err == nil {
			t.Errorf("%T still answers from what it verified under the classical policy", v)
		}
	}
	runUntilFound()
}

// TestSnapshotsWithEmptyChunks follows a log with a range of 1,024 entries of which none has a status.
func TestSnapshotsWithEmptyChunks(t *testing.T) {
	n := devnettest.Start(t, 1)
	previous := testkit.Must(n.Client.Snapshot(t.Context(), nil, nil))
	d := n.Publish(t, "ACME-A")
	var bodies [][]byte
	for range ledger.MaxOperations / 2 {
		for _, action := range []ledger.Action{ledger.Suspend, ledger.Resume} {
			bodies = append(bodies, ledger.EncodeBody(ledger.OpStatus, change(d, action, ledger.ScopeCertificate)))
		}
	}
	testkit.Must(n.Client.Operate(t.Context(), bodies, ledger.EachAlone, time.Now(), n.AdminKeys(t, "acme-cells")...))
	for _, from := range []*verify.Snapshot{previous, nil} {
		s := testkit.Must(n.Client.Snapshot(t.Context(), from, nil))
		if s.LogIndex <= ledger.ChunkEntries || s.Status(d.LogIndex) != ledger.Good {
			t.Errorf("the snapshot covers %d entries, and the device is %s", s.LogIndex, s.Status(d.LogIndex))
		}
	}
}
