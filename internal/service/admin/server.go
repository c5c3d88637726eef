// Package admin has both ends of the admin API of an operator's service. The API takes and returns JSON over HTTPS,
// needs a bearer token, and reports errors as problem details (RFC 9457) with a reason code.
package admin

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"

	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/reason"
)

// maxRequest is the largest request body, in bytes.
const maxRequest = 1 << 20

// RequireToken passes on only the requests that have the header "Authorization: Bearer " + token.
func RequireToken(token string, next http.Handler) http.Handler {
	want := sha256.Sum256([]byte("Bearer " + token))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		got := sha256.Sum256([]byte(r.Header.Get("Authorization")))
		if subtle.ConstantTimeCompare(got[:], want[:]) != 1 {
			w.Header().Set("WWW-Authenticate", "Bearer")
			problem.Write(w, reason.New(reason.AdminTokenRefused, "the bearer token is missing or wrong"))
			return
		}
		next.ServeHTTP(w, r)
	})
}

// Handle turns a function into a handler. The request body is decoded into In, which is zero if there is no body. The
// client receives a *reason.Error as it is. Any other error goes only to the log.
func Handle[In, Out any](log *slog.Logger, do func(context.Context, In) (Out, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in In
		var out Out
		err := decode(w, r, &in)
		if err == nil {
			out, err = do(r.Context(), in)
		}
		if err != nil {
			problem.Write(w, refusal(log, r, err))
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Cache-Control", "no-store")
		_ = json.NewEncoder(w).Encode(out) // The client may be gone.
	})
}

func decode(w http.ResponseWriter, r *http.Request, v any) error {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxRequest))
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return reason.New(reason.TooLarge, "the request has more than %d bytes", maxRequest)
	}
	if err == nil && len(body) > 0 {
		err = input.StrictJSON(body, v)
	}
	if err != nil {
		return reason.New(reason.BadRequest, "%v", err)
	}
	return nil
}

func refusal(log *slog.Logger, r *http.Request, err error) *reason.Error {
	if refused, ok := errors.AsType[*reason.Error](err); ok {
		return refused
	}
	log.Error("an admin request failed", "route", r.Pattern, "error", err)
	if errors.Is(err, client.ErrNoNode) {
		return reason.New(reason.LedgerUnavailable, "the service's log has the cause")
	}
	return reason.New(reason.ServiceFailed, "%s", r.Pattern)
}
