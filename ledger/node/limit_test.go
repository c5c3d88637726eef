package node_test

import (
	"errors"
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

// TestDeviceKeysAreLimited lets a device's key suspend and resume its certificate until it has used up its burst. A
// minute later it may submit one more transaction. Registered keys are not limited.
func TestDeviceKeysAreLimited(t *testing.T) {
	c := ledgertest.Bootstrap(5, 1)
	fs := vfs.NewMem()
	mustInit(t, c, fs)
	clock := &ledgertest.Clock{}
	n, err := node.Open(t.Context(), nodetest.Config(c, fs, clock))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := n.Submit(t.Context(), workload(c)[0].Raw); err != nil {
		t.Fatal(err)
	}
	nonce := uint64(100)
	flip := func(signers ...string) error {
		nonce++
		action, why := ledger.Suspend, uint64(ledger.CertificateHold)
		if nonce%2 == 0 {
			action, why = ledger.Resume, ledger.RemoveFromCRL
		}
		index := firstIndex
		body := ledgertest.Change(ledger.StatusChange{
			Action: action, Scope: ledger.ScopeCertificate, Reason: why, LogIndex: &index,
			Target: ledger.Sum(c.SPKI("device/ACME-0")), SPKI: c.SPKI("device/ACME-0"),
		})
		_, err := n.Submit(t.Context(),
			c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: nonce}, [][]byte{body}, signers...))
		return err
	}
	limited := func(err error) bool {
		e, ok := errors.AsType[*reason.Error](err)
		return ok && e.Code == reason.RateLimited
	}
	for i := range 8 {
		if err := flip("device/ACME-0"); err != nil {
			t.Fatalf("transaction %d: %v", i, err)
		}
	}
	if err := flip("device/ACME-0"); !limited(err) {
		t.Fatalf("the ninth transaction: %v", err)
	}
	if err := flip("acme-cells/admin-1", "acme-cells/admin-2"); err != nil {
		t.Fatalf("the owner's transaction: %v", err)
	}
	clock.Advance(time.Minute)
	if err := flip("device/ACME-0"); err != nil {
		t.Fatalf("a minute later: %v", err)
	}
	if err := flip("device/ACME-0"); !limited(err) {
		t.Fatalf("a second transaction in that minute: %v", err)
	}
	// A key can always report its own compromise.
	index := firstIndex
	revoke := ledgertest.Change(ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Reason: ledger.KeyCompromise, LogIndex: &index,
		Target: ledger.Sum(c.SPKI("device/ACME-0")), SPKI: c.SPKI("device/ACME-0"),
	})
	if _, err := n.Submit(t.Context(),
		c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: 1 << 40}, [][]byte{revoke}, "device/ACME-0")); err != nil {
		t.Fatalf("the key's own revocation: %v", err)
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestExpiringRevocationsAreLimited has the thief of a device's key repeat a revocation that never reaches a block. The
// node must stop accepting it, but still take the revocation that the device itself sends.
func TestExpiringRevocationsAreLimited(t *testing.T) {
	c := ledgertest.Bootstrap(5, 1)
	n, clock := startSingle(t, c)
	publishToRevoke(t, n, c, clock)
	spki := c.SPKI("device/ACME-1")
	n.UseUpRate(ledger.Sum(spki))
	revoke := [][]byte{ledgertest.Change(ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeKey, Reason: ledger.KeyCompromise,
		Target: ledger.Sum(spki), SPKI: spki,
	})}
	for nonce := range uint64(12) {
		short := ledgertest.TxOptions{Nonce: nonce, Expires: clock.Now().Add(time.Second)}
		err := n.Accept(t.Context(), c.Tx(clock.Now(), short, revoke, "device/ACME-1"))
		code, _ := reason.CodeOf(err)
		if nonce < 8 && err != nil || nonce >= 8 && code != reason.RateLimited {
			t.Fatalf("revocation %d: %v", nonce, err)
		}
		clock.Advance(2 * time.Second)
	}
	res, err := n.Submit(t.Context(), c.Tx(clock.Now(), ledgertest.TxOptions{}, revoke, "device/ACME-1"))
	if err != nil || res.Verdicts[0].Code != reason.Accepted {
		t.Errorf("a revocation with the usual lifetime: %+v, %v", res, err)
	}
}

// TestRevokedKeysAreLimited checks that a revoked line key, and the keys of a revoked organisation, have the same rate
// limit as a device's key. Their refused operations use no quota, so they could otherwise fill the log. A transaction
// that an authorised key countersigns is not limited.
func TestRevokedKeysAreLimited(t *testing.T) {
	c := ledgertest.Bootstrap(6, 1)
	fs := vfs.NewMem()
	mustInit(t, c, fs)
	n, err := node.Open(t.Context(), nodetest.Config(c, fs, &ledgertest.Clock{}))
	if err != nil {
		t.Fatal(err)
	}
	nonce := uint64(0)
	submit := func(body []byte, signers ...string) reason.Code {
		nonce++
		res, err := n.Submit(t.Context(),
			c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: nonce}, [][]byte{body}, signers...))
		if err == nil {
			return res.Verdicts[0].Code
		}
		code, ok := reason.CodeOf(err)
		if !ok {
			t.Fatal(err)
		}
		return code
	}
	const line, one, two = "acme-cells/line", "acme-cells/admin-1", "acme-cells/admin-2"
	body := ledgertest.Publish(c.Device("OTHER-1", "other-cells.example", 0)) // belongs to another organisation
	flood := func(times int, want reason.Code, signers ...string) {
		t.Helper()
		for i := range times {
			if got := submit(body, signers...); got != want {
				t.Fatalf("transaction %d: %s, want %s", i, got, want)
			}
		}
	}
	bulkRevoke := func(scope ledger.Scope, target []byte) {
		t.Helper()
		got := submit(ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{
			Scope: scope, Target: target, Reason: ledger.PrivilegeWithdrawn,
		}), one, two)
		if got != reason.Accepted {
			t.Fatal(got)
		}
	}
	flood(10, reason.SerialNotOwned, line)
	id := ledger.Sum(c.SPKI(line))
	bulkRevoke(ledger.ScopeLineKey, id[:])
	flood(8, reason.Countersignature, line)
	flood(10, reason.RateLimited, line)
	flood(10, reason.SerialNotOwned, line, one, two)
	flood(10, reason.SerialNotOwned, "acme-cells/line-2")
	var key record.RegisteredKey
	if found, err := record.GetterOf(t.Context(), n).Into(record.KindRegistry, id[:], &key); !found || err != nil {
		t.Fatal(found, err)
	}
	bulkRevoke(ledger.ScopeOrganisation, key.Owner[:])
	flood(8, reason.OrganisationState, "acme-cells/line-2")
	flood(1, reason.RateLimited, "acme-cells/line-2")
	flood(8, reason.WrongSigners, one, two)
	flood(1, reason.RateLimited, one, two)
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestRelaysOfAMemberAreNotLimited(t *testing.T) {
	main, c := ledgertest.Bootstrap(5, 1), ledgertest.WithoutGenesis(6)
	f, governors := c.GenesisConfig(1, ledgertest.Quotas{Day: 1, Total: 1})
	f.Channel, f.Main, f.MainSet = "b2b", main.Channel, new(ledger.Sum(ledger.Encode(main.Set)))
	if err := c.Use(f, governors); err != nil {
		t.Fatal(err)
	}
	n, _ := startSingle(t, c)
	body := ledger.EncodeBody(ledger.OpRelay, ledger.Relay{
		Members: &ledger.MemberSetLink{Document: ledger.Encode(main.Set)},
	})
	for nonce := range uint64(12) {
		_, err := n.Submit(t.Context(),
			c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: nonce + 1}, [][]byte{body}, "ca-a/block"))
		if err != nil {
			t.Fatalf("relay %d: %v", nonce, err)
		}
	}
}

// TestLimiter checks that repeating a transaction is free, that a new one costs a token, and that moving the clock back
// and forth earns none.
func TestLimiter(t *testing.T) {
	take, now := node.NewTaker(), ledgertest.Start
	key := ledger.Hash{1}
	for i := range 8 {
		for range 3 {
			if !take(key, ledger.Hash{2, byte(i)}, now) {
				t.Fatalf("transaction %d was limited", i)
			}
		}
	}
	for i := range 4 {
		if take(key, ledger.Hash{3}, now.Add(time.Duration(i%2)*-time.Hour)) {
			t.Fatal("a ninth transaction was allowed")
		}
	}
	if !take(key, ledger.Hash{2, 7}, now) {
		t.Error("a repeated transaction was limited")
	}
	if !take(ledger.Hash{9}, ledger.Hash{3}, now) {
		t.Error("another key was limited")
	}
	if !take(key, ledger.Hash{3}, now.Add(time.Minute)) {
		t.Error("the key is still limited a minute later")
	}
}
