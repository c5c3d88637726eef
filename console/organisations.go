package console

import (
	"cmp"
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/console/index"
	"github.com/quorate-pki/quorate/identity/did"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

type organisation struct {
	*record.Org
	id ledger.OrgID
}

// organisations returns the organisations by name. There are few, because the members vote on each.
func (r *reader) organisations() (all []organisation) {
	for id, org := range records[record.Org](r, record.KindOrg, nil, nil) {
		all, r.names[ledger.OrgID(id)] = append(all, organisation{org, ledger.OrgID(id)}), org.Name
	}
	slices.SortFunc(all, func(a, b organisation) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

func organisationsPage(r *request) error {
	r.Title, r.Lead = r.T("Organisations"),
		r.T("The members, vendors, operators and others that the consortium has registered.")
	s := r.table("", "", "Name", "Legal name", "Roles", "Status", "Admin signatures")
	for _, org := range r.read.organisations() {
		if org.Name <= r.http.Form.Get("after") {
			continue
		}
		if len(s.Rows) == pageRows {
			r.more(s, "after", s.Rows[pageRows-1][0].Text)
			break
		}
		s.row(r.orgLink(org.id), text(org.LegalName), text(r.list(ledger.RoleNames(org.Roles))),
			r.badge(org.State.String()),
			text(r.T("%d of %d", org.AdminM, len(org.AdminKeys))))
	}
	return nil
}

func organisationPage(r *request) error {
	id, org := r.read.orgNamed(r.http.PathValue("name"))
	if org == nil {
		return ledger.ErrNotFound
	}
	r.Kind, r.Title, r.Badge, r.Lead = r.T("Organisation"), org.Name, r.badge(org.State.String()), clean(org.LegalName)
	r.figure("Devices made", r.count(index.Filter{Vendor: id}).to(r.path.devices("vendor", org.Name)))
	r.figure("Devices held", r.count(index.Filter{Holder: id}).to(r.path.devices("holder", org.Name)))
	r.figure("Held and suspended",
		r.count(index.Filter{Holder: id, Status: index.Suspended}).to(r.path.devices("holder", org.Name, "status",
			"suspended")))
	r.figure("Held and revoked", r.count(index.Filter{Holder: id, Status: index.Revoked}).to(r.path.devices("holder",
		org.Name, "status", "revoked")))

	var profiles, admins []string
	for _, p := range org.Profiles {
		profiles = append(profiles, profileName(p))
	}
	for _, spki := range org.AdminKeys {
		admins = append(admins, hexOf(ledger.Sum(spki)))
	}
	s := r.add("Registration", "")
	r.fact(s, "Roles", text(r.list(ledger.RoleNames(org.Roles))))
	r.fact(s, "Profiles", text(strings.Join(profiles, ", ")))
	r.fact(s, "Quota", text(r.T("%s a day, %s in total", number(org.QuotaDay).Text, number(org.QuotaTotal).Text)))
	r.fact(s, "Admin signatures", text(r.T("%d of %d", org.AdminM, len(org.AdminKeys))))
	r.fact(s, "Admin keys", mono(strings.Join(admins, "\n")))
	if r.read.channel.Main == nil {
		r.fact(s, "DID", mono(did.Organisation(r.read.channel.Consortium, org.Name).String()))
	}
	r.fact(s, "Log index", r.entryLink(org.LogIndex))
	r.namespaceTable("Namespaces", id)
	r.keyTable(id)
	r.authorityTable("CAs", id)
	return nil
}

// listRecords fills a table with one page of the records of a kind, in order of key. row returns nil to skip a record.
// cursor is the name of the URL's parameter that holds the last key of the previous page.
func listRecords[T any](r *request, s *section, kind record.Kind, cursor string, row func(key []byte, rec *T) []cell) {
	after, _ := hex.DecodeString(r.http.Form.Get(cursor))
	if len(after) == 0 {
		after = nil
	}
	var last string
	for key, rec := range records[T](r.read, kind, nil, after) {
		cells := row(key, rec)
		if cells == nil {
			continue
		}
		if len(s.Rows) == pageRows {
			r.more(s, cursor, last)
			break
		}
		s.row(cells...)
		last = hex.EncodeToString(key)
	}
}

func namespacesPage(r *request) error {
	r.Title, r.Lead = r.T("Namespaces"), r.T("An organisation can publish only the names in its namespaces.")
	r.namespaceTable("", ledger.OrgID{})
	return nil
}

// namespaceTable lists the namespaces of an owner, or all if the owner is zero.
func (r *request) namespaceTable(title string, owner ledger.OrgID) {
	s := r.table(title, "", "Namespace", "Type", "Owner", "Status", "Log index")
	listRecords(r, s, record.KindNamespace, "namespace", func(_ []byte, n *record.GrantedNamespace) []cell {
		if !owner.IsZero() && n.Owner != owner {
			return nil
		}
		status := "active"
		if n.Ended != 0 {
			status = "ended"
		}
		return []cell{
			mono(n.Value), text(ledger.NamespaceTypeName(n.Type)), r.orgLink(n.Owner), r.badge(status),
			r.entryLink(n.LogIndex),
		}
	})
	slices.SortFunc(s.Rows, func(a, b []cell) int {
		return cmp.Or(cmp.Compare(a[2].Text, b[2].Text), cmp.Compare(a[1].Text, b[1].Text),
			cmp.Compare(a[0].Text, b[0].Text))
	})
}

func (r *request) keyTable(owner ledger.OrgID) {
	s := r.table("Line and service keys", "", "Key", "Status", "Rights", "Certificates", "Log index")
	listRecords(r, s, record.KindRegistry, "key", func(id []byte, k *record.RegisteredKey) []cell {
		if k.Owner != owner || k.Line == nil {
			return nil
		}
		status, now := "active", ledger.MillisOf(r.now)
		switch {
		case len(k.BulkRevocations) > 0:
			status = "revoked"
		case k.Line.Expires != 0 && k.Line.Expires <= now:
			status = "expired"
		case k.Line.NotBefore > now:
			status = "waiting"
		}
		var usage record.Usage
		r.read.record(record.KindUsage, id, &usage)
		return []cell{
			shortID(hex.EncodeToString(id)), r.badge(status),
			text(strings.Join(ledger.RightNames(k.Line.Rights), ", ")), number(usage.Total), r.entryLink(k.LogIndex),
		}
	})
}

func authoritiesPage(r *request) error {
	r.Title, r.Lead = r.T("Certificate authorities"),
		r.T("Organisations register their own CAs to publish the certificates that these issue.")
	r.authorityTable("", ledger.OrgID{})
	return nil
}

// authorityTable lists the CAs of an owner, or all if the owner is zero.
func (r *request) authorityTable(title string, owner ledger.OrgID) {
	s := r.table(title, "", "Subject", "Owner", "Status", "Namespaces", "Certificates", "Expires", "Log index")
	listRecords(r, s, record.KindCA, "ca", func(_ []byte, ca *record.CA) []cell {
		if !owner.IsZero() && ca.Owner != owner {
			return nil
		}
		var namespaces []string
		for _, id := range ca.Namespaces {
			namespaces = append(namespaces, r.read.nameOf(id.String()))
		}
		switch ca.Coverage {
		case ledger.AllDomains:
			namespaces = []string{"dns:*", "plmn:*"}
		case ledger.AllNamespaces:
			namespaces = []string{"*"}
		}
		revocations, err := r.read.get.BulkRevocations(ca.Key[:])
		r.ok(err)
		status := "active"
		if len(revocations) > 0 {
			status = "revoked"
		} else if ca.NotAfter < r.now.Unix() {
			status = "expired"
		}
		counts, err := r.c.Index.EndorsedBy(r.ctx, ca.Key)
		r.ok(err)
		return []cell{
			text(formatName(ca.Name)), r.orgLink(ca.Owner), r.badge(status), mono(strings.Join(namespaces, "\n")),
			number(counts.Published), date(time.Unix(ca.NotAfter, 0)), r.entryLink(ca.LogIndex),
		}
	})
}
