package match

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

// MaxChanges is the largest number of entries in one call of Block or Unblock, and in one page of Blocklist.
const MaxChanges = 5000

// MaxBlockDays is how far ahead a blocklist entry may expire.
const MaxBlockDays = 730

// Reasons returns the reasons for which a number can be on a blocklist. A tag list holds the index of a reason.
func Reasons() []string { return []string{"other", "fraud", "spam", "stolen"} }

// A Block is an entry of the operator's blocklist.
type Block struct {
	Phone   string    `json:"phone"`  // E.164
	Reason  string    `json:"reason"` // one of Reasons
	Expires time.Time `json:"expires"`
}

// Block adds entries to the blocklist, or replaces the ones with the same numbers. It stores all of them or none. Other
// operators see the change after the next build; see Publish.
func (s *Service) Block(ctx context.Context, blocks []Block) error {
	if len(blocks) > MaxChanges {
		return reason.New(reason.BadMatchRequest, "a request has at most %d entries", MaxChanges)
	}
	now := s.cfg.Now()
	for i, b := range blocks {
		if !phonePattern.MatchString(b.Phone) {
			return reason.New(reason.BadMatchRequest, "entry %d: %s", i+1, phoneForm)
		}
		if !slices.Contains(Reasons(), b.Reason) {
			return reason.New(reason.BadMatchRequest, "entry %d: the reason must be one of %s",
				i+1, strings.Join(Reasons(), ", "))
		}
		if !b.Expires.After(now) || b.Expires.After(now.AddDate(0, 0, MaxBlockDays+1)) {
			return reason.New(reason.BadMatchRequest, "entry %d: the expiry must be within the next %d days",
				i+1, MaxBlockDays)
		}
	}
	// The rows are locked in the order of a build, so that the two cannot deadlock.
	blocks = slices.SortedStableFunc(slices.Values(blocks), func(a, b Block) int {
		return strings.Compare(a.Phone, b.Phone)
	})
	_, err := store.ExecEach(ctx, s.cfg.DB, `INSERT INTO match_blocklist (phone, reason, expires) VALUES ($1, $2, $3)
		ON CONFLICT (phone) DO UPDATE SET reason = excluded.reason, expires = excluded.expires, epoch = 0`,
		blocks, func(b Block) []any { return []any{b.Phone, b.Reason, b.Expires.UnixMilli()} })
	return store.Wrap("adding to the blocklist", err)
}

// Unblock removes numbers from the blocklist and returns how many were on it. Other operators see the change after the
// next build.
func (s *Service) Unblock(ctx context.Context, phones []string) (int64, error) {
	if len(phones) > MaxChanges {
		return 0, reason.New(reason.BadMatchRequest, "a request has at most %d numbers", MaxChanges)
	}
	n, err := store.ExecEach(ctx, s.cfg.DB, `DELETE FROM match_blocklist WHERE phone = $1`,
		slices.Sorted(slices.Values(phones)),
		func(phone string) []any { return []any{phone} })
	return n, store.Wrap("removing from the blocklist", err)
}

// Blocklist returns up to MaxChanges unexpired entries in order, starting after a number. The first page follows "".
func (s *Service) Blocklist(ctx context.Context, after string) ([]Block, error) {
	rows, err := store.Collect(ctx, s.cfg.DB, func(r *row) []any { return []any{&r.phone, &r.reason, &r.expires} },
		`SELECT phone, reason, expires FROM match_blocklist WHERE phone > $1 AND expires > $2 ORDER BY phone LIMIT $3`,
		after, s.cfg.Now().UnixMilli(), MaxChanges)
	if err != nil {
		return nil, store.Wrap("reading the blocklist", err)
	}
	blocks := make([]Block, len(rows))
	for i, r := range rows {
		blocks[i] = Block{r.phone, r.reason, time.UnixMilli(r.expires).UTC()}
	}
	return blocks, nil
}

const phoneForm = "a phone number is + and 7 to 15 digits, without spaces or brackets (E.164)"

// CheckNumber returns reason.BadMatchRequest unless a number is in E.164 form. The error does not quote the number.
func CheckNumber(phone string) error {
	if !phonePattern.MatchString(phone) {
		return reason.New(reason.BadMatchRequest, phoneForm)
	}
	return nil
}
