package integration

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"os"
	"testing"
	"time"

	"golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/installation/uniting"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/reason"
)

// TestUnitingLosesNoStatus searches for a certificate that either ledger has revoked or suspended, and that the CRL or
// OCSP lacks after uniting. It combines each fate of a certificate with each status and each bulk revocation.
func TestUnitingLosesNoStatus(t *testing.T) {
	testtier.Soak(t)
	const beyondTheLog = 1 << 40
	for name, bulk := range map[string]*ledger.BulkRevocation{
		"none":         nil,
		"ca-revoked":   {Scope: ledger.ScopeCA},
		"ca-disabled":  {Scope: ledger.ScopeCA, From: beyondTheLog},
		"key-revoked":  {Scope: ledger.ScopeLineKey},
		"key-disabled": {Scope: ledger.ScopeLineKey, From: beyondTheLog},
		"org-revoked":  {Scope: ledger.ScopeOrganisation},
	} {
		t.Run(name, func(t *testing.T) { searchLostStatus(newUnitingRig(t, ""), bulk) })
	}
}

// A statusCase is one certificate of TestUnitingLosesNoStatus.
type statusCase struct {
	holder
	name   string
	fate   string // "copied", "refused" by the new ledger, or "forgotten" by the database
	when   string // it gets its status: "never", or "before", "during" or "after" uniting
	scope  ledger.Scope
	action ledger.Action
}

func statusCases() (all []*statusCase) {
	for _, fate := range []string{"copied", "refused", "forgotten"} {
		all = append(all, &statusCase{fate: fate, when: "never"})
		for _, action := range []ledger.Action{ledger.Revoke, ledger.Suspend} {
			all = append(all,
				&statusCase{fate: fate, when: "before", action: action},
				&statusCase{fate: fate, when: "during", action: action, scope: ledger.ScopeCertificate},
				&statusCase{fate: fate, when: "during", action: action, scope: ledger.ScopeKey})
		}
	}
	all = append(all,
		&statusCase{fate: "refused", when: "after", action: ledger.Revoke, scope: ledger.ScopeCertificate})
	for i, c := range all {
		domain := "acme-cells.example"
		if c.fate == "refused" {
			domain = "left.example"
		}
		c.name = fmt.Sprintf("%s-%s-%d.%s", c.fate, c.when, i, domain)
	}
	return all
}

// giveStatuses has the admins revoke or suspend the certificates whose turn it is.
func (m *unitingRig) giveStatuses(cases []*statusCase, when string) {
	for _, c := range cases {
		if c.when != when {
			continue
		}
		a := ledger.AdvanceStatus{Owner: m.to, Action: c.action, Scope: c.scope, Reason: keyCompromise,
			Target: ledger.Sum(c.RawTBSCertificate)}
		if c.action == ledger.Suspend {
			a.Reason = ledger.CertificateHold
		}
		if c.scope == ledger.ScopeKey {
			a.Target = ledger.Sum(c.RawSubjectPublicKeyInfo)
		}
		switch when {
		case "before":
			m.change(m.old, c.Certificate, a.Action, a.Reason)
		case "during":
			m.operate(m.new, ledger.OpAdvanceStatus, a)
		case "after":
			a.Listing = &ledger.CRLListing{CAKey: ledger.Sum(m.issuers[0].RawSubjectPublicKeyInfo),
				Serial: c.SerialNumber.Bytes(), NotAfter: ledger.MillisOf(c.NotAfter)}
			m.operate(m.new, ledger.OpAdvanceStatus, a)
			m.await(c.holder, keyCompromise)
		}
	}
}

func searchLostStatus(m *unitingRig, bulk *ledger.BulkRevocation) {
	t, ctx := m.t, m.t.Context()
	cases := statusCases()
	var names []string
	for _, c := range cases {
		names = append(names, c.name)
	}
	m.register(names...)
	for _, c := range cases {
		c.holder = m.order(c.name)
		if c.fate == "forgotten" {
			testkit.Must(m.s.Env.DB.ExecContext(ctx, `DELETE FROM enroll_requests WHERE serial = $1`,
				c.SerialNumber.Text(16)))
		}
	}
	m.giveStatuses(cases, "before")

	// The first run is interrupted before any certificate has arrived.
	m.restart(m.frozen(true))
	testkit.Check(t, uniting.Statuses(ctx, m.movingConfig()))
	testkit.Check(t, m.s.RegisterThere(ctx))
	m.giveStatuses(cases, "during")
	if bulk != nil {
		m.revokeInBulk(*bulk)
	}
	for range 2 {
		testkit.Check(t, uniting.Statuses(ctx, m.movingConfig()))
		testkit.Check(t, m.s.RegisterThere(ctx))
		testkit.Check(t, m.s.CopyThere(ctx))
		testkit.Check(t, uniting.Compare(ctx, m.movingConfig()))
		testkit.Check(t, m.s.CheckSwitch(ctx))
	}
	m.stop()
	testkit.Check(t, operator.Switch(ctx, m.frozen(true)))

	// A service whose only CA is revoked may never become ready, but it must serve statuses.
	m.s = testkit.Must(operator.Start(ctx, m.moved(), m.options()))
	until(t, "the service has a CRL", func() bool {
		status, _ := fetch(t, m.web(), http.MethodGet, cases[0].CRLDistributionPoints[0])
		return status == http.StatusOK
	})
	m.giveStatuses(cases, "after")
	for _, c := range cases {
		revoked := c.action == ledger.Revoke || bulk != nil && bulk.From == 0
		entries := m.entries(c.Certificate)
		if !revoked && c.when == "never" {
			if len(entries) > 0 || c.fate != "forgotten" && m.askOCSP(c.Certificate) != ocsp.Good {
				t.Errorf("%s is not good", c.name)
			}
			continue
		}
		if len(entries) != 1 || revoked == (entries[0].ReasonCode == ledger.CertificateHold) {
			t.Errorf("%s has the CRL entries %v", c.name, entries)
		}
		if got := m.askOCSP(c.Certificate); got != ocsp.Revoked {
			t.Errorf("%s has the OCSP status %d", c.name, got)
		}
	}
	if bulk == nil {
		m.revokeLeftBehind(cases)
	}
}

// revokeLeftBehind checks that the admins' revocations after uniting reach the certificates that have stayed behind.
func (m *unitingRig) revokeLeftBehind(cases []*statusCase) {
	refused := map[string]holder{}
	for _, c := range cases {
		if c.fate == "refused" {
			refused[c.when] = c.holder
		}
	}
	_, err := m.s.Env.Issuer.Authenticate(m.t.Context(), refused["after"].Certificate)
	if err == nil {
		m.t.Error("a certificate that is revoked in advance can still renew")
	}
	testkit.Must(m.s.Env.Issuer.Authenticate(m.t.Context(), refused["never"].Certificate))

	m.revokeInBulk(ledger.BulkRevocation{Scope: ledger.ScopeCA})
	testkit.Check(m.t, m.s.Env.Mirror.Sync(m.t.Context()))
	m.stop() // A new service looks at once.
	m.s = testkit.Must(operator.Start(m.t.Context(), m.moved(), m.options()))
	until(m.t, "the service has a CRL", func() bool {
		status, _ := fetch(m.t, m.web(), http.MethodGet, cases[0].CRLDistributionPoints[0])
		return status == http.StatusOK
	})
	m.await(refused["never"], privilegeWithdrawn)
}

// revokeInBulk revokes the CA, the service key or the organisation on the new ledger. If that disables the service key,
// it checks that each step of uniting stops, and then replaces the key.
func (m *unitingRig) revokeInBulk(bulk ledger.BulkRevocation) {
	t, ctx := m.t, m.t.Context()
	ca := ledger.Sum(m.issuers[0].RawSubjectPublicKeyInfo)
	service := m.s.Env.ServiceKey.KeyID()
	bulk.Reason = privilegeWithdrawn
	bulk.Target = map[ledger.Scope][]byte{
		ledger.ScopeCA: ca[:], ledger.ScopeLineKey: service[:], ledger.ScopeOrganisation: m.to[:],
	}[bulk.Scope]
	m.operate(m.new, ledger.OpBulkRevocation, bulk)
	if bulk.Scope == ledger.ScopeCA {
		return
	}
	wantCode(t, "registering", m.s.RegisterThere(ctx), reason.ServiceKeyRevoked)
	wantCode(t, "copying", m.s.CopyThere(ctx), reason.ServiceKeyRevoked)
	wantCode(t, "the check before the switch", m.s.CheckSwitch(ctx), reason.ServiceKeyRevoked)
	if bulk.Scope == ledger.ScopeOrganisation {
		m.reactivate()
	}

	block := &pem.Block{Type: "PRIVATE KEY", Bytes: testkit.Must(x509.MarshalPKCS8PrivateKey(devnettest.NewKey(t)))}
	testkit.Check(t, os.WriteFile(m.cfg.Path("next.key"), pem.EncodeToMemory(block), 0o600))
	m.cfg.Ledger.ServiceKey = "next.key"
	m.restart(m.frozen(true))
	wantCode(t, "an unregistered key", m.s.RegisterThere(ctx), reason.CannotUnite)
	admins := operator.Admins{Keys: m.new.AdminKeys(t, mover)}
	testkit.Check(t, operator.RegisterAt(ctx, m.new.Client, m.moved(), admins, time.Now))
}

// reactivate has the members of the new ledger end the organisation's suspension.
func (m *unitingRig) reactivate() {
	govern := func(body []byte) uint64 {
		result := testkit.Must(m.new.Client.Operate(m.t.Context(), [][]byte{body}, ledger.EachAlone, time.Now(),
			m.new.Governors(m.t)...))
		if code := result.Verdicts[0].Code; !code.OK() {
			m.t.Fatalf("the ledger refused the members' operation: %s", code)
		}
		return result.Verdicts[0].LogIndex
	}
	change := ledger.OrganisationChange{Organisation: m.to, State: new(ledger.OrgActive)}
	proposal := ledger.EncodeBody(ledger.OpPropose, ledger.Propose{
		Title:   "reactivate",
		Bodies:  [][]byte{ledger.EncodeBody(ledger.OpOrganisationChange, change)},
		Expires: ledger.MillisOf(time.Now().Add(time.Hour)),
	})
	vote := ledger.Vote{Proposal: govern(proposal), Digest: ledger.Sum(proposal), Choice: ledger.Approve}
	govern(ledger.EncodeBody(ledger.OpVote, vote))
}
