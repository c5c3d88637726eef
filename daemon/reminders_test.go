package daemon

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
)

func TestReminders(t *testing.T) {
	end := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	token := Expiry{Kind: "admin_credential", Name: "alice", At: end, Repair: "quorate serve admin update"}
	responder := Expiry{Kind: "ocsp_responder", At: end, Automatic: true}
	d := testkit.Must(New(Settings{}, Options{}))
	t.Cleanup(func() { testkit.Check(t, d.Stop()) })
	var item Expiry
	d.Expires(func(context.Context) []Expiry { return []Expiry{item, item} })
	for i, step := range []struct {
		item    Expiry
		left    time.Duration
		warning string
		lines   int
	}{
		{token, 30*day + time.Second, "", 0},
		{token, 30 * day, "admin_credential expires at 2030-01-01", 1},
		{token, 29*day + time.Second, "expires at", 0},
		{token, 29 * day, "expires at", 1},
		{token, time.Second, "expires at", 1},
		{token, 0, "expired at", 1},
		{Expiry{Kind: "service_key"}, 0, "", 0},
		{Expiry{Kind: "enrolment_credential", At: end, ShortLived: true}, 8 * day, "", 0},
		{responder, 3 * day, "", 0},
		{responder, day, "ocsp_responder expires", 1},
		{Expiry{Kind: "trust_policy", At: end, Automatic: true}, 30 * day, "trust_policy expires", 1},
		{Expiry{Kind: "issuing_ca", At: end, Effect: "shortens"}, 300 * day, "and shortens", 1},
	} {
		item = step.item
		var log strings.Builder
		d.reminders.look(t.Context(), slog.New(slog.NewTextHandler(&log, nil)), end.Add(-step.left))
		lines := strings.Count(log.String(), "\n")
		if lines != step.lines || lines > 0 && !strings.Contains(log.String(), item.Repair) {
			t.Errorf("step %d: want %d lines in the log:\n%s", i, step.lines, &log)
		}
		answer := httptest.NewRecorder()
		d.readiness.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/readyz", nil))
		page := answer.Body.String()
		if !strings.Contains(page, step.warning) || strings.Contains(page, "warnings") != (step.warning != "") {
			t.Errorf("step %d: want the warning %q in %s", i, step.warning, page)
		}
		if answer.Code != http.StatusOK || strings.Contains(page, token.Name) || strings.Contains(page, token.Repair) {
			t.Errorf("step %d: /readyz fails or reveals too much: %d %s", i, answer.Code, page)
		}
	}
}
