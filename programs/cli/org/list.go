package org

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/offer"
)

// A selection is what a list command reads: the registry, or one organisation's part of it.
type selection struct {
	offer.Registry
	now  time.Time
	only *client.Organisation // nil unless --org is given
}

// A row is an item of a list, with its cells in the table.
type row struct {
	item  any
	cells []any
}

func rowOf(item any, cells ...any) row { return row{item, cells} }

// MarshalJSON encodes the item.
func (r row) MarshalJSON() ([]byte, error) { return json.Marshal(r.item) }

// listCommand completes a command that prints the items that list returns, under the given headers.
func listCommand(cmd *cobra.Command, headers []string, list func(*selection) ([]row, error)) *cobra.Command {
	org := cmd.Flags().String("org", "", "list only the entries of this organisation, given by its short name or id")
	return cli.Query(cmd,
		new(cli.Remote), func(cmd *cobra.Command, c *client.Client, _ []string) (items []row, err error) {
			ctx := client.WithAnnounced(cmd.Context()) // The result is only displayed.
			l := &selection{Registry: offer.Registry{Ctx: ctx, Client: c}, now: time.Now()}
			if _, err := l.Organisations(); err != nil {
				return nil, err
			}
			if *org != "" {
				l.only, err = l.Organisation(*org)
				if err != nil {
					return nil, err
				}
			}
			items, err = list(l)
			if err != nil {
				return nil, err
			}
			return append([]row{}, items...), nil
		}, cli.Rows(headers, func(r row) []any { return r.cells }))
}

// includes reports whether the entries of an organisation are to be listed.
func (l *selection) includes(org ledger.OrgID) bool { return l.only == nil || l.only.ID == org }

// A revocation summarises the bulk revocations of a key or an organisation.
type revocation struct {
	From     uint64 `json:"from"`      // the lowest log index that any of them covers
	LogIndex uint64 `json:"log_index"` // the log index of the latest one, which By and Reason describe too
	By       string `json:"by"`
	Reason   string `json:"reason"`
}

// revocationOf returns nil if there are no bulk revocations.
func revocationOf(records []record.BulkRevocation) *revocation {
	if len(records) == 0 {
		return nil
	}
	last := records[len(records)-1]
	r := &revocation{
		From:     last.From,
		LogIndex: last.LogIndex,
		By:       last.Authority.String(),
		Reason:   ledger.ReasonName(last.Reason),
	}
	for _, c := range records {
		r.From = min(r.From, c.From)
	}
	return r
}

// notes returns the text for a NOTES column, or nothing if r is nil.
func (r *revocation) notes() []string {
	if r == nil {
		return nil
	}
	return []string{fmt.Sprintf("bulk-revoked from log index %d by %s (%s)", r.From, r.By, r.Reason)}
}

// keyRevocation returns the revocation that disabled a key, or nil. It is that of the key or of its organisation.
func (l *selection) keyRevocation(k *record.RegisteredKey) *revocation {
	owner := l.Orgs[k.Owner]
	if len(k.BulkRevocations) > 0 || owner == nil || !k.Countersigned(&owner.Org) {
		return revocationOf(k.BulkRevocations)
	}
	return revocationOf(slices.DeleteFunc(slices.Clone(owner.BulkRevocations), func(c record.BulkRevocation) bool {
		return c.LogIndex <= k.LogIndex
	}))
}

const countersignNote = "admins must countersign"

// changedNotes returns the note for a record that differs from its verified registration, or nothing.
func changedNotes(changed bool) []string {
	if changed {
		return []string{"unverified: changed since registration"}
	}
	return nil
}

// namespaceNames returns each namespace of a key or a CA as TYPE:VALUE, or as its id if it is not in all. For one that
// follows its owner's namespaces, it returns the name of the coverage.
func namespaceNames(line *ledger.LineKey, all []client.Namespace) []string {
	if line.Coverage != ledger.ListedNamespaces {
		return []string{line.Coverage.String()}
	}
	names := []string{}
	for _, id := range line.Namespaces {
		name := id.String()
		if i := slices.IndexFunc(all, func(n client.Namespace) bool { return n.ID == id }); i >= 0 {
			name = namespaceName(&all[i].Namespace)
		}
		names = append(names, name)
	}
	return names
}

func namespaceName(n *ledger.Namespace) string {
	return ledger.NamespaceTypeName(n.Type) + ":" + n.Value
}
