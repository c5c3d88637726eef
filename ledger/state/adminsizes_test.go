package state

import (
	"crypto/rand"
	"testing"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// TestAdminsCanSign checks that an organisation may require exactly as many admins as can sign one transaction.
func TestAdminsCanSign(t *testing.T) {
	for _, kind := range []profile.KeyKind{profile.MLDSA44, profile.MLDSA65, profile.MLDSA87} {
		var signers []ledger.Signer
		o, id := ledger.Organisation{Name: "acme", Roles: ledger.RoleVendor}, ledger.OrgID{1}
		change := ledger.OrganisationChange{Organisation: id}
		for range 15 {
			key, _ := ca.GenerateKey(kind, rand.Reader)
			spki, _ := ca.SPKI(key.Public())
			signer, err := ledger.NewSigner(key, spki)
			if err != nil {
				t.Fatal(err)
			}
			signers, o.AdminKeys, change.Admins = append(signers, signer), append(o.AdminKeys, spki),
				append(change.Admins, ledger.Admin{SPKI: spki})
		}
		rec := new(record.Org)
		rec.Name, rec.Roles, rec.AdminKeys, rec.AdminM = o.Name, o.Roles, o.AdminKeys, 1
		existing := &registry{orgs: map[ledger.OrgID]*record.Org{id: rec}}
		for _, m := range []uint64{10, 11, 14, 15} {
			o.AdminM, change.AdminM = m, m
			_, err := ledger.SignTx(ledger.Tx{Expires: 1 << 42}, make([][]byte, 1), ledger.ForLedger, signers[:m]...)
			for _, refusal := range []*reason.Error{
				(&registry{past: ledger.NewMemberHistory()}).organisation(id, &o),
				existing.organisationChange(&change, func(ledger.OrgID) bool { return false }),
			} {
				if (refusal == nil) != (err == nil) {
					t.Errorf("%d admins with %s: the ledger says %v, but signing says %v", m, kind, refusal, err)
				}
			}
		}
	}
}
