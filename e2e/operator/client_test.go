//go:build e2e

// Package operator tests operator certificates from the real CA against a running consortium.
package operator

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ocsp"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/reason"
)

const homeDomain = "5gc.mnc001.mcc001.3gppnetwork.org"

// A world is a consortium in which op-one has registered a CA.
type world struct {
	*devnettest.Net
	t     *testing.T
	ca    *authority.Authority
	op    *client.Operator
	opOne ledger.OrgID
}

func start(t *testing.T, members int) *world {
	w := &world{Net: devnettest.Start(t, members), t: t}
	w.op = &client.Operator{Client: w.Client, Signer: w.Signer(t, "op-one", "service.key"), Now: time.Now}
	w.opOne = testkit.Must(w.Client.Registry().Key(t.Context(), w.op.Signer.KeyID())).Owner

	rootKey, key := newKey(profile.P256), newKey(profile.P256)
	config := func(name string, key crypto.Signer) authority.CAConfig {
		return authority.CAConfig{
			Key: key, CommonName: name, Organization: "Operator One", Now: time.Now(), Validity: 24 * time.Hour,
		}
	}
	root := testkit.Must(authority.NewRoot(config("Root", rootKey)))
	issuing := testkit.Must(authority.NewIssuingCA(config("Issuing CA", key), root, rootKey))
	w.ca = testkit.Must(authority.New(authority.Config{
		Chain:        []*x509.Certificate{issuing, root},
		Key:          key,
		Organization: "Operator One",
		HomeDomain:   homeDomain,
		DeviceDomain: "devices.op-one.example",
		OCSPURLs:     []string{"http://node.example/ocsp"},
		AllowRSA2048: true,
		IssuerURL:    "http://pki.op-one.example/ca.der",
		CRL:          crl.Layout{BaseURL: "http://pki.op-one.example/crl", Shards: 4},
	}))
	w.op.CA = ledger.Sum(issuing.Raw)

	signer := testkit.Must(ledger.NewSigner(key, issuing.RawSubjectPublicKeyInfo))
	registration := ledger.CA{Owner: w.opOne, Certificate: issuing.Raw, Alg: signer.Alg(),
		Possession: testkit.Must(signer.SignCOSE(ledger.CAMessage(w.opOne, issuing.Raw)))}
	for _, n := range testkit.Must(w.Client.Registry().Namespaces(t.Context())) {
		if n.Owner == w.opOne {
			registration.Namespaces = append(registration.Namespaces, n.ID)
		}
	}
	w.operate(ledger.OpCA, registration, w.admins("op-one")...)
	return w
}

func newKey(kind profile.KeyKind) crypto.Signer {
	return testkit.Must(ca.GenerateKey(kind, rand.Reader))
}

func (w *world) admins(org string) []ledger.Signer {
	return []ledger.Signer{w.Signer(w.t, org, "admin-1.key"), w.Signer(w.t, org, "admin-2.key")}
}

func (w *world) operate(op ledger.Op, args any, signers ...ledger.Signer) {
	w.t.Helper()
	res := testkit.Must(w.Client.Operate(w.t.Context(), [][]byte{ledger.EncodeBody(op, args)}, ledger.EachAlone,
		time.Now(), signers...))
	if code := res.Verdicts[0].Code; code != reason.Accepted {
		w.t.Fatalf("%s: %s", op, code)
	}
}

// decide has the only member propose and approve an operation.
func (w *world) decide(body []byte) {
	proposal := ledger.EncodeBody(ledger.OpPropose, ledger.Propose{
		Title: "test", Bodies: [][]byte{body}, Expires: ledger.MillisOf(time.Now().Add(time.Hour)),
	})
	res := testkit.Must(w.Client.Operate(w.t.Context(), [][]byte{proposal}, ledger.EachAlone, time.Now(),
		w.Governors(w.t)...))
	vote := ledger.Vote{Proposal: res.Verdicts[0].LogIndex, Digest: ledger.Sum(proposal), Choice: ledger.Approve}
	w.operate(ledger.OpVote, vote, w.Governors(w.t)...)
}

// buy publishes a device and transfers it to op-one, without activating it.
func (w *world) buy(serial string) *client.Device {
	der := w.Publish(w.t, serial).DER
	d := testkit.Must(w.Client.DeviceOf(w.t.Context(), der))
	w.operate(ledger.OpTransfer, ledger.Transfer{Target: d.Key, Previous: d.LastEvent, To: w.opOne},
		append(w.admins("acme-cells"), w.op.Signer)...)
	return testkit.Must(w.Client.DeviceOf(w.t.Context(), der))
}

// forDevice signs a certificate for a device over a new key.
func (w *world) forDevice(d *client.Device) client.Issuance {
	req := authority.Request{
		Template: authority.SmallCell, PublicKey: newKey(profile.P256).Public(), Vendor: d.Vendor, Serial: d.Serial,
	}
	return client.Issuance{
		Certificate: testkit.Must(w.ca.Sign(req)).Raw, Evidence: ledger.Hash{1}, Device: d.Key, Seen: d,
	}
}

// issue publishes certificates, all with one outcome, and returns their log indexes.
func (w *world) issue(want reason.Code, items ...client.Issuance) (indexes []uint64) {
	w.t.Helper()
	out, err := w.op.Issue(w.t.Context(), items)
	if err != nil || len(out) != len(items) {
		w.t.Errorf("%d outcomes: %v", len(out), err)
	}
	for i, o := range out {
		if o.Code != want || o.Err != nil || want.OK() != (o.Found != nil) {
			w.t.Errorf("certificate %d: %s, want %s (%v)", i, o.Code, want, o.Err)
		} else if o.Found != nil {
			indexes = append(indexes, o.Found.LogIndex)
		}
	}
	return indexes
}

// expect checks a certificate's status and reason in its history, its status proof and what OCSP reads.
func (w *world) expect(der []byte, status ledger.Status, why uint64) {
	w.t.Helper()
	e, err := w.Client.CertificateHistory(w.t.Context(), der)
	if err != nil || e.Verified == nil {
		w.t.Fatalf("explaining: %v", err)
	}
	if got, _ := e.Verified.Reason(); e.Verified.Status != status || got != why {
		w.t.Errorf("the status proof says %s for reason %d, want %s for reason %d", e.Verified.Status, got, status, why)
	}
	id := testkit.Must(ocsp.NewCertID(crypto.SHA1, der, w.ca.Chain()[0].Raw))
	got := testkit.Must(ocsp.NewLedgerSource(w.Client).Status(w.t.Context(), id))
	want := map[ledger.Status]ocsp.State{
		ledger.Good:      ocsp.Good,
		ledger.Suspended: ocsp.Suspended,
		ledger.Revoked:   ocsp.Revoked,
	}[status]
	if !got.Known || got.State != want || status == ledger.Revoked && got.Reason != int(why) {
		w.t.Errorf("OCSP reads %+v, want %s for reason %d", got, status, why)
	}
}

func TestEveryTemplate(t *testing.T) {
	w := start(t, 1)
	d := w.buy("ACME-1")
	var items []client.Issuance
	for _, kind := range []profile.KeyKind{profile.P256, profile.P384, profile.Ed25519, profile.RSA} {
		key := newKey(kind).Public()
		for i, req := range []authority.Request{
			{Template: authority.SmallCell, Vendor: d.Vendor, Serial: d.Serial},
			{Template: authority.IoT, Vendor: d.Vendor, Serial: d.Serial},
			{Template: authority.Server, DNSNames: []string{"www.op-one.example", "op-one.example"}},
			{Template: authority.Gateway, DNSNames: []string{"segw.op-one.example"}},
			{Template: authority.NF, DNSNames: []string{"amf." + homeDomain}, NFTypes: []string{"AMF"}},
			{Template: authority.NF, NFTypes: []string{"SMF", "AMF"}},
			{Template: authority.SEPP, DNSNames: []string{"sepp." + homeDomain}},
		} {
			if req.PublicKey = key; w.ca.CheckKey(req) != nil {
				continue
			}
			it := client.Issuance{}
			if req.Template.IsDevice() {
				it.Device = d.Key // without Seen, so Issue must find out that the device needs activation
			} else if i > 3 {
				req.NFInstanceID = "4947a69a-f61b-4bc1-b9da-47c9c5d14b64"
			}
			it.Certificate = testkit.Must(w.ca.Sign(req)).Raw
			items = append(items, it)
		}
	}
	first := w.issue(reason.Accepted, items...)
	if again := w.issue(reason.AlreadyPublished, items...); fmt.Sprint(again) != fmt.Sprint(first) {
		t.Errorf("sent again, the leaves are %v; they were %v", again, first)
	}
}

func TestDeviceLifecycle(t *testing.T) {
	w, ctx := start(t, 4), t.Context()
	d := w.buy("ACME-1")
	if d.Vendor != "acme-cells" || d.Serial != "ACME-1" || d.Profile != 1 || d.Holder != w.opOne ||
		d.Activation != ledger.NoStatus || !d.Valid(time.Now()) {
		t.Fatalf("the device is %+v", d)
	}

	// Several instances race to activate the device, each with two requests in one transaction.
	items := make([]client.Issuance, 8)
	var wg sync.WaitGroup
	for i := 0; i < len(items); i += 2 {
		items[i], items[i+1] = w.forDevice(d), w.forDevice(d)
		wg.Go(func() { w.issue(reason.Accepted, items[i:i+2]...) })
	}
	wg.Wait()
	found := testkit.Must(w.Client.Devices(ctx, []ledger.Hash{d.ID, {1}}))
	if found[0].Key != d.Key || found[0].Activation != ledger.Good || found[1] != nil {
		t.Errorf("found %+v and %+v", found[0], found[1])
	}
	if _, err := w.Client.DeviceOf(ctx, items[0].Certificate); !errors.Is(err, ledger.ErrNotFound) {
		t.Errorf("an operator certificate passes for an identity: %v", err)
	}

	var revocations []client.Revocation
	for _, it := range []client.Issuance{items[0], items[1], items[1]} {
		key := ledger.Sum(testkit.Must(x509.ParseCertificate(it.Certificate)).RawSubjectPublicKeyInfo)
		revocations = append(revocations, client.Revocation{
			LogIndex: testkit.Must(w.Client.Find(ctx, it.Certificate)).LogIndex,
			Key:      key,
			Reason:   ledger.KeyCompromise,
		})
	}
	for i, c := range testkit.Must(w.op.Revoke(ctx, revocations)) {
		want := []reason.Code{reason.Accepted, reason.Accepted, reason.AlreadyRevoked}[i]
		if c.Code != want || c.Err != nil {
			t.Errorf("revocation %d: %s, want %s (%v)", i, c.Code, want, c.Err)
		}
	}
	w.expect(items[0].Certificate, ledger.Revoked, ledger.KeyCompromise)

	change := ledger.StatusChange{
		Action: ledger.Suspend, Scope: ledger.ScopeKey, Target: d.Key, Reason: ledger.CertificateHold,
	}
	w.operate(ledger.OpStatus, change, w.admins("acme-cells")...)
	w.expect(items[2].Certificate, ledger.Suspended, ledger.CertificateHold)
	w.issue(reason.KeySuspended, w.forDevice(found[0]))
	if d := testkit.Must(w.Client.Devices(ctx, []ledger.Hash{d.Key}))[0]; d.Status != ledger.Suspended ||
		d.Valid(time.Now()) {
		t.Errorf("the suspended device is %s", d.Status)
	}
	change.Action, change.Reason = ledger.Resume, ledger.RemoveFromCRL
	w.operate(ledger.OpStatus, change, w.admins("acme-cells")...)
	w.expect(items[2].Certificate, ledger.Good, ledger.RemoveFromCRL)

	last := w.forDevice(found[0])
	key := w.op.Signer.KeyID()
	cut := ledger.BulkRevocation{
		Scope: ledger.ScopeLineKey, Target: key[:], From: w.issue(reason.Accepted, last)[0],
		Reason: ledger.PrivilegeWithdrawn,
	}
	w.operate(ledger.OpBulkRevocation, cut, w.admins("op-one")...)
	w.operate(ledger.OpReturn, ledger.Return{Target: d.Key, Previous: found[0].LastEvent}, w.admins("op-one")...)
	w.expect(last.Certificate, ledger.Revoked, ledger.PrivilegeWithdrawn)
	w.expect(items[2].Certificate, ledger.Revoked, ledger.Cessation)
	if h := testkit.Must(w.Client.History(ctx, d.ID, 0)); len(h.OperatorCertificates) != len(items)+1 {
		t.Errorf("the history has %d operator certificates", len(h.OperatorCertificates))
	}
}

// More certificates than one transaction holds, and many more than one device may have.
func TestManyCertificates(t *testing.T) {
	w := start(t, 1)
	d := w.buy("ACME-1")
	items := make([]client.Issuance, 600)
	for i := range items {
		items[i] = w.forDevice(d)
	}
	w.issue(reason.Accepted, items...)
	oldest := len(items) - ledger.MaxOperatorCertificates
	w.expect(items[oldest-1].Certificate, ledger.Revoked, ledger.Superseded)
	w.expect(items[oldest].Certificate, ledger.Good, 0)
}

// TestIssueBeyondTheAllowance uses up the service key's allowance. Certificates are still published, however many the
// service sends at once, and one that the ledger would refuse does not take the others with it.
func TestIssueBeyondTheAllowance(t *testing.T) {
	w := start(t, 1)
	var items []client.Issuance
	for i := range 10 {
		items = append(items, w.forDevice(w.buy(fmt.Sprintf("ACME-%06d", i+1))))
	}
	items[9].Seen = nil // The client must find out that this device needs an activation.
	grant := ledger.OrganisationChange{Organisation: w.opOne, AllowanceMiB: new(uint64(1))}
	w.decide(ledger.EncodeBody(ledger.OpOrganisationChange, grant))
	nothing := ledger.EncodeBody(ledger.OpActivate, ledger.Activate{Attested: &ledger.Hash{1}})
	junk := slices.Repeat([][]byte{nothing}, 1000)
	var err error
	for i := 0; err == nil && i < 20; i++ {
		_, err = w.Client.Operate(t.Context(), junk, ledger.EachAlone, time.Now(), w.op.Signer)
	}
	if code, _ := reason.CodeOf(err); code != reason.AllowanceUsed || errors.Is(err, ledger.ErrBusy) {
		t.Fatalf("beyond the allowance, the error is %v", err)
	}
	w.issue(reason.Accepted, items...)
	w.issue(reason.AlreadyPublished, items[:2]...)

	wrong, right := w.forDevice(items[0].Seen), w.forDevice(items[2].Seen)
	wrong.Device, wrong.Seen = items[1].Device, nil
	out := testkit.Must(w.op.Issue(t.Context(), slices.Concat(slices.Repeat([]client.Issuance{wrong}, 16),
		[]client.Issuance{right})))
	if !strings.Contains(fmt.Sprint(out[0].Err), "not-the-device") || out[16].Code != reason.Accepted {
		t.Errorf("the wrong certificate has the error %v, and the right one is %s", out[0].Err, out[16].Code)
	}
}
