package quota

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
)

// A Lister lists the ledger's records, as [record.Reader] does.
type Lister interface {
	Records(ctx context.Context, kind record.Kind, prefix, after []byte) iter.Seq2[record.Record, error]
}

// OfAllowances returns the allowances of an organisation, under the given name: that of its own keys, that of the
// devices that it holds and, if it is a member, that of its governance key and its node. Each shows the fullest key or
// account.
func OfAllowances(ctx context.Context, records Lister, id ledger.OrgID, org *record.Org, name string,
	now time.Time) ([]daemon.Quota, error) {
	u, err := readAllowances(ctx, records, id[:], org, now)
	if err != nil {
		return nil, err
	}
	quotas := []daemon.Quota{
		{Kind: "organisation_bytes", Name: name, Used: u.own, Limit: org.Allowance()},
		{Kind: "device_bytes", Name: name, Used: u.devices, Limit: org.Allowance()},
	}
	if org.Roles&ledger.RoleMember != 0 {
		member := daemon.Quota{Kind: "member_bytes", Name: name, Used: u.member, Limit: state.MemberAllowance}
		quotas = append(quotas, member)
	}
	return quotas, nil
}

// UsedAllowance returns how many bytes the fullest of an organisation's own keys and accounts has used. It does not
// read the records of devices, of which there may be millions.
func UsedAllowance(ctx context.Context, records Lister, id ledger.OrgID, org *record.Org,
	now time.Time) (uint64, error) {
	var noVendor ledger.OrgID
	u, err := readAllowances(ctx, records, slices.Concat(id[:], noVendor[:]), org, now)
	return u.own, err
}

// allowanceUse holds the highest count in bytes for each group of keys.
type allowanceUse struct{ own, devices, member uint64 }

// readAllowances reads the counts of org's accounts whose organisation id and vendor id begin with ids.
func readAllowances(ctx context.Context, records Lister, ids []byte, org *record.Org,
	now time.Time) (use allowanceUse, _ error) {
	prefix := slices.Concat([]byte(state.AllowancePrefix), ids)
	for rec, err := range records.Records(ctx, record.KindUsage, prefix, nil) {
		if err != nil {
			return use, fmt.Errorf("reading the allowance of %s: %w", org.Name, err)
		}
		var u record.Usage
		if err := ledger.Decode(rec.Value, &u); err != nil {
			return use, fmt.Errorf("reading the allowance of %s: %w", org.Name, err)
		}
		account, ok := state.AccountOf(rec.Key)
		switch used := u.Bytes.At(ledger.MillisOf(now), account.Keys.Allowance(org)); {
		case !ok:
		case account.Keys.OfMember():
			use.member = max(use.member, used)
		case account.Keys == state.DeviceKeys:
			use.devices = max(use.devices, used)
		default:
			use.own = max(use.own, used)
		}
	}
	return use, nil
}
