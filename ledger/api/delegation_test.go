package api_test

import (
	"bytes"
	"context"
	"encoding/hex"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// blockingDelegator accepts responder certificates, and blocks until the test releases it.
type blockingDelegator struct{ asked, let chan struct{} }

func (x blockingDelegator) Delegate(ctx context.Context, der []byte) (*wire.Delegated, error) {
	x.asked <- struct{}{}
	<-x.let
	if len(der) == 1 {
		return nil, reason.New(reason.DelegationForm, "")
	}
	sum := ledger.Sum(der)
	return &wire.Delegated{Certificate: hex.EncodeToString(sum[:]), Expires: time.Unix(1_800_000_000, 0)}, nil
}

// TestDelegationLimits checks that an oversized certificate is not validated, and that one client can have four
// validated at a time.
func TestDelegationLimits(t *testing.T) {
	x := blockingDelegator{make(chan struct{}, 16), make(chan struct{})}
	h := described(t, api.New(api.Config{Channel: "main", Delegations: x, Logger: slog.New(slog.DiscardHandler)}))
	give := func(size int) reason.Code {
		w := httptest.NewRecorder()
		h.ServeHTTP(w,
			httptest.NewRequest(http.MethodPost, "/v1/main/delegations", bytes.NewReader(make([]byte, size))))
		if w.Code == http.StatusOK {
			return reason.Accepted
		}
		resp := w.Result()
		resp.Request = httptest.NewRequest(http.MethodPost, "/", nil)
		code, _ := reason.CodeOf(problem.Read(resp))
		return code
	}
	if got := give(ledger.MaxCertificate + 1); got != reason.TooLarge {
		t.Errorf("too large: %v", got)
	}
	said := make(chan reason.Code)
	for size := range 4 {
		go func() { said <- give(1 + size%2*(ledger.MaxCertificate-1)) }()
		<-x.asked
	}
	if got := give(9); got != reason.RateLimited {
		t.Errorf("the fifth concurrent request: %v", got)
	}
	close(x.let)
	count := map[reason.Code]int{}
	for range 4 {
		count[<-said]++
	}
	if count[reason.Accepted] != 2 || count[reason.DelegationForm] != 2 {
		t.Errorf("%v", count)
	}
}
