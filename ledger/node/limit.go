package node

import (
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
)

// limiter limits the transaction rate of unregistered keys, such as device keys, so that one published certificate does
// not allow anyone to flood the log. It also limits registered keys that have lost all rights (see
// state.State.Entitled). All keys together are limited by their allowance in bytes. It is safe for concurrent use.
type limiter struct {
	mu           sync.Mutex
	used, before map[ledger.Hash]keyBucket
}

// keyBucket is a key's token bucket and its recent transaction ids. Resubmitting one of those costs no token.
type keyBucket struct {
	share.Bucket
	spent [deviceBurst]ledger.Hash
	next  int
}

const (
	deviceBurst  = 8           // bucket size, in transactions
	devicePeriod = time.Minute // time to gain one token
	limiterKeys  = 1 << 16     // keys per generation; an evicted key starts with a full bucket
)

// shortLife limits the exemption of revocations from the rate limit. They are exempt because each takes effect only
// once, but one that expires in the queue can be repeated for ever. So those that expire within this time have a rate
// limit of their own. The others stay exempt, so that the thief of a key cannot keep its owner from revoking it.
const shortLife = time.Minute

func newLimiter() *limiter { return &limiter{used: map[ledger.Hash]keyBucket{}} }

// take reports whether key may submit the transaction id at time now, and spends a token if needed.
func (l *limiter) take(key, id ledger.Hash, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	a, ok := l.used[key]
	if !ok {
		if a, ok = l.before[key]; !ok {
			a = keyBucket{Bucket: share.FullBucket(deviceBurst, now)}
		}
	}
	if slices.Contains(a.spent[:], id) {
		return true
	}
	allowed := a.Has(deviceBurst, 1/devicePeriod.Seconds(), now)
	if allowed {
		a.Take()
		a.spent[a.next%deviceBurst] = id
		a.next++
	}
	if len(l.used) >= limiterKeys {
		l.before = l.used
		l.used = map[ledger.Hash]keyBucket{}
	}
	l.used[key] = a
	return allowed
}

// memberRelays reports whether key is a member's block key, and tx only relays proofs of the main channel. Relays are
// not limited, because they carry revocations, and each changed status chunk takes one transaction.
func memberRelays(head *state.State, tx *ledger.Parsed, key ledger.Hash) bool {
	set, err := head.Members()
	if err != nil || head.Channel().MainSet == nil {
		return false
	}
	member, _ := set.ByBlockKey(key)
	return member != nil && !slices.ContainsFunc(tx.Bodies, func(body []byte) bool {
		return !ledger.Announces(body, ledger.OpRelay)
	})
}
