package client

import (
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// These are the lifetimes of the transactions that the client signs. A node keeps a transaction in memory until it is
// final or has expired. A status change gets the longest lifetime that the ledger allows, less a minute for clock skew,
// so that it can outlast a lost quorum. The sender must still repeat it, because a node that restarts forgets it.
const (
	txLifetime           = time.Hour
	statusChangeLifetime = time.Duration(ledger.MaxExpiryAhead)*time.Millisecond - time.Minute
)

// withExpiry calls send with the expiry that suits the operations. If the ledger rejects a status change's long expiry,
// the local clock is more than a minute ahead. It then retries with the short expiry, because a wrong clock must
// not prevent a revocation.
func withExpiry[T any](now time.Time, bodies [][]byte, send func(expiry ledger.Millis) (T, error)) (T, error) {
	if slices.ContainsFunc(bodies, changesStatus) {
		v, err := send(ledger.MillisOf(now.Add(statusChangeLifetime)))
		if code, _ := reason.CodeOf(err); code != reason.ExpiryTooFar {
			return v, err
		}
	}
	return send(ledger.MillisOf(now.Add(txLifetime)))
}

func changesStatus(body []byte) bool {
	op, _, err := ledger.ParseBody(body)
	return err == nil && (op == ledger.OpStatus || op == ledger.OpBulkRevocation)
}
