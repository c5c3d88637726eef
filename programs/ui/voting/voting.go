// Package voting has the pages for proposals, for files that several parties sign, and for changes to an organisation.
package voting

import (
	_ "embed"

	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/ui"
)

//go:embed zh.json
var chinese []byte

// Areas returns the package's pages.
func Areas() []ui.Area {
	return []ui.Area{{
		Title:   "Proposals",
		Group:   "Ledger",
		Path:    "/proposals",
		Allowed: func(a *ui.Access) bool { return len(a.KeysWith(record.KeyRoleGovernance)) > 0 },
		Pages: map[string]func(*ui.Request) error{
			"/proposals":                  listProposals,
			"/proposals/application":      proposeApplication,
			"/proposals/{index}":          showProposal,
			"/proposals/{index}/{choice}": vote,
			"/proposals/{index}/withdraw": withdraw,
		},
		Tasks:   tasks,
		Chinese: chinese,
	}, {
		Title:   "Sign",
		Group:   "Ledger",
		Path:    "/sign",
		Allowed: func(a *ui.Access) bool { return len(a.Keys) > 0 },
		Pages:   map[string]func(*ui.Request) error{"/sign": reviewFile},
	}, {
		Title: "Organisation",
		Group: "Ledger",
		Path:  "/organisations",
		Allowed: func(a *ui.Access) bool {
			return len(a.KeysWith(record.KeyRoleGovernance, record.KeyRoleAdmin)) > 0
		},
		Pages: map[string]func(*ui.Request) error{
			"/organisations":               listOrganisations,
			"/organisations/{name}":        withOrganisation(showOrganisation),
			"/organisations/{name}/grants": withOrganisation(changeGrants),
			"/organisations/{name}/admins": withOrganisation(changeAdmins),
		},
	}}
}

// keysField returns a field with which the admin ticks one or more keys.
func keysField(keys []ui.Key) ui.Field {
	f := ui.KeyField("signer", "Keys that sign now", keys)
	f.Kind = ui.Choices
	return f
}
