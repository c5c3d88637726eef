package gateway_test

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/gateway"
	"github.com/quorate-pki/quorate/internal/daemon"
	"github.com/quorate-pki/quorate/internal/devnet/devnettest"
	"github.com/quorate-pki/quorate/internal/devnet/operators/operatorstest"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
)

// A history writes devices' lifecycles to a ledger. No operator's service runs, so nothing follows a change up.
type history struct {
	*operatorstest.Net
	t                *testing.T
	vendor, operator []ledger.Signer // the admins of acme-cells and op-one
	line, service    ledger.Signer
	cas              map[string]*x509.Certificate // of op-one, by the name of the key
}

func newHistory(t *testing.T) *history {
	n := &operatorstest.Net{Net: devnettest.Start(t, 1)}
	return &history{Net: n, t: t, vendor: n.Admins(t, "acme-cells"), operator: n.Admins(t, "op-one"), cas: map[string]*x509.Certificate{},
		line: n.Signer(t, "acme-cells", "line.key"), service: n.Signer(t, "op-one", "service.key")}
}

func (h *history) id(org string) ledger.OrgID {
	id, _, err := h.Client.KeyOwner(h.t.Context(), h.Admins(h.t, org)[0].KeyID())
	check(h.t, err)
	return id
}

func (h *history) device(der []byte) *client.Device {
	return must(h.Client.DeviceOf(h.t.Context(), der))
}

func (h *history) transfer(der []byte, from, to string) {
	d := h.device(der)
	h.Operate(h.t, ledger.OpTransfer, ledger.Transfer{Target: d.Key, Previous: d.LastEvent, To: h.id(to)},
		append(h.Admins(h.t, from), h.Admins(h.t, to)...)...)
}

func (h *history) activate(der []byte, independent bool) {
	d := h.device(der)
	h.Operate(h.t, ledger.OpClaim, ledger.Claim{Target: d.Key, Previous: d.LastEvent, Attested: &ledger.Hash{1}, Independent: independent}, h.service)
}

// enrol publishes a device, has op-one activate it, and returns it with an operator certificate.
func (h *history) enrol(serial string, independent bool) (devnettest.Device, []byte) {
	d := h.Publish(h.t, serial)
	h.transfer(d.DER, "acme-cells", "op-one")
	h.activate(d.DER, independent)
	return d, h.issue("ca", serial, &h.device(d.DER).Key)
}

// issue publishes an operator certificate under a CA of op-one, which it registers first if it is new.
func (h *history) issue(name, serial string, device *ledger.Hash) []byte {
	keys, now := ledgertest.Unfounded(0), time.Now().Add(-time.Minute)
	if h.cas[name] == nil {
		template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, NotBefore: now,
			NotAfter: now.AddDate(2, 0, 0), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
		der := must(x509.CreateCertificate(rand.Reader, template, template, keys.Key(name).Public(), keys.Key(name)))
		namespaces := ledgertest.Registered(h.Client.Records(h.t.Context(), ledger.RecordNamespace, nil, nil),
			func(n *ledger.NamespaceRecord) string { return n.Value })
		_, args, _ := ledger.ParseBody(keys.Register(&ledgertest.Authority{DER: der}, name, h.id("op-one"), namespaces["op-one.example"]))
		h.Operate(h.t, ledger.OpCA, args, h.operator...)
		h.cas[name] = must(x509.ParseCertificate(der))
	}
	der := must(x509.CreateCertificate(rand.Reader, &x509.Certificate{Subject: pkix.Name{Organization: []string{"op-one"}, SerialNumber: serial},
		NotBefore: now, NotAfter: now.AddDate(0, 0, 7), DNSNames: []string{"a.op-one.example"}, KeyUsage: x509.KeyUsageDigitalSignature},
		h.cas[name], devnettest.NewKey(h.t).Public(), keys.Key(name)))
	h.Operate(h.t, ledger.OpIssue, ledger.Issue{CA: ledger.Sum(h.cas[name].Raw), Certificate: der, Device: device}, h.service)
	return der
}

func (h *history) change(der []byte, action ledger.Action, scope ledger.Scope, signers ...ledger.Signer) {
	d := h.device(der)
	c := ledger.StatusChange{Action: action, Scope: scope, Target: d.Key,
		Reason: map[ledger.Action]uint64{ledger.Suspend: ledger.CertificateHold, ledger.Resume: ledger.RemoveFromCRL}[action]}
	if scope == ledger.ScopeCertificate {
		c.Leaf = &d.Certificate(der).Leaf
	} else if scope == ledger.ScopeKey {
		c.Reason = ledger.KeyCompromise
	}
	h.Operate(h.t, ledger.OpStatus, c, signers...)
}

// cut revokes all that the vendor's line key has published from a log index on.
func (h *history) cut(from uint64, signers ...ledger.Signer) {
	line := h.line.KeyID()
	h.Operate(h.t, ledger.OpCutOff, ledger.CutOff{Scope: ledger.ScopeLineKey, Target: line[:], From: from}, signers...)
}

// selfIssue returns a small cell's certificate that is not published.
func selfIssue(serial string, key crypto.Signer) []byte {
	p, _ := profile.ByName("small-cell")
	return must(ca.SelfIssue(ca.SelfIssueConfig{Profile: p, Key: key, Serial: serial, Organisation: "acme-cells", Rand: rand.Reader,
		DNSNames: []string{strings.ToLower(serial) + ".acme-cells.example"}, NotBefore: time.Now().Truncate(time.Second)}))
}

// rekey replaces a device's key with the old key's signature, so that the activation continues.
func (h *history) rekey(d devnettest.Device) []byte {
	record, key := h.device(d.DER), devnettest.NewKey(h.t)
	r := &ledger.Rekey{Profile: 1, Certificate: selfIssue(record.Serial, key), Target: record.Key, Previous: record.LastEvent,
		SPKI: must(ca.SPKI(d.Key.Public()))}
	signer := signerOf(key)
	r.Alg, r.Proof = signer.Alg(), must(signer.SignCOSE(ledger.ProofMessage(must(h.Client.Channel(h.t.Context())), record.Owner, r)))
	h.Operate(h.t, ledger.OpRekey, r, h.line, signerOf(d.Key))
	return r.Certificate
}

// config returns the configuration of a light gateway with forward auth.
func (h *history) config(rule gateway.Rule, nodes ...string) *gateway.Config {
	return &gateway.Config{Settings: daemon.Settings{Dir: h.t.TempDir(), Monitor: "127.0.0.1:0"}, Nodes: nodes, Policy: h.Policy, Light: true,
		State: "state", MaxAge: "1h", Rules: gateway.Rules{rule}, ForwardAuth: &gateway.ForwardAuthConfig{Listen: "127.0.0.1:0", Format: "caddy"}}
}

// await waits until a gateway's view covers the whole log.
func (h *history) await(g *running) {
	h.t.Helper()
	want := fmt.Sprintf("quorate_gateway_view_entries %d\n", must(h.Client.Head(h.t.Context())).Size)
	eventually(h.t, "the gateway has "+want, func() bool { return strings.Contains(g.monitor("/metrics"), want) })
}

// TestLightDecidesLikeFull gives light and full gateways the same histories. A light gateway that has watched them and
// one that meets their result must both agree with the full one.
func TestLightDecidesLikeFull(t *testing.T) {
	t.Parallel()
	h := newHistory(t)
	// want has a certificate's admission by a rule on profiles and vendors, and then by a rule on holders.
	type expectation struct {
		der  []byte
		want string
	}
	certs, devices := map[string]*expectation{}, map[string]devnettest.Device{}
	add := func(name string, der []byte, want string) { certs[name] = &expectation{der, want} }
	expect := func(name, identity, operator string) { certs[name].want, certs[name+"/op"].want = identity, operator }
	for _, name := range strings.Fields("kept revoked blocklisted suspended paused deactivated transferred returned retired rekeyed " +
		"free-revoked free-adopted free-rekeyed free-bulk bulk") {
		d, op := h.enrol("ACME-"+strings.ToUpper(name), strings.HasPrefix(name, "free"))
		devices[name] = d
		add(name, d.DER, "yes yes")
		add(name+"/op", op, "yes yes")
	}
	der := func(name string) []byte { return certs[name].der }
	add("in stock", h.PublishUnproven(t, "acme-cells", "small-cell", "ACME-STOCK", devnettest.NewKey(t).Public(), "").Certificates[0].DER, "yes no")
	unproven := h.PublishUnproven(t, "acme-cells", "small-cell", "ACME-UNPROVEN", devnettest.NewKey(t).Public(), "op-one")
	add("unproven", unproven.Certificates[0].DER, "yes yes")
	h.activate(der("unproven"), false)
	add("unproven/op", h.issue("ca", "ACME-UNPROVEN", &unproven.Key), "yes yes")
	foreign := &ledger.Foreign{Operator: h.id("op-one"), Vendor: "foreign-chips", Serial: "F-1", Profile: 1, SPKI: must(ca.SPKI(devnettest.NewKey(t).Public()))}
	h.Operate(t, ledger.OpForeign, foreign, h.service)
	add("foreign", h.issue("ca", "F-1", new(foreign.ID())), "no yes")
	add("own name", h.issue("ca", "", nil), "no yes")
	add("other CA", h.issue("other", "ACME-KEPT", &h.device(der("kept")).Key), "yes yes")
	add("stranger", selfIssue("ACME-KEPT", devices["kept"].Key), "no no")

	rules := []gateway.Rule{{Profiles: []string{"small-cell"}, Vendors: []string{"acme-cells"}}, {Holders: []string{"op-one"}}}
	startAll := func(light bool) (gateways []*running) {
		for _, rule := range rules {
			cfg := h.config(rule, h.Nodes...)
			cfg.Light = light
			gateways = append(gateways, start(t, cfg))
		}
		return gateways
	}
	full, watching := startAll(false), startAll(true)
	// A light gateway cannot tell whether a revoked activation was followed by a transfer.
	same := strings.NewReplacer("peer-deactivated", "peer-not-allowed")
	compare := func(lights []*running) {
		t.Helper()
		for i, light := range lights {
			h.await(full[i])
			h.await(light)
			var asking sync.WaitGroup
			for name, c := range certs {
				asking.Go(func() {
					want, admitted := same.Replace(full[i].ask(c.der)), strings.Fields(c.want)[i] == "yes"
					got := same.Replace(light.ask(c.der))
					if strings.HasPrefix(want, "200") != admitted || !admitted && strings.HasPrefix(got, "200") {
						t.Errorf("%s by rule %d: the full gateway says %q and the light one %q, want %q", name, i, want, got, c.want)
					}
					// An earlier refusal stands for a moment.
					for deadline, tick := time.Now().Add(30*time.Second), time.Tick(20*time.Millisecond); got != want && time.Now().Before(deadline); <-tick {
						got = same.Replace(light.ask(c.der))
					}
					if got != want {
						t.Errorf("%s by rule %d: the light gateway says %q, want %q", name, i, got, want)
					}
				})
			}
			asking.Wait()
		}
	}
	compare(watching)

	step := func(op ledger.Op, name string, signers ...ledger.Signer) {
		d := h.device(der(name))
		h.Operate(t, op, ledger.Retire{Target: d.Key, Previous: d.LastEvent}, signers...) // A return has the same fields.
	}
	h.change(der("revoked"), ledger.Revoke, ledger.ScopeCertificate, h.vendor...)
	h.change(der("blocklisted"), ledger.Revoke, ledger.ScopeKey, signerOf(devices["blocklisted"].Key))
	h.change(der("suspended"), ledger.Suspend, ledger.ScopeCertificate, h.vendor...)
	step(ledger.OpRetire, "retired", append(h.vendor, h.operator...)...)
	add("rekeyed/new", h.rekey(devices["rekeyed"]), "yes yes")
	add("free-rekeyed/new", h.rekey(devices["free-rekeyed"]), "yes yes")
	h.change(der("paused"), ledger.Suspend, ledger.ScopeCustody, h.operator...)
	h.change(der("deactivated"), ledger.Revoke, ledger.ScopeCustody, h.operator...)
	h.transfer(der("transferred"), "op-one", "op-two")
	step(ledger.OpReturn, "returned", h.operator...)
	h.change(der("free-revoked"), ledger.Revoke, ledger.ScopeCertificate, h.vendor...)
	h.change(der("free-adopted"), ledger.Revoke, ledger.ScopeCertificate, h.vendor...)
	for _, name := range strings.Fields("revoked blocklisted suspended retired") {
		expect(name, "no no", "no no")
	}
	for _, name := range strings.Fields("paused deactivated transferred returned") {
		expect(name, "yes no", "no no")
	}
	for _, name := range strings.Fields("rekeyed free-revoked free-adopted free-rekeyed") {
		expect(name, "no no", "yes yes")
	}
	compare(watching)

	h.change(der("suspended"), ledger.Resume, ledger.ScopeCertificate, h.vendor...)
	h.change(der("paused"), ledger.Resume, ledger.ScopeCustody, h.operator...)
	h.activate(der("deactivated"), false)
	h.change(der("free-adopted"), ledger.Revoke, ledger.ScopeCustody, h.operator...)
	h.cut(devices["free-bulk"].Leaf, h.vendor...) // It also covers the new keys.
	cutCA := func(name string, signers []ledger.Signer) {
		key := ledger.Sum(must(ca.SPKI(ledgertest.Unfounded(0).Key(name).Public())))
		h.Operate(t, ledger.OpCutOff, ledger.CutOff{Scope: ledger.ScopeCA, Target: key[:]}, signers...)
	}
	cutCA("other", h.operator)
	cutCA("ACME-UNPROVEN", h.vendor)
	expect("suspended", "yes yes", "yes yes")
	expect("paused", "yes yes", "yes yes")
	expect("deactivated", "yes yes", "no no")
	expect("free-bulk", "no no", "yes yes")
	for _, name := range strings.Fields("free-adopted bulk rekeyed unproven") {
		expect(name, "no no", "no no")
	}
	certs["rekeyed/new"].want, certs["free-rekeyed/new"].want, certs["other CA"].want = "no no", "no no", "no no"
	compare(watching)

	// The quorum repeats the vendor's bulk revocation, which changes no status.
	h.cut(devices["free-bulk"].Leaf, h.Governors(t)...)
	publication := must(h.Client.Devices(t.Context(), []ledger.Hash{foreign.ID()}))[0].Certificates[0].Leaf
	h.Operate(t, ledger.OpStatus, ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Target: foreign.ID(), Leaf: &publication}, h.service)
	expect("free-bulk", "no no", "no no")
	expect("free-rekeyed", "no no", "no no")
	certs["foreign"].want = "no no"
	compare(watching)
	compare(startAll(true))
}

func signerOf(key crypto.Signer) ledger.Signer {
	return must(ledger.NewSigner(key, must(ca.SPKI(key.Public()))))
}
