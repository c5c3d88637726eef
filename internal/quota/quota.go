// Package quota reads from the ledger's records how much of their quotas organisations and keys have used.
package quota

import (
	"time"

	"github.com/quorate-pki/quorate/internal/daemon"
	"github.com/quorate-pki/quorate/ledger"
)

// OfOrganisation returns an organisation's quotas, under the given name. Calls, the loading of contracts, appointments
// and call rights all count as work.
func OfOrganisation(get ledger.GetRecord, id ledger.OrgID, org *ledger.OrgRecord, name string, now time.Time) ([]daemon.Quota, error) {
	u, err := usage(get, id[:], now)
	return []daemon.Quota{
		{Kind: "organisation_daily", Name: name, Used: u.Published, Limit: org.QuotaDay},
		{Kind: "organisation_total", Name: name, Used: u.Total, Limit: org.QuotaTotal},
		{Kind: "organisation_work", Name: name, Used: u.Work, Limit: ledger.DailyWork},
	}, err
}

// OfKey returns the quotas of a line key, a service key or a governance key, under the given name. Other keys have none.
func OfKey(get ledger.GetRecord, id ledger.Hash, key *ledger.RegisteredKey, name string, now time.Time) ([]daemon.Quota, error) {
	if key.Line == nil && key.Role != ledger.KeyRoleGovernance {
		return nil, nil
	}
	u, err := usage(get, id[:], now)
	if key.Line == nil {
		return []daemon.Quota{
			{Kind: "governance_texts", Name: name, Used: u.Published, Limit: ledger.MaxDailyTexts},
			{Kind: "governance_work", Name: name, Used: u.Work, Limit: ledger.DailyWork},
		}, err
	}
	return []daemon.Quota{
		{Kind: "key_daily", Name: name, Used: u.Published, Limit: key.Line.QuotaDay},
		{Kind: "key_total", Name: name, Used: u.Total, Limit: key.Line.QuotaTotal},
		{Kind: "key_suspensions", Name: name, Used: u.Suspended, Limit: key.Line.QuotaDay},
	}, err
}

// usage reads a usage record. The ledger resets the daily counts only at the first use on another day.
func usage(get ledger.GetRecord, id []byte, now time.Time) (u ledger.Usage, err error) {
	if _, err = get.Into(ledger.RecordUsage, id, &u); u.Day != ledger.MillisOf(now).Day() {
		u = ledger.Usage{Total: u.Total}
	}
	return u, err
}
