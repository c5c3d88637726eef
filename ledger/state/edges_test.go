package state_test

import (
	"crypto/ed25519"
	"crypto/rsa"
	"encoding/hex"
	"fmt"
	"math/big"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
)

// The tests in this file reach the edges of rules through blocks alone, without editing a record, so that their blocks
// can be frozen.

// crash has a statement refuse a transaction of the signers, which puts them in quarantine.
func crash(x *chain, signers ...string) {
	x.t.Helper()
	b := x.next(x.tx([][]byte{{0}}, signers...))
	x.apply(b, b.Txs[0].ID)
}

func release(org ledger.OrgID) []byte {
	return ledger.EncodeBody(ledger.OpRelease, ledger.Release{Organisation: org})
}

// TestThresholdOfEachProposal counts the votes that decide each kind of proposal. It needs more than four members,
// among whom a majority is also a quorum.
func TestThresholdOfEachProposal(t *testing.T) {
	const members, majority, quorum = 6, 4, 5
	x := start(t, members, plenty, func(f *ledger.GenesisConfig) {
		f.Contracts = []ledger.GenesisContract{{Name: "doors", Source: []byte(doorsSource)}}
	})
	crash(x, reseller)
	pending, _ := x.propose(x.proposal(0, x.newOrg("pending", ledger.RoleRegulator)), govB)
	orgs, namespaces := x.ids()
	for i, test := range []struct {
		name string
		body []byte
		want int
	}{
		{"an observer", x.newOrg("observer", ledger.RoleRegulator), majority},
		{"a vendor", x.newOrg("vendor", ledger.RoleVendor, 1), quorum},
		{"a namespace", newDNS(orgs["acme-cells"], "new.example"), quorum},
		{"the end of a namespace", end(namespaces["OTHER-"]), quorum},
		{"a release", release(orgs["other-cells"]), quorum},
		{"a withdrawal", ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{Proposal: pending}), quorum},
		{"a bulk revocation", revokeLineKey(x, "acme-cells/line", 0, ledger.Cessation), quorum},
		{"a suspension", stateOf(x, "other-cells", ledger.OrgSuspended), quorum},
		{"a rule", ruleBody(0, nil, admit("return True"), ""), quorum},
		{"a pause", ledger.EncodeBody(ledger.OpDeploy, ledger.Deploy{Name: "doors", Paused: true}), quorum},
		{"parameters", minimumDelay(0), quorum},
	} {
		for j, choice := range []ledger.Choice{ledger.Reject, ledger.Approve} {
			index, digest := x.propose(x.proposal(byte(1+2*i+j), test.body), govA)
			votes := 0
			for ; x.record(index).State == ledger.ProposalOpen; votes++ {
				voter := fmt.Sprintf("ca-%c/governance", 'a'+votes)
				expect(t, x.one(vote(index, digest, choice), voter), reason.Accepted)
			}
			if want := []int{members - test.want + 1, test.want}[j]; votes != want {
				t.Errorf("%s was %s after %d votes, want %d", test.name, x.record(index).State, votes, want)
			}
		}
	}
}

// TestQuarantineOfAGovernanceKey checks that only the member's proposals stop, and not its organisation's other keys.
func TestQuarantineOfAGovernanceKey(t *testing.T) {
	x := start(t, 4, plenty, nil)
	pending, digest := x.propose(x.proposal(1, x.newOrg("pending", ledger.RoleRegulator)), govB)
	crash(x, govA)
	withdrawal := ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{Proposal: pending})
	expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, x.proposal(2, withdrawal)), govA), reason.Quarantined)
	expect(t, x.one(vote(pending, digest, ledger.Approve), govA), reason.Accepted)
	expect(t, x.one(withdrawal, "ca-a/admin-1"), reason.NotTheProposer)
	x.propose(x.proposal(3, release(x.org("ca-a"))), govA)
}

// TestFarBeyondASmallAllowance lowers an allowance to less than half of what a service key has used.
func TestFarBeyondASmallAllowance(t *testing.T) {
	x := startOperators(t, nil)
	for range 20 {
		x.block(junkTx(x.chain, serviceOne))
	}
	grant := orgChange(x.chain, "op-one", func(c *ledger.OrganisationChange) { c.AllowanceMiB = new(uint64(1)) })
	x.wantState(x.decide(x.proposal(1, grant)), ledger.ProposalInForce)
	foreign := x.foreign("op-one", "OUT-1", "out")
	index := x.publishForeign(reason.Accepted, foreign, serviceOne)
	revocation := changeForeign(foreign, on(index, ledger.Revoke, ledger.Cessation))
	refused := ledgertest.Change(onKey(ledger.Revoke, ledger.KeyCompromise))
	for _, padding := range []int{101, 100} {
		tx := x.tx(append(slices.Repeat([][]byte{refused}, padding), revocation), serviceOne)
		if logged := ordered(x.chain, tx)[0]; logged != (padding == 100) {
			t.Errorf("with %d refused operations, having a log entry is %t", padding, logged)
		}
	}
}

// TestOneReportRevokesALimitedNumber has a key with 513 operator certificates report its own compromise.
func TestOneReportRevokesALimitedNumber(t *testing.T) {
	x := startOperators(t, nil)
	var bodies [][]byte
	for range 513 {
		bodies = append(bodies, x.request("op-one", "", "shared", nil))
	}
	verdicts := x.block(x.tx(bodies, serviceOne)).Results[0].Verdicts
	report := x.compromise("shared", onKey(ledger.Revoke, ledger.KeyCompromise))
	x.wantAccepted(report, "device/shared")
	x.wantStatus(ledger.Good, verdicts[0].LogIndex)
	x.wantStatus(ledger.Revoked, verdicts[1].LogIndex)
	x.wantAccepted(report, "device/shared")
	x.wantStatus(ledger.Revoked, verdicts[0].LogIndex)
}

// TestLastRoundOfFermat publishes RSA keys that Fermat's method factors in the last round that the ledger tries, and in
// the round after it.
func TestLastRoundOfFermat(t *testing.T) {
	x := startRivals(t)
	ca, smallPrimes := x.cas["acme-cells"], new(big.Int).MulRange(2, 200)
	for round, want := range []reason.Code{reason.KeyWeak, reason.Accepted} {
		// The modulus is a² - b². The method starts at its square root, which is b²/2a below a.
		a, n := new(big.Int).Lsh(big.NewInt(3), 1534), new(big.Int)
		b := new(big.Int).Sqrt(new(big.Int).Mul(a, big.NewInt(int64(2*(99+round)+1))))
		for new(big.Int).GCD(nil, nil, n, smallPrimes).BitLen() > 1 {
			b.Add(b, big.NewInt(1))
			n.Sub(new(big.Int).Mul(a, a), new(big.Int).Mul(b, b))
		}
		der := ca.Sign(deviceCert(fmt.Sprint("ACME-", 10+round), dns), &rsa.PublicKey{N: n, E: 65537})
		x.wantResult(want, ca.PublishBy(der), "acme-cells/line")
	}
}

// TestKeysOfSmallOrder publishes the Ed25519 points of small order, for which anybody can sign.
func TestKeysOfSmallOrder(t *testing.T) {
	x := startRivals(t)
	ca := x.cas["acme-cells"]
	for _, y := range []string{
		"0000000000000000000000000000000000000000000000000000000000000000",
		"0100000000000000000000000000000000000000000000000000000000000000",
		"ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
		"26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05",
		"c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a",
	} {
		for _, sign := range []byte{0, 0x80} {
			key := testkit.Must(hex.DecodeString(y))
			key[31] |= sign
			der := ca.Sign(deviceCert("ACME-10", dns), ed25519.PublicKey(key))
			x.wantResult(reason.KeyWeak, ca.PublishBy(der), "acme-cells/line")
		}
	}
}
