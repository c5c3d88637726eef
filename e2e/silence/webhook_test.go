//go:build e2e && unix

package silence

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/quorate-pki/quorate/ca/esim"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/callout"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/devnet/subscriber"
	"github.com/quorate-pki/quorate/programs/operator/persons"
)

// TestWebhook is the row for the connections from a service to its operator's webhook.
func TestWebhook(t *testing.T) { row{start: startWebhook}.run(t) }

func startWebhook(t *testing.T) *cell {
	s := newService(t)
	var waiting sync.Map // from a phone number to the channel that is closed when its notice arrives
	toWebhook := s.behindHTTPS(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var event callout.Event
		if err := json.NewDecoder(r.Body).Decode(&event); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		if arrived, found := waiting.LoadAndDelete(event.Data.Phone); found {
			close(arrived.(chan struct{}))
		}
	}))
	s.file.Components["persons"] = fmt.Appendf(nil, `{"webhook_url": "https://%s/"}`, toWebhook.address)
	p := s.start(t)

	var subscribers atomic.Int64
	return &cell{
		daemon: p,
		relays: []*relay{toWebhook},
		work: func(ctx context.Context) error {
			number := fmt.Sprintf("+86138%08d", subscribers.Add(1))
			arrived := make(chan struct{})
			waiting.Store(number, arrived)
			if err := s.causeNotice(ctx, number); err != nil {
				return err
			}
			select {
			case <-arrived:
				return nil
			case <-ctx.Done():
				return errors.New("the webhook has not received the notice")
			}
		},
		unrelated: s.enrol,
		reported:  p.counterRises(`quorate_service_callouts_total{callout="webhook",result="failed"}`),
	}
}

// causeNotice enrols a subscriber and gives them a second key, about which the service must tell the webhook.
func (s *service) causeNotice(ctx context.Context, number string) error {
	if _, err := subscriber.Enrol(ctx, s.OpOne.Admin, s.OpOne.Issuer(), number, nil); err != nil {
		return err
	}
	card := testkit.Must(esim.NewSoftKey())
	possession := testkit.Must(person.ProvePossession(card, number))
	request := persons.Request{Person: number, NewKey: &person.NewKey{Card: &possession}}
	_, err := admin.Post[persons.View](ctx, s.OpOne.Admin, persons.Path+"add-key", request)
	return err
}
