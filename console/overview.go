package console

import (
	"slices"
	"time"

	"github.com/quorate-pki/quorate/console/index"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/reason"
)

// lateCosignature is how far a member's last cosignature may be behind the newest before the member is shown as late.
const lateCosignature = 2 * time.Minute

func overviewPage(r *request) error {
	health, err := r.c.Health(r.ctx)
	if err != nil {
		return err
	}
	r.Kind = r.T("Channel %s", r.c.Channel)
	r.Title = r.Consortium
	r.Badge = r.Status("healthy")
	if !health.OK {
		r.Badge = r.Status("unhealthy")
		r.Problem = view.Clean(health.Error)
	}
	totals, since, err := r.c.Index.Totals(r.ctx)
	code, _ := reason.CodeOf(err)
	indexed := code != reason.IndexUnavailable // The members' health is shown even without the index.
	if indexed && r.ok(err) {
		r.Figure("Devices", r.count(index.Filter{}).To(r.Base+"/devices").Noting(r.T("good: %s",
			r.count(index.Filter{Status: index.Good}).Text)))
		r.Figure("Certificates",
			view.Number(totals.Published).Noting(r.T("revoked: %s", view.Number(totals.Revoked).Text)))
		r.charts(since, totals.Published == 0)
	}
	r.Figure("Log entries", view.Number(r.head.Size).To(r.Base+"/entries").Noting(r.T("cosigned %s",
		r.Age(r.now.Sub(r.head.Time)))))
	r.Figure("Block height", view.Number(r.head.Height).Noting(r.T("lag in blocks: %d", health.Lag)))
	r.memberTable(health)
	if indexed {
		entries, err := r.c.Index.Entries(r.ctx, index.Latest, 0, 5)
		r.ok(err)
		s := r.Add("Latest operations", "half")
		s.Links = []view.Cell{view.Text(r.T("Show the log")).To(r.Base + "/entries")}
		for _, entry := range entries {
			s.Timeline = append(s.Timeline, r.moment(r.read.entry(entry), true))
		}
	}
	return nil
}

func (r *request) count(f index.Filter) view.Cell {
	n, err := r.c.Index.Count(r.ctx, f, r.now)
	r.ok(err)
	return view.Number(n)
}

func (r *request) memberTable(health Health) {
	s := r.Table("Members", "half", "Member", "Status", "Last cosignature")
	s.Note = r.T("A block is final once %d of %d members have cosigned it.", r.members.Quorum, len(r.members.Members))
	var unreachable []string
	if health.Reachability != nil {
		unreachable = health.Reachability.Unreachable
		s.Note += " " + r.margin(health.Reachability.MayFail)
	}
	for _, m := range r.members.Members {
		var roles []string
		if m.Name == health.Leader {
			roles = append(roles, "leader")
		}
		if m.Name == r.c.Member {
			roles = append(roles, "this node")
		}
		status := "silent"
		age := view.Text("")
		if last := health.Cosigned[m.Name]; !last.IsZero() {
			status = "online"
			age = view.Cell{Text: r.Age(r.now.Sub(last)), Hint: view.Timestamp(last).Text}
			if r.head.Time.Sub(last) > lateCosignature || !health.OK && r.now.Sub(last) > lateCosignature {
				status = "late"
			}
		}
		if slices.Contains(unreachable, m.Name) {
			status = "unreachable"
		}
		s.Row(view.Text(m.Name).To(r.orgLink(m.Org).Link).Noting(r.List(roles)), r.Status(status), age)
	}
}

// margin says how many more members may fail, or how many must return.
func (r *request) margin(mayFail int) string {
	switch {
	case mayFail < 0:
		return r.T("Writes have stopped. At least %d of the unreachable members must return.", -mayFail)
	case mayFail == 0:
		return r.T("Writes stop if one more member fails.")
	}
	return r.T("%d more may fail.", mayFail)
}

// A span is a range of time that the charts can show.
type span struct {
	name, label string
	width       time.Duration
	buckets     int
	layout      string // of a bucket's start
}

// charts adds the two charts. By default they show the shortest span that has all publications, and at most a month.
func (r *request) charts(since time.Time, empty bool) {
	spans := []span{{"hour", "1 h", time.Minute, 60, "15:04"}, {"day", "24 h", time.Hour, 24, "15:04"},
		{"month", "30 d", 24 * time.Hour, 30, "01-02"}, {"year", "1 y", 7 * 24 * time.Hour, 52, "2006-01"}}
	shown := spans[2]
	for _, s := range []span{spans[1], spans[0]} {
		if empty || r.now.Sub(since) < s.width*time.Duration(s.buckets-1) {
			shown = s
		}
	}
	for _, s := range spans {
		if s.name == r.http.Form.Get("span") {
			shown = s
		}
	}
	buckets, err := r.c.Index.Activity(r.ctx, shown.width, shown.buckets, r.now)
	if !r.ok(err) {
		return
	}
	published := r.Add("Publications", "half")
	revoked := r.Add("Revocations", "half")
	published.Chart = r.chart(buckets, shown, "accent", func(b index.Bucket) int64 { return b.Published })
	revoked.Chart = r.chart(buckets, shown, "bad", func(b index.Bucket) int64 { return b.Revoked })
	for _, s := range spans {
		published.Tabs = append(published.Tabs,
			view.Text(r.T(s.label)).To(r.with("span", s.name)).CurrentIf(s == shown))
	}
	revoked.Tabs = published.Tabs
}

func (r *request) chart(buckets []index.Bucket, shown span, tone string, value func(index.Bucket) int64) *view.Chart {
	var total int64
	columns := make([]view.Column, len(buckets))
	every := int64(len(buckets)+3) / 4
	for i, b := range buckets {
		total += value(b)
		columns[i] = view.Column{Value: value(b), Name: view.Timestamp(b.Start).Text}
		if b.Start.Unix()/int64(shown.width.Seconds())%every == 0 && i > 1 && i < len(buckets)-2 {
			columns[i].Label = b.Start.Format(shown.layout)
		}
	}
	return view.NewChart(tone, r.T("%s in this period. Times are UTC.", view.Number(total).Text), columns)
}
