package person

// This file keeps the groups of an operator's subscribers. A group exists while it has members. Memberships are not
// part of the committed record, so a change needs no node, and neither a porting nor a credential carries them.

import (
	"context"
	"regexp"
	"slices"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

// GroupsClaim is the name of the claim that lists a person's groups. No claim of a record can have it.
const GroupsClaim = "groups"

// maxGroups limits the groups of one person, so that an ID token still fits in a proxy's cookies.
const maxGroups = 50

var groupPattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._:-]{0,63}$`)

// CheckGroups returns reason.BadGroup unless these could be the groups of one person.
func CheckGroups(names ...string) error {
	if len(names) > maxGroups {
		return reason.New(reason.BadGroup, "a person can be in %d groups, not %d", maxGroups, len(names))
	}
	for _, name := range names {
		if !groupPattern.MatchString(name) {
			return reason.New(reason.BadGroup, "%.70q must have 1 to 64 letters, digits and inner . _ : -", name)
		}
	}
	return nil
}

// planGroups checks the groups that a step would leave, and reduces its lists to what changes.
func (a *changeApplier) planGroups(ctx context.Context, st *step) error {
	if len(st.AddGroups)+len(st.RemoveGroups) == 0 {
		return nil
	}
	if both := slices.IndexFunc(st.AddGroups, in(st.RemoveGroups)); both >= 0 {
		return reason.New(reason.BadGroup, "%.70q cannot be both added and removed", st.AddGroups[both])
	}
	if err := CheckGroups(st.RemoveGroups...); err != nil {
		return err
	}
	current, err := a.records.groups(ctx, st.result.DID)
	if err != nil {
		return err
	}
	st.AddGroups = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(st.AddGroups))), in(current))
	kept := slices.DeleteFunc(slices.Clone(current), in(st.RemoveGroups))
	st.RemoveGroups = slices.DeleteFunc(current, in(kept))
	return CheckGroups(append(kept, st.AddGroups...)...)
}

func in(list []string) func(string) bool {
	return func(name string) bool { return slices.Contains(list, name) }
}

// changeGroups stores a change of a person's groups.
func changeGroups(tx *store.Tx, did string, add, remove []string) {
	for _, name := range add {
		tx.Change(`INSERT INTO person_groups (did, name) SELECT did, $2 FROM persons WHERE did = $1
			ON CONFLICT DO NOTHING`, did, name)
	}
	for _, name := range remove {
		tx.Change(`DELETE FROM person_groups WHERE did = $1 AND name = $2`, did, name)
	}
}
