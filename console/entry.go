package console

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strconv"
	"strings"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/console/index"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// maxScanned is the number of entries after which a page of the log ends even if it is not full.
const maxScanned = 2000

// entriesPage lists the log from its end. It shows only operations unless the query asks for all entries, because an
// idle log grows by an entry for each empty block.
func entriesPage(r *request) error {
	all := r.http.Form.Has("all")
	r.Title = r.T("Log")
	s := r.Table("Recent entries", "", "Event", "Block time", "Log index")
	s.Tabs = []view.Cell{
		view.Text(r.T("Operations")).To(r.Base + "/entries").CurrentIf(!all),
		view.Text(r.T("All entries")).To("?all").CurrentIf(all),
	}
	s.Empty = r.T("This part of the log has no operations.")
	next := min(cmp.Or(r.before(), r.head.Size), r.head.Size)
	for scanned := 0; next > 0 && scanned < maxScanned && len(s.Rows) < pageRows && r.read.err == nil; scanned++ {
		next--
		if e := r.read.entry(next); all || e.args != nil {
			m := r.moment(e, true)
			s.Row(m.What.To(cmp.Or(m.What.Link, m.Entry.Link)), m.When, m.Entry)
		}
	}
	if next > 0 {
		r.more(s, "before", strconv.FormatUint(next, 10))
	}
	return nil
}

// entryPage shows a log entry. It redirects to the page of an identity certificate's device, or of a proposal.
func entryPage(r *request) error {
	at, err := r.pathIndex()
	if err != nil {
		return err
	}
	e := r.read.entry(at)
	_, operator := e.args.(*ledger.Issue)
	switch {
	case r.read.err != nil:
		return r.read.err
	case operator:
		r.operatorCertificate(at)
		return nil
	case e.Call != nil:
		r.call(at, e.Call)
		return nil
	case e.effects.FirstStatus() == ledger.Revoked: // It claims no device, so it has a page of its own.
		r.revokedInAdvance(at, e.effects.Advance)
		return nil
	case e.Publication != nil && e.effects.Device != nil:
		r.redirect = r.path.certificate(*e.effects.Device, at)
		return nil
	case e.Proposal != nil:
		r.redirect = r.path.proposal(at)
		return nil
	}
	r.Kind = r.T("Log entry")
	r.Title = "#" + strconv.FormatUint(at, 10)
	s := r.Add("Summary", "")
	m := r.moment(e, true)
	r.Fact(s, "Event", m.What)
	if e.args != nil {
		r.Fact(s, "Block time", view.Timestamp(e.effects.Time.Time()))
	}
	for _, op := range e.Operations() {
		x := r.read.describeOperation(op)
		for _, d := range x.Details {
			r.Fact(s, d.Label, r.Detail(d.Label, d.Value))
		}
		for _, k := range x.Keys {
			r.Fact(s, "registers", r.Key(k))
		}
	}
	s.Links = r.entryLinks(at)
	r.Add("Content", "").Code = view.Lines(r.formatJSON(struct {
		wire.Event
		Entry []byte `json:"entry,omitempty"` // hides the raw bytes
	}{Event: e.Event}, "  "))
	return nil
}

// revokedInAdvance shows an identity certificate that was revoked before it was published.
func (r *request) revokedInAdvance(at uint64, a *ledger.AdvanceEffect) {
	c := r.read.certificate(at, record.EntryStatus{Status: ledger.Revoked, Cause: a.LogIndex, Reason: a.Reason})
	if c == nil {
		return
	}
	r.Kind = r.T("Log entry")
	r.Title = "#" + strconv.FormatUint(at, 10)
	r.alert("This certificate is %s", r.statusOf(c), c)
	r.certificateSection("Identity certificate", "wide", c)
}

// entryLinks links to the neighbours and the receipt of a log entry.
func (r *request) entryLinks(at uint64) (links []view.Cell) {
	if at > 0 {
		links = append(links, view.Text(r.T("Previous entry")).To(r.entryLink(at-1).Link))
	}
	if at+1 < r.head.Size {
		links = append(links, view.Text(r.T("Next entry")).To(r.entryLink(at+1).Link))
	}
	return append(links, view.Text(r.T("Get the receipt")).To(r.path.receipt(at)))
}

// formatJSON formats a value as JSON, on one line if indent is empty.
func (r *request) formatJSON(value any, indent string) string {
	var out strings.Builder
	encoder := json.NewEncoder(&out)
	encoder.SetIndent("", indent)
	encoder.SetEscapeHTML(false) // The template escapes it.
	r.ok(encoder.Encode(value))
	return out.String()
}

// decodeJSON decodes a value for formatJSON, which then shows characters such as < in place of their escapes.
func (r *request) decodeJSON(encoded []byte) (value any) {
	decoder := json.NewDecoder(bytes.NewReader(encoded))
	decoder.UseNumber()
	r.ok(decoder.Decode(&value))
	return value
}

func (r *request) operatorCertificate(at uint64) {
	c := r.read.operatorCertificate(at)
	if c == nil {
		return
	}
	r.Kind = r.T("Operator certificate")
	r.Title = view.Clean(nameIn(c.Certificate))
	r.Badge = r.status(c).Noting("")
	r.alert("This certificate is %s", r.statusOf(c), c)
	s := r.certificateSection("Certificate", "wide", c)
	r.Fact(s, "Operator", r.orgLink(*c.entry.effects.Owner))
	if device := c.entry.effects.Device; device != nil {
		r.Fact(s, "Device", r.deviceLink(*device))
	}
	r.receiptSection(c)
}

// nameIn returns the first DNS name of a certificate, or else its subject.
func nameIn(c *profile.Certificate) string {
	if len(c.DNSNames) > 0 {
		return c.DNSNames[0]
	}
	return formatName(c.Subject)
}

// deviceLink links to a device by its serial.
func (r *request) deviceLink(hash ledger.Hash) view.Cell {
	var rec record.Device
	if !r.read.record(record.KindDevice, hash[:], &rec) {
		return view.Cell{}
	}
	c := r.read.certificate(rec.LogIndex, record.EntryStatus{})
	if c == nil {
		return view.Cell{}
	}
	serial, _ := index.Serial(c.Certificate, &c.entry.effects)
	return view.Mono(serial).To(r.path.device(hash))
}

// moment describes a log entry for a timeline. With nameDevice, it names and links the device that the entry concerns.
func (r *request) moment(e logEntry, nameDevice bool) view.Moment {
	when := e.effects.Time.Time()
	m := view.Moment{
		When:  view.Cell{Text: r.Age(r.now.Sub(when)), Hint: view.Timestamp(when).Text},
		Entry: r.entryLink(e.LogIndex),
	}
	m.What, m.Tone = r.describe(e)
	if e.args == nil { // Only an operation has a time.
		m.When = view.Cell{}
		return m
	}
	if !nameDevice {
		m.When = view.Timestamp(when)
		return m
	}
	device := e.effects.Device
	if change, ok := e.args.(*ledger.StatusChange); ok && device == nil {
		if key, err := record.ReadKey(r.read.get, change.Target); r.ok(err) && key != nil {
			device = &key.Device
		}
	}
	if device != nil {
		link := r.deviceLink(*device)
		m.What.Text = r.T("%s: %s", link.Text, m.What.Text)
		m.What.Link = link.Link
	}
	return m
}

// describe says in a few words what a log entry did. It words the events of a device's timeline from their effects.
func (r *request) describe(e logEntry) (what view.Cell, tone string) {
	if len(e.BulkRevocations) > 0 {
		var causes []string
		for _, c := range e.BulkRevocations {
			causes = append(causes, r.T(c.Scope), c.Reason)
		}
		return view.Text(r.T("Bulk revocation")).Noting(strings.Join(causes, ", ")), "bad"
	}
	switch a := e.args.(type) {
	case *ledger.Publish:
		return view.Text(r.T("Published by %s", r.read.nameOf(e.Publication.Owner))), "good"
	case *ledger.Foreign:
		return view.Text(r.T("Published by %s without its vendor", r.read.nameOf(e.Publication.Owner))), "good"
	case *ledger.Issue:
		return view.Text(r.T("Operator certificate issued by %s", r.read.nameOf(e.Publication.Owner))), "good"
	case *ledger.Rekey:
		return view.Text(r.T("Key replaced")), "accent"
	case *ledger.Transfer:
		return view.Text(r.T("Transferred to %s", r.read.nameOf(e.Lifecycle.Holder))), "accent"
	case *ledger.Return:
		return view.Text(r.T("Returned to %s", r.read.nameOf(e.Lifecycle.Holder))), "accent"
	case *ledger.Activate:
		return view.Text(r.T("Activated by %s", r.read.nameOf(e.Lifecycle.Holder))), "accent"
	case *ledger.Retire:
		return view.Text(r.T("Retired")), "bad"
	case *ledger.StatusChange:
		return r.describeChange(a, &e.effects)
	case *ledger.AdvanceStatus:
		return r.describeChange(a.Change(), &e.effects)
	case *ledger.Call:
		return view.Text(r.T("%s called %s.%s",
			e.Call.Submitter, a.Contract, a.Command)).Noting(r.arguments(e.Call)), "plain"
	case *ledger.Propose:
		return view.Text(r.T("Proposal: %s", r.ProposalTitle(a.Title))).To(r.path.proposal(e.LogIndex)), "accent"
	case *ledger.Vote:
		return view.Text(r.T("Vote on proposal %d: %s",
			a.Proposal, r.T(e.Vote.Choice))).To(r.path.proposal(a.Proposal)), "accent"
	}
	if operations := e.Operations(); len(operations) > 0 {
		return r.Summary(r.read.describeOperation(operations[0])), "plain"
	}
	return view.Text(r.T(map[string]string{
		"transaction": "Transaction", "epoch": "End of a block", "write": "Contract write",
		"opening": "Start of a new log",
	}[e.Kind])), "plain"
}

func (r *request) describeChange(c *ledger.StatusChange, effects *ledger.Effects) (what view.Cell, tone string) {
	subject := r.T("Certificate")
	switch {
	case c.Scope == ledger.ScopeCustody:
		subject = r.T("Activation")
	case c.Scope == ledger.ScopeKey:
		subject = r.T("Key")
	case effects.Profile == ledger.OperatorProfile:
		subject = r.T("Operator certificate")
	}
	by := r.T([]string{
		"", "by the key itself", "by a line or service key", "by the holder", "by the owner", "by the consortium",
	}[min(effects.Authority, ledger.ByQuorum)])
	switch c.Action {
	case ledger.Suspend:
		return view.Text(r.T("%s suspended", subject)).Noting(by), "warn"
	case ledger.Resume:
		return view.Text(r.T("%s resumed", subject)).Noting(by), "good"
	}
	return view.Text(r.T("%s revoked", subject)).Noting(by + ", " + ledger.ReasonName(c.Reason)), "bad"
}
