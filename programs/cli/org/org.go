// Package org holds the command "org", which lists organisations and manages an organisation's admins, keys and CAs.
package org

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/quota"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/governance"
	"github.com/quorate-pki/quorate/programs/offer"
)

// New returns the command "org".
func New() *cobra.Command {
	cmd := cli.Noun("org", "List organisations, and manage your own keys and CAs",
		newOrgList(), newOrgAgree(), newOrgUpdate(), newOrgRevoke(), newNamespaces(), newKey(), newCA())
	cmd.Long = `"quorate org update" changes an organisation's namespaces, profiles, roles and limits with a governance
key. Its admins register its keys and CAs, and change its admin keys. "quorate gov propose" admits an organisation, and
replaces admin keys that are lost.`
	return cmd
}

func newOrgList() *cobra.Command {
	return listCommand(&cobra.Command{
		Use:   "list",
		Short: "List organisations with their roles, quotas and allowances",
		Long: `List organisations. ADMINS shows how many admins must sign, and how many there are. --json includes
the ids of the organisations and of their admin keys.

ALLOWANCE shows how much the organisation's fullest key or account has used, and how much it may add to the log in a
day besides certificates and revocations. The keys of devices are left out. "quorate org update" changes the limits.

Registrations and bulk revocations are verified against the log. Later changes, the current status, the use and the
completeness of the list are reported by the node and are not verified.`,
		Example: "  quorate org list",
	}, []string{"NAME", "LEGAL NAME", "STATUS", "ROLES", "ADMINS", "PROFILES", "QUOTA/DAY", "QUOTA TOTAL",
		"ALLOWANCE", "NOTES"}, listOrganisations)
}

// A listedOrganisation is an organisation with its current settings.
type listedOrganisation struct {
	ID           string   `json:"id"`
	Name         string   `json:"name"`
	LegalName    string   `json:"legal_name"`
	Roles        []string `json:"roles"`
	Admins       []string `json:"admins"` // key ids
	AdminsNeeded uint64   `json:"admins_needed"`
	Profiles     []uint64 `json:"profiles"`
	QuotaDay     uint64   `json:"quota_day"`   // publications per UTC day
	QuotaTotal   uint64   `json:"quota_total"` // publications in total
	LegacyRSA    bool     `json:"legacy_rsa,omitempty"`
	SM2          bool     `json:"sm2,omitempty"`
	AllowanceMiB uint64   `json:"allowance_mib,omitempty"` // granted for each key and day; absent for the default

	Status     string      `json:"status"`
	Changed    bool        `json:"changed,omitempty"` // since its registration, as reported by the node
	Revocation *revocation `json:"bulk_revocation,omitempty"`

	Allowance     uint64 `json:"allowance_bytes"`      // the grant or the default, for each key and day
	AllowanceUsed uint64 `json:"allowance_used_bytes"` // as reported by the node
}

func listOrganisations(l *selection) (rows []row, _ error) {
	byName := func(a, b *client.Organisation) int { return strings.Compare(a.Name, b.Name) }
	for _, o := range slices.SortedFunc(maps.Values(l.Orgs), byName) {
		if !l.includes(o.ID) {
			continue
		}
		x := listedOrganisation{
			Status:       o.State.String(),
			Changed:      o.Changed,
			Revocation:   revocationOf(o.BulkRevocations),
			ID:           o.ID.String(),
			Name:         o.Name,
			LegalName:    o.LegalName,
			Roles:        ledger.RoleNames(o.Roles),
			AdminsNeeded: o.AdminM,
			Profiles:     append([]uint64{}, o.Profiles...),
			QuotaDay:     o.QuotaDay,
			QuotaTotal:   o.QuotaTotal,
			LegacyRSA:    o.LegacyRSA,
			SM2:          o.SM2,
			AllowanceMiB: o.AllowanceMiB,
		}
		used, err := quota.UsedAllowance(l.Ctx, l.Client, o.ID, &o.Org, l.now)
		if err != nil {
			return nil, err
		}
		x.Allowance = o.Allowance()
		x.AllowanceUsed = used
		allowance := fmt.Sprintf("%d/%d MiB", used>>20, x.Allowance>>20)
		for _, spki := range o.AdminKeys {
			x.Admins = append(x.Admins, fmt.Sprintf("%x", ledger.Sum(spki)))
		}
		rows = append(rows, rowOf(x, o.Name, o.LegalName, x.Status, strings.Join(x.Roles, ","),
			fmt.Sprintf("%d of %d", o.AdminM, len(o.AdminKeys)),
			input.ProfileNames(o.Profiles), o.QuotaDay, o.QuotaTotal, allowance,
			strings.Join(append(changedNotes(o.Changed), x.Revocation.notes()...), "; ")))
	}
	return rows, nil
}

func newOrgAgree() *cobra.Command {
	var org, out string
	cmd := &cobra.Command{
		Use:   "agree --org NAME --out FILE KEY",
		Short: "Consent to becoming an admin of an organisation",
		Long: `Sign your consent to becoming an admin, with your new private key KEY. The file that the command
writes contains the public key and that signature. Send it to the current admins, who add it with "quorate org
update". If they have lost their keys, send it to a member, who adds it with "quorate gov propose".`,
		Example: "  quorate org agree --org acme-cells --out ann.admin ann.key",
		Args:    cobra.ExactArgs(1),
	}
	cmd.Flags().StringVar(&org, "org", "", "the organisation, by its short name or id")
	cmd.Flags().StringVar(&out, "out", "", "the file to write")
	cli.Require(cmd, "org", "out")
	return cli.Query(cmd,
		new(cli.Remote), func(cmd *cobra.Command, c *client.Client, paths []string) (*cli.Summary, error) {
			o, err := (&offer.Registry{Ctx: cmd.Context(), Client: c}).Organisation(org)
			if err != nil {
				return nil, err
			}
			key, spki, err := input.ReadSigner(paths[0])
			if err != nil {
				return nil, err
			}
			sig, err := key.SignCOSE(ledger.AdminMessage(o.ID, spki))
			if err != nil {
				return nil, input.Usage(err)
			}
			if err := input.WriteNamed(out, governance.AdminFile{
				Organisation: o.ID.String(),
				SPKI:         spki,
				Alg:          key.Alg(),
				Possession:   sig,
			}.Encode()); err != nil {
				return nil, err
			}
			id := fmt.Sprintf("%x", key.KeyID())
			return cli.Summarise(map[string]string{"file": out, "key_id": id, "organisation": o.ID.String()},
				"Wrote %s. Key %s agrees to be an admin of %s (%s).", out, id, o.Name, o.ID), nil
		}, cli.ShowSummary)
}

func newOrgRevoke() *cobra.Command {
	return revokeCommand(&cobra.Command{
		Use:   "revoke [--from-index INDEX] [--reason REASON] (--signer ADMIN... | --offer FILE) NAME",
		Short: "Suspend an organisation and revoke the certificates that it published",
		Long: `Revoke every certificate that an organisation published at log index --from-index or later, and
suspend the organisation until the members reactivate it. The revocations cannot be undone. The organisation's admins
sign, or the governance keys of a quorum of members.

Whatever the index, this disables all of the organisation's line keys, service keys and CAs, and ends its slice anchors.
Its slice links since the index end too. After a theft, follow docs/guides/stolen-keys.md.`,
		Example: "  quorate org revoke --from-index 120 --signer admin-1.key --signer admin-2.key acme-cells",
	}, ledger.ScopeOrganisation, func(h *signing.Session, name string) ([]byte, []ledger.OrgID, error) {
		o, err := h.WithAnnounced().Organisation(name) // The id is verified.
		if err != nil {
			return nil, nil, err
		}
		return o.ID[:], []ledger.OrgID{o.ID}, nil
	})
}
