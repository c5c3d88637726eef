package person

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strings"

	"golang.org/x/text/unicode/norm"

	"github.com/quorate-pki/quorate/daemon/store"
)

// A Duplicate says that another subscriber has the same email, preferred_username or nickname, whatever the case. An
// app that finds accounts by that claim gives both the same account. That is no error, because one human may have two
// numbers.
type Duplicate struct {
	Claim string `json:"claim"` // the claim's name
	DID   string `json:"did"`   // one of the other subscribers
}

// accountTerm returns the row of person_terms that stands for the whole value of a claim, or "" if there is no value.
// It is a hash, because a value can be too long for an index. It starts with a space, so that Search never finds it.
func accountTerm(name string, claims map[string]any) string {
	if claims[name] == nil {
		return ""
	}
	value := strings.TrimSpace(fmt.Sprint(claims[name]))
	if value == "" {
		return ""
	}
	folded := strings.ToLower(strings.ToUpper(norm.NFC.String(value))) // The Greek σ and ς have one capital.
	hash := sha256.Sum256([]byte(name + "=" + folded))
	return " " + base64.RawStdEncoding.EncodeToString(hash[:15])
}

// duplicates returns which of a person's claims another subscriber has too. Its callers have stored the claims first,
// so at least one of two concurrent requests sees the other.
func (r *recordReader) duplicates(ctx context.Context, did string, claims map[string]any) ([]Duplicate, error) {
	var list []Duplicate
	for _, name := range accountNames() {
		term := accountTerm(name, claims)
		if term == "" {
			continue
		}
		var other string
		row := r.reads.QueryRowContext(ctx, `SELECT did FROM person_terms WHERE term = $1 AND did <> $2 LIMIT 1`,
			term, did)
		found, err := store.Found(row, &other)
		if err != nil {
			return nil, fmt.Errorf("looking for another person with the same %s: %w", name, err)
		}
		if found {
			list = append(list, Duplicate{Claim: name, DID: other})
		}
	}
	return list, nil
}
