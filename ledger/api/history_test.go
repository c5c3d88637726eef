package api_test

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// A lifecycleNode is a node on whose log ACME-1 goes through its lifecycle, under the newest protocol version.
type lifecycleNode struct {
	*testNode
	t      *testing.T
	orgs   map[string]ledger.OrgID
	device ledger.Hash
	nonce  uint64
	last   uint64 // log index of the last lifecycle event
}

const owners, operator = "acme-cells/admin-1 acme-cells/admin-2", "op-one/admin-1"

func newLifecycleNode(t *testing.T) *lifecycleNode {
	t.Helper()
	c := ledgertest.WithoutGenesis(7)
	f, gov := c.GenesisConfig(1, ledgertest.Quotas{Day: 1000, Total: 1000})
	if err := c.Use(f, gov); err != nil {
		t.Fatal(err)
	}
	l := &lifecycleNode{testNode: serveOf(t, c, 0), t: t, orgs: map[string]ledger.OrgID{}}
	for rec, err := range l.node.Records(t.Context(), record.KindOrg, nil, nil) {
		var o record.Org
		if err != nil || ledger.Decode(rec.Value, &o) != nil {
			t.Fatal(err)
		}
		l.orgs[o.Name] = ledger.OrgID(rec.Key)
	}
	l.device = ledger.Device(l.orgs["acme-cells"], ledger.DeviceSerial, "ACME-1")
	l.last = l.send(ledgertest.Publish(c.Device("ACME-1", "acme-cells.example", 0)), "acme-cells/line")
	return l
}

func (l *lifecycleNode) send(body []byte, signers string) uint64 {
	l.t.Helper()
	l.nonce++
	res, err := l.node.Submit(l.t.Context(), l.c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: 1<<32 + l.nonce},
		[][]byte{body}, strings.Fields(signers)...))
	if err != nil {
		l.t.Fatal(err)
	}
	if v := res.Verdicts[0]; v.Code != reason.Accepted {
		l.t.Fatal(v.Code)
	}
	return res.Verdicts[0].LogIndex
}

func (l *lifecycleNode) step(s ledger.LifecycleStep, signers string) {
	l.t.Helper()
	l.last = l.send(ledger.EncodeBody(s.Op(), s), signers)
}

func (l *lifecycleNode) transfer(key, to, signers string) {
	l.step(&ledger.Transfer{Target: ledger.Sum(l.c.SPKI("device/" + key)), Previous: l.last, To: l.orgs[to]}, signers)
}

func (l *lifecycleNode) activate(key string) {
	spki := l.c.SPKI("device/" + key)
	c := &ledger.Activate{Target: ledger.Sum(spki), Previous: l.last, SPKI: spki}
	c.Alg, c.Proof = l.c.Prove(c, key, l.orgs["op-one"])
	l.step(c, operator)
}

// rekey submits a rekey that the old key signs, or the owner alone.
func (l *lifecycleNode) rekey(from, to string, single bool) {
	spki := l.c.SPKI("device/" + from)
	r := &ledger.Rekey{
		Profile: 1, Certificate: l.c.DeviceKey("ACME-1", "acme-cells.example", "device/"+to, 0),
		Target: ledger.Sum(spki), Previous: l.last, SPKI: spki,
	}
	signers := "acme-cells/line device/" + from
	if single {
		r.SPKI, r.Evidence, signers = nil, &ledger.Hash{1}, owners
	}
	r.Alg, r.Proof = l.c.Prove(r, to, l.orgs["acme-cells"])
	l.step(r, signers)
}

func (l *lifecycleNode) changeActivation(a ledger.Action, why uint64, key string) {
	l.send(ledgertest.Change(ledger.StatusChange{
		Action: a, Scope: ledger.ScopeCustody, Reason: why, Target: ledger.Sum(l.c.SPKI("device/" + key)),
	}), operator)
}

// all transfers, activates, suspends and resumes the device. It then rekeys it by the old key and by the owner,
// activates it again and returns it.
func (l *lifecycleNode) all() {
	l.transfer("ACME-1", "op-one", owners+" "+operator)
	l.activate("ACME-1")
	l.changeActivation(ledger.Suspend, ledger.CertificateHold, "ACME-1")
	l.changeActivation(ledger.Resume, ledger.RemoveFromCRL, "ACME-1")
	l.rekey("ACME-1", "ACME-1b", false)
	l.rekey("ACME-1b", "ACME-1c", true)
	l.activate("ACME-1c")
	l.step(&ledger.Return{Target: ledger.Sum(l.c.SPKI("device/ACME-1c")), Previous: l.last}, operator)
}

func TestHistory(t *testing.T) {
	l := newLifecycleNode(t)
	c := l.client(t)
	h, err := c.History(t.Context(), l.device, 0)
	if err != nil {
		t.Fatal(err)
	}
	if len(h.Lifecycle) != 0 || h.Next != l.last || h.Holder != h.Owner || h.Names[h.Owner] != "acme-cells" ||
		len(h.Keys) != 1 {
		t.Errorf("a device without events: %+v", h)
	}
	l.all()
	h, err = c.History(t.Context(), l.device, l.last)
	if err != nil {
		t.Fatal(err)
	}
	var steps, statuses []string
	for _, e := range h.Lifecycle {
		steps = append(steps, e.Lifecycle.Step+" "+h.Names[e.Lifecycle.Holder])
	}
	for _, s := range h.Certificates {
		statuses = append(statuses, s.Status.String())
	}
	for _, s := range h.Activations {
		statuses = append(statuses, "use "+s.Status.String())
	}
	want := "transfer op-one activate op-one rekey op-one rekey op-one activate op-one return acme-cells: " +
		"revoked revoked good use revoked use revoked"
	if got := strings.Join(steps, " ") + ": " + strings.Join(statuses, " "); got != want {
		t.Errorf("%s\nwant %s", got, want)
	}
	if h.Next != l.last || h.Holder != h.Owner || h.Retired || len(h.Keys) != 3 || h.MoreLifecycle ||
		h.MoreCertificates || h.MoreActivations {
		t.Errorf("%+v", h)
	}
	// The first activation was suspended, resumed and ended by the second rekey. The return ended the second.
	n := len(h.History.Activations[0].Changes)
	if n != 3 || h.Activations[0].Change.Reason != ledger.Superseded ||
		h.Activations[1].Change.Reason != ledger.Cessation {
		t.Errorf("the first activation has %d changes and ended for reason %d", n, h.Activations[0].Change.Reason)
	}
	// Each of the device's certificates leads to the same device.
	e, err := c.CertificateHistory(t.Context(), l.c.Device("ACME-1", "acme-cells.example", 0))
	if err != nil || *e.Published.Effects.Device != l.device || e.Expect.OCSP != "revoked, superseded" ||
		len(e.Changes) != 1 {
		t.Errorf("explained: %+v %v", e, err)
	}
	e, err = c.CertificateHistory(t.Context(), l.c.DeviceKey("ACME-1", "acme-cells.example", "device/ACME-1c", 0))
	if err != nil || *e.Published.Effects.Device != l.device || e.Expect.OCSP != "good" ||
		e.Published.Effects.Evidence != ledger.EvidenceOwner {
		t.Errorf("explained: %+v %v", e, err)
	}
	if _, err := c.History(t.Context(), l.device, 1<<40); err == nil {
		t.Error("got a history older than the known tree")
	}
	if _, err := c.History(t.Context(), ledger.Hash{1}, 0); !errors.Is(err, ledger.ErrNotFound) {
		t.Errorf("an unknown device: %v", err)
	}
	if old, err := c.HistoryOf(t.Context(), ledger.Sum(l.c.SPKI("device/ACME-1b")), 0); err != nil ||
		old.Device != h.Device {
		t.Errorf("by an old key: %v", err)
	}
	if _, err := c.HistoryOf(t.Context(), ledger.Sum(l.c.SPKI("device/ACME-2")), 0); !errors.Is(err,
		ledger.ErrNotFound) {
		t.Errorf("by an unknown key: %v", err)
	}
	o, err := c.Registry().Organisation(t.Context(), "op-one")
	if err != nil || o.ID != l.orgs["op-one"] {
		t.Errorf("%+v %v", o, err)
	}
	if again, err := c.Registry().OrganisationOf(t.Context(), l.orgs["op-one"]); err != nil || again.Name != "op-one" ||
		len(again.AdminKeys) != 1 {
		t.Errorf("%+v %v", again, err)
	}
	if _, err := c.Registry().OrganisationOf(t.Context(), ledger.OrgID{1}); !errors.Is(err, ledger.ErrNotFound) {
		t.Errorf("an unknown organisation: %v", err)
	}
}

// TestHistoryRejectsTampering edits histories, and checks that the client rejects unproved or omitted events.
func TestHistoryRejectsTampering(t *testing.T) {
	l := newLifecycleNode(t)
	l.all()
	cut := func(events []wire.Proved, i int) []wire.Proved { return slices.Delete(slices.Clone(events), i, i+1) }
	for _, c := range []struct {
		name  string
		alter func(*wire.History)
		ok    bool
	}{
		{"nothing", func(*wire.History) {}, true},
		{"another device", func(h *wire.History) { h.Device = strings.Repeat("0", 64) }, false},
		{"the first event left out", func(h *wire.History) { h.Lifecycle = h.Lifecycle[1:] }, false},
		{"an event left out", func(h *wire.History) { h.Lifecycle = cut(h.Lifecycle, 1) }, false},
		{"a rekey left out", func(h *wire.History) { h.Lifecycle = cut(h.Lifecycle, 2) }, false},
		{"all events left out", func(h *wire.History) { h.Lifecycle, h.Activations = nil, nil }, false},
		{"the first event left out, and more announced", func(h *wire.History) {
			h.Lifecycle, h.MoreLifecycle = h.Lifecycle[1:], true
		}, true},
		{"the last events left out", func(h *wire.History) {
			h.Lifecycle = h.Lifecycle[:3]
			h.Activations = h.Activations[:1]
		}, false},
		{"events out of order", func(h *wire.History) { slices.Reverse(h.Lifecycle) }, false},
		{"an event twice", func(h *wire.History) { h.Lifecycle = append(h.Lifecycle, h.Lifecycle[5]) }, false},
		{"another holder", func(h *wire.History) {
			h.Lifecycle[5].Lifecycle.Holder = h.Lifecycle[0].Lifecycle.Holder
		}, false},
		{"another previous event", func(h *wire.History) { h.Lifecycle[1].Lifecycle.Previous++ }, false},
		{"a status change among the events", func(h *wire.History) {
			h.Lifecycle[1] = h.Activations[0].Changes[0]
		}, false},
		{"the receipt of another entry", func(h *wire.History) {
			h.Lifecycle[1].Receipt = h.Lifecycle[0].Receipt
		}, false},
		{"another certificate's publication", func(h *wire.History) {
			h.Certificates[0].Publication = h.Certificates[1].Publication
		}, false},
		{"a certificate left out", func(h *wire.History) { h.Certificates = h.Certificates[1:] }, false},
		{"no certificate", func(h *wire.History) { h.Certificates = nil }, false},
		{"another status", func(h *wire.History) { h.Certificates[0].Status = "good" }, false},
		{"a revocation left out", func(h *wire.History) { h.Certificates[0].Changes = nil }, false},
		{"another certificate's status proof", func(h *wire.History) {
			h.Certificates[0].StatusProof = h.Certificates[2].StatusProof
		}, false},
		{"an activation left out", func(h *wire.History) { h.Activations = h.Activations[1:] }, false},
		{"an activation left out, and more announced", func(h *wire.History) {
			h.Activations, h.MoreActivations = h.Activations[1:], true
		}, true},
		{"activations out of order", func(h *wire.History) { slices.Reverse(h.Activations) }, false},
		{"an ended activation shown as good", func(h *wire.History) { h.Activations[1].Status = "good" }, false},
		{"the end of an activation left out", func(h *wire.History) { h.Activations[1].Changes = nil }, false},
		{"no organisations", func(h *wire.History) { h.Organisations = nil }, false},
		{"only the owner", func(h *wire.History) { h.Organisations = h.Organisations[:1] }, false},
		{"another name", func(h *wire.History) { renameOwner(&h.Organisations[0]) }, false},
		{"another entry as a registration", func(h *wire.History) { h.Organisations[0] = h.Lifecycle[0] }, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			h, err := tamperingClient(t, l.testNode, c.alter).History(t.Context(), l.device, 0)
			if (err == nil) != c.ok {
				t.Fatalf("%v", err)
			}
			if c.ok && h.Names[h.Holder] != "acme-cells" {
				t.Error("another holder")
			}
		})
	}
}

// TestHistoryOfAVotedHolder checks that the proposal and the deciding vote prove the identity of a holder that was
// admitted by vote.
func TestHistoryOfAVotedHolder(t *testing.T) {
	l := newLifecycleNode(t)
	body := ledger.EncodeBody(ledger.OpPropose, ledger.Propose{
		Title:   "Let op-new in",
		Expires: ledger.MillisOf(ledgertest.Start.Add(time.Hour)),
		Nonce:   [16]byte{9},
		Bodies: [][]byte{
			ledger.EncodeBody(ledger.OpOrganisation, ledger.Organisation{
				Name: "op-new", LegalName: "New", Roles: ledger.RoleOperator,
				AdminKeys: [][]byte{l.c.SPKI("op-new/admin-1")}, AdminM: 1, Profiles: []uint64{},
			}),
		},
	})
	at := l.send(body, "ca-a/governance")
	l.send(ledger.EncodeBody(ledger.OpVote,
		ledger.Vote{Proposal: at, Choice: ledger.Approve, Digest: ledger.Sum(body)}), "ca-a/governance")
	o, err := l.client(t).Registry().Organisation(t.Context(), "op-new")
	if err != nil {
		t.Fatal(err)
	}
	l.orgs["op-new"] = o.ID
	l.transfer("ACME-1", "op-new", owners+" op-new/admin-1")
	for _, c := range []struct {
		name  string
		alter func(*wire.History)
		ok    bool
	}{
		{"nothing", func(*wire.History) {}, true},
		{"the vote left out", func(h *wire.History) { h.Organisations = h.Organisations[:2] }, false},
		{"the proposal left out", func(h *wire.History) {
			h.Organisations = slices.Delete(h.Organisations, 1, 2)
		}, false},
		{"a vote before its proposal", func(h *wire.History) {
			h.Organisations[1], h.Organisations[2] = h.Organisations[2], h.Organisations[1]
		}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			h, err := tamperingClient(t, l.testNode, c.alter).History(t.Context(), l.device, 0)
			if (err == nil) != c.ok {
				t.Fatalf("%v", err)
			}
			if c.ok && (h.Names[h.Holder] != "op-new" || len(h.Organisations) != 3) {
				t.Errorf("held by %q, %d registrations", h.Names[h.Holder], len(h.Organisations))
			}
		})
	}
}

// TestHistoryIsBounded checks that a long history is cut to its newest part.
func TestHistoryIsBounded(t *testing.T) {
	l := newLifecycleNode(t)
	first := l.last
	for range 60 {
		l.transfer("ACME-1", "op-one", owners+" "+operator)
		l.step(&ledger.Return{Target: ledger.Sum(l.c.SPKI("device/ACME-1")), Previous: l.last}, operator)
	}
	for n := range 17 {
		l.send(ledgertest.Publish(l.c.Device("ACME-1", "acme-cells.example", n+1)), "acme-cells/line")
	}
	// Of the two certificates before the newest 16, the history leaves out only the revoked one.
	l.send(ledgertest.Change(ledger.StatusChange{
		Action:   ledger.Revoke,
		Scope:    ledger.ScopeCertificate,
		Target:   ledger.Sum(l.c.SPKI("device/ACME-1")),
		LogIndex: &first,
	}), owners)
	h, err := l.client(t).History(t.Context(), l.device, 0)
	if err != nil {
		t.Fatal(err)
	}
	if len(h.Lifecycle) != 100 || !h.MoreLifecycle || len(h.Certificates) != 17 || !h.MoreCertificates ||
		h.Next != l.last {
		t.Errorf("%d events (%v), %d certificates (%v), next %d of %d",
			len(h.Lifecycle), h.MoreLifecycle, len(h.Certificates), h.MoreCertificates, h.Next, l.last)
	}
}

// TestActivationStatus checks that an activation has a provable status like a certificate, both alone and in a batch.
func TestActivationStatus(t *testing.T) {
	l := newLifecycleNode(t)
	published := l.last
	l.transfer("ACME-1", "op-one", owners+" "+operator)
	l.activate("ACME-1")
	c, activation := l.client(t), l.last
	expect := func(what string, status ledger.Status, why uint64) {
		t.Helper()
		s, err := c.VerifiedStatusAfter(t.Context(), activation, 0)
		if err != nil || s.Status != status || status != ledger.Good && s.Change.Reason != why {
			t.Errorf("%s: %+v %v", what, s, err)
		}
		many, err := c.VerifiedStatuses(t.Context(), []uint64{activation, published}, 0)
		if err != nil || many[activation].Status != status || many[published].Status != ledger.Good {
			t.Errorf("%s, with another: %v %v", what, many, err)
		}
	}
	expect("claimed", ledger.Good, 0)
	l.changeActivation(ledger.Suspend, ledger.CertificateHold, "ACME-1")
	expect("suspended", ledger.Suspended, ledger.CertificateHold)
	l.changeActivation(ledger.Resume, ledger.RemoveFromCRL, "ACME-1")
	expect("resumed", ledger.Good, 0)
	l.transfer("ACME-1", "other-cells", operator+" other-cells/admin-1")
	expect("transferred", ledger.Revoked, ledger.Cessation)
	// Other steps, such as a transfer, have no status.
	if _, err := c.VerifiedStatus(t.Context(), l.last); err == nil {
		t.Error("a transfer has a status")
	}
}

// renameOwner alters the name in the registration of acme-cells.
func renameOwner(registration *wire.Proved) {
	registration.Entry = bytes.ReplaceAll(registration.Entry, []byte("acme-cells"), []byte("evil-cells"))
}
