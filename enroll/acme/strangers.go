package acme

import (
	"context"
	"net/http"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/reason"
)

// A stranger is an account of an open credential that has had no certificate yet. Anybody can create one, so strangers
// have rows and concurrency slots of their own, which they share by address.
const (
	maxStrangerAccounts = 1000
	maxStrangerOrders   = 2000
	// Each of their requests occupies one of strangerSlots for at least strangerPace.
	strangerSlots = 32
	strangerPace  = 100 * time.Millisecond
)

// pools has the concurrency slots of open credentials. Other accounts need none.
type pools struct {
	// requests limits strangers to 320 requests a second, and thereby the nonces that the server records for them.
	requests *share.Slots
	// strangers and established limit the running challenges of strangers and of the other open accounts.
	strangers, established *share.Slots
}

func newPools() pools {
	const wait = 5 * time.Second
	return pools{
		requests:    share.NewSlots(strangerSlots, 256).WithEviction(0, wait).WithPace(strangerPace),
		strangers:   share.NewSlots(32, 64).WithEviction(0, wait),
		established: share.NewSlots(128, 64).WithEviction(0, wait),
	}
}

// occupy takes a slot for the address of a request. The caller must call leave.
func occupy(ctx context.Context, pool *share.Slots, r *request) (leave func(), err error) {
	if leave, err = pool.Occupy(ctx, share.Client(r.http.RemoteAddr), nil); err != nil {
		return nil, newProblem(http.StatusTooManyRequests, "rateLimited", reason.RateLimited,
			"the open directories are busy; retry in a few seconds")
	}
	return leave, nil
}

// validationSlot takes a slot for a challenge, if the request's account needs one. The caller must call leave.
func (p pools) validationSlot(ctx context.Context, r *request) (leave func(), err error) {
	switch {
	case r.account.isStranger():
		return occupy(ctx, p.strangers, r)
	case r.account.open:
		return occupy(ctx, p.established, r)
	}
	return func() {}, nil
}

// useNonceOf is useNonce for a request of an account, which may be new. A stranger waits for its turn first.
func (s *Server) useNonceOf(ctx context.Context, r *request, a *account) error {
	if a.isStranger() {
		leave, err := occupy(ctx, s.pools.requests, r)
		if err != nil {
			return err
		}
		defer leave()
	}
	return s.useNonce(ctx, r)
}

// origin returns a keyed hash of the address of a request.
func (s *Server) origin(r *http.Request) string {
	return encode(macOf(s.sharedKey, []byte("the address of a stranger: "+share.Client(r.RemoteAddr))))
}

// evictStranger deletes one of the strangers' rows in a table if they have more than limit. It takes the oldest row of
// the origin that has the most, so a flood from one address displaces only its own rows.
func evictStranger(t *store.Tx, table string, limit int) {
	rows := ` FROM ` + table + ` WHERE stranger <> ''`
	var count int
	if _, err := t.Row(`SELECT COUNT(*)`+rows, nil, &count); err != nil || count <= limit {
		return
	}
	// Instances do not see each other's new rows, so an earlier insertion may have left an excess.
	t.Change(`DELETE`+rows+` AND id IN (SELECT id`+rows+` AND stranger = (
		SELECT stranger`+rows+` GROUP BY stranger ORDER BY COUNT(*) DESC, MIN(id) LIMIT 1) ORDER BY id LIMIT $1)`,
		count-limit)
}

// establish records that an account has a certificate, so that it and its orders are no longer a stranger's.
func establish(t *store.Tx, accountID string) {
	t.Change(`UPDATE acme_accounts SET stranger = '' WHERE id = $1`, accountID)
	t.Change(`UPDATE acme_orders SET stranger = '' WHERE account_id = $1 AND stranger <> ''`, accountID)
}
