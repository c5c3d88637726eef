package offer

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// Hint is the advice that follows a message about missing admin signatures.
const Hint = "Add --signer, or use --offer FILE so that each admin can sign separately with quorate sign."

// ChooseSigners returns the ids of the keys that must sign a new offer. They are the keys that sign now, the cosigners
// that the user named, and as many further admin keys as each party requires, in the order of their registration.
//
// The parties are the organisations whose consent the operations need. A party gets no further admin keys if other keys
// sign in their place: governance keys, or a cosigner that is a device's key or the party's line key or service key.
func (d *Directory) ChooseSigners(signing, cosigners []ledger.Hash, parties []ledger.OrgID) []ledger.Hash {
	var ids []ledger.Hash
	for _, id := range slices.Concat(signing, cosigners) {
		if !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	byMembers := slices.ContainsFunc(ids, func(id ledger.Hash) bool {
		return d.keys[id] != nil && d.keys[id].Role == record.KeyRoleGovernance
	})
	for _, o := range d.parties(parties, ids) {
		given := countAdmins(o, ids)
		replaced := slices.ContainsFunc(cosigners, func(id ledger.Hash) bool {
			key := d.keys[id]
			return key == nil || key.Owner == o.ID && key.Line != nil
		})
		if given == 0 && (byMembers || replaced) {
			continue
		}
		for _, id := range adminIDs(o) {
			if given < o.AdminM && !slices.Contains(ids, id) {
				ids = append(ids, id)
				given++
			}
		}
	}
	return ids
}

// Shortfall says which parties have too few admin keys among the signers, as in "acme-cells requires 2 admin
// signatures; 1 was given." It returns "" if none has, or if keys other than admin keys were meant to authorise the
// operation.
func (d *Directory) Shortfall(signers []ledger.Hash, parties []ledger.OrgID) string {
	var admins uint64
	for i := range d.orgs {
		admins += countAdmins(&d.orgs[i], signers)
	}
	var sentences []string
	for _, o := range d.parties(parties, signers) {
		if given := countAdmins(o, signers); given < o.AdminM && (given > 0 || admins == uint64(len(signers))) {
			sentences = append(sentences, TooFewAdmins(o.Name, o.AdminM, given))
		}
	}
	return strings.Join(sentences, " ")
}

// TooFewAdmins returns the sentence that says how many admin signatures an organisation requires.
func TooFewAdmins(org string, required, given uint64) string {
	signatures := "signatures"
	were := "were"
	if required == 1 {
		signatures = "signature"
	}
	if given == 1 {
		were = "was"
	}
	return fmt.Sprintf("%s requires %d admin %s; %d %s given.", org, required, signatures, given, were)
}

// parties returns the named organisations. If none is named, it returns those that have an admin key among the signers.
func (d *Directory) parties(named []ledger.OrgID, signers []ledger.Hash) (out []*client.Organisation) {
	for i := range d.orgs {
		if o := &d.orgs[i]; slices.Contains(named, o.ID) || len(named) == 0 && countAdmins(o, signers) > 0 {
			out = append(out, o)
		}
	}
	return out
}

func countAdmins(o *client.Organisation, signers []ledger.Hash) (n uint64) {
	for _, id := range adminIDs(o) {
		if slices.Contains(signers, id) {
			n++
		}
	}
	return n
}
