package api

import (
	"net/http"
	"slices"
	"sync/atomic"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// Submissions counts submitted transactions by their response. It is safe for concurrent use.
type Submissions struct {
	Accepted atomic.Uint64 // final, with every operation accepted
	Refused  atomic.Uint64 // rejected because of its content
	Busy     atomic.Uint64 // the node was busy or unavailable; it may still become final
	Late     atomic.Uint64 // not final before the timeout, but may still become final
}

func (s *Submissions) decided(res ledger.Result) {
	if slices.ContainsFunc(res.Verdicts, func(v ledger.Verdict) bool { return !v.Code.OK() }) {
		s.Refused.Add(1)
		return
	}
	s.Accepted.Add(1)
}

func (s *Submissions) undecided(why *reason.Error) {
	switch status := problem.Status(why.Code); {
	case status == http.StatusAccepted:
		s.Late.Add(1)
	case status == http.StatusTooManyRequests, status >= http.StatusInternalServerError:
		s.Busy.Add(1)
	default:
		s.Refused.Add(1)
	}
}
