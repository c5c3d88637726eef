package org

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

func newKeyList() *cobra.Command {
	headers := []string{"KEY", "ORGANISATION", "STATUS", "RIGHTS", "NAMESPACES", "PROFILES", "TODAY", "TOTAL", "NOTES"}
	return listCommand(&cobra.Command{
		Use:   "list [--org NAME]",
		Short: "List line keys and service keys with their rights and quotas",
		Long: `List line keys, which have the right publish, and service keys. TODAY and TOTAL show the certificates
that a key has published and its quota, as USED/QUOTA. The daily count restarts at 00:00 UTC. NOTES shows further
limits, and what a service key may call. "quorate contract roles" lists its roles.

A key with the namespaces or profiles "all" follows its organisation, and so does one without a quota of its own.
A key is "revoked" if it or its organisation was bulk-revoked.

Registrations and revocations are verified against the log. The used quota, what a key may call and the completeness of
the list are reported by the node and are not verified.`,
		Example: "  quorate org key list --org acme-cells",
	}, headers, listKeys)
}

// A listedKey is a line key or a service key.
type listedKey struct {
	*keyJSON
	OwnerName      string      `json:"owner_name"`
	NamespaceNames []string    `json:"namespace_names,omitempty"`
	Status         string      `json:"status"` // active, pending, expired or revoked
	UsedDay        uint64      `json:"used_day"`
	UsedTotal      uint64      `json:"used_total"`
	Revocation     *revocation `json:"bulk_revocation,omitempty"`

	limitDay, limitTotal uint64 // the key's own quotas, or else its organisation's
}

func (k *listedKey) today() string { return fmt.Sprintf("%d/%d", k.UsedDay, k.limitDay) }
func (k *listedKey) total() string { return fmt.Sprintf("%d/%d", k.UsedTotal, k.limitTotal) }

func (l *selection) describeKey(k *client.LineKey) (*listedKey, error) {
	var used record.Usage
	if _, err := record.GetterOf(l.Ctx, l.Client).Into(record.KindUsage, k.ID[:], &used); err != nil {
		return nil, fmt.Errorf("reading the quota of key %x: %w", k.ID, err)
	}
	x := &listedKey{keyJSON: newKeyJSON(k.Line), OwnerName: l.Name(k.Owner), Status: "active", UsedTotal: used.Total,
		Revocation: l.keyRevocation(&k.RegisteredKey)}
	if owner := l.Orgs[k.Owner]; owner != nil {
		x.limitDay, x.limitTotal = k.Line.Quotas(&owner.Organisation)
	}
	now := ledger.MillisOf(l.now)
	if used.Day == now.Day() {
		x.UsedDay = used.Published
	}
	switch {
	case x.Revocation != nil:
		x.Status = "revoked"
	case now < k.Line.NotBefore:
		x.Status = "pending"
	case !k.Line.InForce(now):
		x.Status = "expired"
	}
	return x, nil
}

func listKeys(l *selection) (rows []row, _ error) {
	namespaces, err := l.Client.Registry().Namespaces(l.Ctx)
	if err != nil {
		return nil, err
	}
	keys, err := l.Client.Registry().LineKeys(l.Ctx)
	if err != nil {
		return nil, err
	}
	for _, k := range keys {
		if !l.includes(k.Owner) {
			continue
		}
		x, err := l.describeKey(&k)
		if err != nil {
			return nil, err
		}
		x.NamespaceNames = namespaceNames(k.Line, namespaces)
		notes := l.keyNotes(&k, x)
		if k.Line.IsService() {
			calls, err := l.readCalls(&k, x)
			if err != nil {
				return nil, err
			}
			if len(calls) > 0 {
				notes = append(notes, "may call "+strings.Join(calls, " "))
			}
		}
		profiles := input.ProfileNames(x.Profiles)
		if len(x.Profiles) == 0 && k.Line.Rights&ledger.RightPublish != 0 {
			profiles = "all"
		}
		rows = append(rows, rowOf(x, x.ID, x.OwnerName, x.Status, strings.Join(x.Rights, ","),
			strings.Join(x.NamespaceNames, ","), profiles, x.today(), x.total(),
			strings.Join(notes, "; ")))
	}
	return rows, nil
}

// keyNotes describes the limits and the revocation of a key.
func (l *selection) keyNotes(k *client.LineKey, x *listedKey) (notes []string) {
	if k.Line.IsService() && k.Line.Rights&ledger.RightPublish == 0 {
		return append(validity(x.keyJSON), x.Revocation.notes()...)
	}
	if limits := lineLimits(x.keyJSON); limits != "" {
		notes = append(notes, "only "+limits)
	}
	if o := l.Orgs[k.Owner]; o != nil && (o.QuotaDay < x.limitDay || o.QuotaTotal < x.limitTotal) {
		notes = append(notes, fmt.Sprintf("organisation limit: %d per day, %d in total", o.QuotaDay, o.QuotaTotal))
	}
	if x.Revocation != nil {
		notes = append(append(notes, x.Revocation.notes()...), countersignNote)
	}
	return notes
}

// readCalls stores in x what a service key may call now, and also returns that as text.
func (l *selection) readCalls(k *client.LineKey, x *listedKey) ([]string, error) {
	rights, err := l.Client.Contracts().CallRights(l.Ctx, k.ID)
	if err != nil {
		return nil, fmt.Errorf("reading the call rights of key %x: %w", k.ID, err)
	}
	// The registration has only the rights that the key started with.
	x.Calls = nil
	x.Roles = nil
	var calls []string
	for _, r := range rights {
		x.Calls = append(x.Calls, callRight(r))
		calls = append(calls, r.String())
	}
	return calls, nil
}

// lineLimits describes the optional limits of a line key: ranges of serials, reduced rights and dates. It returns "" if
// the key has none.
func lineLimits(x *keyJSON) string {
	var out, serials []string
	for _, g := range x.Ranges {
		serials = append(serials, fmt.Sprintf("%s:%d-%d", g.Prefix, g.Low, g.High))
	}
	if len(serials) > 0 {
		out = append(out, "serials "+strings.Join(serials, ", "))
	}
	if !slices.Equal(x.Rights, ledger.RightNames(ledger.RightPublish|ledger.RightSuspend)) {
		out = append(out, "the right to "+strings.Join(x.Rights, ", "))
	}
	return strings.Join(append(out, validity(x)...), "; ")
}

// validity describes the dates that limit a key.
func validity(x *keyJSON) (out []string) {
	if x.NotBefore != nil {
		out = append(out, "from "+x.NotBefore.Format(time.RFC3339)+" on")
	}
	if x.Expires != nil {
		out = append(out, "before "+x.Expires.Format(time.RFC3339))
	}
	return out
}
