package camara

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/reason"
)

const (
	number = "+123456789"
	// numberHash is the output of: printf +123456789 | sha256sum
	numberHash = "b49f9168e8a886ffd61a090b51a26e117717f5f6fa804af49ea67043a2bfa4f0"
)

var now = time.Date(2030, 1, 11, 0, 0, 0, 0, time.UTC)

// A backend has one subscriber, whose SIM changed 48 hours ago, and a token for each case.
type backend struct{}

func (backend) Access(_ context.Context, token string) (*Access, error) {
	all := []string{ScopeVerify, ScopeReadNumber, ScopeSIMSwap}
	line := &Line{Phone: number, BySIM: true, SIMChangedAt: now.Add(-48 * time.Hour)}
	switch token {
	case "sim", "spent":
		return &Access{ID: token, Scopes: all, Line: line}, nil
	case "passkey":
		return &Access{Scopes: all, Line: &Line{Phone: number}}, nil
	case "client":
		return &Access{Scopes: all}, nil
	case "check-only":
		return &Access{Scopes: []string{ScopeSIMSwapCheck}, Line: line}, nil
	case "home-down":
		return nil, reason.New(reason.HomeUnavailable, "")
	case "broken":
		return nil, errors.New("secret cause")
	}
	return nil, reason.New(reason.LoginEnded, "")
}

func (backend) Spend(_ context.Context, id string) error {
	if id == "spent" {
		return reason.New(reason.LoginEnded, "")
	}
	return nil
}

func (backend) Record(context.Context, *Access, string, string) error { return nil }

func (backend) Line(_ context.Context, phone string) (*Line, error) {
	if phone != number {
		return nil, reason.New(reason.UnknownPerson, "")
	}
	return &Line{SIMChangedAt: now.Add(-48 * time.Hour)}, nil
}

func send(method, path, token, correlator, body string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer "+token)
	r.Header.Set("x-correlator", correlator)
	NewHandler(Config{Backend: backend{}, Now: func() time.Time { return now }}).ServeHTTP(w, r)
	return w
}

func TestOperations(t *testing.T) {
	const (
		verify, share = "POST /number-verification/v2/verify", "GET /number-verification/v2/device-phone-number"
		check, date   = "POST /sim-swap/v2/check", "POST /sim-swap/v2/retrieve-date"
		plain         = `{"phoneNumber":"` + number + `"}`
		notBySIM      = "NUMBER_VERIFICATION.USER_NOT_AUTHENTICATED_BY_MOBILE_NETWORK"
	)
	for _, c := range []struct {
		route, token, body string
		status             int
		want               string // the body of a success, or the code of an error
	}{
		{verify, "sim", plain, 200, `{"devicePhoneNumberVerified":true}`},
		{verify, "sim", `{"phoneNumber":"+123456780"}`, 200, `{"devicePhoneNumberVerified":false}`},
		{verify, "sim", `{"hashedPhoneNumber":"` + numberHash + `"}`, 200, `{"devicePhoneNumberVerified":true}`},
		{verify, "sim", `{"hashedPhoneNumber":"` + strings.Repeat("A", 64) + `"}`, 200,
			`{"devicePhoneNumberVerified":false}`},
		{verify, "sim", `{"hashedPhoneNumber":"abcd"}`, 400, "INVALID_ARGUMENT"},
		{verify, "sim", `{"phoneNumber":"` + number + `","hashedPhoneNumber":"` + numberHash + `"}`, 400,
			"INVALID_ARGUMENT"},
		{verify, "sim", `{"phoneNumber":"123456789"}`, 400, "INVALID_ARGUMENT"},
		{verify, "sim", `{}`, 400, "INVALID_ARGUMENT"},
		{verify, "spent", plain, 401, "UNAUTHENTICATED"},
		{verify, "", plain, 401, "UNAUTHENTICATED"},
		{verify, "check-only", plain, 403, "PERMISSION_DENIED"},
		{verify, "passkey", plain, 403, notBySIM},
		{verify, "client", plain, 403, notBySIM},
		{share, "sim", "", 200, `{"devicePhoneNumber":"+123456789"}`},
		{share, "spent", "", 401, "UNAUTHENTICATED"},
		{share, "passkey", "", 403, notBySIM},

		{check, "check-only", `{}`, 200, `{"swapped":true}`},
		{check, "sim", `{"maxAge":48}`, 200, `{"swapped":true}`},
		{check, "sim", `{"maxAge":47}`, 200, `{"swapped":false}`},
		{check, "client", plain, 200, `{"swapped":true}`},
		{check, "sim", `{"maxAge":0}`, 400, "OUT_OF_RANGE"},
		{check, "sim", `{"maxAge":2401}`, 400, "OUT_OF_RANGE"},
		{check, "sim", `{"maxAge":"1"}`, 400, "INVALID_ARGUMENT"},
		{check, "sim", `{"other":1}`, 400, "INVALID_ARGUMENT"},
		{check, "sim", `null`, 400, "INVALID_ARGUMENT"},
		{check, "sim", strings.Repeat(" ", maxBody) + `{}`, 400, "INVALID_ARGUMENT"},
		{check, "sim", plain, 422, "UNNECESSARY_IDENTIFIER"},
		{check, "client", `{}`, 422, "MISSING_IDENTIFIER"},
		{check, "passkey", `{}`, 422, "SERVICE_NOT_APPLICABLE"},
		{check, "client", `{"phoneNumber":"+123456780"}`, 404, "IDENTIFIER_NOT_FOUND"},
		{date, "sim", `{}`, 200, `{"latestSimChange":"2030-01-09T00:00:00Z"}`},
		{date, "check-only", `{}`, 403, "PERMISSION_DENIED"},
		{date, "home-down", `{}`, 503, "UNAVAILABLE"},
		{date, "broken", `{}`, 500, "INTERNAL"},

		{"GET /sim-swap/v2/check", "sim", "", 405, "METHOD_NOT_ALLOWED"},
		{"POST /sim-swap/v2/other", "sim", "", 404, "NOT_FOUND"},
	} {
		method, path, _ := strings.Cut(c.route, " ")
		w := send(method, path, c.token, "a-1", c.body)
		got := strings.TrimSpace(w.Body.String())
		var info errorInfo
		if json.Unmarshal(w.Body.Bytes(), &info) == nil && info.Status == c.status && info.Message != "" {
			got = info.Code
		}
		if w.Code != c.status || got != c.want || w.Header().Get("x-correlator") != "a-1" ||
			strings.Contains(info.Message, "secret") {
			t.Errorf("%s with %q and %.80s: got %d %v %s, want %d %s",
				c.route, c.token, c.body, w.Code, w.Header(), w.Body, c.status, c.want)
		}
	}
}

func TestMalformedCorrelator(t *testing.T) {
	w := send(http.MethodPost, SIMSwapPath+"check", "sim", "a b", "{}")
	if w.Code != http.StatusBadRequest || w.Header().Get("x-correlator") != "" {
		t.Errorf("got %d %v", w.Code, w.Header())
	}
}

func FuzzBodies(f *testing.F) {
	f.Add(`{"phoneNumber":"+123456789","maxAge":1}`)
	f.Add(`{"hashedPhoneNumber":"` + numberHash + `"}`)
	f.Fuzz(func(t *testing.T, body string) {
		for _, path := range []string{
			NumberVerificationPath + "verify", SIMSwapPath + "check", SIMSwapPath + "retrieve-date",
		} {
			if w := send(http.MethodPost, path, "sim", "", body); w.Code >= 500 || !json.Valid(w.Body.Bytes()) {
				t.Errorf("%s: got %d %s", path, w.Code, w.Body)
			}
		}
	})
}
