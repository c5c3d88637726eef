package console

import (
	"cmp"
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/console/index"
	"github.com/quorate-pki/quorate/console/view"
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
		all = append(all, organisation{org, ledger.OrgID(id)})
		r.names[ledger.OrgID(id)] = org.Name
	}
	slices.SortFunc(all, func(a, b organisation) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

func organisationsPage(r *request) error {
	r.Title = r.T("Organisations")
	r.Lead = r.T("The members, vendors, operators and others that the consortium has registered.")
	s := r.Table("", "", "Name", "Legal name", "Roles", "Status", "Admin signatures")
	for _, org := range r.read.organisations() {
		if org.Name <= r.http.Form.Get("after") {
			continue
		}
		if len(s.Rows) == pageRows {
			r.more(s, "after", s.Rows[pageRows-1][0].Text)
			break
		}
		s.Row(r.orgLink(org.id), view.Text(org.LegalName), view.Text(r.List(ledger.RoleNames(org.Roles))),
			r.Status(org.State.String()),
			view.Text(r.T("%d of %d", org.AdminM, len(org.AdminKeys))))
	}
	return nil
}

func organisationPage(r *request) error {
	id, org := r.read.orgNamed(r.http.PathValue("name"))
	if org == nil {
		return ledger.ErrNotFound
	}
	r.Kind = r.T("Organisation")
	r.Title = org.Name
	r.Badge = r.Status(org.State.String())
	r.Lead = view.Clean(org.LegalName)
	r.Figure("Devices made", r.count(index.Filter{Vendor: id}).To(r.path.devices("vendor", org.Name)))
	r.Figure("Devices held", r.count(index.Filter{Holder: id}).To(r.path.devices("holder", org.Name)))
	r.Figure("Held and suspended",
		r.count(index.Filter{Holder: id, Status: index.Suspended}).To(r.path.devices("holder", org.Name, "status",
			"suspended")))
	r.Figure("Held and revoked", r.count(index.Filter{Holder: id, Status: index.Revoked}).To(r.path.devices("holder",
		org.Name, "status", "revoked")))

	var profiles, admins []string
	for _, p := range org.Profiles {
		profiles = append(profiles, profileName(p))
	}
	for _, spki := range org.AdminKeys {
		admins = append(admins, hexOf(ledger.Sum(spki)))
	}
	s := r.Add("Registration", "")
	r.Fact(s, "Roles", view.Text(r.List(ledger.RoleNames(org.Roles))))
	r.Fact(s, "Profiles", view.Text(strings.Join(profiles, ", ")))
	r.Fact(s, "Quota",
		view.Text(r.T("%s a day, %s in total", view.Number(org.QuotaDay).Text, view.Number(org.QuotaTotal).Text)))
	r.Fact(s, "Admin signatures", view.Text(r.T("%d of %d", org.AdminM, len(org.AdminKeys))))
	r.Fact(s, "Admin keys", view.Mono(strings.Join(admins, "\n")))
	if r.read.channel.Main == nil {
		r.Fact(s, "DID", view.Mono(did.Organisation(r.read.channel.Consortium, org.Name).String()))
	}
	r.Fact(s, "Log index", r.entryLink(org.LogIndex))
	r.namespaceTable("Namespaces", id)
	r.keyTable(id)
	r.authorityTable("CAs", id)
	return nil
}

// listRecords fills a table with one page of the records of a kind, in order of key. row returns nil to skip a record.
// cursor is the name of the URL's parameter that holds the last key of the previous page.
func listRecords[T any](
	r *request, s *view.Section, kind record.Kind, cursor string, row func(key []byte, rec *T) []view.Cell,
) {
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
		s.Row(cells...)
		last = hex.EncodeToString(key)
	}
}

func namespacesPage(r *request) error {
	r.Title = r.T("Namespaces")
	r.Lead = r.T("An organisation can publish only the names in its namespaces.")
	r.namespaceTable("", ledger.OrgID{})
	return nil
}

// namespaceTable lists the namespaces of an owner, or all if the owner is zero.
func (r *request) namespaceTable(title string, owner ledger.OrgID) {
	s := r.Table(title, "", "Namespace", "Type", "Owner", "Status", "Log index")
	listRecords(r, s, record.KindNamespace, "namespace", func(_ []byte, n *record.GrantedNamespace) []view.Cell {
		if !owner.IsZero() && n.Owner != owner {
			return nil
		}
		status := "active"
		if n.Ended != 0 {
			status = "ended"
		}
		return []view.Cell{
			view.Mono(n.Value), view.Text(ledger.NamespaceTypeName(n.Type)), r.orgLink(n.Owner), r.Status(status),
			r.entryLink(n.LogIndex),
		}
	})
	slices.SortFunc(s.Rows, func(a, b []view.Cell) int {
		return cmp.Or(cmp.Compare(a[2].Text, b[2].Text), cmp.Compare(a[1].Text, b[1].Text),
			cmp.Compare(a[0].Text, b[0].Text))
	})
}

func (r *request) keyTable(owner ledger.OrgID) {
	s := r.Table("Line and service keys", "", "Key", "Status", "Rights", "Certificates", "Log index")
	listRecords(r, s, record.KindRegistry, "key", func(id []byte, k *record.RegisteredKey) []view.Cell {
		if k.Owner != owner || k.Line == nil {
			return nil
		}
		status := "active"
		now := ledger.MillisOf(r.now)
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
		return []view.Cell{
			view.ShortID(hex.EncodeToString(id)), r.Status(status),
			view.Text(strings.Join(ledger.RightNames(k.Line.Rights), ", ")), view.Number(usage.Total),
			r.entryLink(k.LogIndex),
		}
	})
}

func authoritiesPage(r *request) error {
	r.Title = r.T("Certificate authorities")
	r.Lead = r.T("Organisations register their own CAs to publish the certificates that these issue.")
	r.authorityTable("", ledger.OrgID{})
	return nil
}

// authorityTable lists the CAs of an owner, or all if the owner is zero.
func (r *request) authorityTable(title string, owner ledger.OrgID) {
	s := r.Table(title, "", "Subject", "Owner", "Status", "Namespaces", "Certificates", "Expires", "Log index")
	listRecords(r, s, record.KindCA, "ca", func(_ []byte, ca *record.CA) []view.Cell {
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
		return []view.Cell{
			view.Text(formatName(ca.Name)), r.orgLink(ca.Owner), r.Status(status),
			view.Mono(strings.Join(namespaces, "\n")),
			view.Number(counts.Published), view.Date(time.Unix(ca.NotAfter, 0)), r.entryLink(ca.LogIndex),
		}
	})
}
