package operator

import (
	"fmt"
	"testing"

	"github.com/quorate-pki/quorate/daemon"
)

func TestCheckQuotas(t *testing.T) {
	quota := func(kind string, used, limit uint64) daemon.Quota {
		return daemon.Quota{Kind: kind, Name: "corp", Used: used, Limit: limit}
	}
	usedToday := quota("organisation_daily", 5, 5)
	for want, quotas := range map[string][]daemon.Quota{
		"<nil>": {
			quota("organisation_daily", 4, 5), quota("key_suspensions", 0, 0), quota("organisation_work", 9, 9),
			quota("organisation_bytes", 2<<20, 1<<20),
		},
		"the daily quota of corp is used up; raise it with quorate org update --quota-day, or wait until 00:00 UTC": {
			usedToday, quota("key_daily", 5, 5),
		},
		"the daily quota of corp is 0; raise it with quorate org update --quota-day": {
			quota("organisation_daily", 0, 0),
		},
		"the total quota of corp is used up; raise it with quorate org update --quota-total": {
			usedToday, quota("organisation_total", 9, 7),
		},
		"the service key's daily quota is 0; register a key with a higher --quota-day": {
			usedToday, quota("key_daily", 0, 0),
		},
		"the service key's total quota is used up; register a key with a higher --quota-total": {
			quota("key_total", 1, 1),
		},
	} {
		if got := fmt.Sprint(checkQuotas(quotas)); got != want {
			t.Errorf("checkQuotas(%v) = %s, want %s", quotas, got, want)
		}
	}
}
