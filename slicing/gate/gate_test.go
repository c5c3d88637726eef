package gate_test

import (
	"context"
	"crypto/tls"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/devnet/roaming"
	"github.com/quorate-pki/quorate/slicing"
	"github.com/quorate-pki/quorate/slicing/gate"
)

// TestTwoGates covers what the tests in e2e/slicing leave out: TLS towards the own SEPP, and a PLMN that changes hands.
func TestTwoGates(t *testing.T) {
	net, ctx := devnettest.Start(t, 1), t.Context()
	visited, home, err := roaming.Pair(ctx, net.Dir, net.Client)
	if err != nil {
		t.Fatal(err)
	}
	core := testkit.Must(roaming.StartCore())
	defer core.Stop()
	upstream := &url.URL{Scheme: "http", Host: core.Addr}
	exposed, err := home.StartGate(ctx, gate.Config{Upstream: upstream, Outbound: "0.0.0.0:0"})
	if err == nil {
		exposed.Stop()
		t.Fatal("the outbound listener started on all interfaces without client certificates")
	}
	if !strings.Contains(err.Error(), "needs a loopback address") {
		t.Fatalf("an exposed outbound listener failed for another reason: %v", err)
	}
	far := testkit.Must(home.StartGate(ctx, gate.Config{Upstream: upstream}))
	defer far.Stop()
	near := testkit.Must(visited.StartGate(ctx, gate.Config{
		Upstream: upstream,
		Inside:   visited.Roots(),
		Partners: map[slicing.PLMN]gate.Partner{home.PLMN: {Address: far.Inbound}},
	}))
	defer near.Stop()
	as := func(o *roaming.Operator) *http.Transport {
		transport := &http.Transport{Protocols: roaming.HTTP2(), TLSClientConfig: &tls.Config{
			Certificates: []tls.Certificate{*o.Certificate}, RootCAs: visited.Roots(), ServerName: visited.Host()}}
		t.Cleanup(transport.CloseIdleConnections)
		return transport
	}
	session, target := roaming.NewSession("1-000001"), "https://"+near.Outbound+roaming.SessionsPath
	testkit.Must(visited.Link(ctx, home, slicing.DefaultTerms(visited.PLMN, home.PLMN, "1-000001")))
	testkit.Must(session.Await(ctx, as(visited), target, http.StatusCreated))
	if status, _, err := session.Post(ctx, as(home), target); err == nil {
		t.Errorf("the outbound listener answered a stranger with status %d", status)
	}
	plain := &http.Transport{Protocols: roaming.HTTP2()}
	defer plain.CloseIdleConnections()
	if _, cause, err := session.Post(ctx, plain,
		"http://"+far.Outbound+roaming.SessionsPath); cause != "NO_ROUTE_TO_PLMN" {
		t.Errorf("a gate without routes gave the cause %q and the error %v", cause, err)
	}
	core.Stop()
	cause := testkit.Must(session.Await(ctx, as(visited), target, http.StatusGatewayTimeout))
	if cause != "SEPP_NOT_REACHABLE" {
		t.Errorf("after the home SEPP has stopped, the cause is %s", cause)
	}

	operate := func(body []byte, keys ...ledger.Signer) uint64 {
		v := testkit.Must(net.Client.Operate(ctx, [][]byte{body}, ledger.EachAlone, time.Now(), keys...)).Verdicts[0]
		if !v.Code.OK() {
			t.Fatal(v.Code)
		}
		return v.LogIndex
	}
	transfer := ledger.NamespaceChange{
		Action: ledger.TransferNamespace,
		Owner:  &visited.ID,
		Evidence: &ledger.Evidence{
			Method: ledger.MethodContract, Document: ledger.Hash{1}, Checked: ledger.MillisOf(time.Now()),
		},
	}
	for _, n := range testkit.Must(net.Client.Registry().Namespaces(ctx)) {
		if n.Owner == home.ID && n.Type == ledger.NamespacePLMN {
			transfer.Namespace = n.ID
		}
	}
	proposal := ledger.EncodeBody(ledger.OpPropose, ledger.Propose{
		Title:   "transfer",
		Expires: ledger.MillisOf(time.Now().Add(time.Hour)),
		Bodies:  [][]byte{ledger.EncodeBody(ledger.OpNamespaceChange, transfer)},
	})
	vote := ledger.Vote{
		Proposal: operate(proposal, net.Governors(t)...),
		Digest:   ledger.Sum(proposal),
		Choice:   ledger.Approve,
	}
	operate(ledger.EncodeBody(ledger.OpVote, vote), net.Governors(t)...)
	if cause := testkit.Must(session.Await(ctx, as(visited), target, http.StatusForbidden)); cause != "NO_ANCHOR" {
		t.Errorf("after the PLMN has changed hands, the cause is %s", cause)
	}
}

func TestNotReadyWithAnOldView(t *testing.T) {
	net := devnettest.Start(t, 1)
	var ahead atomic.Int64
	d := testkit.Must(daemon.New(daemon.Settings{}, daemon.Options{
		Now: func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) },
	}))
	defer d.Stop()
	follower := testkit.Must(slicing.OpenFollower(slicing.FollowerConfig{
		Client: net.Client, Store: slicing.Store(t.TempDir()), Name: "gate", MaxAge: slicing.DefaultMaxAge, Log: d.Log,
		Now: d.Now,
	}))
	d.OnClose(follower.Close)
	testkit.Must(gate.New(d, gate.Config{Follower: follower, Records: t.TempDir()}))
	d.Start()
	if err := d.WaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	ahead.Store(int64(daemon.MaxReadyAge + time.Minute))
	once, cancel := context.WithCancel(t.Context())
	cancel()
	if err := d.WaitReady(once); err == nil || !strings.Contains(err.Error(), "the limit for readiness is 5m0s") {
		t.Errorf("with an old view, the gate reports %v", err)
	}
}
