package org

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ledger"
)

func newCAList() *cobra.Command {
	return listCommand(&cobra.Command{
		Use:   "list [--org NAME]",
		Short: "List registered CAs and the namespaces in which they endorse certificates",
		Long: `List the registered CA certificates. KEY is the id that "quorate org ca revoke" takes. A CA with the
namespaces "all" or "all domains" follows its organisation. A CA without namespaces, an expired CA and a revoked CA
endorse no new certificates on their own.

Registrations and revocations are verified against the log. The completeness of the list is reported by the node and is
not verified.`,
		Example: "  quorate org ca list --org op-one",
	}, []string{"KEY", "ORGANISATION", "STATUS", "NAMESPACES", "EXPIRES", "LOG INDEX", "NOTES"}, listCAs)
}

// A listedCA is a registered CA certificate.
type listedCA struct {
	Certificate    string      `json:"certificate"` // SHA-256
	Key            string      `json:"key"`
	Owner          string      `json:"owner"`
	OwnerName      string      `json:"owner_name"`
	Status         string      `json:"status"` // active, expired or revoked
	NamespaceNames []string    `json:"namespace_names"`
	DeviceID       string      `json:"device_id"` // as in org ca register --device-id
	SerialPrefix   string      `json:"serial_prefix,omitempty"`
	Expires        time.Time   `json:"expires"`
	LogIndex       uint64      `json:"log_index"`
	Revocation     *revocation `json:"bulk_revocation,omitempty"`
}

func listCAs(l *selection) (rows []row, _ error) {
	namespaces, err := l.Client.Registry().Namespaces(l.Ctx)
	if err != nil {
		return nil, err
	}
	all, err := l.Client.Registry().Authorities(l.Ctx)
	if err != nil {
		return nil, err
	}
	for _, ca := range all {
		if !l.includes(ca.Owner) {
			continue
		}
		x := listedCA{
			Certificate:    fmt.Sprintf("%x", ca.ID),
			Key:            fmt.Sprintf("%x", ca.Key),
			Owner:          ca.Owner.String(),
			OwnerName:      l.Name(ca.Owner),
			Status:         "active",
			NamespaceNames: namespaceNames(ca.Line(), namespaces),
			Expires:        time.Unix(ca.NotAfter, 0).UTC(),
			LogIndex:       ca.LogIndex,
			Revocation:     l.keyRevocation(&ca.Registered),
			DeviceID:       ca.Identifier.String(),
			SerialPrefix:   ca.Identifier.Prefix,
		}
		slices.Sort(x.NamespaceNames)
		var notes []string
		if x.Revocation != nil {
			x.Status = "revoked"
			notes = append(x.Revocation.notes(), countersignNote)
		} else if l.now.After(x.Expires) {
			x.Status = "expired"
		}
		if ca.Identifier.Source != ledger.FromNames {
			notes = append(notes, "devices identified by "+x.DeviceID)
		}
		rows = append(rows, rowOf(x, x.Key, x.OwnerName, x.Status, strings.Join(x.NamespaceNames, ","),
			x.Expires.Format(time.RFC3339), x.LogIndex, strings.Join(notes, "; ")))
	}
	return rows, nil
}
