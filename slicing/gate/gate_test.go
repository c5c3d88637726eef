package gate_test

import (
	"crypto/tls"
	"net/http"
	"net/url"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/devnet/devnettest"
	"github.com/quorate-pki/quorate/internal/devnet/roaming"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/slicing"
	"github.com/quorate-pki/quorate/slicing/gate"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// TestTwoGates covers what the tests in e2e/slicing leave out: TLS towards the own SEPP, and a PLMN that changes hands.
func TestTwoGates(t *testing.T) {
	net, ctx := devnettest.Start(t, 1), t.Context()
	visited, home, err := roaming.Pair(ctx, net.Dir, net.Client)
	if err != nil {
		t.Fatal(err)
	}
	core := must(roaming.StartCore())
	defer core.Close()
	upstream := &url.URL{Scheme: "http", Host: core.Addr}
	far := must(home.StartGate(ctx, gate.Config{Upstream: upstream}))
	defer far.Stop()
	near := must(visited.StartGate(ctx, gate.Config{Upstream: upstream, Inside: visited.Roots(), Routes: map[slicing.PLMN]string{home.PLMN: far.Inbound}}))
	defer near.Stop()
	as := func(o *roaming.Operator) *http.Transport {
		transport := &http.Transport{Protocols: roaming.HTTP2(), TLSClientConfig: &tls.Config{
			Certificates: []tls.Certificate{*o.Certificate}, RootCAs: visited.Roots(), ServerName: visited.Host()}}
		t.Cleanup(transport.CloseIdleConnections)
		return transport
	}
	session, target := roaming.NewSession("1-000001"), "https://"+near.Outbound+roaming.SessionsPath
	must(visited.Link(ctx, home, slicing.DefaultTerms(visited.PLMN, home.PLMN, "1-000001")))
	must(session.Await(ctx, as(visited), target, http.StatusCreated))
	if status, _, err := session.Post(ctx, as(home), target); err == nil {
		t.Errorf("the outbound listener answered a stranger with status %d", status)
	}

	operate := func(body []byte, keys ...ledger.Signer) uint64 {
		v := must(net.Client.Operate(ctx, [][]byte{body}, ledger.EachAlone, time.Now(), keys...)).Verdicts[0]
		if !v.Code.OK() {
			t.Fatal(v.Code)
		}
		return v.Leaf
	}
	transfer := ledger.NamespaceChange{Action: ledger.TransferNamespace, Owner: &visited.ID,
		Evidence: &ledger.Evidence{Method: ledger.MethodContract, Document: ledger.Hash{1}, Checked: ledger.MillisOf(time.Now())}}
	for _, n := range must(net.Client.Namespaces(ctx)) {
		if n.Owner == home.ID && n.Type == ledger.NamespacePLMN {
			transfer.Namespace = n.ID
		}
	}
	proposal := ledger.EncodeBody(ledger.OpPropose, ledger.Propose{Title: "transfer", Expires: ledger.MillisOf(time.Now().Add(time.Hour)),
		Bodies: [][]byte{ledger.EncodeBody(ledger.OpNamespaceChange, transfer)}})
	vote := ledger.Vote{Proposal: operate(proposal, net.Governors(t)...), Digest: ledger.Sum(proposal), Choice: ledger.Approve}
	operate(ledger.EncodeBody(ledger.OpVote, vote), net.Governors(t)...)
	if cause := must(session.Await(ctx, as(visited), target, http.StatusForbidden)); cause != "NO_ANCHOR" {
		t.Errorf("after the PLMN has changed hands, the cause is %s", cause)
	}
}
