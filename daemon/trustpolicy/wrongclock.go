package trustpolicy

import (
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// voidExpiry is the earliest expiry that a policy can have, in seconds since 1970.
const voidExpiry = 1

// void returns a copy of p that has expired by every clock, also for other programs that read it from a file.
func void(p *tlog.Policy) *tlog.Policy {
	voided := *p
	voided.Issued = 0
	voided.Expires = voidExpiry
	return &voided
}

// newlyExpired reports whether the policy has expired at now, and that is not recorded yet.
func (s sourced) newlyExpired(now time.Time) bool {
	return s.policy.Expires != voidExpiry && s.policy.ExpiredAt(now.Unix())
}

// expiry returns the policy's real expiry for a message, also if the policy is void.
func (s sourced) expiry() string {
	if s.policy.Expires == voidExpiry && s.expiredOn != "" {
		return s.expiredOn
	}
	return expiryOf(s.policy)
}

// SyncCopy stores what the clock shows about a trust policy file and its copy, because another time would undo it. A
// [Keeper] does this by itself when it renews.
//
// If the policy in effect has expired, the copy becomes void, so that a slow clock cannot let former members renew it.
// If the file has replaced the copy, the copy is overwritten. One from a clock that was ahead would otherwise come back
// into use once its date looks plausible.
func SyncCopy(file, copy string, now time.Time) error {
	if copy == "" {
		return nil
	}
	current, err := loadFiles(file, copy, now)
	if err != nil {
		return err
	}
	if current.newlyExpired(now) {
		current.expiredOn = current.expiry()
		current.policy = void(current.policy)
		return writeCopy(copy, current)
	}
	kept, err := readCopy(copy)
	if err != nil {
		return err
	}
	if kept.policy == nil || kept.source == current.source {
		return nil
	}
	return writeCopy(copy, current)
}

// applyClock voids a policy that has expired. It also puts a policy back into use that only a slow clock made
// [usable] refuse. The caller holds k.mu, and saves the result.
func (k *Keeper) applyClock() error {
	now := k.now()
	if k.current.newlyExpired(now) {
		known := k.client.Trust().Policy() // The client may have followed a change that no file has.
		k.current = sourced{policy: void(known), source: k.current.source, expiredOn: k.current.expiry()}
		k.unsaved = true
		return k.client.SetPolicy(k.current.policy)
	}
	if k.Policy().Expires == voidExpiry {
		return k.client.SetPolicy(usable(k.current.policy, k.cfg.File, now))
	}
	return nil
}

// usable returns p, or a void policy if p is from a clock that was ahead and may be over a year old. file is the
// configured policy. Never store the result, because a slow clock makes a good policy look the same.
//
// A renewal needs an unexpired policy, so one wrong clock can put it at most a year ahead. While such a renewal still
// looks misdated, it is therefore less than a year old, and the nodes may correct it. A fetched file has no such bound.
// The result has no issue date, because the client would otherwise refuse to verify that correction.
func usable(p *tlog.Policy, file string, now time.Time) *tlog.Policy {
	undated := *p
	undated.Issued = 0
	if !p.MisdatedAt(now.Unix()) {
		return &undated
	}
	configured, err := input.ParsePolicyFile(file)
	if err != nil || configured.MisdatedAt(now.Unix()) || p.MisdatedAt(now.Add(ledger.PolicyLifetime).Unix()) {
		return void(p)
	}
	return &undated
}
