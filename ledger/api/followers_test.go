package api_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/record"
)

// idleLog is a log that has no entries and gets none.
type idleLog struct{ record.Reader }

func (idleLog) Head(context.Context) (ledger.Head, error) { return ledger.Head{}, nil }

// TestIdleFollowersLeaveRoom checks that a few addresses cannot keep others from the change feed by holding all of its
// slots. A gateway would then learn of no revocation.
func TestIdleFollowersLeaveRoom(t *testing.T) {
	for _, accept := range []string{"text/event-stream", "application/json"} {
		for _, addresses := range []int{8, 200} {
			synctest.Test(t, func(t *testing.T) {
				log := slog.New(slog.DiscardHandler)
				handler := api.New(api.Config{Channel: "main", Reader: idleLog{}, Logger: log})
				follow := func(from, accept, query string) int {
					r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/v1/main/events?"+query, nil)
					r.RemoteAddr = from
					r.Header.Set("Accept", accept)
					w := httptest.NewRecorder()
					handler.ServeHTTP(w, r)
					return w.Code
				}
				for i := range api.MaxFollowers {
					go follow(fmt.Sprintf("192.0.2.%d:1", i%addresses), accept, "from=0&wait=25")
				}
				synctest.Wait()
				if status := follow("198.51.100.1:1", "application/json", "from=0"); status != http.StatusOK {
					t.Errorf("while %d addresses waited for %s, another got the status %d", addresses, accept, status)
				}
			})
		}
	}
}
