// Package home has the first page, which says whether all is well.
package home

import (
	"cmp"
	"context"
	_ "embed"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/console"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/programs/ui"
)

const (
	readTimeout = 8 * time.Second // for each of the service and the nodes

	day = 24 * time.Hour

	nearlyFull = 0.8 // of a quota
	maxQuotas  = 6   // that are listed, unless more need attention
)

//go:embed zh.json
var chinese []byte

// Areas returns the package's pages.
func Areas() []ui.Area {
	return []ui.Area{{
		Title:   "Overview",
		Path:    "/",
		Pages:   map[string]func(*ui.Request) error{"/{$}": overview},
		Chinese: chinese,
	}}
}

// A page is the overview while it is built.
type page struct {
	*ui.Request
	tone string // the worst so far: "good", "warn" or "bad"
	// complete says that the service and the nodes have answered, so that an empty list means that there is nothing.
	complete bool
}

func overview(r *ui.Request) error {
	ctx, cancel := context.WithTimeout(r.Context(), readTimeout)
	defer cancel()
	var service serviceState
	var nodes ledgerState
	var reading sync.WaitGroup
	reading.Go(func() { service = readService(ctx, r.Access) })
	reading.Go(func() { nodes = readLedger(ctx, r.Access, r.Now) })
	reading.Wait()

	p := &page{r, "good", service.err == nil && nodes.err == nil}
	p.tasks()
	p.health(service, nodes)
	p.identity()
	p.expiries(service, nodes)
	p.quotas(slices.Concat(service.Quotas, nodes.quotas))
	r.Kind = r.T("Overview")
	r.Refresh = true
	r.Title = r.T(map[string]string{
		"good": "All is well", "warn": "Something needs attention", "bad": "Something is wrong",
	}[p.tone])
	r.Badge = r.Status(map[string]string{"good": "healthy", "warn": "warning", "bad": "unhealthy"}[p.tone])
	return nil
}

// status shows a status, and lets it colour the whole page.
func (p *page) status(status string) view.Cell {
	if tone := view.ToneOf(status); tone == "bad" || tone == "warn" && p.tone == "good" {
		p.tone = tone
	}
	return p.Status(status)
}

// ifEmpty sets what a table says if it has no rows.
func (p *page) ifEmpty(s *view.Section, text string, args ...any) {
	s.Empty = p.T(text, args...)
	if !p.complete {
		s.Empty = p.T("This is not known at the moment.")
	}
}

// tasks adds the first steps of a new installation, and what waits for the admin. It reports an error only if all
// else answers, because the section on health has the cause otherwise.
func (p *page) tasks() {
	tasks, err := p.Tasks()
	first := slices.DeleteFunc(slices.Clone(tasks), func(t ui.Task) bool { return !t.First })
	if len(first) > 0 {
		s := p.Add("Get started", "")
		for _, t := range first {
			s.Links = append(s.Links, view.Cell{Text: t.Link.Text, Link: t.Link.Link, Class: ui.Primary})
		}
	}
	s := p.Table("Waiting for you", "", "Task")
	p.ifEmpty(s, "Nothing waits for you.")
	for _, t := range tasks {
		if !t.First {
			s.Row(t.Link)
		}
	}
	if err != nil && p.complete {
		s.Note = view.Clean(cli.Message(err))
		s.Empty = ""
		p.status("warning")
	}
}

func (p *page) health(service serviceState, nodes ledgerState) {
	s := p.Add("Health", "half")
	if p.Service != nil {
		p.serviceHealth(s, service)
	}
	switch r := nodes.reachability; {
	case p.Ledger == nil:
	case nodes.err != nil:
		p.Fact(s, "Ledger", p.status("unreachable").Noting(cli.Message(nodes.err)))
	case r.MayFail < 0:
		p.Fact(s, "Ledger", p.status("unhealthy").Noting(
			p.T("Writes have stopped. At least %d of the unreachable members must return.", -r.MayFail)))
	case r.Members <= 1:
		p.Fact(s, "Ledger", p.status("healthy"))
	case r.MayFail == 0:
		p.Fact(s, "Ledger", p.status("healthy").Noting(p.T("Writes stop if one more member fails.")))
	default:
		p.Fact(s, "Ledger", p.status("healthy").Noting(p.T("%d more may fail.", r.MayFail)))
	}
	for _, name := range nodes.reachability.Unreachable {
		p.status("warning")
		s.Facts = append(s.Facts, view.Fact{Label: view.Clean(name), Value: p.Status("unreachable")})
	}
	if nodes.size > 0 {
		p.Fact(s, "Log entries", view.Number(nodes.size).Noting(p.T("cosigned %s", p.Age(p.Now.Sub(nodes.cosigned)))))
	}
}

func (p *page) serviceHealth(s *view.Section, service serviceState) {
	switch report := service.Report; {
	case service.err != nil:
		p.Fact(s, "Service", p.status("unreachable").Noting(cli.Message(service.err)))
	case !report.Ready:
		p.Fact(s, "Service", p.status("unhealthy"))
	default:
		p.Fact(s, "Service", p.status("healthy"))
	}
	add := func(checks map[string]string, status string) {
		for _, name := range slices.Sorted(maps.Keys(checks)) {
			if checks[name] != "ok" {
				fault := p.status(status).Noting(checks[name])
				s.Facts = append(s.Facts, view.Fact{Label: view.Clean(name), Value: fault})
			}
		}
	}
	add(service.Report.Checks, "failed")
	add(service.Report.Warnings, "warning")
}

// identity says which roles and keys the pages have found, and so why they show what they do.
func (p *page) identity() {
	s := p.Add("You", "half")
	p.Fact(s, "Admin", view.Text(p.Admin.Name))
	var roles string
	for _, role := range p.Admin.Roles {
		roles += string(role) + " "
	}
	p.Fact(s, "Roles", view.Mono(roles))
	if p.Ledger == nil {
		return
	}
	p.Fact(s, "Keys", view.Cell{Text: view.Number(len(p.Keys)).Text, Hint: view.Clean(p.KeyDir)})
	if len(p.Keys) == 0 {
		s.Note = p.T("No signing key was found. To publish, sign or vote, bring the keys back or name their folder.")
		p.Copy(s, "With keys in another folder", "quorate ui --key-dir DIR")
	}
}

func (p *page) expiries(service serviceState, nodes ledgerState) {
	s := p.Table("Expires soon", "half", "What", "Expires")
	p.ifEmpty(s, "Nothing expires in the next %d days, except what renews itself.", int(operator.Soon/day))
	if service.unrenewedErr != nil {
		p.markUnknown(s, service.unrenewedErr)
		p.status("warning")
	} else if nodes.expiriesErr != nil {
		p.markUnknown(s, nodes.expiriesErr)
		p.status("warning")
	}
	if service.unrenewed.Count > 0 {
		p.certificates(s, service.unrenewed)
	}
	for _, holder := range nodes.holders {
		p.devices(s, holder)
	}
	all := slices.Concat(service.Expiries, nodes.expiries)
	slices.SortStableFunc(all, func(a, b daemon.Expiry) int { return a.At.Compare(b.At) })
	for _, e := range all {
		left := e.At.Sub(p.Now)
		when := view.Date(e.At)
		switch {
		case !e.Due(p.Now):
			continue
		case left <= 0:
			when = p.status("expired").Noting(when.Text)
		case left <= operator.Urgent, e.Automatic:
			when = p.status("warning").Noting(when.Text)
		}
		s.Row(p.kind(e.Kind).Noting(e.Name), when)
	}
}

// markUnknown says in a table that some of its rows could not be read, and why.
func (p *page) markUnknown(s *view.Section, err error) {
	s.Note = view.Clean(cli.Message(err))
	s.Empty = p.T("This is not known at the moment.")
}

// certificates adds one row for all issued certificates that nobody has renewed, with the first expiry.
func (p *page) certificates(s *view.Section, u operator.Unrenewed) {
	what := view.Text(p.T("Certificates that nobody has renewed: %d", u.Count))
	when := view.Date(u.First)
	if u.Count == operator.MaxUnrenewed {
		what = what.Noting(p.T("or more"))
	}
	if p.Has(admin.RoleCA) {
		what = what.To("/certificates?unrenewed=on")
	}
	if u.Urgent {
		when = p.status("warning").Noting(when.Text)
	}
	s.Row(what, when)
}

// devices adds one row for the valid devices that an organisation holds and that expire soon. If some are urgent, it
// counts only those. A failure is no warning, because the count comes from the console, which a node need not run.
func (p *page) devices(s *view.Section, holder string) {
	for _, within := range []time.Duration{operator.Urgent, operator.Soon} {
		before := p.Now.Add(within).UTC().Format(time.DateOnly)
		var list console.Inventory
		err := p.Read(&list,
			[]string{"device", "list", "--holder", holder, "--status", "good", "--expires-before", before})
		if err != nil {
			p.markUnknown(s, err)
			return
		}
		if list.Total == 0 {
			continue
		}
		when := view.Text(p.T("before %s", before))
		if within == operator.Urgent {
			when = p.status("warning").Noting(when.Text)
		}
		s.Row(view.Text(p.T("Devices: %s", view.Number(list.Total).Text)).Noting(holder).
			To(ui.Link("/devices", "holder", holder, "status", "good", "expires-before", before)), when)
		return
	}
}

func (p *page) quotas(all []daemon.QuotaUse) {
	s := p.Table("Quotas", "half", "What", "Used")
	p.ifEmpty(s, "Nothing here yet.")
	slices.SortStableFunc(all, func(a, b daemon.QuotaUse) int { return cmp.Compare(b.Ratio, a.Ratio) })
	seen := map[[2]string]bool{}
	for _, q := range all {
		id := [2]string{q.Kind, q.Name}
		used := view.Number(int(100 * q.Ratio))
		used.Text += " %"
		switch always := q.Kind == "organisation_daily" || q.Kind == "organisation_total"; {
		case seen[id]:
			continue
		case q.Ratio >= nearlyFull:
			used = p.status("warning").Noting(used.Text)
		case len(s.Rows) >= maxQuotas, q.Ratio < 0.01 && !always:
			continue
		}
		seen[id] = true
		s.Row(p.kind(q.Kind).Noting(q.Name), used)
	}
}

// kind names a kind of expiry or quota. Its hint is the name under which the runbook has the remedy.
func (p *page) kind(kind string) view.Cell {
	name, known := map[string]string{
		"admin_credential":     "Admin's token",
		"cross_certificate":    "Cross-certificate",
		"enrolment_credential": "Enrolment credential",
		"issuing_ca":           "Issuing CA",
		"key_daily":            "Certificates of a key today",
		"key_total":            "Certificates of a key in all",
		"organisation_bytes":   "Space in the log",
		"organisation_daily":   "Certificates today",
		"organisation_total":   "Certificates in all",
		"organisation_work":    "Work of contracts today",
		"registered_ca":        "Last registered CA",
		"registered_key":       "Line key or service key",
		"root_ca":              "Root CA",
		"root_crl":             "The root's CRL",
		"service_key":          "Service key",
		"tls_certificate":      "TLS certificate",
		"trust_policy":         "Trust policy",
	}[kind]
	if !known {
		return view.Mono(kind)
	}
	return view.Cell{Text: p.T(name), Hint: kind}
}
