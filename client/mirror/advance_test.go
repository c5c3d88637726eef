package mirror_test

import (
	"context"
	"crypto"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
)

// keyInAdvance returns a new key, to which an organisation has given a status in advance.
func keyInAdvance(t *testing.T, n *devnettest.Net, org string, action ledger.Action, why uint64) crypto.Signer {
	key := devnettest.NewKey(t)
	n.Operate(t, ledger.OpAdvanceStatus, ledger.AdvanceStatus{
		Owner:  testkit.Must(n.Client.Registry().Organisation(t.Context(), org)).ID,
		Action: action, Scope: ledger.ScopeKey, Target: devnettest.KeyID(t, key), Reason: why,
	}, n.Admins(t, org)...)
	return key
}

func publishWith(t *testing.T, n *devnettest.Net, key crypto.Signer, serial string) []byte {
	p, _ := profile.ByName("small-cell")
	der := testkit.Must(ca.SelfIssue(ca.SelfIssueConfig{
		Profile: p, Key: key, Serial: serial, DNSNames: []string{"cell.acme-cells.example"},
		NotBefore: time.Now().Truncate(time.Second), Rand: rand.Reader,
	}))
	n.Operate(t, ledger.OpPublish, ledger.Publish{Profile: 1, Certificate: der}, n.Signer(t, "acme-cells", "line.key"))
	return der
}

// TestStatusInAdvance checks that a Mirror, a Light and the client's histories agree with the ledger. A certificate
// that starts revoked must also leave the device with its serial alone.
func TestStatusInAdvance(t *testing.T) {
	n, ctx := devnettest.Start(t, 1), t.Context()
	device := n.PublishFor(t, "ACME-A", "op-one")
	operator := registerCA(t, n).issue(t, device.DER)
	stolen := keyInAdvance(t, n, "acme-cells", ledger.Revoke, ledger.KeyCompromise)
	suspended := keyInAdvance(t, n, "acme-cells", ledger.Suspend, ledger.CertificateHold)
	want := map[string]ledger.Status{
		string(device.DER): ledger.Good,
		string(operator):   ledger.Good,
		string(publishWith(t, n, stolen, "ACME-A")):    ledger.Revoked,
		string(publishWith(t, n, suspended, "ACME-B")): ledger.Suspended,
	}
	full := testkit.Must(mirror.Open(mirror.Config{Client: n.Client, Dir: t.TempDir(), MaxAge: time.Hour}))
	defer full.Close()
	testkit.Check(t, full.Sync(ctx))
	light := testkit.Must(mirror.OpenLight(mirror.LightConfig{Client: n.Client, Dir: t.TempDir(), MaxAge: time.Hour,
		Admits: func(c *mirror.Certificate) bool { return c.Status == ledger.Good }}))
	var running sync.WaitGroup
	defer running.Wait()
	limited, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	running.Go(func() { light.Run(limited) })
	for text, status := range want {
		peer := &mirror.Peer{Hash: ledger.Sum([]byte(text)), DER: []byte(text)}
		var seen *mirror.Certificate
		for tick := time.Tick(10 * time.Millisecond); seen == nil && limited.Err() == nil; <-tick {
			seen, _ = light.Find(limited, peer, time.Now())
		}
		c, s := testkit.Must(full.Find(ctx, peer, time.Now())), historyOf(t, n.Client, peer.DER).Verified
		why, _ := s.Reason()
		if seen == nil || seen.Status != status || c.Status != status || s.Status != status ||
			s.InAdvance != (status != ledger.Good) || c.Reason != why || !c.Since.Equal(s.Since) {
			t.Errorf("want %s, but the Light has %+v, the Mirror %+v and the proof %+v", status, seen, c, s)
		}
	}
	if _, err := n.Client.HistoryOf(ctx, devnettest.KeyID(t, stolen), 0); !errors.Is(err, ledger.ErrNotFound) {
		t.Errorf("the history of the stolen key's device: %v", err)
	}
	if h := testkit.Must(n.Client.HistoryOf(ctx, devnettest.KeyID(t, suspended), 0)); !h.Certificates[0].InAdvance {
		t.Errorf("the suspended device has the status %+v", h.Certificates[0])
	}

	// A node cannot pass the stolen key off as the device's current one.
	proxy := testkit.Proxy(testkit.Must(url.Parse(n.Nodes[0])))
	liar := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/devices") {
			query := fmt.Sprintf(`{"ids":["%x"]}`, devnettest.KeyID(t, stolen))
			r.Body, r.ContentLength = io.NopCloser(strings.NewReader(query)), int64(len(query))
		}
		proxy.ServeHTTP(w, r)
	}))
	defer liar.Close()
	deceived := testkit.Must(client.New(client.Config{
		Nodes: []string{liar.URL}, Policy: testkit.Must(input.ReadPolicy(n.Policy)),
	}))
	if _, err := deceived.Devices(ctx, []ledger.Hash{*device.Effects.Device}); err == nil ||
		!strings.Contains(err.Error(), "got another") {
		t.Errorf("a device with a key that has not claimed it: %v", err)
	}
}

func historyOf(t *testing.T, c *client.Client, der []byte) *client.VerifiedCertificateHistory {
	return testkit.Must(c.CertificateHistory(t.Context(), der))
}
