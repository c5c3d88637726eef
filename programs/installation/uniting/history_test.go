package uniting_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation/uniting"
	"github.com/quorate-pki/quorate/reason"
)

// A history is what acme has done on its old ledger. The ledger refuses some of the random events, which does no harm.
type history struct {
	*side
	random           *rand.Rand
	lines            []*key
	stolen           map[*key]bool
	factory, service *authority
	lots             []*lot
	identities       []*certificate
	operators        []*certificate
	foreign          []*ledger.Foreign
}

func pick[T any](h *history, from []T) T { return from[h.random.IntN(len(from))] }

// line returns a line key that is not stolen.
func (h *history) line() *key {
	return pick(h, slices.DeleteFunc(slices.Clone(h.lines), func(k *key) bool { return h.stolen[k] }))
}

func (h *history) addLot() {
	l := h.publishLot(h.line(), pick(h, []*authority{nil, h.factory}), fmt.Sprint("ACME-L", len(h.lots)), 4)
	h.lots, h.identities = append(h.lots, l), append(h.identities, l.certificates...)
}

// addSingle publishes a certificate outside a lot. A CA-issued one is published by its own key.
func (h *history) addSingle() {
	c := certify(fmt.Sprint("ACME-S", len(h.identities)), newKey(), pick(h, []*authority{nil, h.factory}))
	signer := c.key
	if c.ca == nil {
		signer = h.line()
	}
	h.must(ledger.OpPublish, c.publication(), signer)
	h.identities = append(h.identities, c)
}

// renew publishes a further certificate for a device's key.
func (h *history) renew() {
	old := pick(h, h.identities)
	if c := certify(old.serial, old.key, old.ca); h.try(ledger.OpPublish, c.publication(), h.line()).Code.OK() {
		h.identities = append(h.identities, c)
	}
}

func (h *history) recall() {
	id := pick(h, h.lots).ID()
	h.revokeInBulk(ledger.ScopeBatch, id[:], 0)
}

// stealLineKey lets a thief publish a lot, which the owner then revokes with the key. The key's earlier lots stay good.
func (h *history) stealLineKey() {
	line := h.line()
	from, id := testkit.Must(h.Client.Head(h.t.Context())).Size, line.KeyID()
	l := h.publishLot(line, nil, fmt.Sprint("ACME-T", len(h.lots)), 2)
	h.lots, h.identities, h.stolen[line] = append(h.lots, l), append(h.identities, l.certificates...), true
	h.revokeInBulk(ledger.ScopeLineKey, id[:], from)
	h.lines = append(h.lines, h.addLineKey(ledger.OwnerQuota))
}

func (h *history) randomChange(scope ledger.Scope, target ledger.Hash, index uint64) {
	c := pick(h, []ledger.StatusChange{
		{Action: ledger.Suspend, Reason: ledger.CertificateHold},
		{Action: ledger.Suspend, Reason: ledger.CertificateHold},
		{Action: ledger.Resume, Reason: ledger.RemoveFromCRL},
		{Action: ledger.Revoke, Reason: ledger.KeyCompromise},
		{Action: ledger.Revoke, Reason: ledger.Cessation},
	})
	if c.Scope, c.Target = scope, target; scope == ledger.ScopeCertificate {
		c.LogIndex = &index
	}
	h.try(ledger.OpStatus, c, h.admins...)
}

func (h *history) changeIdentity() {
	c := pick(h, h.identities)
	d := h.device(c)
	scope := pick(h, []ledger.Scope{ledger.ScopeCertificate, ledger.ScopeKey})
	h.randomChange(scope, d.Key, d.Certificate(c.der).LogIndex)
}

func (h *history) rekey() {
	old := pick(h, h.identities)
	d, c := h.device(old), certify(old.serial, newKey(), old.ca)
	step := &ledger.Rekey{Profile: 1, Certificate: c.der, CA: c.caID(), Target: d.Key, Previous: d.LastEvent,
		Alg: c.key.Alg(), Evidence: &ledger.Hash{1}}
	channel := testkit.Must(h.Client.Channel(h.t.Context()))
	step.Proof = testkit.Must(c.key.SignCOSE(ledger.ProofMessage(channel, h.org, step)))
	if h.try(ledger.OpRekey, step, h.admins...).Code.OK() {
		h.identities = append(h.identities, c)
	}
}

func (h *history) retire() {
	d := h.device(pick(h, h.identities))
	h.try(ledger.OpRetire, ledger.Retire{Target: d.Key, Previous: d.LastEvent}, h.admins...)
}

func activation(d *client.Device) ledger.Activate {
	return ledger.Activate{Target: d.Key, Previous: d.LastEvent, Attested: &ledger.Hash{1}}
}

// enrol activates a device and gives it an operator certificate. It may then change the status of either.
func (h *history) enrol() {
	identity := pick(h, h.identities)
	d, c := h.device(identity), certify(identity.serial, newKey(), h.service)
	h.try(ledger.OpActivate, activation(d), h.side.service)
	v := h.try(ledger.OpIssue, ledger.Issue{CA: h.service.id, Certificate: c.der, Device: &d.Key}, h.side.service)
	if !v.Code.OK() {
		return
	}
	h.operators = append(h.operators, c)
	switch h.random.IntN(4) {
	case 0:
		h.randomChange(ledger.ScopeCustody, d.Key, 0)
	case 1:
		h.randomChange(ledger.ScopeCertificate, c.key.KeyID(), v.LogIndex)
	case 2:
		h.try(ledger.OpStatus, ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeKey, Target: c.key.KeyID(),
			Reason: ledger.KeyCompromise, SPKI: c.key.spki}, c.key)
	}
}

func (h *history) addForeign() {
	f := &ledger.Foreign{Operator: h.org, Vendor: "foreign-x", Serial: fmt.Sprint("X-", len(h.foreign)), Profile: 1,
		SPKI: newKey().spki}
	index := h.must(ledger.OpForeign, f, h.side.service)
	if h.foreign = append(h.foreign, f); h.random.IntN(3) > 0 {
		h.randomChange(ledger.ScopeCertificate, f.ID(), index)
	}
}

func newHistory(t *testing.T, seed uint64) *history {
	h := &history{side: startSide(t, 1_000_000), random: rand.New(rand.NewPCG(seed, 0)), stolen: map[*key]bool{},
		factory: newAuthority("factory"), service: newAuthority("service")}
	h.lines = []*key{h.addLineKey(ledger.OwnerQuota), h.addLineKey(1000)}
	h.register(h.factory)
	h.register(h.service)
	var events []func()
	for _, kind := range []struct {
		event func()
		times int
	}{
		{h.addLot, 4}, {h.addSingle, 4}, {h.renew, 3}, {h.recall, 1}, {h.stealLineKey, 1}, {h.changeIdentity, 8},
		{h.rekey, 3}, {h.retire, 1}, {h.enrol, 12}, {h.addForeign, 5},
	} {
		events = append(events, slices.Repeat([]func(){kind.event}, kind.times)...)
	}
	h.random.Shuffle(len(events), func(i, j int) { events[i], events[j] = events[j], events[i] })
	for _, event := range append([]func(){h.addLot, h.addLot, h.addLot}, events...) {
		event()
	}
	return h
}

// A crasher ends a run at one of its requests. The node gets that request, but the answer is lost.
type crasher struct {
	requests atomic.Int64 // until the crash
	cancel   context.CancelFunc
}

func (c *crasher) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := http.DefaultTransport.RoundTrip(r)
	if c.requests.Add(-1) == 0 {
		c.cancel()
	}
	return response, err
}

// An audit compares the new ledger with what the old one said when uniting began.
type audit struct {
	*history
	there  *side
	all    []*certificate
	before []verdict
	spares []*certificate // unpublished certificates of keys that the old ledger takes no certificate for

	attempts map[*key]int
}

func newAudit(h *history, there *side) *audit {
	a := &audit{history: h, there: there, all: slices.Concat(h.identities, h.operators), attempts: map[*key]int{}}
	a.before = h.verdicts(a.all)
	for i, c := range h.identities {
		if a.before[i].now == ledger.Good || h.device(c).Status == ledger.Good {
			continue
		}
		spare := certify(c.serial, c.key, h.factory)
		body := ledger.EncodeBody(ledger.OpPublish, spare.publication())
		v := testkit.Must(h.Client.TryOperations(h.t.Context(), [][]byte{body}, ledger.EachAlone, time.Now(), h.line()))
		if mixed := len(h.device(c).Certificates) > 1; !v[0].Code.OK() && !(mixed && v[0].Code == reason.KeySuspended) {
			a.spares = append(a.spares, spare)
		}
	}
	return a
}

// publishAsThief publishes a certificate with its own key. A node takes eight transactions from such a key, and would
// make the test wait for a minute after that.
func (a *audit) publishAsThief(c *certificate) {
	if a.attempts[c.key] < 8 &&
		a.there.try(ledger.OpPublish, c.publication(), c.key).Code != reason.IssuerNotRegistered {
		a.attempts[c.key]++
	}
}

// attack lets thieves and a forgetful factory try everything that they have, and checks that it revives nothing.
func (a *audit) attack() {
	for i, c := range a.identities {
		if c.ca != nil && a.before[i].now != ledger.Good && a.random.IntN(2) == 0 {
			a.publishAsThief(c)
		}
	}
	for _, c := range a.spares {
		a.publishAsThief(c)
	}
	l := pick(a.history, a.lots)
	for _, uploader := range []ledger.Signer{l.line, a.there.service} {
		if code, _ := reason.CodeOf(a.there.submit(l, uploader)); code != reason.BatchSignerUnknown {
			a.t.Fatalf("an old batch got %s", code)
		}
	}
	for i, v := range a.there.verdicts(slices.Concat(a.all, a.spares)) {
		refused := i >= len(a.all) || a.before[i].now != ledger.Good
		if refused && (v.now == ledger.Good || v.first == ledger.Good) {
			a.t.Fatalf("certificate %d of %d is or was good on the new ledger", i, len(a.all))
		}
	}
}

// issue stands in for the service, and is careless: it also sends the operator certificates that are not good.
func (a *audit) issue() {
	a.there.register(a.service)
	for _, c := range a.operators {
		for _, identity := range a.identities {
			if identity.serial != c.serial {
				continue
			}
			if d := a.there.device(identity); d != nil {
				issue := ledger.Issue{CA: a.service.id, Certificate: c.der, Device: &d.Key}
				a.there.try(ledger.OpIssue, issue, a.there.service)
			}
		}
	}
}

// checkKept checks that every status is the same on both ledgers. Uniting may leave behind only what the rules force
// it to, and must list that: a key takes no certificate, and a device no activation, while one is suspended. Nor
// does a device that is not good get an operator certificate.
func (a *audit) checkKept(m *newcomer) {
	for i, v := range a.there.verdicts(a.all) {
		c, was := a.all[i], a.before[i].now
		identity := i < len(a.identities)
		forced := identity && a.device(c).Status == ledger.Suspended && len(a.device(c).Certificates) > 1 ||
			!identity && (was == ledger.Suspended || !a.hasGoodIdentity(c.serial))
		switch {
		case v.now == was:
		case was == ledger.Revoked && v.now == ledger.NoStatus && (forced || !identity):
		case !forced || v.now != ledger.NoStatus || !m.listed("the certificate of "+c.serial+" in log entry"):
			a.t.Errorf("certificate %d of %s was %s, and is %s", i, c.serial, was, v.now)
		}
		if !identity || v.now == ledger.NoStatus {
			continue
		}
		old, moved := a.device(c), a.there.device(c)
		listed := old.Status == ledger.Suspended && old.Activation == ledger.Good &&
			m.listed("activation that goes with the certificate of "+c.serial+" ")
		// Without an activation, the service may activate a device. It may not do so after the admins' revocation.
		if old.Status != ledger.Revoked && moved.Activation != old.Activation && !listed && !a.mayActivate(old) {
			a.t.Errorf("the activation of %s was %s, and is %s", c.serial, old.Activation, moved.Activation)
		}
	}
	for _, f := range a.foreign {
		moved := *f
		moved.Operator = a.there.org
		was := testkit.Must(a.Client.Devices(a.t.Context(), []ledger.Hash{f.ID()}))[0].Status
		d := testkit.Must(a.there.Client.Devices(a.t.Context(), []ledger.Hash{moved.ID()}))[0]
		if was == ledger.Revoked && (d != nil || a.there.try(ledger.OpForeign, moved, a.there.service).Code.OK()) ||
			was != ledger.Revoked && (d == nil || d.Status != was) {
			a.t.Errorf("%s was %s, and is now %+v", f.Name(), was, d)
		}
	}
}

// hasGoodIdentity reports whether a device is good on the old ledger. A bulk revocation of its identity leaves the
// status of its operator certificates as it is.
func (a *audit) hasGoodIdentity(serial string) bool {
	return slices.ContainsFunc(a.identities, func(c *certificate) bool {
		return c.serial == serial && a.device(c).Status == ledger.Good
	})
}

// mayActivate reports whether the old ledger would let the service activate a device.
func (a *audit) mayActivate(d *client.Device) bool {
	bodies := [][]byte{ledger.EncodeBody(ledger.OpActivate, activation(d))}
	v := testkit.Must(a.Client.TryOperations(a.t.Context(), bodies, ledger.EachAlone, time.Now(), a.side.service))
	return v[0].Code.OK() || v[0].Code == reason.KeySuspended && d.Activation == ledger.Revoked
}

// TestRandomHistory moves a random history. Uniting crashes again and again, and is attacked after every crash and
// between its steps. The new ledger has exactly the quota that Survey asks for, plus what the attacks use.
func TestRandomHistory(t *testing.T) {
	seeds := uint64(1)
	if testtier.Long() {
		seeds = 16
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { moveRandomHistory(t, seed) })
	}
}

func moveRandomHistory(t *testing.T, seed uint64) {
	h := newHistory(t, seed)
	inventory := testkit.Must(uniting.Survey(t.Context(), h.Client, h.org, time.Now()))
	a := newAudit(h, nil)
	a.there = startSide(t, inventory.Publications+uint64(len(a.spares)))
	m, crash := newNewcomer(h.side, a.there, h.factory, h.service), new(crasher)
	m.New = testkit.Must(client.New(client.Config{
		Nodes:  a.there.Nodes,
		Policy: testkit.Must(input.ReadPolicy(a.there.Policy)),
		HTTP:   &http.Client{Transport: crash},
	}))
	for patience := 4; ; patience *= 2 {
		ctx, cancel := context.WithCancel(t.Context())
		crash.cancel = cancel
		crash.requests.Store(int64(patience/2 + h.random.IntN(patience)))
		err := uniting.Statuses(ctx, m.Config)
		if err == nil {
			a.attack()
			err = uniting.Devices(ctx, m.Config)
		}
		crashed := ctx.Err() != nil
		cancel()
		if err == nil {
			break
		} else if !crashed {
			t.Fatal(err)
		}
	}
	a.issue()
	a.attack()
	crash.requests.Store(0)
	testkit.Check(t, m.run(t.Context()))
	a.checkKept(m)
}
