package numbers

// This file spreads notices. Each operator copies those of all others ahead of time, so that a login asks nobody and an
// outage of the recipient does not help the holder. See decision 21.

import (
	"context"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/internal/wallclock"
)

const (
	// maxNotices is how many notices an operator keeps of one recipient.
	maxNotices = 20_000_000
	// maxPages limits the work that a recipient can cause in one call of Copy.
	maxPages = 50
	// recopyInterval is how often it copies them all again, to learn which have been withdrawn.
	recopyInterval = 24 * time.Hour
)

// A Cursor is a position among an operator's notices. The zero value is the start.
type Cursor struct {
	Received int64  `json:"received"` // Unix milliseconds
	Number   string `json:"number"`
}

// A Page is a part of an operator's notices. The cursor of the last page leads to those that arrive later.
type Page struct {
	Notices []Notice `json:"notices"`
	Next    Cursor   `json:"next"`
	More    bool     `json:"more"`
}

// Notices returns the notices about this operator's subscribers that follow a cursor.
func (s *Service) Notices(ctx context.Context, after Cursor) (page Page, err error) {
	now := s.cfg.Now()
	list, err := store.Collect(ctx, s.reads,
		func(t *Statement) []any { return append(t.fields(), &page.Next.Received) },
		`SELECT `+columns+`, n.received FROM ported_numbers n JOIN persons p ON p.phone = n.phone AND p.did = n.did
		WHERE n.recipient = $1 AND (n.received, n.phone) > ($2, $3) AND n.expires > $4
		ORDER BY n.received, n.phone LIMIT $5`,
		s.self, after.Received, after.Number, now.Unix(), pageSize)
	if err != nil {
		return page, store.Wrap("listing the porting notices", err)
	}
	for _, t := range list {
		page.Notices = append(page.Notices, t.notice())
		page.Next.Number = t.Number
	}
	page.More = len(list) == pageSize
	if !page.More {
		page.Next = Cursor{Received: now.Add(-time.Minute).UnixMilli()} // A transaction may commit late.
	}
	return page, nil
}

// A Copier copies the notices of one recipient. It is not safe for concurrent use.
type Copier struct {
	Recipient string
	Fetch     func(context.Context, Cursor) (Page, error) // returns the result of the recipient's Notices

	next  Cursor
	began time.Time // of the last complete copy
	swept bool      // whether that copy has ended
	room  int       // for further notices
}

// Copy fetches the notices that are new. If there are many, or if it fails, the next call continues. A recipient that
// does not answer withdraws nothing.
func (s *Service) Copy(ctx context.Context, c *Copier) error {
	if now := s.cfg.Now(); wallclock.Age(c.began, now) >= recopyInterval {
		var kept int
		err := s.reads.QueryRowContext(ctx, `SELECT count(*) FROM number_notices WHERE recipient = $1`,
			c.Recipient).Scan(&kept)
		if err != nil {
			return fmt.Errorf("storing the porting notices: %w", err)
		}
		c.next = Cursor{}
		c.began = now
		c.swept = false
		c.room = maxNotices - kept
	}
	more := true
	for n := 0; more && n < maxPages; n++ {
		page, err := c.Fetch(ctx, c.next)
		if err != nil {
			return err
		}
		if len(page.Notices) > 0 {
			if err := s.keep(ctx, c, page.Notices[:min(len(page.Notices), pageSize)]); err != nil {
				return err
			}
		}
		c.next = page.Next
		more = page.More
	}
	if c.swept || more {
		return nil
	}
	_, err := s.cfg.DB.ExecContext(ctx, `DELETE FROM number_notices WHERE recipient = $1 AND listed < $2`,
		c.Recipient, c.began.UnixMilli())
	if err != nil {
		return fmt.Errorf("storing the porting notices: %w", err)
	}
	c.swept = true
	return nil
}

// keep stores the valid notices of a page. An invalid one keeps its stored predecessor from being withdrawn, because
// the holder could otherwise end all notices by replacing its key.
func (s *Service) keep(ctx context.Context, c *Copier, notices []Notice) error {
	now := s.cfg.Now()
	valid := make([]bool, len(notices))
	for i, n := range notices {
		holder, err := FindHolder(n.Number, s.holderOf)
		if err != nil {
			return err
		}
		key, err := get[[]byte](s.cfg.Ledger, keyPrefix+holder)
		if err != nil {
			return err
		}
		// A holder could otherwise fill this table, or contradict a statement, with notices to itself.
		valid[i] = n.Holder == holder && n.Recipient == c.Recipient && holder != c.Recipient && len(n.Person) == 32 &&
			n.check(key, now) == nil
	}
	return store.Transact(ctx, s.cfg.DB, func(tx *store.Tx) error {
		for i, n := range notices {
			known := tx.Change(`UPDATE number_notices SET listed = $3 WHERE phone = $1 AND recipient = $2`,
				n.Number, c.Recipient, now.UnixMilli())
			if !valid[i] || !known && c.room <= 0 {
				continue
			}
			if !known {
				c.room--
			}
			tx.Change(`INSERT INTO number_notices (phone, recipient, holder, person, expires, listed)
				VALUES ($1, $2, $3, $4, $5, $6)
				ON CONFLICT (phone, recipient) DO UPDATE SET holder = $3, person = $4, expires = $5`,
				n.Number, c.Recipient, n.Holder, n.Person, n.Expires, now.UnixMilli())
		}
		return tx.Err()
	})
}

// Quota returns how much of its room for notices the recipient has used.
func (c *Copier) Quota() daemon.Quota {
	return daemon.Quota{Kind: "number_notices", Name: c.Recipient, Used: uint64(maxNotices - c.room), Limit: maxNotices}
}
