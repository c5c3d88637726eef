package ocsp

import (
	"sync/atomic"
	"time"
)

// timeFormatter formats times in UTC. It truncates them to whole seconds, so a formatted time is never later than the
// real one. It caches a few formatted dates, because formatting the date is most of the work and the times in a
// response fall on one or two days. It is not safe for concurrent use.
type timeFormatter struct{ dates [8]date }

// date is a formatted day. The zero value is an empty cache entry.
type date struct {
	known bool // the entry is set and its year has four digits
	day   int64
	der   [8]byte  // 20261124
	http  [17]byte // "Tue, 24 Nov 2026 "
}

const secondsOfDay = 24 * 60 * 60

// of returns the date of t and the second within that day.
func (c *timeFormatter) of(t time.Time) (*date, int) {
	unix := t.Unix()
	day := unix / secondsOfDay
	second := unix % secondsOfDay
	if second < 0 {
		day--
		second += secondsOfDay
	}
	d := &c.dates[uint64(day)%uint64(len(c.dates))]
	if !d.known || d.day != day {
		d.write(day, t.UTC())
	}
	return d, int(second)
}

func (d *date) write(number int64, t time.Time) {
	year, month, day := t.Date()
	d.known = year >= 0 && year <= 9999
	if !d.known {
		return
	}
	d.day = number
	b := append2(append2(append2(append2(d.der[:0], year/100), year%100), int(month)), day)
	h := append(append(d.http[:0], t.Weekday().String()[:3]...), ", "...)
	h = append(append(append(append(h, b[6:]...), ' '), month.String()[:3]...), ' ')
	_ = append(append(h, b[:4]...), ' ')
}

// dates caches the value of the Date header for one second. The responder sets this header itself, because max-age is
// computed from the same time. It is safe for concurrent use.
type dates struct{ last atomic.Pointer[dateHeader] }

type dateHeader struct {
	second int64
	value  []string
}

// at returns the header value for a Unix time.
func (d *dates) at(second int64) []string {
	h := d.last.Load()
	if h == nil || h.second != second {
		h = &dateHeader{second, []string{string(new(timeFormatter).appendHTTP(nil, time.Unix(second, 0)))}}
		d.last.Store(h)
	}
	return h.value
}

// appendHTTP appends t in http.TimeFormat.
func (c *timeFormatter) appendHTTP(b []byte, t time.Time) []byte {
	d, second := c.of(t)
	b = append2(append(b, d.http[:]...), second/3600)
	b = append2(append(b, ':'), second/60%60)
	return append(append2(append(b, ':'), second%60), " GMT"...)
}

func append2(b []byte, n int) []byte { return append(b, byte('0'+n/10), byte('0'+n%10)) }
