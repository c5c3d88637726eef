package integration

import (
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/identity/access"
	"github.com/quorate-pki/quorate/identity/match"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/devnet/operators"
	"github.com/quorate-pki/quorate/programs/installation/uniting"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/reason"
)

// The CRLReasons in these tests.
const (
	keyCompromise      = 1
	affiliationChanged = 3
	superseded         = 4
	privilegeWithdrawn = 9
)

func wantCode(t *testing.T, what string, err error, want reason.Code) {
	t.Helper()
	if code, _ := reason.CodeOf(err); code != want {
		t.Errorf("%s: got %v, want %s", what, err, want)
	}
}

func (m *unitingRig) device(serial string) (identity, issued holder) {
	d := m.old.Publish(m.t, serial)
	identity = holder{testkit.Must(x509.ParseCertificate(d.DER)), d.Key}
	return identity, testkit.Must(m.enrol(identity))
}

func (m *unitingRig) wantNoStart(cfg *operator.Config, want string) {
	m.t.Helper()
	s, err := operator.Start(m.t.Context(), cfg, m.options())
	if err == nil {
		err = s.Stop()
	}
	if err == nil || !strings.Contains(err.Error(), want) {
		m.t.Errorf("starting the service: got %v, want %q", err, want)
	}
}

func TestUnitingCertificates(t *testing.T) { testUniting(newUnitingRig(t, ""), 0) }

func TestUnitingCertificatesInPostgres(t *testing.T) {
	testtier.Soak(t)
	testUniting(newUnitingRig(t, storetest.Postgres(t)), 2*store.MaxBatch+1)
}

// testUniting moves a service, with a restart and a revocation between its steps. The service has two issuing CAs, and
// many further certificates.
func testUniting(m *unitingRig, many int) {
	t, ctx := m.t, m.t.Context()
	names := []string{"www.left.example", "mail.left.example"}
	for name := range strings.FieldsSeq("www step old held early crash late after") {
		names = append(names, name+".acme-cells.example")
	}
	m.register(names...)
	elsewhere := m.cfg
	elsewhere.CA.DeviceDomain = "devices.left.example"
	m.restart(&elsewhere)
	refusedIdentity, refusedCell := m.device("ACME-2")
	m.restart(&m.cfg)
	h := map[string]holder{"refused": m.order(names[0]), "refused too": m.order(names[1])}
	for _, name := range names[2:] {
		h[strings.TrimSuffix(name, ".acme-cells.example")] = m.order(name)
	}
	m.issueMany(many)
	m.replaceIssuer()
	identity, cell := m.device("ACME-1")
	recalledIdentity, recalled := m.device("ACME-3")
	heldIdentity, heldCell := m.device("ACME-4")
	bought := testkit.Must(operators.BuyForeign(ctx, m.admin, 1))[0]
	foreign := testkit.Must(m.enrol(holder{bought.Certificate, bought.Key}))
	stolen := testkit.Must(m.enrol(identity))

	testkit.Check(t, errors.Join(m.revoke(h["old"], superseded), m.revoke(stolen, keyCompromise)))
	m.stop()
	m.change(m.old, recalledIdentity.Certificate, ledger.Revoke, affiliationChanged)
	m.change(m.old, heldIdentity.Certificate, ledger.Suspend, ledger.CertificateHold)
	m.change(m.old, h["held"].Certificate, ledger.Suspend, ledger.CertificateHold)
	_, frozenAt := entriesSince(t, m.old.Client, 0)
	m.restart(m.frozen(true))
	m.await(h["held"], ledger.CertificateHold)
	m.listed[heldCell.Certificate], m.listed[recalled.Certificate] = ledger.CertificateHold, affiliationChanged
	good := []holder{h["www"], h["step"], h["refused"], cell, refusedCell, foreign}

	// The service stops its writes, and the statuses move.
	testkit.Check(t, m.s.Drain(ctx))
	m.checkFrozen(identity, h["step"])
	testkit.Check(t, m.acme().RevokeCertificate(ctx, m.account, h["early"].Certificate, m.account.PrivateKey,
		superseded))
	m.listed[h["early"].Certificate] = superseded
	devices := m.movingConfig()
	testkit.Check(t, uniting.Statuses(ctx, devices))
	m.check("after the statuses", good...)

	// The service registers and the devices move. Then the service crashes.
	testkit.Check(t, errors.Join(m.s.RegisterThere(ctx), m.s.RegisterThere(ctx)))
	testkit.Check(t, uniting.Devices(ctx, devices))
	m.stop()
	m.wantNoStart(&m.cfg, "is uniting")
	m.wantNoStart(m.moved(), "is uniting")
	if err := operator.Switch(ctx, m.frozen(true)); err == nil {
		t.Fatal("the service switched before the copy")
	}
	m.restart(m.frozen(false))
	wantCode(t, "a revocation without admin keys", m.revoke(h["crash"], affiliationChanged), reason.Uniting)
	status, body := fetch(t, m.web(), http.MethodGet, m.cfg.HTTP.URL+"/readyz/uniting")
	if status != http.StatusServiceUnavailable || !strings.Contains(body, "run quorate unite again") {
		t.Errorf("after a crash, the warning is %d %s", status, body)
	}
	m.check("after a crash", good...)

	// The service copies its data. The first run stands for one that has crashed before it could record what it had
	// published.
	m.restart(m.frozen(true))
	testkit.Check(t, m.s.CopyThere(ctx))
	testkit.Must(m.s.Env.DB.ExecContext(ctx, `DELETE FROM moved_requests WHERE revoke_for = 0`))
	if status := m.step(h["late"], "/revoke", superseded); status != http.StatusOK {
		t.Errorf("the revocation of a copied certificate got the status %d", status)
	}
	m.listed[h["late"].Certificate], m.left = superseded, nil
	testkit.Check(t, m.s.CopyThere(ctx))
	for _, h := range []holder{h["old"], recalled, heldCell} {
		since := testkit.Must(m.s.Env.Mirror.Lookup(ledger.Sum(h.Raw), time.Now())).Since
		m.dates[h.Certificate] = since.Truncate(time.Second)
	}
	m.check("after the copy", good...)
	var left []string
	for _, h := range []holder{h["refused"], h["refused too"], refusedCell, heldCell} {
		left = append(left, "operator certificate "+h.SerialNumber.Text(16))
	}
	if !slices.Equal(slices.Sorted(slices.Values(m.left)), slices.Sorted(slices.Values(left))) {
		t.Errorf("left behind: %q, want %q", m.left, left)
	}
	if n, _ := entriesSince(t, m.old.Client, frozenAt); n > 0 {
		t.Errorf("the frozen service has added %d operations to the old ledger", n)
	}

	// Both ledgers are compared, and the service switches.
	testkit.Check(t, uniting.Compare(ctx, devices))
	for _, a := range testkit.Must(m.new.Client.Registry().Authorities(ctx)) {
		if limited := a.ID == ledger.Sum(m.issuers[1].Raw); limited != (a.Coverage == ledger.ListedNamespaces) {
			t.Errorf("a CA's coverage has changed to %v", a.Coverage)
		}
	}
	m.stop()
	testkit.Check(t, errors.Join(operator.Switch(ctx, m.frozen(true)), operator.Switch(ctx, m.frozen(true))))
	m.wantNoStart(&m.cfg, "has united")
	m.wantNoStart(m.frozen(false), "has united")
	m.restart(m.moved())
	m.check("after uniting", good...)
	for want, all := range map[ledger.Status][]holder{
		ledger.Good:      {h["www"], h["step"], cell, foreign},
		ledger.Suspended: {h["held"]},
		ledger.Revoked:   {h["late"]},
		ledger.NoStatus:  {h["old"], h["early"], h["crash"], stolen, recalled, heldCell},
	} {
		for _, h := range all {
			if got := m.status(m.new, h); got != want {
				t.Errorf("the new ledger has %s as %s, want %s", h.DNSNames, got, want)
			}
		}
	}
	var moved int
	testkit.Check(t, m.s.Env.DB.QueryRowContext(ctx,
		`SELECT COUNT(*) FROM enroll_requests WHERE id LIKE 'many/%' AND log_index > 0`).Scan(&moved))
	if moved != many {
		t.Errorf("%d of %d further certificates have moved", moved, many)
	}
	var shown enroll.Record
	testkit.Check(t, m.call("certificates/show", operator.SerialRequest{Serial: h["old"].SerialNumber.Text(16)},
		&shown))
	if shown.Status != "revoked" || shown.Reason != ledger.ReasonName(superseded) {
		t.Errorf("an admin sees %+v", shown)
	}

	// Clients renew with what they had, unless that is revoked or suspended.
	good = []holder{m.order("www.acme-cells.example"), testkit.Must(m.enrol(cell)), testkit.Must(m.enrol(foreign))}
	if status := m.step(h["step"], "/renew", 0); status != http.StatusCreated {
		t.Errorf("a renewal by the step CLI got the status %d", status)
	}
	for want, h := range map[reason.Code]holder{reason.ClientRevoked: stolen, reason.ClientSuspended: heldCell} {
		_, err := m.enrol(h)
		wantCode(t, "a renewal", err, want)
	}
	m.checkJournalIDs(identity)

	// Revocations reach the certificates that have moved, and those that have not.
	testkit.Check(t, errors.Join(m.revoke(h["after"], superseded), m.revoke(h["refused too"], keyCompromise)))
	m.await(h["after"], superseded)
	m.change(m.new, refusedIdentity.Certificate, ledger.Revoke, affiliationChanged)
	m.restart(m.moved()) // The service checks the devices at its start, and then once a minute.
	m.await(refusedCell, privilegeWithdrawn)
	m.check("at the end", append(good, h["www"], h["refused"])...)
}

// A denier is a node that denies every device.
type denier struct{}

func (denier) RoundTrip(r *http.Request) (*http.Response, error) {
	var q wire.DeviceIDs
	if !strings.HasSuffix(r.URL.Path, "/devices") || json.NewDecoder(r.Body).Decode(&q) != nil {
		return http.DefaultTransport.RoundTrip(r)
	}
	w := httptest.NewRecorder()
	err := json.NewEncoder(w).Encode(wire.Devices{Devices: make([]wire.DeviceState, len(q.IDs))})
	return w.Result(), err
}

// TestUnitingIgnoresDeniedDevices checks that only the ledger puts a certificate on hold, and that the next run lifts
// the hold if the device has arrived by then.
func TestUnitingIgnoresDeniedDevices(t *testing.T) {
	m, ctx := newUnitingRig(t, ""), t.Context()
	_, cell := m.device("ACME-1")
	cfg := m.frozen(true)
	cfg.Destination.Ledger = testkit.Must(client.New(client.Config{
		Nodes: m.new.Nodes, Policy: testkit.Must(input.ReadPolicy(m.new.Policy)),
		HTTP: &http.Client{Transport: denier{}},
	}))
	m.restart(cfg)
	testkit.Check(t, errors.Join(m.s.RegisterThere(ctx), m.s.CopyThere(ctx)))
	if len(m.left) != 1 {
		t.Fatalf("without its device, uniting has left %q behind", m.left)
	}
	m.left = nil
	testkit.Check(t, errors.Join(uniting.Devices(ctx, m.movingConfig()), m.s.CopyThere(ctx)))
	if got := m.status(m.new, cell); got != ledger.Good || m.left != nil {
		t.Errorf("the certificate is %s, and uniting has left %q behind", got, m.left)
	}
	m.stop()
	testkit.Check(t, operator.Switch(ctx, m.frozen(true)))
	m.restart(m.moved())
	m.check("after uniting", cell)
}

// checkFrozen checks that a frozen service tells its clients to come back later.
func (m *unitingRig) checkFrozen(identity, system holder) {
	_, err := m.enrol(identity)
	wantCode(m.t, "an enrolment", err, reason.LedgerUnavailable)
	wantCode(m.t, "an admin's change", m.call("enrolment/credentials/add", struct{}{}, new(any)),
		reason.LedgerUnavailable)
	testkit.Check(m.t, m.call("certificates/list", struct{}{}, new(any)))
	login := (&operators.Operator{Config: &m.cfg}).Issuer()
	for _, url := range []string{login + "/.well-known/openid-configuration", m.cfg.HTTPS.URL + match.Path} {
		if status, body := fetch(m.t, m.web(), http.MethodGet, url); status != http.StatusServiceUnavailable {
			m.t.Errorf("%s: %d %s", url, status, body)
		}
	}
	if status := m.step(system, "/renew", 0); status != http.StatusServiceUnavailable {
		m.t.Errorf("a renewal by the step CLI got the status %d", status)
	}
}

// checkJournalIDs checks that the database names devices as the new ledger does. The device has had three certificates,
// and the key of one was compromised.
func (m *unitingRig) checkJournalIDs(identity holder) {
	ctx := m.t.Context()
	device := testkit.Must(m.new.Client.DeviceOf(ctx, identity.Raw))
	var requests, compromised int
	var foreignID string
	testkit.Check(m.t, m.s.Env.DB.QueryRowContext(ctx, `SELECT
		(SELECT COUNT(*) FROM enroll_requests WHERE device = $1 AND party = 'device:' || $1),
		(SELECT COUNT(*) FROM enroll_compromised_keys WHERE device = $1), (SELECT MIN(id) FROM foreign_devices)`,
		hex.EncodeToString(device.ID[:])).Scan(&requests, &compromised, &foreignID))
	foreign := testkit.Must(m.new.Client.Devices(ctx, []ledger.Hash{testkit.Must(ledger.ParseHash(foreignID))}))
	if requests != 3 || compromised != 1 || foreign[0] == nil {
		m.t.Errorf("the new ids are in %d requests and %d compromised keys, and lead to the foreign device %v",
			requests, compromised, foreign[0])
	}
}

// TestGiveUpUniting checks that the old ledger gets the revocations of uniting that the owner gives up.
func TestGiveUpUniting(t *testing.T) {
	m, ctx := newUnitingRig(t, ""), t.Context()
	m.register("a.acme-cells.example", "b.acme-cells.example")
	revoked, pending := m.order("a.acme-cells.example"), m.order("b.acme-cells.example")
	m.restart(m.frozen(true))

	// A service that dies right after a publication leaves this in the journal.
	testkit.Must(m.s.Env.DB.ExecContext(ctx, `UPDATE enroll_requests SET state = 'signed', log_index = NULL
		WHERE serial = $1`, pending.SerialNumber.Text(16)))
	testkit.Must(m.s.Env.DB.ExecContext(ctx, `INSERT INTO issuer_instances VALUES ('second:/srv', $1, '', '')`,
		time.Now().Add(time.Hour).UnixMilli()))
	if err := m.s.Drain(ctx); err == nil || !strings.Contains(err.Error(), "stop second:/srv") {
		t.Errorf("with a second instance, Drain returns %v", err)
	}
	testkit.Must(m.s.Env.DB.ExecContext(ctx, `DELETE FROM issuer_instances WHERE name = 'second:/srv'`))
	testkit.Check(t, m.s.Drain(ctx))
	testkit.Must(m.s.Env.Issuer.Certificate(ctx, pending.SerialNumber))

	testkit.Check(t, m.revoke(revoked, superseded))
	m.check("while frozen", pending)
	m.restart(&m.cfg)
	until(t, "the old ledger has the revocation", func() bool { return m.status(m.old, revoked) == ledger.Revoked })
	_, size := entriesSince(t, m.old.Client, 0)
	testkit.Check(t, m.s.Env.Mirror.Await(ctx, size))
	m.check("after giving up", pending, m.order("a.acme-cells.example"))
}

// TestUnitingWithoutDevices checks the certificates of devices that the admins end on the new ledger during uniting.
func TestUnitingWithoutDevices(t *testing.T) {
	m, ctx := newUnitingRig(t, ""), t.Context()
	identities, issued := map[string]holder{}, map[string]holder{}
	for i, name := range []string{"good", "revoked", "suspended", "revoked later"} {
		identities[name], issued[name] = m.device(fmt.Sprint("ACME-", i))
	}
	// The new ledger refuses this certificate for its name, before it looks at the device.
	elsewhere := m.cfg
	elsewhere.CA.DeviceDomain = "devices.left.example"
	m.restart(&elsewhere)
	identities["refused"], issued["refused"] = m.device("ACME-9")
	advance := func(name string, action ledger.Action, crlReason uint64) {
		m.operate(m.new, ledger.OpAdvanceStatus, ledger.AdvanceStatus{Owner: m.to, Action: action, Reason: crlReason,
			Scope: ledger.ScopeKey, Target: ledger.Sum(identities[name].RawSubjectPublicKeyInfo)})
	}
	m.restart(m.frozen(true))
	advance("revoked", ledger.Revoke, keyCompromise)
	advance("refused", ledger.Revoke, keyCompromise)
	advance("suspended", ledger.Suspend, ledger.CertificateHold)
	devices := m.movingConfig()
	testkit.Check(t, errors.Join(m.s.Drain(ctx), uniting.Statuses(ctx, devices), m.s.RegisterThere(ctx),
		uniting.Devices(ctx, devices)))
	m.change(m.new, identities["revoked later"].Certificate, ledger.Revoke, affiliationChanged)
	testkit.Check(t, m.s.CopyThere(ctx))
	held := []holder{issued["revoked"], issued["suspended"], issued["revoked later"], issued["refused"]}
	for _, h := range held {
		m.listed[h.Certificate] = ledger.CertificateHold
	}
	m.check("after the copy", issued["good"])

	m.stop()
	testkit.Check(t, operator.Switch(ctx, m.frozen(true)))
	m.restart(m.moved())
	for _, h := range held {
		_, err := m.enrol(h)
		wantCode(t, "a renewal", err, reason.ClientSuspended)
	}
	m.check("after uniting", issued["good"])
}

// TestUnitingKeepsKeyTerms checks that the service key gets no more on the new ledger than it had on the old one.
func TestUnitingKeepsKeyTerms(t *testing.T) {
	m, ctx := newUnitingRig(t, ""), t.Context()
	m.issueMany(2)
	owner := m.s.Env.Organisation.ID
	want := ledger.LineKey{Rights: ledger.RightIssue | ledger.RightCall, QuotaDay: 1, QuotaTotal: 50,
		Expires: ledger.MillisOf(time.Now().Add(time.Hour)), Calls: []ledger.CallRight{
			{Contract: "apps", Commands: []string{"register"}}, {Contract: "audit"}, {Contract: "own"},
			{Contract: "persons"}},
		Roles: []ledger.InitialRole{{Contract: "apps", Role: access.Role}, {Contract: "audit", Role: access.Role}}}
	useKey := func(name string) ledger.Hash {
		key := devnettest.NewKey(t)
		signer, spki, err := input.SignerOf(key)
		block := &pem.Block{Type: "PRIVATE KEY", Bytes: testkit.Must(x509.MarshalPKCS8PrivateKey(key))}
		testkit.Check(t, errors.Join(err, os.WriteFile(m.cfg.Path(name), pem.EncodeToMemory(block), 0o600)))
		op := want
		op.Owner, op.SPKI, op.Alg = owner, spki, signer.Alg()
		op.Possession = testkit.Must(signer.SignCOSE(ledger.PossessionMessage(owner, spki)))
		m.operate(m.old, ledger.OpLineKey, op)
		m.cfg.Ledger.ServiceKey = name
		m.restart(m.frozen(true))
		return signer.KeyID()
	}
	useKey("small.key")
	if err := m.s.Drain(ctx); err == nil || !strings.Contains(err.Error(), "up to 2 certificates") {
		t.Errorf("with a daily quota of 1, Drain returns %v", err)
	}
	want.QuotaDay = 2
	id := useKey("larger.key")
	m.operate(m.old, ledger.OpCallRight,
		ledger.CallRightChange{Key: id, Right: ledger.CallRight{Contract: "persons"}, Remove: true})
	m.operate(m.old, ledger.OpAppoint, ledger.Appoint{Contract: "apps", Organisation: owner, Key: id, Withdraw: true})
	testkit.Check(t, errors.Join(m.s.Drain(ctx), m.s.RegisterThere(ctx), m.s.RegisterThere(ctx), m.s.CopyThere(ctx)))

	got := testkit.Must(m.new.Client.Registry().Key(ctx, id)).Line
	if got.Rights != want.Rights || got.QuotaDay != 2 || got.QuotaTotal != 50 || got.Expires != want.Expires ||
		!slices.Equal(got.Roles, want.Roles[1:]) {
		t.Errorf("the new ledger has the terms %+v", got)
	}
	calls := fmt.Sprint(testkit.Must(m.new.Client.Contracts().CallRights(ctx, id)))
	if calls != "[apps:register audit]" {
		t.Errorf("the key may call %s", calls)
	}
}
