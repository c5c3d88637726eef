package node_test

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// TestByteAllowance lets an organisation use up its allowance. The node remembers that after a restart, and still
// accepts revocations. Package state tests the rules in detail.
func TestByteAllowance(t *testing.T) {
	c, fs, clock := ledgertest.Bootstrap(6, 1), vfs.NewMem(), &ledgertest.Clock{}
	mustInit(t, c, fs)
	n, err := node.Open(t.Context(), nodetest.Config(c, fs, clock))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { n.Close() }()
	nonce := uint64(0)
	sign := func(bodies [][]byte, signers ...string) []byte {
		nonce++
		return c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: nonce}, bodies, signers...)
	}
	admins := []string{"acme-cells/admin-1", "acme-cells/admin-2"}
	expect := func(what string, want reason.Code, bodies ...[]byte) {
		t.Helper()
		res, err := n.Submit(t.Context(), sign(bodies, admins...))
		got, _ := reason.CodeOf(err)
		if err == nil {
			got = res.Verdicts[0].Code
		}
		if got != want || err != nil && want != reason.AllowanceUsed {
			t.Fatalf("%s: got %s, %v; want %s", what, got, err, want)
		}
	}
	published, err := n.Submit(t.Context(),
		sign([][]byte{ledgertest.Publish(c.Device("ACME-0", "acme-cells.example", 0)),
			ledgertest.Publish(c.Device("ACME-1", "acme-cells.example", 0))}, "acme-cells/line"))
	if err != nil {
		t.Fatal(err)
	}
	change := func(i int, action ledger.Action, why uint64) []byte {
		return ledgertest.Change(ledger.StatusChange{Action: action, Scope: ledger.ScopeCertificate, Reason: why,
			LogIndex: &published.Verdicts[i].LogIndex, Target: ledger.Sum(c.SPKI(fmt.Sprint("device/ACME-", i)))})
	}
	revoke, resume := change(1, ledger.Revoke, ledger.Cessation), change(0, ledger.Resume, ledger.RemoveFromCRL)
	expect("a suspension", reason.Accepted, change(0, ledger.Suspend, ledger.CertificateHold))

	var allowance uint64
	err = node.EditRecords(n, record.KindOrg, func(o *record.Org) {
		if o.Name == "acme-cells" {
			allowance = o.Allowance()
		}
	})
	if err = cmp.Or(err, node.EditRecords(n, record.KindUsage, func(u *record.Usage) {
		if u.Bytes.Used > 0 {
			u.Bytes.Used = allowance + 100_000
		}
	}), n.Close()); err != nil {
		t.Fatal(err)
	}
	if n, err = node.Open(t.Context(), nodetest.Config(c, fs, clock)); err != nil {
		t.Fatal(err)
	}
	expect("a resumption", reason.AllowanceUsed, resume)
	if err := n.AcceptFromPeer(t.Context(), sign([][]byte{resume}, admins...)); err == nil {
		t.Fatal("a peer can forward a resumption beyond the allowance")
	}
	expect("a revocation that carries a resumption", reason.AllowanceUsed, revoke, resume)
	if err := n.AcceptFromPeer(t.Context(), sign([][]byte{revoke, resume}, admins...)); err != nil {
		t.Fatalf("a revocation that another member has accepted: %v", err)
	}
	expect("a padded revocation", reason.AllowanceUsed, slices.Repeat([][]byte{revoke}, 500)...)
	expect("a revocation", reason.Accepted, revoke)
	expect("a repeated revocation", reason.AllowanceUsed, revoke)
	clock.Advance(time.Minute)
	expect("a minute later", reason.Accepted, resume)
}

// TestLeaderStaysWithinItsAllowance checks that a leader that has used half of its allowance for transactions without a
// log entry leaves those out of its blocks, and still orders all others.
func TestLeaderStaysWithinItsAllowance(t *testing.T) {
	c, fs := ledgertest.Bootstrap(16, 1), vfs.NewMem()
	mustInit(t, c, fs)
	sign := func(nonce uint64, body []byte, signers ...string) []byte {
		return c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: nonce}, [][]byte{body}, signers...)
	}
	publish := func(i int) []byte {
		return sign(uint64(i), ledgertest.Publish(c.Device(fmt.Sprint("ACME-", i), "acme-cells.example", 0)),
			"acme-cells/line")
	}
	revoke := func(nonce uint64) []byte {
		return sign(nonce, ledgertest.Change(ledger.StatusChange{
			Action: ledger.Revoke, Scope: ledger.ScopeKey, Reason: ledger.Cessation,
			Target: ledger.Sum(c.SPKI("device/ACME-1")),
		}), "acme-cells/admin-1", "acme-cells/admin-2")
	}
	cfg := nodetest.Config(c, fs, &ledgertest.Clock{})
	n, err := node.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	_, refused := n.Submit(t.Context(), revoke(1)) // It has no target yet, and is charged to the admins.
	_, published := n.Submit(t.Context(), publish(1))
	proposer := ledger.Sum(c.SPKI("ca-a/block"))
	count := record.ByteCount{Used: 3 << 28, Second: uint64(ledgertest.Start.Unix())}
	err = cmp.Or(refused, published, node.EditRecords(n, record.KindChannel, func(ch *record.Channel) {
		ch.Wasted = map[ledger.Hash]record.ByteCount{proposer: count}
	}), node.EditRecords(n, record.KindUsage, func(u *record.Usage) { u.Bytes.Used <<= 32 }), n.Close())
	if err != nil {
		t.Fatal(err)
	}
	// Beyond the allowance, only the first of the revocations can get a log entry.
	block := [][]byte{revoke(2), revoke(3), publish(2)}
	node.ProposeOnly(&cfg, block[0], block)
	if n, err = node.Open(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	for _, i := range []int{0, 2} {
		if res, err := n.Submit(t.Context(), block[i]); err != nil || res.Height != 3 {
			t.Fatalf("transaction %d is at height %d: %v", i, res.Height, err)
		}
	}
	var ch record.Channel
	if _, err := record.GetterOf(t.Context(), n).Into(record.KindChannel, nil, &ch); err != nil ||
		ch.Wasted[proposer] != count {
		t.Errorf("the leader's count is %v: %v", ch.Wasted[proposer], err)
	}
	if _, err := n.Submit(t.Context(), block[1]); err == nil {
		t.Error("the second revocation has a log entry")
	}
}
