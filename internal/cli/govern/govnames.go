package govern

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/client"
)

// recordID is an organisation's or a namespace's id in a line. A key's is twice as long.
var recordID = regexp.MustCompile(`\b[0-9a-f]{32}\b`)

// withNames puts the names of organisations, and what namespaces are of, behind their ids, so that who votes reads whom
// it is about. They are proved by the leaf that registered them, but for those that are known; what a node does not
// know stays an id.
func withNames(ctx context.Context, c *client.Client, line string, known map[string]string) (string, error) {
	var failed error
	named := recordID.ReplaceAllStringFunc(line, func(id string) string {
		name, err := known[id], error(nil)
		if name == "" {
			name, err = nameOf(ctx, c, id)
		}
		if err != nil || name == "" {
			failed = errors.Join(failed, err)
			return id
		}
		return id + " (" + name + ")"
	})
	return named, failed
}

// nameOf is an organisation's name, or what a namespace is of; empty when there is neither.
func nameOf(ctx context.Context, c *client.Client, id string) (string, error) {
	raw, err := hex.DecodeString(id)
	if err != nil {
		return "", nil
	}
	org, err := c.OrganisationOf(ctx, ledger.OrgID(raw))
	if err == nil {
		return org.Name, nil
	}
	if !errors.Is(err, ledger.ErrNotFound) {
		return "", err
	}
	all, err := c.Namespaces(ctx)
	if i := slices.IndexFunc(all, func(n client.Namespace) bool { return n.ID == ledger.OrgID(raw) }); err == nil && i >= 0 {
		return fmt.Sprintf("%s %s", ledger.NamespaceTypeName(all[i].Type), cli.Printable(all[i].Value)), nil
	}
	return "", err
}

// organisation prints what an organisation has of what is to change.
func (d *differ) organisation(next *api.OrganisationChange) error {
	id, err := hex.DecodeString(next.Organisation)
	if err != nil {
		return err
	}
	for rec, err := range d.client.Records(d.ctx, ledger.RecordOrg, id, nil) {
		var now ledger.OrgRecord
		if err == nil {
			err = ledger.Decode(rec.Value, &now)
		}
		if err != nil {
			return err
		}
		old := *next
		if old.LegalName != nil {
			old.LegalName = &now.LegalName
		}
		if old.Roles != nil {
			roles := ledger.RoleNames(now.Roles)
			old.Roles = &roles
		}
		if old.Profiles != nil {
			old.Profiles = &now.Profiles
		}
		if old.QuotaDay != nil {
			old.QuotaDay = &now.QuotaDay
		}
		if old.QuotaTotal != nil {
			old.QuotaTotal = &now.QuotaTotal
		}
		if old.SM2 != nil {
			old.SM2 = &now.SM2
		}
		if old.LegacyRSA != nil {
			old.LegacyRSA = &now.LegacyRSA
		}
		if old.State != "" {
			old.State = now.State.String()
		}
		if len(old.Admins) > 0 {
			old.Admins, old.AdminsNeeded = nil, now.AdminM
			for _, spki := range now.AdminKeys {
				old.Admins = append(old.Admins, fmt.Sprintf("%x", ledger.Sum(spki)))
			}
		}
		return d.line("-", describeOrgChange(&old))
	}
	return nil
}

// line prints what goes or comes.
func (d *differ) line(sign, text string) error {
	named, err := withNames(d.ctx, d.client, text, nil)
	if err == nil {
		_, err = fmt.Fprintf(d.out, "%s %s\n", sign, named)
	}
	return err
}
