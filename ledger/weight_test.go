package ledger_test

import (
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

func TestWeightCountsEverySignature(t *testing.T) {
	p384 := make([]byte, 96)
	members := []ledger.MemberSignature{
		{Key: ledger.Hash{1}, Signature: p384}, {Key: ledger.Hash{2}, Signature: make([]byte, 64)},
	}
	note := []byte("origin\n1\nroot\n\n— a 1\n— b 2\n")
	admins := ledger.OrganisationChange{AdminM: 1, Admins: []ledger.Admin{
		{SPKI: []byte{1}, Possession: []byte{}}, {SPKI: []byte{2}, Alg: ledger.AlgES384, Possession: p384},
	}}
	inner := [][]byte{
		ledger.EncodeBody(ledger.OpMemberSet, ledger.MemberSetChange{Document: []byte{2}, Signatures: members}),
		ledger.EncodeBody(ledger.OpMemberSet, ledger.MemberSetChange{Document: []byte{1}, Signatures: members}),
	}
	for _, test := range []struct {
		op   ledger.Op
		args any
		want uint64
	}{
		{ledger.OpRetire, ledger.Retire{}, 0},
		{ledger.OpPublish, ledger.Publish{Certificate: []byte{1}}, 1},
		{ledger.OpIssue, ledger.Issue{Certificate: []byte{1}}, 1},
		{ledger.OpRekey, ledger.Rekey{Certificate: []byte{1}, Alg: ledger.AlgES384, Proof: p384}, 1 + 8},
		{ledger.OpActivate, ledger.Activate{SPKI: []byte{1}, Alg: ledger.AlgPS256, Proof: make([]byte, 1024)}, 32},
		{ledger.OpActivate, ledger.Activate{Attested: &ledger.Hash{}}, 0},
		{ledger.OpBatch, ledger.Manifest{Alg: ledger.AlgES384, Signature: p384}, 8},
		{ledger.OpLineKey, ledger.LineKey{SPKI: []byte{1}, Alg: ledger.AlgES384, Possession: p384}, 8},
		{ledger.OpCA, ledger.CA{Certificate: []byte{1}, Alg: ledger.AlgES384, Possession: p384}, 8},
		{ledger.OpCA, ledger.CA{Certificate: []byte{1}, Possession: p384}, 224},
		{ledger.OpOrganisationChange, admins, 2 * 8},
		{ledger.OpVote, ledger.Vote{Choice: ledger.Approve, Signatures: members}, 9},
		{ledger.OpMemberSet, ledger.MemberSetChange{Document: []byte{1}, Signatures: members, Terms: p384}, 9 + 8},
		{ledger.OpReady, ledger.Ready{Confirmations: []ledger.Confirmation{{Signature: make([]byte, 64)}}}, 2},
		{ledger.OpPropose, ledger.Propose{Title: "a", Bodies: inner}, 9 + 9},
		{ledger.OpImport, ledger.Import{Certificate: []byte{1}, Receipt: note}, 2*2 + 16},
		{ledger.OpRelay, ledger.Relay{Status: note}, 2*2 + 16},
		{ledger.OpRelay, ledger.Relay{Members: &ledger.MemberSetLink{Document: []byte{1}, Signatures: members}}, 2 * 9},
	} {
		if got := ledger.Weight(ledger.EncodeBody(test.op, test.args)); got != test.want {
			t.Errorf("%T weighs %d, want %d", test.args, got, test.want)
		}
	}
}

func TestSplitByWeight(t *testing.T) {
	body := ledger.EncodeBody(ledger.OpBatch, ledger.Manifest{Alg: ledger.AlgES384, Signature: make([]byte, 96)})
	var sizes []int
	for part := range ledger.SplitByWeight(slices.Repeat([][]byte{body}, 300)) {
		sizes = append(sizes, len(part))
	}
	if want := []int{128, 128, 44}; !slices.Equal(sizes, want) {
		t.Errorf("the parts have %v operations, want %v", sizes, want)
	}
}

func TestAllowanceOfAnOrganisation(t *testing.T) {
	for _, test := range []struct {
		org  ledger.Organisation
		want uint64 // in MiB
	}{
		{ledger.Organisation{Roles: ledger.RoleOperator}, 16},
		{ledger.Organisation{Roles: ledger.RoleVendor, QuotaDay: 10 << 10}, 26},
		{ledger.Organisation{Roles: ledger.RoleRegulator, QuotaDay: 10 << 10}, 16},
		{ledger.Organisation{Roles: ledger.RoleVendor, QuotaDay: 10 << 10, AllowanceMiB: 2}, 2},
		{ledger.Organisation{Roles: ledger.RoleVendor, AllowanceMiB: 1 << 60}, 1 << 20},
	} {
		if got := test.org.Allowance(); got != test.want<<20 {
			t.Errorf("%+v has %d bytes, want %d MiB", test.org, got, test.want)
		}
	}
}

// TestSmallAllowanceRecovers uses an allowance of less than a byte a second, as a key's reserve can be.
func TestSmallAllowanceRecovers(t *testing.T) {
	if left := (record.ByteCount{Used: 1024}).At(12*60*60*1000, 1024); left != 512 {
		t.Errorf("after half a day, %d of 1024 bytes are left", left)
	}
}
