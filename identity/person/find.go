package person

import (
	"cmp"
	"context"
	"math"
	"strings"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

// Search returns up to limit subscribers for whom a text starts the id, the number, the DID or its last part, a group,
// or a word in a name or an email address. A number may have spaces, dashes and brackets, and needs no plus sign. The
// text may also start the time of a scheduled erasure, or the status "active", "suspended" or "erased at".
func (s *Service) Search(ctx context.Context, text string, limit int) (list []Summary, _ error) {
	text = store.Fold(text)
	did := text
	number := strings.NewReplacer(" ", "", "-", "", "(", "", ")", "").Replace(text)
	if !strings.HasPrefix(text, "did:") {
		did = s.cfg.did(text)
	}
	dids, err := store.Find(ctx, s.cfg.DB, limit,
		store.Lookup{Key: `did`, Table: `persons`, Column: `lower(local_id)`, Only: `local_id IS NOT NULL`,
			Prefix: strings.TrimPrefix(text, IDPrefix)},
		store.Lookup{Key: `did`, Table: `persons`, Column: `phone`, Prefix: "+" + strings.TrimPrefix(number, "+")},
		store.Lookup{Key: `did`, Table: `person_terms`, Column: `term`, Prefix: store.Term(text)},
		store.Lookup{Key: `did`, Table: `person_groups`, Column: `lower(name)`, Prefix: text},
		store.Lookup{Key: `did`, Table: `persons`, Column: `did`, Prefix: did},
		store.Lookup{Key: `did`, Table: `persons`, Column: `erase_at`, Only: `erase_at > 0`,
			Range: cmp.Or(store.Status(text, "erased at", 0, math.MaxInt64),
				store.Period(strings.TrimPrefix(text, "erased at ")))},
		store.Lookup{Key: `did`, Table: `persons`, Column: `suspended`, Range: store.Status(text, "suspended", 1, 2)},
		store.Lookup{Key: `did`, Table: `persons`, Column: `suspended`, Range: store.Status(text, "active", 0, 1)})
	if err != nil {
		return nil, err
	}
	for _, did := range dids {
		p, err := s.Summary(ctx, did)
		if is(err, reason.UnknownPerson) { // The person may have been erased just now.
			continue
		}
		if err != nil {
			return nil, err
		}
		list = append(list, p)
	}
	return list, nil
}

// indexNames stores a person's name for lists, and the terms by which Search and duplicates find them. An erasure
// deletes both with the person's row.
func indexNames(tx *store.Tx, did string, claims map[string]any) {
	claim := func(name string) string {
		text, _ := claims[name].(string)
		return strings.ToValidUTF8(strings.ReplaceAll(text, "\x00", " "), " ") // PostgreSQL can store neither.
	}
	parts := strings.TrimSpace(claim("given_name") + " " + claim("family_name"))
	if !tx.Change(`UPDATE persons SET name = $2 WHERE did = $1`, did, cmp.Or(claim("name"), parts)) {
		return
	}
	tx.Change(`DELETE FROM person_terms WHERE did = $1`, did)
	terms := store.Terms(claim("name"), parts, claim("email"), claim("preferred_username"))
	for _, name := range accountNames() {
		if term := accountTerm(name, claims); term != "" {
			terms = append(terms, term)
		}
	}
	for _, term := range terms {
		tx.Change(`INSERT INTO person_terms (did, term) VALUES ($1, $2)`, did, term)
	}
}
