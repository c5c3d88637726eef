package uniting

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/policies/standard"
)

// A Line is one sentence of an [Inventory], such as "3 expired certificates".
type Line = string

// An Inventory says what uniting would do with the old ledger's contents.
type Inventory struct {
	Copies, Changes, Stays []Line
	// Publications is how much of the new ledger's quota uniting needs at most. It needs that on a single day.
	Publications uint64
	// CAs names the CAs that must sign again, by key id. Config.Keys must have each key whose CA the service does
	// not register.
	CAs map[ledger.Hash]string
	// LineKeys has the ids of the line keys that get a successor.
	LineKeys []ledger.Hash
}

// A tally counts what is on the old ledger.
type tally struct {
	copied              map[ledger.Status]int // certificates to copy, by status
	expired, ofEndedCAs int                   // certificates that stay behind
	refused             int                   // certificates that are not good, and revoked registered keys
	advances            int                   // statuses in advance
	lots                map[string]bool
	lines               []ledger.Hash // line keys with a successor
	endedLines, others  int           // line keys without one, and service keys
}

// Survey reads the ledger of one organisation. The ledger may be running. Survey writes nothing. It makes two requests
// for every thousand certificates, and none for a single certificate.
func Survey(ctx context.Context, old record.Reader, org ledger.OrgID, now time.Time) (*Inventory, error) {
	reg, err := readRegistry(ctx, old, org)
	if err != nil {
		return nil, err
	}
	t := tally{copied: map[ledger.Status]int{}, lots: map[string]bool{}}
	endedCAs := reg.endedCAs(now)
	err = publications(ctx, old, org, 0, func(p *record.Publication, status ledger.Status) error {
		if status != ledger.Good {
			t.refused++
		}
		switch {
		case p.NotAfter < ledger.MillisOf(now):
			t.expired++
		case endedCAs[p.Endorser]:
			t.ofEndedCAs++
		default:
			t.copied[status]++
			t.lots[string(p.Batch)] = true
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	err = scan(ctx, old, record.KindAdvance, nil, func(_ []byte, a *record.Advance) error {
		if a.Status != nil {
			t.advances++
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	delete(t.lots, "")
	for id, k := range reg.keys {
		if k.Countersigned(&reg.org) {
			t.refused++
		}
		switch {
		case reg.hasSuccessor(k, now):
			t.lines = append(t.lines, id)
		case k.Line != nil && k.Line.IsService():
			t.others++
		case k.Line != nil:
			t.endedLines++
		}
	}
	if reg.org.Roles&ledger.RoleOperator != 0 {
		t.others = max(t.others-1, 0) // The key of the operator's service is copied.
	}
	cas := map[ledger.Hash]string{}
	for _, ca := range reg.cas {
		if reg.caIsCopied(ca, now) {
			cas[ca.Key] = caName(ca)
		}
	}
	inventory := t.inventory(cas)
	if err := inventory.addContractsAndRules(ctx, old); err != nil {
		return nil, err
	}
	return inventory, nil
}

// Publishers returns the organisations that have ever published a certificate or a foreign device on a ledger.
func Publishers(ctx context.Context, r record.Reader) (map[ledger.OrgID]bool, error) {
	owners := map[ledger.OrgID]bool{}
	err := scan(ctx, r, record.KindPublication, nil, func(_ []byte, p *record.Publication) error {
		owners[p.Owner] = true
		return nil
	})
	return owners, err
}

// inventory puts the counts into words.
func (t *tally) inventory(cas map[ledger.Hash]string) *Inventory {
	good := t.copied[ledger.Good]
	suspended := t.copied[ledger.Suspended]
	revoked := t.copied[ledger.Revoked]
	all := good + suspended + revoked
	return &Inventory{
		CAs:      cas,
		LineKeys: t.lines,
		// A certificate that is not good needs at most one status of its own and one of its key, besides itself.
		Publications: uint64(all + 2*t.refused + t.advances),
		Copies: slices.Concat(
			count(all, "certificate", fmt.Sprintf(": %d good, %d suspended and %d revoked", good, suspended, revoked)),
			count(len(cas), "CA", "")),
		Changes: slices.Concat(
			count(len(t.lines), "line key", ": each gets a successor, and batches that wait must be submitted first"),
			count(len(t.lots), "lot", ": each gets a new batch id and new receipts"),
			[]Line{"activations become attested, and the keys of CA-issued identities unproven", "every DID changes"}),
		Stays: slices.Concat(
			[]Line{"the history, and the dates of publications and of devices' revocations"},
			count(t.expired, "expired certificate", ""),
			count(t.ofEndedCAs, "certificate", " of expired, retired or revoked CAs"),
			count(t.endedLines, "line key", " without a successor, because of expiry or revocation"),
			count(t.others, "further service key", ""),
			[]Line{"the certificates by which CAs have delegated OCSP to the node"}),
	}
}

// count returns a line such as "3 lots", followed by rest. It returns no line for zero.
func count(n int, noun, rest string) []Line {
	switch n {
	case 0:
		return nil
	case 1:
		return []Line{"1 " + noun + rest}
	}
	return []Line{fmt.Sprintf("%d %ss%s", n, noun, rest)}
}

// addContractsAndRules lists the admission rules, the owner's contracts, and the standard contracts that have data.
func (inv *Inventory) addContractsAndRules(ctx context.Context, old record.Reader) error {
	err := scan(ctx, old, record.KindContract, nil, func(_ []byte, c *record.Contract) error {
		if !slices.ContainsFunc(standard.All(), func(s standard.Contract) bool { return s.Name == c.Name }) {
			inv.Stays = append(inv.Stays, fmt.Sprintf("the contract %s and its data", c.Name))
			return nil
		}
		for _, err := range old.Records(ctx, record.KindValue, record.ContractKey(c.Name, nil), nil) {
			if err != nil {
				return err
			}
			inv.addData(c.Name)
			break // One value shows that the contract has data.
		}
		return nil
	})
	if err != nil {
		return err
	}

	var active int
	seen := map[ledger.RuleScope]bool{}
	err = scan(ctx, old, record.KindRule, nil, func(key []byte, r *record.Rule) error {
		scope, _, err := record.ParseRuleKey(key)
		if err != nil {
			return err
		}
		if !seen[scope] && r.Text != "" { // A scope's newest rule comes first.
			active++
		}
		seen[scope] = true
		return nil
	})
	if err != nil {
		return err
	}
	inv.Stays = append(inv.Stays, count(active, "admission rule", "; the consortium's rules apply instead")...)
	return nil
}

// addData says what becomes of the data of a standard contract.
func (inv *Inventory) addData(contract string) {
	switch contract {
	case "audit", "match", "numbers": // The service publishes these again.
	case "persons":
		inv.Changes = append(inv.Changes, "people: each gets a new DID, signs in again and is asked for consent again")
	case "apps":
		inv.Changes = append(inv.Changes,
			"apps: unless one is exempt or requires a group, it will admit other mobile operators' subscribers")
	case "endpoints":
		inv.Stays = append(inv.Stays, "the data of the contract endpoints, apart from the service's issuer and keys")
	default:
		inv.Stays = append(inv.Stays, "the data of the contract "+contract)
	}
}
