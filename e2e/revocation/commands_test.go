//go:build e2e

package revocation

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/enroll/station"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
)

// This file has the steps that a factory takes with the real commands and a station.

// A lot is a batch file, or the folder of a station.
type lot struct {
	path  string
	items []*certificate
}

// newDevices adds the devices of a round: a lot from a batch, a lot from a station, a lot that is never submitted, and
// a foreign device. Most of them go into service at once.
func (w *world) newDevices(round int) []*device {
	var pool []*device
	for i := range 11 {
		serial := fmt.Sprintf("ACME-%d%02d", round+1, i)
		pool = append(pool, &device{serial: serial, holder: vendor, key: devnettest.NewKey(w.t)})
	}
	w.devices = append(w.devices, pool...)
	for _, l := range []*lot{w.submitLot(w.newLot(pool[:3]), ""), w.throughStation(pool[3:5]), w.newLot(pool[5:])} {
		for _, c := range l.items {
			w.lots[c.device] = l
		}
	}
	w.take(step{name: "batch revoke --csv", try: recallBySerial}, pool[10]) // It has claimed no serial.

	bought := w.foreign[round]
	serial := bought.Certificate.Subject.SerialNumber
	foreign := &device{serial: serial, holder: "op-one", key: bought.Key, foreign: bought.Certificate}
	w.devices = append(w.devices, foreign)
	pool = append(pool, foreign)
	for _, d := range pool {
		w.take(step{name: "publish", try: publish}, d)
		w.take(step{name: "publish", try: publish}, d)
		w.take(step{name: "transfer", try: transfer}, d)
		if w.rand.IntN(3) > 0 {
			w.take(step{name: "activate", try: activate}, d)
		}
		w.take(step{name: "enrol", try: enrol}, d)
	}
	return pool
}

// newLot signs a batch with a new certificate for the current key of each device.
func (w *world) newLot(devices []*device) *lot {
	var items []*certificate
	for _, d := range devices {
		items = append(items, w.anyIdentity(d, d.key))
	}
	return w.importLot(items)
}

func (w *world) importLot(items []*certificate) *lot {
	l := &lot{path: w.newName("lot") + ".batch", items: items}
	var certificates []byte
	for _, c := range items {
		certificates = append(certificates, ca.EncodeCertificate(c.Raw)...)
	}
	w.mustRun("batch import --org %s --signer %s --ca %s.pem --out %s %s",
		vendor, w.keyFile(vendor, "line"), w.ca.Subject.CommonName, l.path, w.write("items.pem", certificates))
	return l
}

// submitLot submits a batch. The command must exit with 0 exactly if all its certificates are then good.
func (w *world) submitLot(l *lot, flags string) *lot {
	out, ok := w.run("batch submit --signer %s %s --receipts %[3]s.receipts %[3]s",
		w.keyFile(vendor, "line"), flags, l.path)
	w.arrived(l)
	if slices.ContainsFunc(l.items, func(c *certificate) bool { return c.own != good }) == ok {
		w.fail(l.items[0].device, "batch submit has the wrong exit code:\n%s", out)
	}
	return l
}

// arrived adds the published certificates of a lot to the model.
func (w *world) arrived(l *lot) {
	for _, c := range l.items {
		if !w.found(c) {
			continue
		}
		d := c.device
		d.story = append(d.story, fmt.Sprintf("%s publishes entry %d", l.path, c.index))
		if c.key == d.key {
			d.publish(c, good)
			continue
		}
		d.rekey(c, false)
		d.reworked = true
	}
}

// throughStation sends a request for each device to a new station, and waits until that has uploaded what it accepts.
func (w *world) throughStation(devices []*device) *lot {
	l := &lot{path: w.newName("station")}
	name := filepath.Join(w.dir, w.ca.Subject.CommonName)
	cfg := &station.Config{
		Settings:     daemon.Settings{Dir: w.dir},
		Listen:       "127.0.0.1:0",
		State:        l.path,
		Nodes:        w.Nodes,
		Policy:       w.Policy,
		Organisation: vendor,
		LineKey:      w.keyFile(vendor, "line"),
		CA:           name + ".pem",
		CAKey:        name + ".key",
		OCSPURL:      w.Nodes[0] + "/ocsp",
		SerialPrefix: "ACME-",
		DNSSuffix:    "acme-cells.example",
		BatchSize:    len(devices),
		BatchAge:     "1s",
	}
	testkit.Check(w.t, cfg.Check())
	clients := testkit.Must(station.OpenClients(cfg))
	token := testkit.Must(clients.Add(w.t.Context(), "fixture", "supervisor"))[0].Token
	testkit.Check(w.t, clients.Close())
	s := testkit.Must(station.Start(cfg, daemon.Options{Log: w.log(), Now: time.Now}))
	defer func() { testkit.Check(w.t, s.Stop()) }()

	post := func(path string, in any) (out station.Record) {
		url := "http://" + s.Addr.String() + "/v1/certificates" + path
		req := testkit.Must(http.NewRequest(http.MethodPost, url, bytes.NewReader(testkit.Must(json.Marshal(in)))))
		req.Header.Set("Authorization", "Bearer "+token)
		if code, body := fetch(http.DefaultClient.Do(req)); code == http.StatusOK {
			testkit.Check(w.t, json.Unmarshal(body, &out))
		}
		return out
	}
	for _, d := range devices {
		csr := testkit.Must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, d.key))
		answer := post("", station.Request{Serial: d.serial, CSR: base64.StdEncoding.EncodeToString(csr)})
		if block, _ := pem.Decode([]byte(answer.Certificate)); block != nil {
			cert := testkit.Must(x509.ParseCertificate(block.Bytes))
			l.items = append(l.items, &certificate{Certificate: cert, issuer: w.ca, key: d.key, device: d})
		} else if !d.stopped() {
			w.fail(d, "the station has refused the device")
		}
	}
	for _, c := range l.items {
		var state string
		testkit.Eventually(w.t, "the station uploads its batch", func() bool {
			state = post("/show", station.Device{Serial: c.device.serial}).State
			return state != "" && state != "queued" && state != "batched"
		})
		if (state == "published") == c.device.stopped() {
			w.fail(c.device, "the station tells the fixture that the certificate is %s", state)
		}
	}
	w.arrived(l)
	return l
}

// attackThroughTheFactory puts the stopped devices on the line again: into a new batch, and before a station.
func (w *world) attackThroughTheFactory(pool []*device) {
	stopped := slices.DeleteFunc(slices.Clone(pool), func(d *device) bool { return !d.stopped() || d.foreign != nil })
	w.submitLot(w.newLot(stopped), "")
	w.throughStation(stopped)
	for _, d := range stopped {
		if !d.stopped() {
			w.fail(d, "the line has brought the device back")
		}
	}
}

// batchCountersign brings a device back with the same key.
func batchCountersign(w *world, d *device) string {
	if !d.hasLifecycle() || !d.stopped() || d.blocklisted || d.retired {
		return ""
	}
	w.submitLot(w.newLot([]*device{d}), w.adminFlags(vendor))
	if d.stopped() {
		w.fail(d, "the admins could not bring the device back")
	}
	return "see above"
}

// batchRework brings a device back with a new key.
func batchRework(w *world, d *device) string {
	if !d.hasLifecycle() || !d.stopped() || d.retired || d.independent || d.activation == suspended {
		return ""
	}
	l := w.importLot([]*certificate{w.identity(d, devnettest.NewKey(w.t), false, year)})
	if out, ok := w.run("batch rework %s %s", w.adminFlags(vendor), l.path); !ok {
		w.fail(d, "the admins could not approve a rework:\n%s", out)
	}
	w.submitLot(l, "")
	if d.stopped() {
		w.fail(d, "the admins could not rework the device")
	}
	return "see above"
}

// signOffer countersigns a certificate of a device that is not stopped, and leaves the offer with the line.
func signOffer(w *world, d *device) string {
	if !d.hasLifecycle() || d.stopped() {
		return ""
	}
	return w.writeOffer(d)
}

func (w *world) writeOffer(d *device) string {
	l := w.newLot([]*device{d})
	w.mustRun("batch submit --signer %s %s --offer %[3]s.offer %[3]s",
		w.keyFile(vendor, "line"), w.adminFlags(vendor), l.path)
	w.offers[d] = l
	return l.path
}

// submitOffer submits a countersigned offer without the checks of "quorate sign".
func submitOffer(w *world, d *device) string {
	l := w.offers[d]
	if l == nil {
		return ""
	}
	delete(w.offers, d)
	text := testkit.Must(os.ReadFile(filepath.Join(w.dir, l.path+".offer")))
	submission := testkit.Must(testkit.Must(ledger.ParseOffer(text)).Submission())
	testkit.Must(w.Client.Transact(w.t.Context(), submission))
	w.arrived(l)
	if l.items[0].index == 0 {
		return ""
	}
	return l.path
}

// thinkAgain lets the admins approve the return of a stopped device, and then revoke it again. The line submits both
// approvals afterwards.
func thinkAgain(w *world, d *device) string {
	if !d.hasLifecycle() || !d.stopped() || d.retired {
		return ""
	}
	w.approveNewKey(d)
	w.writeOffer(d)
	what := pick(w, recallBySerial, recallBySerial, certRevokeDevice, certRevokeAgain, recallNewFile)(w, d)
	submitOffer(w, d)
	submitRework(w, d)
	return what
}

func certRevokeAgain(w *world, d *device) string {
	c := pick(w, d.identities...)
	w.mustRun("cert revoke %s %s", w.adminFlags(vendor), w.write("one.pem", ca.EncodeCertificate(c.Raw)))
	return fmt.Sprint("cert revoke FILE of entry ", c.index)
}

// recallNewFile recalls a whole batch that has a stopped device, but has published nothing.
func recallNewFile(w *world, d *device) string {
	l := w.importLot([]*certificate{w.identity(d, d.key, false, year)})
	w.mustRun("batch revoke %s %s", w.adminFlags(vendor), l.path)
	return "batch revoke " + l.path
}

// recallBySerial must exit with 0 exactly if the device is stopped afterwards.
func recallBySerial(w *world, d *device) string {
	if w.lots[d] == nil {
		return ""
	}
	why := pick(w, "privilegeWithdrawn", "cessationOfOperation", "keyCompromise")
	serials := w.write("serials.csv", []byte("serial\n"+d.serial+"\n"))
	files := slices.Compact([]string{w.lots[w.devices[0]].path, w.lots[d].path})
	out, ok := w.run("batch revoke %s --reason %s --csv %s %s",
		w.adminFlags(vendor), why, serials, strings.Join(files, " "))
	d.recall(why == "keyCompromise")
	if ok != d.stopped() && (ok || !d.reworked) {
		w.fail(d, "the device should be %s, and a recall for %s succeeds: %t\n%s", d.status(), why, ok, out)
	}
	for _, c := range w.lots[d].items {
		if ok && c.device == d && c.index == 0 && !c.selfIssued() {
			w.unpublished = append(w.unpublished, c)
		}
	}
	return why
}

// recallLot revokes a whole batch. The command must fail and name each device of the file that is not stopped.
func recallLot(w *world, d *device) string {
	l := w.lots[d]
	if l == nil || filepath.Ext(l.path) != ".batch" || l.items[0].index == 0 {
		return ""
	}
	out, ok := w.run("batch revoke %s %s", w.adminFlags(vendor), l.path)
	batch, _ := l.items[0].source("batch")
	what := w.bulkRevoked(batch, 0, owner)
	for _, c := range l.items {
		if !c.device.stopped() && (ok || !strings.Contains(out, c.device.serial)) {
			w.fail(c.device, "the recall of its lot does not report that the device is not stopped:\n%s", out)
		}
	}
	return what
}

func certRevokeDevice(w *world, d *device) string {
	if !d.hasLifecycle() || d.retired {
		return ""
	}
	if out, ok := w.run("cert revoke %s %s/%s", w.adminFlags(vendor), vendor, d.serial); !ok {
		w.fail(d, "cert revoke has failed:\n%s", out)
	}
	d.blocklist(owner)
	return "the key is blocklisted"
}

// certRevokeFile revokes one certificate. The command must say so if that does not stop the device.
func certRevokeFile(w *world, d *device) string {
	if !d.hasLifecycle() {
		return ""
	}
	c := pick(w, d.identities...)
	if c.own != good {
		return ""
	}
	out := w.mustRun("cert revoke %s %s", w.adminFlags(vendor), w.write("one.pem", ca.EncodeCertificate(c.Raw)))
	d.change([]*certificate{c}, revoked, owner)
	if strings.Contains(out, "not stopped") == d.stopped() {
		w.fail(d, "the device is %s after the revocation of entry %d:\n%s", d.status(), c.index, out)
	}
	return fmt.Sprint("entry ", c.index)
}

// reportLeak lets a key of the device report its own compromise. It prefers keys with revoked certificates, whose
// dates of revocation must stay. The report first goes to a node that drops it, and then to an honest one.
func reportLeak(w *world, d *device) string {
	known := slices.DeleteFunc(w.certificatesOf(d), func(c *certificate) bool {
		return c.operator != "" || c.own != revoked
	})
	if len(known) == 0 {
		return ""
	}
	c := pick(w, known...)
	report := "cert revoke --yes --signer " + w.writeKey("found.key", c.key)
	dishonest := w.dishonestNode()
	defer dishonest.Close()
	claim, claimCode := w.runAt(dishonest.URL, report)
	out, code := w.runAt(w.Nodes[0], report)
	if claimCode == 0 && !strings.Contains(out, "already revoked") {
		w.fail(d, "a report that a node had dropped counted as verified:\n%s\nAn honest node then gave:\n%s", claim, out)
	}
	if c.key == d.key {
		// A report that has nothing left to revoke gets no log entry, so it may lack a proof. See limits.md.
		unproved := code == 3 && d.blocklisted && !d.independent && strings.Contains(out, "already revoked")
		if code != 0 && !unproved {
			w.fail(d, "the report of the key has failed:\n%s", out)
		}
		d.blocklist(self)
	}
	return fmt.Sprint("the key of entry ", c.index)
}

func revokeLineKey(w *world, d *device) string {
	if !d.hasLifecycle() {
		return ""
	}
	from := pick(w, d.identities...).index
	key := w.line().KeyID()
	w.mustRun("org key revoke %s --from-index %d %x", w.adminFlags(vendor), from, key[:])
	w.newKey(vendor, "line")
	return w.bulkRevoked(sourceOf("key", key), from, owner)
}
