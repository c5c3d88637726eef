package acme_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

func TestLimitLeavesTheOrderReady(t *testing.T) {
	s := newService(t)
	c := s.account(www)
	order := c.order(www)
	s.ca.issue = func(context.Context, enroll.Request) (*enroll.Issued, error) {
		return nil, reason.New(reason.IssuanceLimitReached, "too many")
	}
	r := c.finalize(order, www)
	r.wantProblem(t, 429, "rateLimited", reason.IssuanceLimitReached)
	if r.http.Header().Get("Retry-After") == "" {
		t.Error("the answer has no Retry-After")
	}
	s.ca.issue = nil
	c.download(c.finalize(order, www))
}

func TestOpenOrdersAreLimited(t *testing.T) {
	s := newService(t)
	c := s.account(www)
	for range 300 {
		c.order(www).want(t, "ready")
	}
	c.order(www).wantProblem(t, 429, "rateLimited", reason.IssuanceLimitReached)
	s.account(www).order(www).want(t, "ready")
	s.advance(3 * time.Hour)
	c.order(www).want(t, "ready")
}

func TestOnlyTheOwnerReportsACompromise(t *testing.T) {
	s := newService(t)
	owner := s.account(www)
	cert := owner.obtain(www)
	c := s.account()
	c.prove(www)
	c.revoke(cert, 1).wantProblem(t, 400, "badRevocationReason", reason.RevocationReasonRefused)
	if r := owner.revoke(cert, 1); r.http.Code != 200 {
		t.Errorf("the owner got %s", r.http.Body)
	}
}

// testStrangersRows fills the strangers' rows from one address, and then lets clients from another one arrive.
func testStrangersRows(t *testing.T, s *service) {
	const name, accounts, orders = "flood.op-one.example", 1000, 2000
	cred := s.open("flood", name)
	established, early := s.visitor("flood").join(), s.visitor("flood").join()
	established.download(established.finalize(established.prove(name), name))
	earlyOrder := early.prove(name)
	testkit.Check(t, store.Transact(t.Context(), s.db, func(tx *store.Tx) error {
		for i := range orders {
			id := fmt.Sprint("z", i) // These rows are the newest.
			tx.Change(`INSERT INTO acme_orders (id, account_id, version, status, data, expires_at, purge_at, stranger)
				VALUES ($1, $1, 0, 'pending', '{}', 0, 0, 'flood')`, id)
			if i < accounts {
				tx.Change(`INSERT INTO acme_accounts (id, thumbprint, public_key, credential_id, status, contact,
					device_name, created_at, stranger) VALUES ($1, $1, $2, $3, 'valid', 'null', '', 0, 'flood')`,
					id, []byte{0}, cred.ID)
			}
		}
		return nil
	}))
	wantStrangers := func(table string, want int) {
		t.Helper()
		var n int
		if err := s.db.QueryRow(`SELECT count(*) FROM ` + table + ` WHERE stranger <> ''`).Scan(&n); n != want {
			t.Errorf("strangers have %d rows in %s, want %d: %v", n, table, want, err)
		}
	}
	late := s.visitor("flood").join()
	lateOrder := late.prove(name)
	wantStrangers("acme_accounts", accounts)
	wantStrangers("acme_orders", orders)
	early.download(early.finalize(earlyOrder, name))
	late.download(late.finalize(lateOrder, name))
	established.download(established.finalize(established.prove(name), name))
	wantStrangers("acme_accounts", accounts-2)
	wantStrangers("acme_orders", orders-2)
}

// Strangers whose challenges hang hold all their own slots, and none that other accounts need.
func TestStrangersChallengesDoNotDelayOthers(t *testing.T) {
	const name, slots = "slow.op-one.example", 32
	s := newService(t)
	s.open("acme", name)
	established, stranger := s.visitor("acme").join(), s.visitor("acme").join()
	established.download(established.finalize(established.prove(name), name))
	arrived, release := make(chan bool, slots), make(chan bool)
	s.hang = func() { arrived <- true; <-release }
	var wg sync.WaitGroup
	defer wg.Wait()
	defer close(release)
	for range slots {
		order := stranger.order(name)
		wg.Go(func() { stranger.answer(order, "tls-alpn-01", object{}) }) // No timeout ends its wait in hang.
		<-arrived
	}
	established.prove(name)
	s.account().prove(www)
	waiting := stranger.order(name)
	stranger.answer(waiting, "dns-01", object{}).wantProblem(t, 429, "rateLimited", reason.RateLimited)
	stranger.post(waiting.location, nil).want(t, "pending")
}
