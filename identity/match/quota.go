package match

import (
	"context"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

// DefaultQuota is the number of blinded elements that each other operator may send in a UTC day, until SetQuota is
// called.
const DefaultQuota = 10_000

// A Quota is the number of blinded elements that an operator may send in a UTC day.
type Quota struct {
	Operator string `json:"operator,omitempty"` // empty for all operators that have no quota of their own
	Elements int64  `json:"elements"`
}

// SetQuota sets a quota, which applies at once. A quota of 0 also keeps the operator from downloading the tag list.
func (s *Service) SetQuota(ctx context.Context, q Quota) error {
	if q.Elements < 0 {
		return reason.New(reason.BadMatchRequest, "the quota is %d; it must not be negative", q.Elements)
	}
	if q.Operator != "" {
		others, err := s.otherOperators(ctx)
		if err != nil {
			return err
		}
		if !slices.Contains(others, q.Operator) {
			return reason.New(reason.BadMatchRequest, "%.64q is not another active operator", q.Operator)
		}
	}
	_, err := s.cfg.DB.ExecContext(ctx, `INSERT INTO match_quotas (operator, elements) VALUES ($1, $2)
		ON CONFLICT (operator) DO UPDATE SET elements = excluded.elements`, q.Operator, q.Elements)
	return store.Wrap("storing the quota", err)
}

func (s *Service) quota(ctx context.Context, operator string) (elements int64, err error) {
	err = s.cfg.DB.QueryRowContext(ctx, `SELECT coalesce((SELECT elements FROM match_quotas WHERE operator = $1),
		(SELECT elements FROM match_quotas WHERE operator = ''), $2)`, operator, DefaultQuota).Scan(&elements)
	return elements, err
}

func (s *Service) today() string { return s.cfg.Now().UTC().Format(time.DateOnly) }

// charge counts n elements against an operator's quota, or returns reason.MatchQuota and counts none. It is one
// conditional statement, so that instances which share the database cannot exceed the quota together.
func (s *Service) charge(ctx context.Context, operator string, quota, n int64) error {
	if n > quota {
		return s.overQuota(operator, quota)
	}
	charged, err := store.Changed(s.cfg.DB.ExecContext(ctx, `INSERT INTO match_usage (day, operator, answered)
		VALUES ($1, $2, $3)
		ON CONFLICT (day, operator) DO UPDATE SET answered = match_usage.answered + $3
		WHERE match_usage.answered + $3 <= $4`,
		s.today(), operator, n, quota))
	if err != nil {
		return err
	}
	if !charged {
		return s.overQuota(operator, quota)
	}
	return nil
}

func (s *Service) overQuota(operator string, quota int64) error {
	return reason.New(reason.MatchQuota, "the request exceeds the %d elements per day that %s allows %s",
		quota, s.cfg.Ledger.Operator(), operator)
}

// countSent records that an operator has answered n of this operator's elements.
func (s *Service) countSent(ctx context.Context, operator string, n int) error {
	_, err := s.cfg.DB.ExecContext(context.WithoutCancel(ctx), `INSERT INTO match_usage (day, operator, sent)
		VALUES ($1, $2, $3)
		ON CONFLICT (day, operator) DO UPDATE SET sent = match_usage.sent + $3`, s.today(), operator, n)
	return err
}

// Usage counts the blinded elements that were exchanged with another operator on one UTC day.
type Usage struct {
	Day      string `json:"day"` // YYYY-MM-DD
	Operator string `json:"operator"`
	Sent     int64  `json:"sent"`     // to that operator
	Answered int64  `json:"answered"` // for that operator
	Quota    int64  `json:"quota"`    // the limit of Answered
}

// Quotas says how much of its quota each operator that has asked today has used. It returns nil if the database fails.
func (s *Service) Quotas(ctx context.Context) []daemon.Quota {
	quotas, err := store.Collect(ctx, s.cfg.DB, func(q *daemon.Quota) []any { return []any{&q.Kind, &q.Name, &q.Used} },
		`SELECT 'match_daily', operator, answered FROM match_usage WHERE day = $1`, s.today())
	if err != nil {
		return nil
	}
	for i := range quotas {
		limit, err := s.quota(ctx, quotas[i].Name)
		if err != nil {
			return nil
		}
		quotas[i].Limit = uint64(limit)
	}
	return quotas
}

// usage returns today's counts for each other active operator.
func (s *Service) usage(ctx context.Context) ([]Usage, error) {
	others, err := s.otherOperators(ctx)
	if err != nil {
		return nil, err
	}
	all := make([]Usage, len(others))
	for i, name := range others {
		u := Usage{Day: s.today(), Operator: name}
		err := s.cfg.DB.QueryRowContext(ctx, `SELECT coalesce(max(sent), 0), coalesce(max(answered), 0) FROM match_usage
			WHERE day = $1 AND operator = $2`, u.Day, name).Scan(&u.Sent, &u.Answered)
		if err != nil {
			return nil, err
		}
		if u.Quota, err = s.quota(ctx, name); err != nil {
			return nil, err
		}
		all[i] = u
	}
	return all, nil
}

// reportUsage sends the counts that have grown to the ledger, and deletes those that are more than a week old.
func (s *Service) reportUsage(ctx context.Context) error {
	grown, err := store.Collect(ctx, s.cfg.DB,
		func(u *Usage) []any { return []any{&u.Day, &u.Operator, &u.Sent, &u.Answered} },
		`SELECT day, operator, sent, answered FROM match_usage WHERE sent + answered > reported ORDER BY day, operator`)
	if err != nil {
		return err
	}
	for _, u := range grown {
		if err := s.call(ctx, "count", map[string]any{
			"day":      u.Day,
			"peer":     u.Operator,
			"sent":     u.Sent,
			"answered": u.Answered,
		}); err != nil {
			return err
		}
		_, err := s.cfg.DB.ExecContext(ctx, `UPDATE match_usage SET reported = $3 WHERE day = $1 AND operator = $2`,
			u.Day, u.Operator, u.Sent+u.Answered)
		if err != nil {
			return err
		}
	}
	_, err = s.cfg.DB.ExecContext(ctx, `DELETE FROM match_usage WHERE day < $1 AND reported = sent + answered`,
		s.cfg.Now().UTC().AddDate(0, 0, -7).Format(time.DateOnly))
	return err
}
