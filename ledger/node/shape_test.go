package node_test

import (
	"bytes"
	"crypto/x509"
	"io"
	"net/http"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// TestKeyInPlaceOfCertificate sends a private key as the certificate of each kind of operation, on each path into a
// node.
func TestKeyInPlaceOfCertificate(t *testing.T) {
	c := newCluster(t, 4, 0)
	n := c.Node("ca-a")
	key, err := x509.MarshalPKCS8PrivateKey(c.C.Key("device/ACME-1"))
	if err != nil {
		t.Fatal(err)
	}
	var channel record.Channel
	for r, err := range n.Records(c.ctx, record.KindChannel, nil, nil) {
		if err != nil || ledger.Decode(r.Value, &channel) != nil {
			t.Fatalf("reading the channel record: %v", err)
		}
	}
	cert := c.C.Device("ACME-1", "acme-cells.example", 0)
	for name, body := range map[string][]byte{
		"publication":  ledgertest.Publish(key),
		"appended key": ledgertest.Publish(slices.Concat(cert, key)),
		"commitment": ledger.EncodeBody(ledger.OpPublish, ledger.Publish{
			Certificate: key, Commitment: new(ledger.Hash),
		}),
		"rekey": ledger.EncodeBody(ledger.OpRekey, ledger.Rekey{Profile: 1, Certificate: key}),
		"CA":    ledger.EncodeBody(ledger.OpCA, ledger.CA{Certificate: key}),
		"proposal": ledger.EncodeBody(ledger.OpPropose, ledger.Propose{
			Title: "x", Bodies: [][]byte{ledgertest.Publish(key)},
		}),
	} {
		check := func(path string, err error) {
			t.Helper()
			if code, _ := reason.CodeOf(err); code != reason.NotACertificate {
				t.Errorf("%s, %s: got %v, want not-a-certificate", name, path, err)
			}
		}
		raw := c.C.Tx(c.Now(), ledgertest.TxOptions{}, [][]byte{ledgertest.Publish(cert), body}, "acme-cells/line")
		_, err := n.Submit(c.ctx, raw)
		check("submission", err)
		_, err = n.DryRun(c.ctx, c.C.Tx(c.Now(), ledgertest.TxOptions{Purpose: ledger.ForDryRun},
			[][]byte{ledgertest.Publish(cert), body}, "acme-cells/line"))
		check("dry run", err)
		_, block, err := c.C.Block(channel, c.Now(), 1, raw)
		if err != nil {
			t.Fatal(err)
		}
		check("block", n.Validate(c.ctx, 1, block))
		resp, err := c.As("ca-b").Post("http://ca-a/peer/1/transaction", "application/cbor", bytes.NewReader(raw))
		if err != nil {
			t.Fatal(err)
		}
		answer, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || resp.StatusCode != http.StatusBadRequest ||
			!bytes.Contains(answer, []byte("not-a-certificate")) {
			t.Errorf("%s, from a peer: got %s %s (%v)", name, resp.Status, answer, err)
		}
	}

	// A certificate with the right shape and a wrong signature still gets a logged refusal.
	cert[len(cert)-1] ^= 1
	res, err := c.Submit(c.ctx, "ca-a",
		c.C.Tx(c.Now(), ledgertest.TxOptions{}, [][]byte{ledgertest.Publish(cert)}, "acme-cells/line"))
	if err != nil || res.LogIndex == 0 || res.Verdicts[0].Code != reason.SelfSignature {
		t.Errorf("got %+v, %v, want a logged self-signature refusal", res, err)
	}
}
