package stepca

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/enroll"
)

// maxListed is how many items of a list a description has. JSON has them all.
const maxListed = 20

const (
	strandedHeading = "These certificates stay valid, but cannot be renewed:"
	alteredHeading  = "These certificates change when they are renewed:"
)

// A text collects the lines of a description.
type text []string

func (t *text) line(format string, args ...any) { *t = append(*t, fmt.Sprintf(format, args...)) }

// field adds a label with its values, unless there are none.
func (t *text) field(label string, values ...string) {
	if joined := strings.Join(values, ", "); joined != "" {
		t.line("  %-14s %s", label, joined)
	}
}

// list adds a heading with one line for each item, unless there are none.
func (t *text) list(heading string, items []string) {
	if len(items) > 0 {
		*t = append(*t, "", heading)
	}
	for _, item := range items {
		t.line("  %s", item)
	}
}

func abridge(items []string) []string {
	if len(items) <= maxListed {
		return items
	}
	return append(items[:maxListed:maxListed], fmt.Sprintf("and %d more, which --json lists", len(items)-maxListed))
}

// Describe returns the lines that an admin reads before they confirm the plan. They may have any characters.
func (p *Plan) Describe() []string {
	t := text{"Quorate takes over this step-ca:"}
	t.field("issuing CA", p.Issuer)
	t.field("database", p.Database)
	t.field("URL", p.URL)
	t.field("listens on", p.Listen)
	t.field("plain HTTP on", p.ListenHTTP)
	t.field("own names", p.Hosts...)
	t.field("namespaces", p.Namespaces...)
	limits := p.Limits.WithDefaults()
	t.field("daily limits", fmt.Sprintf("%d for an account, %d for an open directory, %d renewals of a certificate",
		limits.Account, limits.Open, limits.Renewals))
	t.list("Quorate also serves CMP, EST, SCEP and CRLs there, keeps login off, and opens these ports:", p.Listeners)
	for _, g := range p.Grants {
		g.describe(&t)
	}
	t.list("Not carried over:", p.Dropped)
	t.certificates(strandedHeading, p.Stranded)
	t.certificates(alteredHeading, p.Altered)
	t.list("Warnings:", abridge(p.Warnings))
	return t
}

func (t *text) certificates(heading string, certs []Stranded) {
	var lines []string
	for _, c := range certs {
		lines = append(lines, fmt.Sprintf("%s (serial %s, until %s): %s", c.Name, c.Serial,
			c.Expires.UTC().Format(time.RFC3339), c.Why))
	}
	t.list(heading, abridge(lines))
}

func (g *Grant) describe(t *text) {
	s := g.Settings
	*t = append(*t, "", fmt.Sprintf("The %s provisioner %q becomes a credential:", g.Type, g.Provisioner))
	if s.Disabled {
		t.field("SWITCHED OFF", g.Off...)
	}
	switch {
	case s.Open:
		t.field("enrolment", "anybody who passes a challenge")
	case s.Directory != "":
		t.field("enrolment", "accounts with an external binding, after a challenge")
	default:
		t.field("enrolment", "none; its certificates can only be renewed")
	}
	var granted, denied, networks []string
	for _, r := range s.Policy {
		if r.Action == enroll.Deny {
			denied = append(denied, r.Name)
		} else {
			granted = append(granted, r.Name)
		}
	}
	for _, network := range s.Networks {
		networks = append(networks, network.String())
	}
	t.field("names", granted...)
	t.field("except", denied...)
	if s.Wildcards {
		t.field("wildcards", "yes")
	}
	if s.Directory != "" {
		t.field("challenges", cmp.Or(strings.Join(s.Challenges, ", "), strings.Join(enroll.ChallengeTypes(), ", ")))
	}
	t.field("networks", networks...)
	t.field("no address for", abridge(g.Unresolved)...)
	t.field("lifetime", (time.Duration(g.Template.Validity) * time.Second).String())
	t.field("usages", g.Usages...)
	if s.Open && g.Usages[len(g.Usages)-1] == clientAuth {
		t.field("warning", "as with step-ca, everything that trusts the whole CA admits these holders as clients")
	}
}

// Summary returns one sentence with the counts.
func (r *Report) Summary() string {
	return fmt.Sprintf("Newly imported: %d certificates, %d revocations and %d ACME accounts.",
		r.Certificates, r.Revocations, r.Accounts)
}

// Describe returns the lines about what needs an admin's attention. They may have any characters.
func (r *Report) Describe() []string {
	var t text
	t.list("step-ca has changed since the plan was made:", r.Changes)
	t.certificates(strandedHeading, r.Stranded)
	t.certificates(alteredHeading, r.Altered)
	t.list("Warnings:", abridge(r.Warnings))
	return t
}

// Summary returns one sentence with the counts.
func (h *HandedBack) Summary() string {
	return fmt.Sprintf("New at step-ca: %d certificates, %d revocations, %d deactivated ACME accounts and %d removed binding keys.", h.Certificates, h.Revocations, h.Accounts, h.Bindings)
}

// Describe returns the lines about what needs an admin's attention. They may have any characters.
func (h *HandedBack) Describe() []string {
	var t text
	t.list("These provisioners will work again, although their credentials are revoked or switched off:", h.Reopened)
	t.certificates("These certificates are now on hold at step-ca, which would otherwise renew them for ever:", h.Held)
	return t
}
