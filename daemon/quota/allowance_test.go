package quota_test

import (
	"bytes"
	"context"
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/quota"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
)

type records []record.Record

func (all records) Records(_ context.Context, _ record.Kind, prefix, _ []byte) iter.Seq2[record.Record, error] {
	return func(yield func(record.Record, error) bool) {
		for _, r := range all {
			if bytes.HasPrefix(r.Key, prefix) && !yield(r, nil) {
				return
			}
		}
	}
}

func TestAllowancesShowTheFullestKeyOfEachGroup(t *testing.T) {
	now, id, other, none := time.Unix(1e9, 0), ledger.OrgID{1}, ledger.OrgID{2}, ledger.OrgID{}
	count := func(org, vendor ledger.OrgID, keys state.KeyKind, used uint64) record.Record {
		return record.Record{Key: slices.Concat([]byte(state.AllowancePrefix), org[:], vendor[:], []byte(keys)),
			Value: ledger.Encode(record.Usage{Bytes: record.ByteCount{Used: used, Second: uint64(now.Unix())}})}
	}
	all := records{
		count(id, none, state.LineKeys, 10), count(id, none, state.LineKeys+"key id", 20),
		count(id, none, state.AdminKeys, 15), count(id, none, state.GovernanceKeys, 30),
		count(id, other, state.DeviceKeys, 40), count(other, none, state.LineKeys, 50),
	}
	org := &record.Org{Organisation: ledger.Organisation{Roles: ledger.RoleMember, AllowanceMiB: 3}}
	want := []daemon.Quota{
		{Kind: "organisation_bytes", Name: "a", Used: 20, Limit: 3 << 20},
		{Kind: "device_bytes", Name: "a", Used: 40, Limit: 3 << 20},
		{Kind: "member_bytes", Name: "a", Used: 30, Limit: state.MemberAllowance},
	}
	if got, err := quota.OfAllowances(t.Context(), all, id, org, "a", now); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
	if used, err := quota.UsedAllowance(t.Context(), all, id, org, now); err != nil || used != 20 {
		t.Errorf("the organisation's own keys have used %d bytes, %v", used, err)
	}
}
