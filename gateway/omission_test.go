package gateway_test

import (
	"crypto/rand"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/gateway"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
)

var (
	smallCells = gateway.Rule{Profiles: []string{"small-cell"}}
	sensors    = gateway.Rule{Profiles: []string{"iot"}}
)

// A heldDevice is a device that op-one holds. Its first identity certificate has the profile small-cell.
type heldDevice struct {
	*history
	devnettest.Device
	serial string
}

func (h *history) hold(serial string) *heldDevice {
	d := &heldDevice{h, h.Publish(h.t, serial), serial}
	h.transfer(d.DER, "acme-cells", "op-one")
	return d
}

// republish publishes another identity certificate for the device's key.
func (d *heldDevice) republish(profileName string, line ledger.Signer) []byte {
	p, _ := profile.ByName(profileName)
	der := testkit.Must(ca.SelfIssue(ca.SelfIssueConfig{
		Profile: p, Key: d.Key, Serial: d.serial, Organisation: "acme-cells", Rand: rand.Reader,
		DNSNames:  []string{strings.ToLower(d.serial) + ".acme-cells.example"},
		NotBefore: time.Now().Truncate(time.Second),
	}))
	publisher := &client.Publisher{Client: d.Client, Signer: line, Profile: uint64(p.ID), Now: time.Now}
	outcomes := testkit.Must(publisher.Publish(d.t.Context(), testkit.Must(d.Client.Channel(d.t.Context())),
		[]client.Item{{Name: d.serial, DER: der}}))
	if o := outcomes[0]; o.Found == nil {
		d.t.Errorf("%s was not published again: %v, %v", d.serial, o.Code, o.Err)
	}
	return der
}

// correct publishes the device with the profile iot, revokes that certificate, and publishes it as a small cell again.
func (d *heldDevice) correct() {
	d.change(d.republish("iot", d.line), ledger.Revoke, ledger.ScopeCertificate, d.vendor...)
	d.republish("small-cell", d.line)
}

// use activates the device and returns an operator certificate.
func (d *heldDevice) use(independent bool) []byte {
	d.activate(d.DER, independent)
	return d.issue("ca", d.serial, &d.device(d.DER).Key)
}

// answer returns the node's answer about the device, after an edit.
func (d *heldDevice) answer(edit func(*wire.DeviceState)) []byte {
	var all wire.Devices
	testkit.Check(d.t, json.Unmarshal(d.fetchDevice(d.DER), &all))
	edit(&all.Devices[0])
	return testkit.Must(json.Marshal(all))
}

// without returns the node's answer about the device, without the identity certificate at a position.
func (d *heldDevice) without(i int) []byte {
	return d.answer(func(s *wire.DeviceState) { s.Certificates = slices.Delete(s.Certificates, i, i+1) })
}

// otherLine registers a second line key of the vendor.
func (h *history) otherLine() ledger.Signer {
	key, line := devnettest.NewKey(h.t), *testkit.Must(h.Client.Registry().Key(h.t.Context(), h.line.KeyID())).Line
	line.Owner, line.SPKI, line.Alg = h.id("acme-cells"), testkit.Must(ca.SPKI(key.Public())), signerOf(key).Alg()
	line.Possession = testkit.Must(signerOf(key).SignCOSE(ledger.PossessionMessage(line.Owner, line.SPKI)))
	h.Operate(h.t, ledger.OpLineKey, line, h.vendor...)
	return signerOf(key)
}

// startFull starts a full gateway, and waits until it has read the log.
func (h *history) startFull(rule gateway.Rule) *running {
	cfg := h.config(rule, h.Nodes...)
	cfg.Light = false
	g := start(h.t, cfg)
	h.await(g)
	return g
}

// startLight starts a light gateway, and waits until its snapshot is current.
func (h *history) startLight(rule gateway.Rule, nodes ...string) *running {
	g := start(h.t, h.config(rule, nodes...))
	h.await(g)
	return g
}

// showing returns the URL of a node that always gives the same answer about devices.
func (h *history) showing(answer []byte) string {
	l := newLiar(h.t, h.Nodes[0])
	l.lie(replace("/devices", answer))
	return l.url
}

// TestLightAdmitsNoMoreThanFull has a node leave entries out of its answer about a device.
func TestLightAdmitsNoMoreThanFull(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		rule gateway.Rule
		want string // the full gateway's answer
		play func(d *heldDevice) (op, lie []byte)
	}{
		"one of two good profiles": {smallCells, "200", func(d *heldDevice) (op, lie []byte) {
			d.republish("iot", d.line)
			return d.use(false), d.without(1)
		}},
		"a corrected profile": {sensors, "403 peer-not-allowed", func(d *heldDevice) (op, lie []byte) {
			d.correct()
			return d.use(false), d.without(2)
		}},
		"the profile of an independent activation": {sensors,
			"403 peer-not-allowed", func(d *heldDevice) (op, lie []byte) {
				d.correct()
				return d.use(true), d.without(2)
			}},
		"an independent activation": {sensors, "403 peer-not-allowed", func(d *heldDevice) (op, lie []byte) {
			op = d.use(true)
			d.republish("iot", d.line)
			return op, d.answer(func(s *wire.DeviceState) { s.Activation = nil })
		}},
		"a later activation": {sensors, "403 peer-not-allowed", func(d *heldDevice) (op, lie []byte) {
			d.use(false)
			d.change(d.DER, ledger.Revoke, ledger.ScopeCustody, d.operator...)
			ended := new(wire.DeviceState)
			d.answer(func(s *wire.DeviceState) { *ended = *s })
			op = d.use(true)
			d.republish("iot", d.line)
			return op, d.answer(func(s *wire.DeviceState) {
				s.Activation, s.Lifecycle = ended.Activation, ended.Lifecycle
			})
		}},
		"a suspended identity": {smallCells, "403 peer-suspended", func(d *heldDevice) (op, lie []byte) {
			op = d.use(false)
			d.change(d.republish("small-cell", d.line), ledger.Suspend, ledger.ScopeCertificate, d.vendor...)
			return op, d.without(1)
		}},
		"a suspension from the time of independence": {smallCells,
			"403 peer-suspended", func(d *heldDevice) (op, lie []byte) {
				suspended, covered := d.republish("small-cell", d.line), d.republish("small-cell", d.line)
				op = d.use(true)
				d.change(suspended, ledger.Suspend, ledger.ScopeCertificate, d.vendor...)
				d.bulkRevoke(d.device(d.DER).Certificate(covered).LogIndex, d.Governors(d.t)...)
				return op, d.answer(func(s *wire.DeviceState) { s.Certificates = s.Certificates[:1] })
			}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHistory(t)
			op, lie := c.play(h.hold("ACME-A"))
			full, liar := h.startFull(c.rule).ask(op), h.showing(lie)
			wantIn(t, full, c.want)
			if got := h.startLight(c.rule, liar).ask(op); strings.HasPrefix(got, "200") && got != full {
				t.Fatalf("the light gateway believed the lie: %s", got)
			}
			both := h.startLight(c.rule, liar, h.Nodes[0])
			if got := both.ask(op); strings.HasPrefix(got, "200") && got != full {
				t.Fatalf("the light gateway believed the lie despite an honest node: %s", got)
			}
			both.wantEventually(t, op, c.want)
		})
	}
}

// TestLightCountsOnlyComparableAnswers has one node lie while the honest one knows less of the log.
func TestLightCountsOnlyComparableAnswers(t *testing.T) {
	t.Parallel()
	h := newHistory(t)

	// The honest node is behind. It knows neither the new key, which the quorum has revoked, nor any later receipt.
	rekeyed, op := h.enrol("ACME-REKEYED", true)
	old := h.fetchDevice(rekeyed.DER)
	h.bulkRevoke(h.device(h.rekey(rekeyed)).Certificates[0].LogIndex, h.Governors(t)...)
	behind := newLiar(t, h.Nodes[0])
	behind.lie(func(path string, answer []byte) []byte {
		if path == "/receipts" {
			panic(http.ErrAbortHandler)
		}
		return replace("/devices", old)(path, answer)
	})
	wantIn(t, h.startFull(acmeCells).ask(op), "403 peer-revoked")
	wantIn(t, h.startLight(acmeCells, h.showing(old), behind.url).ask(op), "503 peer-lookup-failed")

	// The liar is ahead. It waits for the honest answer, and then shows a certificate that is newer than that.
	h = newHistory(t)
	d := h.hold("ACME-A")
	d.correct()
	op = d.use(true)
	var requests atomic.Int64
	answered := make(chan struct{})
	signal, publish := sync.OnceFunc(func() { close(answered) }), sync.OnceFunc(func() { d.republish("iot", d.line) })
	ahead, other := newLiar(t, h.Nodes[0]), newLiar(t, h.Nodes[0])
	other.lie(func(path string, answer []byte) []byte {
		if path == "/devices" && requests.Add(1) > 1 {
			signal()
		}
		return answer
	})
	ahead.lie(func(path string, answer []byte) []byte {
		if path != "/devices" {
			return answer
		}
		if requests.Add(1) > 1 {
			select {
			case <-answered:
				publish()
			case <-t.Context().Done():
				return nil
			}
		}
		return d.without(2)
	})
	if got := h.startLight(sensors, ahead.url, other.url).ask(op); strings.HasPrefix(got, "200") {
		t.Errorf("the light gateway believed the newer answer: %s", got)
	}
}

// TestLightNoticesChangesOfRememberedDevices changes devices in entries that the gateway has never fetched.
func TestLightNoticesChangesOfRememberedDevices(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	h := newHistory(t)
	line := h.otherLine()
	changed, rekeyed, overruled := h.hold("ACME-CHANGED"), h.hold("ACME-REKEYED"), h.hold("ACME-OVERRULED")
	overruled.republish("small-cell", line)
	rekeyed.change(rekeyed.republish("iot", line), ledger.Revoke, ledger.ScopeCertificate, h.vendor...)
	ops := [][]byte{changed.use(false), overruled.use(true), rekeyed.use(true)}
	l := newLiar(t, h.Nodes[0])
	cells, iot := h.startLight(smallCells, l.url, h.Nodes[0]), h.startLight(sensors, l.url, h.Nodes[0])
	cells.wantEventually(t, ops[0], "200")
	cells.wantEventually(t, ops[1], "200")
	iot.wantEventually(t, ops[2], "200")

	// An independent activation keeps its profile through a rekey, and gains that of the new key.
	h.rekey(rekeyed.Device)
	h.await(iot)
	for _, g := range []*running{iot, h.startFull(sensors), h.startFull(smallCells)} {
		wantIn(t, g.ask(ops[2]), "200")
	}

	l.lie(replace("/devices", h.fetchDevice(overruled.DER)))
	changed.republish("iot", line)
	h.change(changed.DER, ledger.Revoke, ledger.ScopeCertificate, h.vendor...)
	h.change(overruled.republish("small-cell", line), ledger.Suspend, ledger.ScopeCertificate, h.vendor...)
	h.bulkRevoke(overruled.LogIndex, h.Governors(t)...)
	h.await(cells)
	full := h.startFull(smallCells)
	for i, want := range []string{"403 peer-not-allowed", "403 peer-suspended"} {
		wantIn(t, full.ask(ops[i]), want)
		if got := cells.ask(ops[i]); strings.HasPrefix(got, "200") {
			t.Errorf("the light gateway still admits the device: %s", got)
		}
		cells.wantEventually(t, ops[i], want)
	}
}

// TestLightCountsMembers looks devices up while one node drops every request. Only f+1 members can show the
// profile of an orphan, however many URLs they have.
func TestLightCountsMembers(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	h := newHistoryOf(t, 4)
	_, plain := h.enrol("ACME-PLAIN", false)
	_, independent := h.enrol("ACME-FREE", true)
	d, orphan := h.enrol("ACME-ORPHAN", true)
	h.change(d.DER, ledger.Revoke, ledger.ScopeCertificate, h.vendor...)
	down := newLiar(t, h.Nodes[0])
	down.lie(func(string, []byte) []byte { panic(http.ErrAbortHandler) })
	one := h.startLight(smallCells, down.url, h.Nodes[0], newLiar(t, h.Nodes[0]).url)
	two := h.startLight(smallCells, down.url, h.Nodes[0], newLiar(t, h.Nodes[1]).url)
	for _, op := range [][]byte{plain, independent, orphan} {
		two.wantEventually(t, op, "200")
	}
	one.wantEventually(t, plain, "200")
	one.wantEventually(t, independent, "200")
	wantIn(t, one.ask(orphan), "503 peer-lookup-failed")
}
