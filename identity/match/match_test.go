package match

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cloudflare/circl/group"
	"github.com/fxamacker/cbor/v2"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets/secretstest"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/identity/registry/registrytest"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/policies/standard"
	"github.com/quorate-pki/quorate/reason"
)

const alice, bob, crook, stranger = "+8613900000001", "+8613900000002", "+8613900000666", "+8613900000999"

func errOf[T any](_ T, err error) error { return err }

// expect checks an error's reason code. reason.Accepted stands for no error.
func expect(t *testing.T, what string, err error, want reason.Code) {
	t.Helper()
	if code, ok := reason.CodeOf(err); code != want || err != nil && !ok {
		t.Fatalf("%s: got %v, want %v", what, err, want)
	}
}

// A world has op-one, which asks, and op-two, which answers. Each request reaches a new instance of op-two's service,
// so only its database carries state.
type world struct {
	t                *testing.T
	ledger           *registrytest.Consortium
	requester, owner *Service

	mu       sync.Mutex
	now      time.Time
	active   []string
	received [][]byte // the bodies of the requests to evaluate
	before   func()   // runs once, before the next evaluation
	garbled  bool     // the owner answers every request with the same few bytes
}

// locked runs f while no request reads the world.
func (w *world) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) clock() (now time.Time) {
	w.locked(func() { now = w.now })
	return now
}

func (w *world) advance(d time.Duration) { w.locked(func() { w.now = w.now.Add(d) }) }

func newWorld(t *testing.T, ownerDB *store.DB) *world {
	w := &world{
		t: t, ledger: registrytest.New(t), now: time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC),
		active: []string{"op-one", "op-two"},
	}
	w.ledger.Deploy(t, Contract, standard.Match)
	server := httptest.NewUnstartedServer(w)
	server.TLS = &tls.Config{ClientAuth: tls.RequestClientCert}
	server.StartTLS()
	t.Cleanup(server.Close)
	join := func(name string, db *store.DB) *Service {
		l := w.ledger.Operator(name)
		s := New(Config{
			DB:       db,
			Secrets:  secretstest.Open(t, db),
			Ledger:   l,
			Persons:  testkit.Must(person.New(person.Config{DB: db, Ledger: l, Consortium: "test"})),
			Outbound: outbound.Loopback(),
			URL:      server.URL,
			Root:     server.Certificate,
			Now:      w.clock,
			Operators: func(context.Context) (names []string, _ error) {
				w.locked(func() { names = append(names, w.active...) })
				return names, nil
			},
		})
		expect(t, "joining", s.Join(t.Context()), reason.Accepted)
		w.publish(s)
		return s
	}
	w.requester, w.owner = join("op-one", storetest.SQLite(t)), join("op-two", ownerDB)
	return w
}

func (w *world) ServeHTTP(out http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodPost {
		body := testkit.Must(io.ReadAll(r.Body))
		r.Body = io.NopCloser(bytes.NewReader(body))
		var before func()
		w.locked(func() { w.received, before, w.before = append(w.received, body), w.before, nil })
		if before != nil {
			before()
		}
	}
	var garbled bool
	if w.locked(func() { garbled = w.garbled }); garbled {
		io.WriteString(out, "?")
		return
	}
	New(w.owner.cfg).Handler().ServeHTTP(out, r)
}

func (w *world) publish(s *Service) {
	w.t.Helper()
	expect(w.t, "requesting a build", s.Publish(w.t.Context()), reason.Accepted)
	expect(w.t, "building", s.maintain(w.t.Context()), reason.Accepted)
}

func (w *world) enrol(phone string, claims map[string]any) string {
	key := testkit.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	return testkit.Must(w.owner.cfg.Persons.Enrol(w.t.Context(), person.Enrolment{Phone: phone, Claims: claims,
		Possession: testkit.Must(person.ProvePossession(key, phone))}))[0].DID
}

func (w *world) block(phone, why string, lifetime time.Duration) Warning {
	expires := w.clock().Add(lifetime)
	expect(w.t, "blocking", w.owner.Block(w.t.Context(), []Block{{phone, why, expires}}), reason.Accepted)
	return Warning{"op-two", Blocklisted, why, expires, !strings.HasPrefix(phone, "+86139")}
}

func (w *world) check(queries ...Query) *Report {
	return testkit.Must(w.requester.Check(w.t.Context(), Request{Queries: queries}))
}

// expect checks the result of one query.
func (w *world) expect(q Query, subscriber bool, warnings ...Warning) {
	w.t.Helper()
	want := Report{Results: []Result{{Phone: q.Phone, Warnings: warnings}}, Answered: []string{"op-two"}}
	if subscriber {
		want.Results[0].SubscriberOf = want.Answered
	}
	if got := w.check(q); !reflect.DeepEqual(*got, want) {
		w.t.Errorf("%+v: got %+v, want %+v", q, *got, want)
	}
}

func (w *world) expectFailure(what string, code reason.Code, queries ...Query) {
	w.t.Helper()
	if got := w.check(queries...); len(got.Failures) != 1 || got.Failures[0].Code != code || len(got.Answered) > 0 {
		w.t.Errorf("%s: got %+v, want %v", what, got, code)
	}
}

func TestService(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]func(*world){"warnings": testWarnings, "quota": testQuota} {
		t.Run(name+" in SQLite", func(t *testing.T) { test(newWorld(t, storetest.SQLite(t))) })
	}
	t.Run("PostgreSQL", func(t *testing.T) {
		db := testkit.Must(servicedb.Open(t.Context(), storetest.Postgres(t)))
		defer db.Close()
		w := newWorld(t, db)
		testQuota(w)
		w.advance(24 * time.Hour)
		expect(t, "raising the quota", w.owner.SetQuota(t.Context(), Quota{"op-one", 100}), reason.Accepted)
		testWarnings(w)
	})
}

func testWarnings(w *world) {
	ctx := w.t.Context()
	w.expect(Query{Phone: alice}, false) // The list is empty.
	did := w.enrol(alice, map[string]any{"name": "Alice Wang", "id_number": "11010119900101123X"})
	w.enrol(bob, map[string]any{"name": "Bob Li"})
	fraud, spam := w.block(crook, "fraud", time.Hour), w.block(bob, "spam", 3*time.Hour)
	w.publish(w.owner)

	conflict := Warning{Source: "op-two", Kind: IdentityConflict, Expires: w.clock().Add(conflictLifetime)}
	w.expect(Query{stranger, "Eve", "1"}, false)
	w.expect(Query{Phone: crook}, false, fraud)
	w.expect(Query{Phone: alice}, true)
	w.expect(Query{alice, " ALICE  wang", "１１０１０１-19900101-123x"}, true)
	w.expect(Query{alice, "Mallory", "11010119900101123X"}, true, conflict)
	w.expect(Query{alice, "Alice Wang", "2"}, true, conflict)
	w.expect(Query{bob, "Mallory", "2"}, true, spam) // op-two has no ID number to compare.
	r := w.check(Query{alice, "Mallory", "2"}, Query{Phone: crook}).Results
	if r[0].Warnings[0] != conflict || r[1].Warnings[0] != fraud {
		w.t.Errorf("a batch gives %+v", r)
	}
	expect(w.t, "a name alone", errOf(w.requester.Check(ctx, Request{Queries: []Query{{Phone: alice, Name: "Alice"}}})),
		reason.BadMatchRequest)

	w.advance(time.Hour) // An entry expires even in a list that still has it.
	w.expect(Query{Phone: crook}, false)
	stolen := w.block(bob, "stolen", time.Hour)
	expect(w.t, "erasing", w.owner.cfg.Persons.Erase(ctx, did), reason.Accepted)
	expect(w.t, "the periodic build", w.owner.maintain(ctx), reason.Accepted)
	w.expect(Query{Phone: alice}, false)
	w.expect(Query{Phone: bob}, true, stolen)
	left := testkit.Must(w.owner.Blocklist(ctx, ""))
	if len(left) != 1 || testkit.Must(w.owner.Unblock(ctx, []string{bob, crook})) != 1 {
		w.t.Errorf("the blocklist had %v", left)
	}
	w.publish(w.owner)
	w.expect(Query{Phone: bob}, true)
}

func TestWarningsNameWhoHoldsTheNumber(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t, storetest.SQLite(t)), t.Context()
	const rivals = "+8613800000001" // in the range of op-one
	w.enrol(rivals, map[string]any{"name": "Mallory", "id_number": "1"})
	did := w.enrol(alice, map[string]any{"name": "Alise", "id_number": "2"})
	w.publish(w.owner)
	r := w.check(Query{rivals, "Real Owner", "3"}).Results[0]
	if r.SubscriberOf != nil || len(r.ClaimedBy) != 1 || len(r.Warnings) != 1 || !r.Warnings[0].Unverified {
		t.Errorf("a claim about a rival's number gives %+v", r)
	}

	testkit.Must(w.owner.cfg.Persons.Apply(ctx, person.Change{
		Person: did, Event: person.Update, Date: time.Now(), NewPhone: bob, Claims: map[string]any{"name": "Alice"},
	}))
	w.publish(w.owner)
	w.expect(Query{Phone: alice}, false)
	w.expect(Query{bob, "Alice", "2"}, true)

	w.advance(8 * 24 * time.Hour)
	w.publish(w.owner)
	days := testkit.Must(store.Collect(ctx, w.owner.cfg.DB, store.Single[string], `SELECT day FROM match_usage`))
	if len(days) > 0 {
		t.Errorf("the counts of %v are still there", days)
	}
}

func testQuota(w *world) {
	ctx, one, two := w.t.Context(), Query{Phone: alice}, Query{alice, "Alice", "1"}
	expect(w.t, "setting the default", w.owner.SetQuota(ctx, Quota{Elements: 1}), reason.Accepted)
	w.expectFailure("more than the quota at once", reason.MatchQuota, two)
	expect(w.t, "setting a quota", w.owner.SetQuota(ctx, Quota{"op-one", 11}), reason.Accepted)
	var answered atomic.Int64
	var wg sync.WaitGroup
	for range 12 {
		wg.Go(func() { answered.Add(int64(len(w.check(two).Answered))) })
	}
	if wg.Wait(); answered.Load() != 5 {
		w.t.Errorf("a quota of 11 allowed %d requests of 2 elements", answered.Load())
	}
	w.expect(one, false)
	expect(w.t, "rotating", w.owner.Rotate(ctx), reason.Accepted)
	w.publish(w.owner)
	w.publish(w.requester)
	w.expectFailure("beyond the quota", reason.MatchQuota, one)

	for pair, want := range map[string]Usage{"op-one/op-two": {Sent: 11}, "op-two/op-one": {Answered: 11}} {
		var got struct{ Sent, Answered int64 }
		err := cbor.Unmarshal(testkit.Must(w.owner.cfg.Ledger.Get(Contract, "count/2030-01-01/"+pair)), &got)
		if err != nil || got.Sent != want.Sent || got.Answered != want.Answered {
			w.t.Errorf("the ledger has %+v for %s: %v", got, pair, err)
		}
	}
	w.advance(12 * time.Hour)
	w.expect(one, false)
}

func TestRotation(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t, storetest.SQLite(t)), t.Context()
	var blocks []Block
	for i := range pageSize + 1 {
		blocks = append(blocks, Block{fmt.Sprintf("+86137%08d", i), "other", w.clock().Add(time.Hour)})
	}
	expect(t, "blocking", w.owner.Block(ctx, blocks), reason.Accepted)
	fraud := w.block(crook, "fraud", 2*keyLifetime)
	w.publish(w.owner)
	if n := testkit.Must(w.owner.Status(ctx)).Entries; n != pageSize+2 {
		t.Errorf("the list has %d entries", n)
	}
	list := func() tagList { return testkit.Must(w.owner.loadList(ctx, testkit.Must(w.owner.listHead(ctx)).digest)) }
	first := list()

	w.advance(time.Hour)
	expect(t, "rotating", w.owner.Rotate(ctx), reason.Accepted)
	w.expect(Query{Phone: crook}, false, fraud) // The old key answers until the new list is complete.
	w.locked(func() { w.before = func() { w.publish(w.owner) } })
	w.expect(Query{Phone: crook}, false, fraud) // The key changes between the download and the evaluation.
	second := list()

	w.advance(keyLifetime)
	expect(t, "the periodic build", w.owner.maintain(ctx), reason.Accepted)
	w.expect(Query{Phone: crook}, false, fraud)
	if bytes.Contains(first, second[:tagSize]) || bytes.Contains(second, list()[:tagSize]) {
		t.Error("a tag survived a rotation")
	}
	keys := testkit.Must(store.Collect(ctx, w.owner.cfg.DB, store.Single[int64], `SELECT epoch FROM match_keys`))
	if len(keys) != 1 {
		t.Errorf("old keys are left: %d", keys)
	}
	w.locked(func() {
		for i, body := range w.received[1:] {
			if bytes.Equal(body, w.received[i]) {
				t.Error("the owner can tell that two requests are about the same number")
			}
		}
	})
}

func TestOversizedList(t *testing.T) {
	t.Parallel()
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "480000000")
	}))
	defer server.Close()
	p := testkit.Must((&Service{cfg: Config{Outbound: outbound.Loopback(), MaxEntries: 4_000_000}}).newPeer(&member{
		URL: server.URL, Root: server.Certificate().Raw,
	},
		"op-one", ed25519.NewKeyFromSeed(newSeed())))
	if _, err := p.list(t.Context()); err == nil || !strings.Contains(err.Error(), "match.max_entries") {
		t.Errorf("got %v, want a refusal that names the setting", err)
	}
}

func TestOnlyMembersAreAnswered(t *testing.T) {
	t.Parallel()
	w, ctx, q := newWorld(t, storetest.SQLite(t)), t.Context(), Query{Phone: alice}
	record := testkit.Must(w.requester.member("op-two"))
	impostor := testkit.Must(w.owner.newPeer(record, "op-one", ed25519.NewKeyFromSeed(newSeed())))
	expect(t, "a key that is not on the ledger", errOf(impostor.list(ctx)), reason.NotMatching)
	anonymous := testkit.Must(w.owner.newPeer(record, "op-one", impostor.key))
	anonymous.http = outbound.New(outbound.Config{
		Policy: outbound.Loopback(),
		TLS:    &tls.Config{InsecureSkipVerify: true},
	})
	expect(t, "no certificate", errOf(anonymous.evaluate(ctx, "", [][]byte{{1}})), reason.NotMatching)
	public := testkit.Must(New(Config{DB: w.owner.cfg.DB, Ledger: w.owner.cfg.Ledger}).newPeer(record, "op-one",
		impostor.key))
	expect(t, "a loopback address", errOf(public.list(ctx)), reason.AddressRefused)

	w.expect(q, false)
	w.locked(func() { w.active = []string{"op-two"} })
	w.expectFailure("a suspended operator", reason.NotMatching, q)
	w.locked(func() { w.active = []string{"op-one", "op-two"} })

	fraud := w.block(alice, "fraud", time.Hour)
	w.publish(w.owner)
	expect(t, "leaving", w.owner.Leave(ctx), reason.Accepted)
	expect(t, "asking nobody", errOf(w.requester.Check(ctx, Request{Queries: []Query{q}})), reason.NotMatching)
	expect(t, "asking after it left", errOf(w.requester.peers.byName["op-two"].list(ctx)), reason.NotMatching)
	w.advance(time.Second)
	expect(t, "joining again", w.owner.Join(ctx), reason.Accepted)
	w.publish(w.owner)
	w.expect(q, false, fraud)
}

func FuzzElements(f *testing.F) {
	//lint:ignore SA1019 The format uses RFC 9497, which has no post-quantum suite.
	f.Add(testkit.Must(encodeElements([]group.Element{group.Ristretto255.Generator()})))
	f.Add(make([]byte, elementSize))
	f.Fuzz(func(t *testing.T, data []byte) {
		elements, ok := decodeElements(data)
		if ok &&
			(len(elements)*elementSize != len(data) || bytes.Equal(data[:elementSize], make([]byte, elementSize))) {
			t.Errorf("accepted %x", data)
		}
	})
}

func FuzzTagList(f *testing.F) {
	f.Add([]byte(tagList{}.add(blockedEntry, []byte("number"), 1<<64-1)))
	f.Fuzz(func(t *testing.T, data []byte) {
		if list, err := readList(bytes.NewReader(data)); err == nil {
			var r Result
			r.add("op-two", list, []byte("number"), []byte("identity"), time.Unix(0, 0))
			for _, w := range r.Warnings {
				if _, err := w.Expires.MarshalJSON(); err != nil {
					t.Error(err)
				}
			}
		}
	})
}

func TestUnusableAnswers(t *testing.T) {
	t.Parallel()
	w := newWorld(t, storetest.SQLite(t))
	var rotate func()
	rotate = func() {
		expect(t, "rotating", w.owner.Rotate(t.Context()), reason.Accepted)
		w.publish(w.owner)
		w.locked(func() { w.before = rotate })
	}
	w.locked(func() { w.before = rotate })
	w.expectFailure("a new key before every evaluation", reason.MatchKeyRotated, Query{Phone: crook})

	w.locked(func() { w.before, w.garbled = nil, true })
	w.expectFailure("a garbled list", reason.BadMatchAnswer, Query{Phone: crook})
}
