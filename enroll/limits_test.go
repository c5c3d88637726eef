package enroll

import (
	"testing"
	"time"
)

func TestRenewalIsDue(t *testing.T) {
	const day = 24 * time.Hour
	for name, test := range map[string]struct {
		life, template time.Duration
		renewals       int
		want           time.Duration
	}{
		"a long life":                 {90 * day, 90 * day, 10, day},
		"one day":                     {day, day, 10, 6 * time.Hour},
		"a short template":            {4 * time.Minute, 4 * time.Minute, 10, time.Minute},
		"shortened":                   {day, 90 * day, 10, 6 * time.Hour},
		"shortened to escape a limit": {time.Second, day, 10, day / 10},
		"the same without a limit":    {time.Second, day, -1, day / 10},
		"shortened with more room":    {8 * time.Minute, day, 1000, 2 * time.Minute},
	} {
		created := time.Now()
		l, due := lifespan{created, created.Add(test.life)}, created.Add(test.want)
		limits := Limits{Renewals: test.renewals}
		if l.isDue(test.template, limits, due.Add(-time.Millisecond)) || !l.isDue(test.template, limits, due) {
			t.Errorf("%s: the renewal must be due after %v", name, test.want)
		}
	}
}
