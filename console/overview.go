package console

import (
	"slices"
	"strconv"
	"time"

	"github.com/quorate-pki/quorate/console/index"
	"github.com/quorate-pki/quorate/reason"
)

// lateCosignature is how far a member's last cosignature may be behind the newest before the member is shown as late.
const lateCosignature = 2 * time.Minute

func overviewPage(r *request) error {
	health, err := r.c.Health(r.ctx)
	if err != nil {
		return err
	}
	r.Kind, r.Title, r.Badge = r.T("Channel %s", r.c.Channel), r.Consortium, r.badge("healthy")
	if !health.OK {
		r.Badge, r.Problem = r.badge("unhealthy"), clean(health.Error)
	}
	totals, since, err := r.c.Index.Totals(r.ctx)
	code, _ := reason.CodeOf(err)
	indexed := code != reason.IndexUnavailable // The members' health is shown even without the index.
	if indexed && r.ok(err) {
		r.figure("Devices", r.count(index.Filter{}).to(r.Base+"/devices").noting(r.T("good: %s",
			r.count(index.Filter{Status: index.Good}).Text)))
		r.figure("Certificates", number(totals.Published).noting(r.T("revoked: %s", number(totals.Revoked).Text)))
		r.charts(since, totals.Published == 0)
	}
	r.figure("Log entries", number(r.head.Size).to(r.Base+"/entries").noting(r.T("cosigned %s",
		r.age(r.now.Sub(r.head.Time)))))
	r.figure("Block height", number(r.head.Height).noting(r.T("lag in blocks: %d", health.Lag)))
	r.memberTable(health)
	if indexed {
		entries, err := r.c.Index.Entries(r.ctx, index.Latest, 0, 5)
		r.ok(err)
		s := r.add("Latest operations", "half")
		s.Links = []cell{text(r.T("Show the log")).to(r.Base + "/entries")}
		for _, entry := range entries {
			s.Timeline = append(s.Timeline, r.moment(r.read.entry(entry), true))
		}
	}
	return nil
}

func (r *request) count(f index.Filter) cell {
	n, err := r.c.Index.Count(r.ctx, f, r.now)
	r.ok(err)
	return number(n)
}

func (r *request) memberTable(health Health) {
	s := r.table("Members", "half", "Member", "Status", "Last cosignature")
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
		status, age := "silent", text("")
		if last := health.Cosigned[m.Name]; !last.IsZero() {
			status, age = "online", cell{Text: r.age(r.now.Sub(last)), Hint: timestamp(last).Text}
			if r.head.Time.Sub(last) > lateCosignature || !health.OK && r.now.Sub(last) > lateCosignature {
				status = "late"
			}
		}
		if slices.Contains(unreachable, m.Name) {
			status = "unreachable"
		}
		s.row(text(m.Name).to(r.orgLink(m.Org).Link).noting(r.list(roles)), r.badge(status), age)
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
	published, revoked := r.add("Publications", "half"), r.add("Revocations", "half")
	published.Chart = r.chart(buckets, shown, "accent", func(b index.Bucket) int64 { return b.Published })
	revoked.Chart = r.chart(buckets, shown, "bad", func(b index.Bucket) int64 { return b.Revoked })
	for _, s := range spans {
		published.Tabs = append(published.Tabs, text(r.T(s.label)).to(r.with("span", s.name)).currentIf(s == shown))
	}
	revoked.Tabs = published.Tabs
}

// A chart is a bar chart. Its coordinates are percentages, so that it fits any width without scaling its labels.
type chart struct {
	Tone, Summary string
	Bars          []bar
	Grid          []mark // horizontal lines
	Ticks         []mark // labels of the time axis
}

type bar struct{ X, Y, Width, Height, Hint string }

type mark struct{ At, Label string }

func percent(f float64) string { return strconv.FormatFloat(100*f, 'f', 2, 64) + "%" }

func (r *request) chart(buckets []index.Bucket, shown span, tone string, value func(index.Bucket) int64) *chart {
	var most, total int64
	for _, b := range buckets {
		most, total = max(most, value(b)), total+value(b)
	}
	top := axisTop(most)
	c := &chart{Tone: tone, Summary: r.T("%s in this period. Times are UTC.", number(total).Text),
		Grid: []mark{{percent(0), abbreviate(top)}, {percent(0.5), abbreviate(top / 2)}, {percent(1), "0"}}}
	slot, every := 1/float64(len(buckets)), int64(len(buckets)+3)/4
	for i, b := range buckets {
		if n := value(b); n > 0 {
			height := max(float64(n)/float64(top), 0.01)
			c.Bars = append(c.Bars, bar{percent((float64(i) + 0.14) * slot), percent(1 - height), percent(0.72 * slot),
				percent(height),
				timestamp(b.Start).Text + ": " + number(n).Text})
		}
		if b.Start.Unix()/int64(shown.width.Seconds())%every == 0 && i > 1 && i < len(buckets)-2 {
			c.Ticks = append(c.Ticks, mark{percent((float64(i) + 0.5) * slot), b.Start.Format(shown.layout)})
		}
	}
	return c
}

// axisTop returns a round, even number that is at least n.
func axisTop(n int64) int64 {
	for unit := int64(1); ; unit *= 10 {
		for _, factor := range []int64{2, 4, 6, 8, 10} {
			if factor*unit >= n {
				return factor * unit
			}
		}
	}
}

// abbreviate shortens a round number.
func abbreviate(n int64) string {
	switch {
	case n >= 1e6:
		return strconv.FormatInt(n/1e6, 10) + "M"
	case n >= 1e3:
		return strconv.FormatInt(n/1e3, 10) + "k"
	}
	return strconv.FormatInt(n, 10)
}
