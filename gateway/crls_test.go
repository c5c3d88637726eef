package gateway

import (
	"bytes"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/internal/testkit"
)

// TestUnchangedCRLIsReplacedInTime checks when a CRL that lasts a minute gives way to one with the same entries. That
// must happen well before it expires, and at once if the ledger's time has been taken back.
func TestUnchangedCRLIsReplacedInTime(t *testing.T) {
	root, now := newTestRoot(caConfig("CA")), time.Now()
	signer := noError(crl.NewSigner(crl.SignerConfig{CA: root.Certificate, Key: root.Key, Lifetime: time.Minute}))
	for later, want := range map[time.Duration]bool{14 * time.Second: false, 15 * time.Second: true, -time.Hour: true} {
		set := newCRLSet(root.Certificate, "", nil)
		testkit.Check(t, set.add(noError(signer.Sign(&crl.State{Size: 1, AsOf: now}, 0)), false))
		next := noError(signer.Sign(&crl.State{Size: 2, AsOf: now.Add(later)}, 0))
		testkit.Check(t, set.add(next, false))
		if got := bytes.Equal(set.shards[""].Raw, next); got != want {
			t.Errorf("after %v, the gateway takes the new CRL: %v", later, got)
		}
	}
}
