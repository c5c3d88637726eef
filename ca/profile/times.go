package profile

import (
	"time"

	"github.com/quorate-pki/quorate/reason"
)

// Latest is 99991231235959Z, "no well-defined expiration date" (RFC 5280 section 4.1.2.5, IEEE 802.1AR), in
// seconds since 1970 UTC.
const Latest int64 = 253402300799

// time reads a Time (RFC 5280 section 4.1.2.5) in seconds since 1970 UTC: UTCTime YYMMDDHHMMSSZ or
// GeneralizedTime YYYYMMDDHHMMSSZ. The RFC reserves the second form for years from 2050, but wolfSSL always writes it.
// Only a lax reader accepts a year before 1950.
func (d *der) time() int64 {
	at := d.at
	tag, content, _ := d.element()
	if d.err != nil {
		return 0
	}
	s := string(content)
	switch {
	case tag == tagUTCTime && len(s) == len("YYMMDDHHMMSSZ"):
		century := "20"
		if s[0] >= '5' { // 50..99 are 1950..1999
			century = "19"
		}
		s = century + s
	case tag == tagGeneralizedTime && len(s) == len("YYYYMMDDHHMMSSZ"):
	case tag == tagUTCTime, tag == tagGeneralizedTime:
		d.fail(reason.TimeForm, "%q", s)
		return 0
	default:
		d.fail(reason.DERTag, "%#02x where a time belongs at byte %d", tag, at)
		return 0
	}
	t, ok := parseTimestamp(s)
	switch {
	case !ok:
		d.fail(reason.TimeForm, "%q", content)
	case s < "1950" && !d.lax:
		d.fail(reason.TimeForm, "%q is before 1950", content)
	}
	return t
}

// parseTimestamp parses YYYYMMDDHHMMSSZ and rejects leap seconds. It avoids time.Parse, whose tolerance may change
// between Go releases.
func parseTimestamp(s string) (int64, bool) {
	if s[14] != 'Z' || !only(s[:14], digits) {
		return 0, false
	}
	field := func(from, to int) (n int) {
		for _, c := range s[from:to] {
			n = 10*n + int(c-'0')
		}
		return n
	}
	year := field(0, 4)
	month := field(4, 6)
	day := field(6, 8)
	hour := field(8, 10)
	minute := field(10, 12)
	second := field(12, 14)
	if month < 1 || month > 12 || day < 1 || day > daysIn(year, month) || hour > 23 || minute > 59 || second > 59 {
		return 0, false
	}
	return time.Date(year, time.Month(month), day, hour, minute, second, 0, time.UTC).Unix(), true
}

func daysIn(year, month int) int {
	switch month {
	case 4, 6, 9, 11:
		return 30
	case 2:
		if year%4 == 0 && (year%100 != 0 || year%400 == 0) {
			return 29
		}
		return 28
	}
	return 31
}

// addYears adds calendar years to a Unix time. 29 February becomes 1 March if the resulting year is not a leap year.
func addYears(t int64, years int) int64 { return time.Unix(t, 0).UTC().AddDate(years, 0, 0).Unix() }

// date formats a Unix time for an error message.
func date(t int64) string { return time.Unix(t, 0).UTC().Format(time.RFC3339) }
