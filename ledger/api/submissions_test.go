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

// says is a ledger that has one answer to every submission.
type says struct {
	ledger.Submitter
	codes []reason.Code
	err   error
}

func (s *says) Submit(context.Context, []byte) (res ledger.Result, err error) {
	for _, code := range s.codes {
		res.Verdicts = append(res.Verdicts, ledger.Verdict{Code: code})
	}
	return res, s.err
}

// TestSubmissionsCounted: each submission is counted once, by what its sender is told.
func TestSubmissionsCounted(t *testing.T) {
	var node says
	var counted api.Submissions
	h := api.New(api.Config{Channel: "main", Submit: &node, Submissions: &counted, Logger: slog.New(slog.NewTextHandler(io.Discard, nil))})
	accepted, refused, busy, late := [4]uint64{1}, [4]uint64{1: 1}, [4]uint64{2: 1}, [4]uint64{3: 1}
	for _, c := range []struct {
		name string
		says says
		body int
		want [4]uint64
	}{
		{"accepted", says{codes: []reason.Code{reason.Accepted, reason.Accepted}}, 1, accepted},
		{"one operation refused", says{codes: []reason.Code{reason.Accepted, reason.NameForm}}, 1, refused},
		{"refused before it is ordered", says{err: reason.New(reason.BadSignature, "")}, 1, refused},
		{"too large", says{}, ledger.MaxSubmission + 1, refused},
		{"no room", says{err: fmt.Errorf("the pool: %w", ledger.ErrBusy)}, 1, busy},
		{"its key sends too much", says{err: reason.New(reason.RateLimited, "")}, 1, busy},
		{"stopping", says{err: ledger.ErrStopping}, 1, busy},
		{"diverged", says{err: reason.New(reason.Diverged, "")}, 1, busy},
		{"a fault", says{err: errors.New("the disk is on fire")}, 1, busy},
		{"not final in time", says{err: fmt.Errorf("waiting: %w", context.DeadlineExceeded)}, 1, late},
	} {
		node = c.says
		h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("POST", "/v1/main/transactions", strings.NewReader(strings.Repeat("x", c.body))))
		got := [4]uint64{counted.Accepted.Swap(0), counted.Refused.Swap(0), counted.Busy.Swap(0), counted.Late.Swap(0)}
		if got != c.want {
			t.Errorf("%s: counted as %d, want %d", c.name, got, c.want)
		}
	}
}
