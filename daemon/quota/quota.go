// Package quota reads from the ledger's records how much of their quotas organisations and keys have used. The node and
// the service report that in their metrics.
package quota

import (
	"slices"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// OfOrganisation returns an organisation's quotas, under the given name. Calls, the loading of contracts, appointments
// and call rights all count as work.
func OfOrganisation(
	get record.Getter, id ledger.OrgID, org *record.Org, name string, now time.Time,
) ([]daemon.Quota, error) {
	u, err := usage(get, id[:], now)
	if err != nil {
		return nil, err
	}
	return []daemon.Quota{
		{Kind: "organisation_daily", Name: name, Used: u.Published, Limit: org.QuotaDay},
		{Kind: "organisation_total", Name: name, Used: u.Total, Limit: org.QuotaTotal},
		{Kind: "organisation_work", Name: name, Used: u.Work, Limit: ledger.DailyWork},
	}, nil
}

// OfKey returns the quotas of a line key, a service key or a governance key, under the given name. Other keys have
// none. A quota that only follows the owner's is left out.
func OfKey(
	get record.Getter, id ledger.Hash, key *record.RegisteredKey, name string, now time.Time,
) ([]daemon.Quota, error) {
	if key.Line == nil && key.Role != record.KeyRoleGovernance {
		return nil, nil
	}
	u, err := usage(get, id[:], now)
	if err != nil {
		return nil, err
	}
	if key.Line == nil {
		return []daemon.Quota{
			{Kind: "governance_texts", Name: name, Used: u.Published, Limit: ledger.MaxDailyTexts},
			{Kind: "governance_work", Name: name, Used: u.Work, Limit: ledger.DailyWork},
		}, nil
	}
	var owner record.Org
	if _, err := get.Into(record.KindOrg, key.Owner[:], &owner); err != nil {
		return nil, err
	}
	day, _ := key.Line.Quotas(&owner.Organisation)
	quotas := []daemon.Quota{
		{Kind: "key_daily", Name: name, Used: u.Published, Limit: key.Line.QuotaDay},
		{Kind: "key_total", Name: name, Used: u.Total, Limit: key.Line.QuotaTotal},
		{Kind: "key_suspensions", Name: name, Used: u.Suspended, Limit: day},
	}
	return slices.DeleteFunc(quotas, func(q daemon.Quota) bool { return q.Limit == ledger.OwnerQuota }), nil
}

// OfCAs returns an organisation's quotas of CAs, under the given name. cas and keys are all of its own. The function
// counts as the ledger does when it registers a CA, so it leaves out those from before the last reset of the admin
// keys.
func OfCAs(
	org *record.Org, cas []*record.CA, keys map[ledger.Hash]*record.RegisteredKey, name string, now time.Time,
) []daemon.Quota {
	var reset, inUse, all uint64
	for _, key := range keys {
		if key.Role == record.KeyRoleAdmin || key.Role == record.KeyRoleRetired {
			reset = max(reset, key.Decision)
		}
	}
	for _, ca := range cas {
		if ca.LogIndex < reset {
			continue
		}
		all++
		key := keys[ca.Key]
		if !ca.Retired() && ca.NotAfter >= now.Unix() && (key == nil || !key.Countersigned(org)) {
			inUse++
		}
	}
	return []daemon.Quota{
		{Kind: "cas_in_use", Name: name, Used: inUse, Limit: ledger.MaxCAs},
		{Kind: "cas_total", Name: name, Used: all, Limit: ledger.MaxCARecords},
	}
}

// usage reads a usage record. The ledger resets the daily counts only at the first use on another day.
func usage(get record.Getter, id []byte, now time.Time) (u record.Usage, err error) {
	_, err = get.Into(record.KindUsage, id, &u)
	if err != nil {
		return u, err
	}
	if u.Day != ledger.MillisOf(now).Day() {
		u = record.Usage{Total: u.Total}
	}
	return u, nil
}
