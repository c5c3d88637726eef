package api_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/reason"
)

// fixedSubmitter is a ledger that gives the same answer to every submission.
type fixedSubmitter struct {
	ledger.Submitter
	codes []reason.Code
	err   error
}

func (s *fixedSubmitter) Submit(context.Context, []byte) (res ledger.Result, err error) {
	for _, code := range s.codes {
		res.Verdicts = append(res.Verdicts, ledger.Verdict{Code: code})
	}
	return res, s.err
}

// TestSubmissionsCounted checks that each submission is counted once, under the result that its sender gets.
func TestSubmissionsCounted(t *testing.T) {
	var node fixedSubmitter
	var counted api.Submissions
	h := api.New(api.Config{
		Channel: "main", Submit: &node, Submissions: &counted, Logger: slog.New(slog.NewTextHandler(io.Discard, nil)),
	})
	accepted, refused, busy, late := [4]uint64{1}, [4]uint64{1: 1}, [4]uint64{2: 1}, [4]uint64{3: 1}
	for _, c := range []struct {
		name string
		says fixedSubmitter
		body int
		want [4]uint64
	}{
		{"accepted", fixedSubmitter{codes: []reason.Code{reason.Accepted, reason.Accepted}}, 1, accepted},
		{"one operation refused", fixedSubmitter{codes: []reason.Code{reason.Accepted, reason.NameForm}}, 1, refused},
		{"refused before it is ordered", fixedSubmitter{err: reason.New(reason.BadSignature, "")}, 1, refused},
		{"too large", fixedSubmitter{}, ledger.MaxSubmission + 1, refused},
		{"the pool is full", fixedSubmitter{err: fmt.Errorf("the pool: %w", ledger.ErrBusy)}, 1, busy},
		{"rate-limited key", fixedSubmitter{err: reason.New(reason.RateLimited, "")}, 1, busy},
		{"stopping", fixedSubmitter{err: ledger.ErrStopping}, 1, busy},
		{"diverged", fixedSubmitter{err: reason.New(reason.Diverged, "")}, 1, busy},
		{"an internal error", fixedSubmitter{err: errors.New("the disk failed")}, 1, busy},
		{"not final in time", fixedSubmitter{err: fmt.Errorf("waiting: %w", context.DeadlineExceeded)}, 1, late},
	} {
		node = c.says
		h.ServeHTTP(httptest.NewRecorder(),
			httptest.NewRequest("POST", "/v1/main/transactions", strings.NewReader(strings.Repeat("x", c.body))))
		got := [4]uint64{counted.Accepted.Swap(0), counted.Refused.Swap(0), counted.Busy.Swap(0), counted.Late.Swap(0)}
		if got != c.want {
			t.Errorf("%s: counted as %d, want %d", c.name, got, c.want)
		}
	}
}
