package uniting_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/installation/uniting"
	"github.com/quorate-pki/quorate/reason"
)

var whyOf = map[ledger.Action]uint64{
	ledger.Revoke: ledger.Cessation, ledger.Suspend: ledger.CertificateHold, ledger.Resume: ledger.RemoveFromCRL,
}

func (s *side) inAdvance(action ledger.Action, scope ledger.Scope, c *certificate) {
	s.t.Helper()
	a := ledger.AdvanceStatus{Owner: s.org, Action: action, Scope: scope, Target: c.key.KeyID(), Reason: whyOf[action]}
	if scope == ledger.ScopeCertificate {
		a.Target = testkit.Must(profile.Read(c.der)).TBSHash
	}
	s.must(ledger.OpAdvanceStatus, a, s.admins...)
}

func (s *side) change(action ledger.Action, scope ledger.Scope, c *certificate) {
	s.t.Helper()
	s.must(ledger.OpStatus,
		ledger.StatusChange{Action: action, Scope: scope, Target: s.device(c).Key, Reason: whyOf[action]}, s.admins...)
}

// ban activates a device and revokes that activation, so that the service cannot activate it again.
func (s *side) ban(c *certificate) {
	s.must(ledger.OpActivate, activation(s.device(c)), s.service)
	s.change(ledger.Revoke, ledger.ScopeCustody, c)
}

func (s *side) wantBanned(c *certificate) {
	s.t.Helper()
	if v := s.try(ledger.OpActivate, activation(s.device(c)), s.service); v.Code != reason.ActivationRevoked {
		s.t.Errorf("the service's activation of %s got %s", c.serial, v.Code)
	}
}

// A liar changes the requests of a client, so that an honest node gives the answers of a dishonest one.
type liar func(*http.Request)

func (l liar) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	l(r)
	return http.DefaultTransport.RoundTrip(r)
}

func (s *side) through(l http.RoundTripper) *client.Client {
	return testkit.Must(client.New(client.Config{
		Nodes: s.Nodes, Policy: testkit.Must(input.ReadPolicy(s.Policy)), HTTP: &http.Client{Transport: l},
	}))
}

// denyDevices makes the node answer that it has none of the devices.
func denyDevices(r *http.Request) {
	var q wire.DeviceIDs
	if !strings.HasSuffix(r.URL.Path, "/devices") || json.NewDecoder(r.Body).Decode(&q) != nil {
		return
	}
	for i := range q.IDs {
		q.IDs[i] = strings.Repeat("1", 64)
	}
	body := testkit.Must(json.Marshal(q))
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
}

func TestStatusesInAdvanceAreCopied(t *testing.T) {
	old, factory := startSide(t, 100), newAuthority("factory")
	old.register(factory)
	device := func(serial string) *certificate { return certify(serial, newKey(), factory) }
	revoked, stolen, held := device("ACME-1"), device("ACME-2"), device("ACME-3")
	old.inAdvance(ledger.Revoke, ledger.ScopeCertificate, revoked)
	old.inAdvance(ledger.Revoke, ledger.ScopeKey, stolen)
	old.inAdvance(ledger.Suspend, ledger.ScopeCertificate, held)
	if n := testkit.Must(uniting.Survey(t.Context(), old.Client, old.org, time.Now())).Publications; n != 3 {
		t.Errorf("Survey asks for a quota of %d", n)
	}
	lifted := map[ledger.Scope]*certificate{
		ledger.ScopeCertificate: device("ACME-4"), ledger.ScopeKey: device("ACME-5"),
	}
	for scope, c := range lifted {
		old.inAdvance(ledger.Suspend, scope, c)
		old.must(ledger.OpPublish, c.publication(), c.key)
		old.change(ledger.Resume, ledger.ScopeKey, c)
	}

	there := startSide(t, 100)
	testkit.Check(t, newNewcomer(old, there, factory).run(t.Context()))
	for _, c := range []*certificate{revoked, stolen, held} {
		there.must(ledger.OpPublish, c.publication(), c.key)
	}
	there.want(ledger.Revoked, revoked, stolen)
	there.want(ledger.Suspended, held)
	there.want(ledger.Good, lifted[ledger.ScopeCertificate], lifted[ledger.ScopeKey])
}

func TestRevokedActivationsAreCopied(t *testing.T) {
	old, there, lost := startSide(t, 100), startSide(t, 100), newAuthority("lost")
	old.register(lost)
	line := old.addLineKey(ledger.OwnerQuota)
	l, behind := old.publishLot(line, nil, "ACME-A", 2), old.publishLot(line, lost, "ACME-B", 1)
	good, suspended := l.certificates[0], l.certificates[1]
	for _, c := range []*certificate{good, suspended, behind.certificates[0]} {
		old.ban(c)
	}
	old.change(ledger.Suspend, ledger.ScopeKey, suspended)
	id := lost.KeyID() // The CA ends, and its certificate stays good.
	old.revokeInBulk(ledger.ScopeCA, id[:], testkit.Must(old.Client.Head(t.Context())).Size)

	m := newNewcomer(old, there)
	m.New = there.through(liar(denyDevices))
	if err := m.run(t.Context()); err == nil || !strings.Contains(err.Error(), "denies that the device is published") {
		t.Fatalf("with a node that denies the devices, uniting returned %v", err)
	}
	m.New = there.Client
	for range 2 {
		testkit.Check(t, m.run(t.Context()))
		if !m.listed("revoked activation that goes with the certificate of ACME-B-0") || m.listed("ACME-A") {
			t.Errorf("uniting has listed %q", m.left)
		}
	}
	there.wantBanned(good)
	there.want(ledger.Suspended, suspended)
	there.change(ledger.Resume, ledger.ScopeKey, suspended)
	there.wantBanned(suspended)
}

func TestHiddenServiceKeyFailsUniting(t *testing.T) {
	old, there := startSide(t, 100), startSide(t, 100)
	old.must(ledger.OpForeign, ledger.Foreign{
		Operator: old.org, Vendor: "foreign-x", Serial: "X-1", Profile: 1, SPKI: newKey().spki,
	}, old.service)
	m := newNewcomer(old, there)
	m.Keys = []ledger.Signer{old.service} // The new ledger does not list this key.
	if err := m.run(t.Context()); err == nil {
		t.Errorf("uniting has skipped the foreign devices, and listed %q", m.left)
	}
}

func TestRevokingASuccessorReachesItsLots(t *testing.T) {
	old, there := startSide(t, 100), startSide(t, 100)
	line := old.addLineKeyUntil(ledger.OwnerQuota, ledger.MillisOf(time.Now().AddDate(0, 0, 7)))
	l := old.publishLot(line, nil, "ACME-A", 2)
	m := newNewcomer(old, there)
	testkit.Check(t, m.run(t.Context()))
	if len(m.left) > 0 {
		t.Errorf("uniting has listed %q", m.left)
	}
	id := m.successors[line.KeyID()].KeyID()
	there.revokeInBulk(ledger.ScopeLineKey, id[:], 0)
	there.want(ledger.Revoked, l.certificates...)
}

// A denouncer is a node that refuses every batch as revoked.
type denouncer struct{}

func (denouncer) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.GetBody != nil && bytes.Contains(testkit.Must(io.ReadAll(testkit.Must(r.GetBody()))), []byte("ACME-A-0")) {
		w := httptest.NewRecorder()
		problem.Write(w, reason.New(reason.BatchRevoked, ""))
		return w.Result(), nil
	}
	return http.DefaultTransport.RoundTrip(r)
}

func TestNodeCannotInventARecall(t *testing.T) {
	old, there := startSide(t, 100), startSide(t, 100)
	l := old.publishLot(old.addLineKey(ledger.OwnerQuota), nil, "ACME-A", 2)
	m := newNewcomer(old, there)
	m.New = there.through(denouncer{})
	if err := m.run(t.Context()); err == nil || !strings.Contains(err.Error(), "shows no revocation") {
		t.Fatalf("with a node that invents a recall, uniting returned %v", err)
	}
	m.New = there.Client
	testkit.Check(t, m.run(t.Context()))
	there.want(ledger.Good, l.certificates...)
}

func TestRecallReachesUnpublishedCertificates(t *testing.T) {
	old, there, factory := startSide(t, 100), startSide(t, 100), newAuthority("factory")
	old.register(factory)
	there.register(factory)
	l := old.publishLot(old.addLineKey(ledger.OwnerQuota), factory, "ACME-A", 3)
	early, late, spared := l.certificates[0], l.certificates[1], l.certificates[2]
	there.must(ledger.OpPublish, early.publication(), early.key)
	var missed []reason.Code
	testkit.Check(t, there.newRecall(l, nil).Check(t.Context(), 0, nil, func(r batch.Result) error {
		missed = append(missed, r.Code)
		return nil
	}))
	want := []reason.Code{reason.DeviceNotStopped, reason.DeviceNotStopped, reason.DeviceNotStopped}
	if !slices.Equal(missed, want) {
		t.Errorf("the revocation of the batch misses %v, want %v", missed, want)
	}
	there.recallSerials(l, batch.Selection{early.serial: false, late.serial: false})
	there.must(ledger.OpPublish, late.publication(), late.key)
	there.must(ledger.OpPublish, spared.publication(), spared.key)
	there.want(ledger.Revoked, early, late)
	there.want(ledger.Good, spared)
}

// Another batch could publish a self-issued certificate that the recalled batch has not, so the recall must list it.
func TestRecallListsUnpublishedSelfIssued(t *testing.T) {
	old, there := startSide(t, 100), startSide(t, 100)
	l := old.publishLot(old.addLineKey(ledger.OwnerQuota), nil, "ACME-A", 1)
	var missed []reason.Code
	testkit.Check(t, there.newRecall(l, nil).Check(t.Context(), 0, nil, func(r batch.Result) error {
		missed = append(missed, r.Code)
		return nil
	}))
	if !slices.Equal(missed, []reason.Code{reason.DeviceNotStopped}) {
		t.Errorf("the revocation of the batch misses %v", missed)
	}
}

func TestSuccessorExpiresDuringUniting(t *testing.T) {
	for _, want := range []ledger.Status{ledger.Good, ledger.Revoked} {
		t.Run(want.String(), func(t *testing.T) { moveAcrossExpiry(t, want) })
	}
}

// moveAcrossExpiry interrupts uniting in the middle of a lot. If want is Revoked, the owner then recalls the lot.
func moveAcrossExpiry(t *testing.T, want ledger.Status) {
	old, there := startSide(t, 100), startSide(t, 1)
	expires := time.Now().Add(5 * time.Minute)
	l := old.publishLot(old.addLineKeyUntil(ledger.OwnerQuota, ledger.MillisOf(expires)), nil, "ACME-A", 2)
	m := newNewcomer(old, there)
	if code, _ := reason.CodeOf(m.run(t.Context())); code != reason.QuotaDay {
		t.Fatalf("uniting beyond the quota got %s", code)
	}
	if there.raiseQuota(); want == ledger.Revoked {
		there.recall(l)
	}
	m.Now = func() time.Time { return expires }
	if code, _ := reason.CodeOf(m.run(t.Context())); code != reason.LineKeyNotActive {
		t.Fatalf("after the successor's expiry, uniting got %s", code)
	}
	// The owner does what the error says.
	if want == ledger.Revoked {
		there.recallSerials(l, nil)
	}
	path := filepath.Join(m.Dir, l.ID().String())
	testkit.Check(t, errors.Join(os.Remove(path+".batch"), os.Remove(path+".receipts")))
	testkit.Check(t, m.run(t.Context()))
	there.want(want, l.certificates...)
	if !m.listed("recall " + l.ID().String() + ".batch instead") {
		t.Errorf("uniting has listed %q", m.left)
	}
}

func TestCompareAcceptsARevocationDuringUniting(t *testing.T) {
	old, there := startSide(t, 100), startSide(t, 100)
	l := old.publishLot(old.addLineKey(ledger.OwnerQuota), nil, "ACME-A", 2)
	there.inAdvance(ledger.Revoke, ledger.ScopeCertificate, l.certificates[0])
	m := newNewcomer(old, there)
	testkit.Check(t, uniting.Compare(t.Context(), m.Config))
	if m.listed("ACME-A-0") || !m.listed("ACME-A-1") {
		t.Errorf("Compare has listed %q", m.left)
	}
}
