package gateway_test

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/gateway"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/devnet/operators/operatorstest"
)

// A history writes devices' lifecycles to a ledger. No operator's service runs, so nothing follows a change up.
type history struct {
	*operatorstest.Net
	t                *testing.T
	vendor, operator []ledger.Signer // the admins of acme-cells and op-one
	line, service    ledger.Signer
	cas              map[string]*x509.Certificate // of op-one, by the name of the key
}

func newHistory(t *testing.T) *history { return newHistoryOf(t, 1) }

func newHistoryOf(t *testing.T, members int) *history {
	n := &operatorstest.Net{Net: devnettest.Start(t, members)}
	return &history{
		Net: n, t: t, vendor: n.Admins(t, "acme-cells"), operator: n.Admins(t, "op-one"),
		cas: map[string]*x509.Certificate{}, line: n.Signer(t, "acme-cells", "line.key"),
		service: n.Signer(t, "op-one", "service.key"),
	}
}

func (h *history) id(org string) ledger.OrgID {
	id, _, err := h.Client.Registry().KeyOwner(h.t.Context(), h.Admins(h.t, org)[0].KeyID())
	testkit.Check(h.t, err)
	return id
}

func (h *history) device(der []byte) *client.Device {
	return testkit.Must(h.Client.DeviceOf(h.t.Context(), der))
}

func (h *history) transfer(der []byte, from, to string) {
	d := h.device(der)
	h.Operate(h.t, ledger.OpTransfer, ledger.Transfer{Target: d.Key, Previous: d.LastEvent, To: h.id(to)},
		append(h.Admins(h.t, from), h.Admins(h.t, to)...)...)
}

func (h *history) activate(der []byte, independent bool) {
	d := h.device(der)
	h.Operate(h.t, ledger.OpActivate, ledger.Activate{
		Target: d.Key, Previous: d.LastEvent, Attested: &ledger.Hash{1}, Independent: independent,
	}, h.operator...)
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
	keys, now := ledgertest.WithoutGenesis(0), time.Now().Add(-time.Minute)
	if h.cas[name] == nil {
		template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, NotBefore: now,
			NotAfter: now.AddDate(2, 0, 0), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
		der := testkit.Must(x509.CreateCertificate(rand.Reader, template, template, keys.Key(name).Public(),
			keys.Key(name)))
		namespaces := ledgertest.Registered(h.Client.Records(h.t.Context(), record.KindNamespace, nil, nil),
			func(n *record.GrantedNamespace) string { return n.Value })
		_, args, _ := ledger.ParseBody(keys.Register(&ledgertest.Authority{DER: der}, name, h.id("op-one"),
			namespaces["op-one.example"]))
		h.Operate(h.t, ledger.OpCA, args, h.operator...)
		h.cas[name] = testkit.Must(x509.ParseCertificate(der))
	}
	der := testkit.Must(x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject:   pkix.Name{Organization: []string{"op-one"}, SerialNumber: serial},
		NotBefore: now,
		NotAfter:  now.AddDate(0, 0, 7),
		DNSNames:  []string{"a.op-one.example"},
		KeyUsage:  x509.KeyUsageDigitalSignature,
	},
		h.cas[name], devnettest.NewKey(h.t).Public(), keys.Key(name)))
	h.Operate(h.t, ledger.OpIssue, ledger.Issue{
		CA: ledger.Sum(h.cas[name].Raw), Certificate: der, Device: device,
	}, h.service)
	return der
}

func (h *history) change(der []byte, action ledger.Action, scope ledger.Scope, signers ...ledger.Signer) {
	d := h.device(der)
	c := ledger.StatusChange{
		Action: action,
		Scope:  scope,
		Target: d.Key,
		Reason: map[ledger.Action]uint64{
			ledger.Suspend: ledger.CertificateHold,
			ledger.Resume:  ledger.RemoveFromCRL,
		}[action],
	}
	if scope == ledger.ScopeCertificate {
		c.LogIndex = &d.Certificate(der).LogIndex
	} else if scope == ledger.ScopeKey {
		// The key signs.
		c.Reason, c.SPKI = ledger.KeyCompromise, testkit.Must(x509.ParseCertificate(der)).RawSubjectPublicKeyInfo
	}
	h.Operate(h.t, ledger.OpStatus, c, signers...)
}

// bulkRevoke revokes all that the vendor's line key has published from a log index on.
func (h *history) bulkRevoke(from uint64, signers ...ledger.Signer) {
	line := h.line.KeyID()
	h.Operate(h.t, ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeLineKey, Target: line[:], From: from,
	}, signers...)
}

// selfIssue returns a small cell's certificate that is not published.
func selfIssue(serial string, key crypto.Signer) []byte {
	p, _ := profile.ByName("small-cell")
	return testkit.Must(ca.SelfIssue(ca.SelfIssueConfig{
		Profile: p, Key: key, Serial: serial, Organisation: "acme-cells", Rand: rand.Reader,
		DNSNames:  []string{strings.ToLower(serial) + ".acme-cells.example"},
		NotBefore: time.Now().Truncate(time.Second),
	}))
}

// rekey replaces a device's key with the old key's signature, so that the activation continues.
func (h *history) rekey(d devnettest.Device) []byte {
	record, key := h.device(d.DER), devnettest.NewKey(h.t)
	r := &ledger.Rekey{
		Profile: 1, Certificate: selfIssue(record.Serial, key), Target: record.Key, Previous: record.LastEvent,
		SPKI: testkit.Must(ca.SPKI(d.Key.Public())),
	}
	signer := signerOf(key)
	r.Alg, r.Proof = signer.Alg(),
		testkit.Must(signer.SignCOSE(ledger.ProofMessage(testkit.Must(h.Client.Channel(h.t.Context())),
			record.Owner, r)))
	h.Operate(h.t, ledger.OpRekey, r, h.line, signerOf(d.Key))
	return r.Certificate
}

// config returns the configuration of a light gateway with forward auth.
func (h *history) config(rule gateway.Rule, nodes ...string) *gateway.Config {
	return &gateway.Config{
		Settings: daemon.Settings{Dir: h.t.TempDir(), Monitor: "127.0.0.1:0"}, Nodes: nodes, Policy: h.Policy,
		Light: true, State: "state", MaxAge: "1h", Rules: gateway.Rules{rule},
		ForwardAuth: &gateway.ForwardAuthConfig{Listen: "127.0.0.1:0", Format: "caddy"},
	}
}

// await waits until a gateway's view covers the whole log.
func (h *history) await(g *running) {
	h.t.Helper()
	want := fmt.Sprintf("quorate_gateway_view_entries %d\n", testkit.Must(h.Client.Head(h.t.Context())).Size)
	testkit.Eventually(h.t, "the gateway has "+want, func() bool {
		return strings.Contains(g.monitor("/metrics"), want)
	})
}

func signerOf(key crypto.Signer) ledger.Signer {
	return testkit.Must(ledger.NewSigner(key, testkit.Must(ca.SPKI(key.Public()))))
}
