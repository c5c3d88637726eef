package callout

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets/secretstest"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/reason"
)

const number = "+8613800000001"

type received struct {
	header http.Header
	body   []byte
}

// A rig is a database with one subscriber, a clock and a receiver.
type rig struct {
	t      *testing.T
	cfg    Config
	url    string
	ahead  atomic.Int64 // of the clock, in nanoseconds
	status atomic.Int64
	got    chan received
}

func newRig(t *testing.T, db *store.DB) *rig {
	r := &rig{t: t, got: make(chan received, 1000)}
	r.cfg = Config{
		DB:      db,
		Secrets: secretstest.Open(t, db),
		Now:     func() time.Time { return time.Now().Add(time.Duration(r.ahead.Load())) },
	}
	testkit.Must(db.Exec(`INSERT INTO persons (did, phone) VALUES ('did:alice', $1)`, number))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		r.got <- received{req.Header, testkit.Must(io.ReadAll(req.Body))}
		w.WriteHeader(int(r.status.Load()))
	}))
	t.Cleanup(server.Close)
	r.url = server.URL
	r.status.Store(http.StatusNoContent)
	return r
}

func (r *rig) instance() *Webhook {
	cfg := r.cfg
	cfg.Metrics = prometheus.NewRegistry()
	return testkit.Must(testkit.Must(New(r.t.Context(), cfg)).Webhook(r.url))
}

func (r *rig) queue(w *Webhook, lane Lane) error {
	_, queue, err := w.Prepare(r.t.Context(), lane, string(lane), Event{Type: LoginRequest,
		Data: Data{Phone: number, URL: "https://login.example/secret", Expires: r.cfg.Now().Add(time.Hour)}})
	if err != nil {
		return err
	}
	return store.Transact(r.t.Context(), r.cfg.DB, func(tx *store.Tx) error { queue(tx); return nil })
}

// deliver advances the clock, and checks the number of requests that a round of deliveries leaves with the receiver.
func (r *rig) deliver(w *Webhook, after time.Duration, want int) {
	r.t.Helper()
	r.ahead.Add(int64(after))
	if err := w.Deliver(r.t.Context(), Apps, nil); err != nil || len(r.got) != want {
		r.t.Fatalf("got %d requests, want %d: %v", len(r.got), want, err)
	}
}

func TestWebhook(t *testing.T) {
	t.Parallel()
	testWebhook(t, storetest.SQLiteFile(t))
}

func TestWebhookOnPostgreSQL(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	testWebhook(t, storetest.Postgres(t))
}

func testWebhook(t *testing.T, database string) {
	db := testkit.Must(servicedb.Open(t.Context(), database))
	defer db.Close()
	r := newRig(t, db)
	for _, test := range []func(*testing.T){r.testRotation, r.testRetries, r.testInstances, r.testLimit} {
		test(t)
	}
}

func (r *rig) testRotation(t *testing.T) {
	w := r.instance()
	accepted := func(secrets ...string) (list string) {
		testkit.Must(0, r.queue(w, Apps))
		r.deliver(w, 0, 1)
		got := <-r.got
		for _, secret := range secrets {
			list += map[bool]string{true: "y", false: "n"}[testkit.Must(standardwebhooks.NewWebhook(secret)).Verify(
				got.body, got.header) == nil]
		}
		return list
	}
	first := testkit.Must(r.instance().Rotate(t.Context(), time.Hour))
	second := testkit.Must(r.instance().Rotate(t.Context(), time.Minute))
	during := accepted(first, second)
	r.ahead.Add(int64(time.Minute))
	after := accepted(first, second)
	third := testkit.Must(w.Rotate(t.Context(), 0))
	if leaked := accepted(second, third); during != "yy" || after != "ny" || leaked != "ny" {
		t.Errorf("the secrets verified %s during the overlap, %s after it, and %s without one", during, after, leaked)
	}
}

func (r *rig) testRetries(t *testing.T) {
	w := r.instance()
	r.status.Store(http.StatusFound)
	testkit.Must(0, r.queue(w, Apps))
	r.deliver(w, 0, 1)
	first := <-r.got
	list := testkit.Must(w.Deliveries(t.Context(), "", 10))
	if len(list) != 1 || list[0].Attempts != 1 || !strings.Contains(list[0].LastError, "302") ||
		strings.Contains(string(list[0].body), "secret") {
		t.Errorf("the queue is %+v", list)
	}
	w = r.instance()
	r.status.Store(http.StatusOK)
	r.deliver(w, time.Minute, 1)
	again := <-r.got
	if again.header.Get("Webhook-Id") != first.header.Get("Webhook-Id") || string(again.body) != string(first.body) {
		t.Errorf("after a restart, the event is %s", again.body)
	}
	testkit.Must(0, r.queue(w, Apps))
	r.deliver(w, time.Hour, 0)
	n := testutil.ToFloat64(w.expired.WithLabelValues(string(Apps)))
	if n != 1 || len(testkit.Must(w.Deliveries(t.Context(), "", 10))) != 0 {
		t.Errorf("%v events expired", n)
	}
}

func (r *rig) testInstances(t *testing.T) {
	instances := []*Webhook{r.instance(), r.instance()}
	for range 2 * concurrency {
		testkit.Must(0, r.queue(instances[0], Apps))
	}
	var wg sync.WaitGroup
	for _, w := range instances {
		wg.Go(func() { testkit.Must(0, w.Deliver(t.Context(), Apps, nil)) })
	}
	wg.Wait()
	r.deliver(instances[0], lease, 2*concurrency)
}

func (r *rig) testLimit(t *testing.T) {
	w := r.instance()
	testkit.Must(r.cfg.DB.Exec(`WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1000)
		INSERT INTO webhook_events (id, lane, sender, type, did, body, held, created_at, next_at, expires)
		SELECT CAST(i AS TEXT), 'anonymous', 'flooder', '', 'did:alice', '', 0, 0, 9000000000000, 0 FROM n`))
	testkit.Must(0, w.Deliver(t.Context(), Anonymous, nil))
	n := w.queued[Anonymous].Load()
	if n != maxPerSender || testutil.ToFloat64(w.oldest.WithLabelValues(string(Anonymous))) < 1 {
		t.Errorf("the lane has %d events", n)
	}
	_, _, err := w.Prepare(t.Context(), Anonymous, "flooder", Event{})
	if code, _ := reason.CodeOf(err); code != reason.WebhookQueueFull || r.queue(w, Anonymous) != nil {
		t.Errorf("a flooder gets %v, or blocks another sender", err)
	}
	w.queued[Anonymous].Store(MaxQueued)
	if code, _ := reason.CodeOf(r.queue(w, Anonymous)); code != reason.WebhookQueueFull || r.queue(w, Notices) != nil {
		t.Errorf("a full lane gives %v, or blocks another", code)
	}
	w.queued[Notices].Store(MaxQueued)
	if _, _, err := w.Prepare(t.Context(), Notices, "flooder", Event{Type: KeyRemoved}); err != nil {
		t.Errorf("a flood hides the removal of a key: %v", err)
	}
}

func TestURLsNeedTLS(t *testing.T) {
	t.Parallel()
	c := &Client{calls: prometheus.NewCounterVec(prometheus.CounterOpts{}, []string{"callout", "result"})}
	for url, valid := range map[string]bool{
		"https://sms.example/x": true,
		"http://127.0.0.1:1":    true,
		"http://sms.example":    false,
		"sms":                   false,
	} {
		if _, err := c.SIM(url); (err == nil) != valid {
			t.Errorf("%s: %v", url, err)
		}
	}
}
