package state_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// accountBytes returns the usage records of keys and accounts that the last block wrote, by store key.
func accountBytes(x *chain) map[string]record.Usage {
	x.t.Helper()
	records := map[string]record.Usage{}
	for key, raw := range x.head.Writes() {
		if strings.HasPrefix(key, string(state.Key(record.KindUsage, []byte(state.AllowancePrefix)))) {
			var u record.Usage
			if err := ledger.Decode(raw, &u); err != nil {
				x.t.Fatal(err)
			}
			records[key] = u
		}
	}
	return records
}

// setUsed returns a function that sets the count of the accounts that the last block charged.
func setUsed(x *chain) func(used uint64) {
	records := accountBytes(x)
	return func(used uint64) {
		for key, u := range records {
			u.Bytes = record.ByteCount{Used: used, Second: uint64(x.now.Unix())}
			x.store.Put(map[string][]byte{key: ledger.Encode(u)})
		}
		x.reload()
	}
}

// ordered executes a block that a leader has built without any check, and reports whether each transaction got a log
// entry. The leader's own check must have predicted that, and an auditor must reach the same state.
func ordered(x *chain, txs ...[]byte) (logged []bool) {
	x.t.Helper()
	b, parent := x.next(txs...), x.head
	e, err := state.Execute(parent, b, facts)
	if err != nil {
		x.t.Fatal(err)
	}
	audited, found, err := state.Revalidate(parent, e.Entries, facts, nil)
	if err != nil || len(found.Differs) > 0 || !maps.EqualFunc(audited.Writes(), e.State.Writes(), bytes.Equal) {
		x.t.Fatalf("an auditor disagrees: %+v, %v", found, err)
	}
	for _, tx := range b.Txs {
		refusal, err := state.CheckTransaction(parent, tx, b.Header.Time, facts)
		has := slices.ContainsFunc(e.Results, func(r ledger.Result) bool { return r.ID == tx.ID })
		if err != nil || has != (refusal == nil) || refusal != nil && !strings.Contains(refusal.Detail, "allowance") {
			x.t.Fatalf("the leader's check gave %v, %v, but having a log entry is %t", refusal, err, has)
		}
		logged = append(logged, has)
	}
	x.apply(b)
	return logged
}

var acmeAllowance = (&ledger.Organisation{Roles: ledger.RoleVendor, QuotaDay: plenty.Day}).Allowance()

var acmeAdmins = []string{"acme-cells/admin-1", "acme-cells/admin-2"}

func TestAllowanceLetsRevocationsThrough(t *testing.T) {
	limit := acmeAllowance
	const over, farOver = 1 << 20, 1 << 32
	for _, test := range []struct {
		name   string
		excess uint64
		ops    string // r revokes, x revokes what is not published, s suspends, and p publishes
		want   bool
	}{
		{"a suspension within the allowance", 0, "s", true},
		{"a suspension", over, "s", false},
		{"a revocation without effect", over, "x", false},
		{"a revocation with a suspension", over, "rs", true},
		{"a padded revocation", over, "r" + strings.Repeat("x", 101), true},
		{"a revocation with a few certificates", over, "rpp", true},
		{"a revocation with many certificates", over, "r" + strings.Repeat("p", 16), false},
		{"a revocation far beyond", farOver, "r", true},
		{"a revocation with some padding far beyond", farOver, "r" + strings.Repeat("x", 100), true},
		{"a padded revocation far beyond", farOver, "r" + strings.Repeat("x", 101), false},
		{"a revocation with a suspension far beyond", farOver, "rs", false},
	} {
		t.Run(test.name, func(t *testing.T) {
			x := start(t, 1, plenty, nil)
			x.publish(x.c.Device("ACME-1", dns, 0))
			x.publish(x.c.Device("ACME-2", dns, 0))
			body := map[rune][]byte{'r': x.change("ACME-1", onKey(ledger.Revoke, ledger.KeyCompromise)),
				'x': x.change("ACME-9", onKey(ledger.Revoke, ledger.KeyCompromise)),
				'p': ledgertest.Publish(x.c.Device("ACME-3", dns, 0)),
				's': x.change("ACME-2", onKey(ledger.Suspend, ledger.CertificateHold))}
			x.one(body['x'], acmeAdmins...)
			setUsed(x)(limit + test.excess)
			var bodies [][]byte
			for _, op := range test.ops {
				bodies = append(bodies, body[op])
			}
			if got := ordered(x, x.tx(bodies, acmeAdmins...))[0]; got != test.want {
				t.Errorf("having a log entry is %t", got)
			}
			if charged := len(accountBytes(x)); test.excess > 0 && charged > 1 {
				t.Errorf("%d records were charged, but a key beyond its allowance must not cost its account anything",
					charged)
			}
		})
	}
}

// junkTx returns a transaction of a line key with a thousand operations that are refused.
func junkTx(x *chain, key string) []byte {
	return x.tx(slices.Repeat([][]byte{x.change("ACME-9", onKey(ledger.Suspend, ledger.CertificateHold))}, 1000), key)
}

// lineAccount returns the store keys of the two records that the last block charged, and the count of each.
func (x *chain) lineAccount() (shared, own string, sharedUsed, ownUsed uint64) {
	records := accountBytes(x)
	keys := slices.Sorted(maps.Keys(records))
	if len(keys) != 2 {
		x.t.Fatalf("the block charged %d records", len(keys))
	}
	return keys[0], keys[1], records[keys[0]].Bytes.Used, records[keys[1]].Bytes.Used
}

func setCount(x *chain, key string, used uint64) {
	x.store.Put(map[string][]byte{
		key: ledger.Encode(record.Usage{Bytes: record.ByteCount{Used: used, Second: uint64(x.now.Unix())}}),
	})
	x.reload()
}

func TestStolenLineKeyLeavesAnAllowanceToTheOthers(t *testing.T) {
	x := start(t, 1, plenty, nil)
	if x.publish(x.c.Device("ACME-0", dns, 0)); len(accountBytes(x)) > 0 {
		t.Fatal("an accepted certificate was charged")
	}
	x.block(junkTx(x, "acme-cells/line"))
	shared, own, sharedUsed, ownUsed := x.lineAccount()
	if sharedUsed != ownUsed/2 {
		t.Fatalf("the account was charged %d, and the key %d", sharedUsed, ownUsed)
	}
	used := acmeAllowance + 1<<20
	setCount(x, own, used)
	setCount(x, shared, used/2)
	for range 10 { // That is more than a key's reserve.
		if got := ordered(x, junkTx(x, "acme-cells/line"), junkTx(x, "acme-cells/line-2")); got[0] || !got[1] {
			t.Fatalf("having a log entry is %v for the stolen and the other key", got)
		}
	}
	if x.now = x.now.Add(2 * time.Minute); !ordered(x, junkTx(x, "acme-cells/line"))[0] {
		t.Error("the allowance has not recovered")
	}
}

func TestLineKeyKeepsItsReserveWhenTheAccountIsUsedUp(t *testing.T) {
	x := start(t, 1, plenty, nil)
	x.block(junkTx(x, "acme-cells/line"))
	shared, _, _, _ := x.lineAccount()
	setCount(x, shared, acmeAllowance+1<<20)
	blocks := 0
	for ; ordered(x, junkTx(x, "acme-cells/line"), junkTx(x, "acme-cells/line"))[0]; blocks++ {
		if blocks > 5 {
			t.Fatal("the key has added more than its reserve")
		}
	}
	if blocks == 0 || !ordered(x, junkTx(x, "acme-cells/line-2"))[0] {
		t.Errorf("the first key had a reserve for %d blocks, and the second may have none", blocks)
	}
}

// TestStolenDevicesCannotStopARekey uses up the account that a vendor's devices share.
func TestStolenDevicesCannotStopARekey(t *testing.T) {
	x, ca := startWithCA(t)
	const device = "device/ACME-1"
	rekey := x.byChain(x.issueNextKey(ca, "acme-ca", nil), ca)
	forged := *rekey
	forged.Proof = make([]byte, len(rekey.Proof))
	expect(t, x.step(&forged, "ACME-1", device), reason.PossessionProof)
	shared, _, _, _ := x.lineAccount()
	setCount(x, shared, 1<<50)
	if ordered(x, x.tx([][]byte{x.body(&forged, "ACME-1")}, device))[0] {
		t.Error("a rekey without effect got a log entry beyond the allowance")
	}
	if !ordered(x, x.tx([][]byte{x.body(rekey, "ACME-1")}, device))[0] {
		t.Error("the rekey was refused")
	}
}

// TestAuditorFindsATransactionBeyondTheAllowance lets a quorum execute a block as if the account had room.
func TestAuditorFindsATransactionBeyondTheAllowance(t *testing.T) {
	x := start(t, 1, plenty, nil)
	body := x.change("ACME-9", onKey(ledger.Suspend, ledger.CertificateHold))
	x.one(body, acmeAdmins...)
	setUsed := setUsed(x)
	e, err := state.Execute(x.head, x.next(x.tx([][]byte{body}, acmeAdmins...)), facts)
	if err != nil {
		t.Fatal(err)
	}
	setUsed(2 * acmeAllowance)
	_, found, err := state.Revalidate(x.head, e.Entries, facts, nil)
	if err != nil || len(found.Differs) != 1 || found.Differs[0].Ruled != reason.AllowanceUsed {
		t.Errorf("the auditor found %+v, %v", found, err)
	}
}

func TestProposerPaysForTransactionsWithoutAnEntry(t *testing.T) {
	x := start(t, 4, plenty, nil)
	junk := x.tx([][]byte{ledgertest.Publish(x.c.Device("ACME-1", dns, 0))}, "nobody")
	b := x.next(junk)
	epoch := x.apply(b).Entries[0]
	channel := x.head.Channel()
	count := channel.Wasted[b.Header.Proposer]
	if count.Used != uint64(len(epoch)) {
		t.Fatalf("the proposer paid %d bytes for an epoch of %d", count.Used, len(epoch))
	}
	count.Used = state.ProposerAllowance + 1<<20
	channel.Wasted[b.Header.Proposer] = count
	x.store.Put(map[string][]byte{string(state.Key(record.KindChannel, nil)): ledger.Encode(channel)})
	x.reload()
	// Members check the header before they vote.
	if err := x.head.CheckHeader(x.next(junk).Header, nil); !errors.Is(err, state.ErrInvalidBlock) {
		t.Errorf("the proposer's next block: %v", err)
	}
	other, _, err := x.c.BlockBy("ca-c", nil, channel, x.now, 2, junk)
	if err != nil {
		t.Fatal(err)
	}
	x.apply(other)
}

func TestMembersGrantTheAllowance(t *testing.T) {
	testtier.Slow(t)
	x := start(t, 4, plenty, nil)
	grant := func(org string, mebibytes uint64) {
		t.Helper()
		body := orgChange(x, org, func(c *ledger.OrganisationChange) { c.AllowanceMiB = &mebibytes })
		x.wantState(x.decide(x.proposal(byte(x.nonce), body)), ledger.ProposalInForce)
	}
	own := orgChange(x, "acme-cells", func(c *ledger.OrganisationChange) { c.AllowanceMiB = new(uint64(1 << 20)) })
	expect(t, x.one(own, acmeAdmins...), reason.ByVoteOnly)

	grant("acme-cells", 1)
	blocks := 0
	for ; ordered(x, junkTx(x, "acme-cells/line"))[0]; blocks++ {
		if blocks > 10 {
			t.Fatal("the key has added more than the grant")
		}
	}
	if blocks < 5 {
		t.Errorf("1 MiB lasted for only %d transactions", blocks)
	}
	grant("acme-cells", 0)
	if !ordered(x, junkTx(x, "acme-cells/line"))[0] {
		t.Error("the default allowance does not apply again")
	}

	// A grant neither lowers nor raises what a member's governance key may add.
	for mebibytes, used := range map[uint64]uint64{1: state.MemberAllowance / 2, 1 << 20: 2 * state.MemberAllowance} {
		grant("ca-d", mebibytes)
		x.block(junkTx(x, "ca-d/governance"))
		setUsed := setUsed(x)
		setUsed(used)
		if got := ordered(x, junkTx(x, "ca-d/governance"))[0]; got != (used < state.MemberAllowance) {
			t.Errorf("with a grant of %d MiB and %d bytes used, having a log entry is %t", mebibytes, used, got)
		}
		setUsed(0)
	}
}

// TestUsedUpAllowanceNeverStopsACA checks which transactions a service key can submit far beyond its allowance.
func TestUsedUpAllowanceNeverStopsACA(t *testing.T) {
	for _, test := range []struct {
		name string
		ops  string // a activates the device, d issues to it, o issues to the operator, and x is a refused certificate
		want bool
	}{
		{"a certificate", "o", true},
		{"16 certificates", strings.Repeat("o", 16), true},
		{"17 certificates", strings.Repeat("o", 17), false},
		{"a refused certificate", "x", false},
		{"a certificate and a refused one", "ox", true},
		{"a certificate with its activation", "ad", true},
		{"an activation", "a", false},
		{"an activation with another certificate", "ao", false},
		{"an activation whose certificate is refused", "axo", false},
	} {
		t.Run(test.name, func(t *testing.T) {
			x := startOperators(t, nil)
			x.mustStep(&ledger.Return{}, "ACME-1", one)
			x.mustStep(&ledger.Transfer{To: x.org("op-one")}, "ACME-1", acme, one)
			x.wantResult(reason.NotActivated, x.request("op-one", "ACME-1", "first", nil), serviceOne)
			_, own, _, _ := x.lineAccount()
			defer x.store.Put(map[string][]byte{own: x.head.Writes()[own]}) // The cleanup replays the log.
			setCount(x.chain, own, 1<<50)
			var bodies [][]byte
			for i, op := range test.ops {
				key := fmt.Sprint("key-", i)
				bodies = append(bodies, map[rune][]byte{
					'a': x.body(x.attested("ACME-1"), "ACME-1"),
					'd': x.request("op-one", "ACME-1", key, nil),
					'o': x.request("op-one", "", key, nil),
					'x': x.request("op-two", "ACME-1", key, nil),
				}[op])
			}
			if got := ordered(x.chain, x.tx(bodies, serviceOne))[0]; got != test.want {
				t.Errorf("having a log entry is %t", got)
			}
		})
	}
}

func TestRevokedDeviceHasNoAllowance(t *testing.T) {
	x := start(t, 1, plenty, nil)
	index := x.publish(x.c.Device("ACME-1", dns, 0))
	signed := func(changes ...ledger.StatusChange) []byte {
		var bodies [][]byte
		for _, c := range changes {
			c.SPKI = x.c.SPKI("device/ACME-1")
			bodies = append(bodies, x.change("ACME-1", c))
		}
		return x.tx(bodies, "device/ACME-1")
	}
	junk, compromise := on(index+1000, ledger.Revoke, ledger.Cessation), onKey(ledger.Revoke, ledger.KeyCompromise)
	if !ordered(x, signed(junk))[0] {
		t.Fatal("a good device has no allowance")
	}
	expect(t, x.one(x.change("ACME-1", on(index, ledger.Revoke, ledger.Cessation)), acmeAdmins...), reason.Accepted)
	if got := ordered(x, signed(junk), signed(compromise, junk)); got[0] || got[1] {
		t.Errorf("having a log entry is %v for operations without effect", got)
	}
	if !ordered(x, signed(compromise))[0] {
		t.Error("the device cannot report that its key is compromised")
	}
	if ordered(x, signed(compromise))[0] {
		t.Error("the device can repeat its report")
	}
}

// TestEndedOperatorCertificateHasNoAllowance checks that a key cannot spend its operator's allowance once its
// certificate has ended, and that it can still report its compromise.
func TestEndedOperatorCertificateHasNoAllowance(t *testing.T) {
	for how, end := range map[string]func(x *operatorChain, index uint64){
		"expired": func(x *operatorChain, _ uint64) { x.now = x.now.AddDate(0, 0, 8) },
		"revoked": func(x *operatorChain, index uint64) {
			x.wantAccepted(x.change("tunnel", on(index, ledger.Revoke, ledger.Cessation)), serviceOne)
		},
		"revoked with its device": func(x *operatorChain, _ uint64) {
			x.wantAccepted(x.change("ACME-1", onKey(ledger.Revoke, ledger.Cessation)), acme)
		},
		"revoked in bulk": func(x *operatorChain, _ uint64) {
			x.wantAccepted(revokeLineKey(x.chain, serviceOne, 0, ledger.PrivilegeWithdrawn), one)
		},
	} {
		t.Run(how, func(t *testing.T) {
			x := startOperators(t, nil)
			index := x.mustIssue("ACME-1", "tunnel")
			logged := func(bodies ...[]byte) bool { return ordered(x.chain, x.tx(bodies, "device/tunnel"))[0] }
			junk := x.compromise("tunnel", on(index+1000, ledger.Revoke, ledger.Cessation))
			report := x.compromise("tunnel", onKey(ledger.Revoke, ledger.KeyCompromise))
			if !logged(junk) {
				t.Fatal("the key of a good certificate has no allowance")
			}
			end(x, index)
			if logged(junk) || logged(report, junk) {
				t.Fatal("a refused operation has a log entry")
			}
			if !logged(report) || len(accountBytes(x.chain)) > 1 {
				t.Error("the key cannot report its compromise, or its operator pays for that")
			}
			if logged(report) {
				t.Error("the key can repeat its report")
			}
		})
	}
}
