package integration

import (
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store/secrets/secretstest"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// TestCredentials runs on SQLite, and then on PostgreSQL with the same ledger.
func TestCredentials(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	f := newFixture(t)
	run := func(t *testing.T) {
		for _, test := range []struct {
			name string
			run  func(*fixture)
		}{
			{"search", testSearch},
			{"find", testFind},
			{"unrenewed", testUnrenewed},
			{"due", testDue},
			{"uses", testUses},
			{"lifecycle", testCredentialLifecycle},
			{"names", testGrantedNames},
			{"settings", testCredentialSettings},
			{"open", testOpenCredential},
			{"self-renewal", testSelfRenewal},
			{"renewal only", testRenewalOnly},
			{"open settings", testOpenSettings},
			{"private names", testPrivateNames},
			{"local patterns", testLocalPatterns},
			{"wildcards", testReservedWildcards},
			{"sign", testSign},
			{"revoke with certificates", testRevokeWithCertificates},
			{"imported renewal", testImportedRenewal},
			{"import keeps renewal", testImportKeepsRenewal},
			{"imported limits", testImportedLimits},
			{"imported revocation", testImportedRevocation},
			{"imported compromise", testImportedCompromise},
			{"imported search", testImportedSearch},
		} {
			t.Run(test.name, func(t *testing.T) { f.t = t; test.run(f) })
		}
	}
	t.Run("SQLite", run)
	t.Run("PostgreSQL", func(t *testing.T) {
		db, err := servicedb.Open(t.Context(), storetest.Postgres(t))
		testkit.Check(t, err)
		t.Cleanup(func() { db.Close() })
		f.stop()
		f.t, f.db, f.cfg.DB, f.cfg.Secrets = t, db, db, secretstest.Open(t, db)
		f.start()
		run(t)
	})
}

func allow(names ...string) enroll.CredentialSettings {
	return enroll.CredentialSettings{Policy: enroll.Rules(enroll.Allow, names...)}
}

// holder creates a credential, and returns it with its authenticated holder.
func (f *fixture) holder(settings enroll.CredentialSettings) (*enroll.Credential, *enroll.Client) {
	f.t.Helper()
	credential, err := f.Credentials().Add(f.t.Context(), settings)
	testkit.Check(f.t, err)
	c, err := f.present(credential.ID, credential.Secret)
	testkit.Check(f.t, err)
	return credential, c
}

func (f *fixture) present(id, secret string) (*enroll.Client, error) {
	return f.AuthenticateCredential(f.t.Context(), id, func(s string) bool { return s == secret })
}

func (f *fixture) updateCredential(c *enroll.Credential) {
	f.t.Helper()
	_, err := f.Credentials().Update(f.t.Context(), c.ID, c.CredentialSettings)
	testkit.Check(f.t, err)
}

func (f *fixture) wantRefusal(what string, req enroll.Request, want reason.Code) {
	f.t.Helper()
	_, err := f.Issue(f.t.Context(), req)
	f.wantCode(what, err, want)
}

func testUses(f *fixture) {
	const name = "uses.op-one.example"
	t, settings := f.t, allow(name)
	settings.Uses = 3
	credential, c := f.holder(settings)
	f.wantRefusal("another name", f.request(c, "other.op-one.example"), reason.NameNotAllowed)
	first := f.request(c, name)
	f.issue(first)
	f.wantRefusal("a replay", first, reason.RequestReplayed)

	// The service abandons a request that is not signed in time, and gives its use back.
	f.beforeSign = func() {
		_, err := f.db.Exec(`UPDATE enroll_requests SET retry_at = 0 WHERE state = 'accepted'`)
		f.eventually("the use is given back", func() bool {
			now, _ := f.Credentials().Get(t.Context(), credential.ID)
			return err != nil || now != nil && now.Used == 1
		})
	}
	f.wantRefusal("an abandoned request", f.request(c, name), reason.RequestAbandoned)
	f.beforeSign = nil

	instances := []*enroll.Service{f.Service, nil}
	stop := f.stop
	f.start() // It ends with this subtest.
	instances[1], f.Service, f.stop = f.Service, instances[0], stop
	errs := make([]error, 8)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() { _, errs[i] = instances[i%2].Issue(t.Context(), f.request(c, name)) })
	}
	wg.Wait()
	errs = slices.DeleteFunc(errs, func(err error) bool {
		code, _ := reason.CodeOf(err)
		return code == reason.CredentialSpent
	})
	if len(errs) != 2 || errors.Join(errs...) != nil {
		t.Errorf("two uses were left, and the requests that were not refused ended with %v", errs)
	}
	f.wantRefusal("a replay after the last use", first, reason.RequestReplayed)
	if _, err := f.present(credential.ID, credential.Secret); err != nil {
		t.Errorf("the last exchange cannot finish: %v", err)
	}
}

func testCredentialLifecycle(f *fixture) {
	const name = "segw.op-one.example"
	t, ctx, credentials := f.t, f.t.Context(), f.Credentials()
	settings := allow(name)
	settings.Template, settings.Uses = "gateway", 2
	credential, c := f.holder(settings)
	_, other := f.holder(allow("bystander.op-one.example"))
	first, bystander := f.issue(f.request(c, name)), f.issue(f.request(other))
	f.wantCode("revoking another's certificate", f.Revoke(ctx, other, first.SerialNumber, 0), reason.NotOwnCertificate)
	ordered := f.request(c, name)
	ordered.Account = "account1"
	byACME := f.issue(ordered)
	f.wantRefusal("renewing a certificate from ACME", f.request(f.authenticate(byACME)), reason.TemplateNotAllowed)

	rotated, err := credentials.Rotate(ctx, credential.ID)
	testkit.Check(t, err)
	if key, err := base64.RawURLEncoding.Strict().DecodeString(rotated.Secret); err != nil || len(key) != 32 ||
		rotated.Used != 1 {
		t.Errorf("the rotated credential is %+v", rotated)
	}
	_, err = f.present(credential.ID, credential.Secret)
	f.wantCode("the old secret", err, reason.CredentialRefused)
	_, err = f.present("unknown\x00\xff", rotated.Secret)
	f.wantCode("an unknown id", err, reason.CredentialRefused)
	c, err = f.present(credential.ID, rotated.Secret)
	testkit.Check(t, err)

	credential.Expires = time.Now().Add(-time.Hour)
	f.updateCredential(credential)
	f.wantRefusal("an expired credential", f.request(c, name), reason.CredentialSpent)
	second := f.issue(f.request(f.authenticate(first), "ignored.op-one.example"))
	if !slices.Equal(second.DNSNames, first.DNSNames) || !slices.Equal(second.ExtKeyUsage, first.ExtKeyUsage) {
		t.Errorf("the renewal has the names %q and the usages %v", second.DNSNames, second.ExtKeyUsage)
	}
	credential.Policy = append(credential.Policy, enroll.Rules(enroll.Deny, "*.op-one.example")...)
	f.updateCredential(credential)
	f.wantRefusal("a renewal that the policy no longer allows", f.request(f.authenticate(second)),
		reason.NameNotAllowed)

	_, err = credentials.Revoke(ctx, credential.ID, false)
	testkit.Check(t, err)
	f.wantRefusal("a renewal after the revocation", f.request(f.authenticate(second)), reason.CredentialRefused)
	_, err = f.present(credential.ID, rotated.Secret)
	f.wantCode("a revoked credential", err, reason.CredentialRefused)
	_, err = credentials.Rotate(ctx, credential.ID)
	f.wantCode("rotating a revoked credential", err, reason.CredentialRefused)
	_, err = credentials.Revoke(ctx, "unknown", true)
	f.wantCode("revoking an unknown credential", err, reason.CredentialNotFound)
	if n, err := credentials.Revoke(ctx, credential.ID, true); n != 3 || err != nil {
		t.Errorf("%d revocations are scheduled, want 3: %v", n, err)
	}
	f.awaitRevoked(first, second, byACME)
	if f.status(bystander) != ledger.Good {
		t.Error("another credential's certificate is revoked")
	}
}

func testGrantedNames(f *fixture) {
	const amf, instance = "amf.5gc.mnc001.mcc001.3gppnetwork.org", "4ace9d34-2c69-4f99-92d5-a73a3fe8e23b"
	settings := allow(amf)
	settings.NFInstanceID, settings.NFTypes, settings.Uses = instance, []string{"AMF"}, 10
	_, nf := f.holder(settings)
	narrow, _ := f.holder(allow("shop.op-one.example", "10.1.0.2", "vault.east.op-one.example",
		"a.b.web.op-one.example"))
	settings = allow("*.op-one.example", "gw.op-one.example", "10.1.0.0/16", "10.9.0.1", "*.web.op-one.example",
		"*.east.op-one.example")
	settings.Policy = append(settings.Policy, enroll.Rules(enroll.Challenge, "*.lab.op-one.example")...)
	settings.Uses, settings.Wildcards = 10, true
	_, broad := f.holder(settings)
	_, plain := f.holder(allow("*.web.op-one.example"))
	listing, poser := f.holder(allow("ca.op-one.example"))
	if f.attach(f.signOld("ca.op-one.example"), listing.ID) == "" {
		f.t.Error("an imported certificate for the service's name may renew")
	}
	dns := func(name string) enroll.Names { return enroll.Names{DNS: []string{name}} }
	ip := func(addr string) enroll.Names { return enroll.Names{IP: []netip.Addr{netip.MustParseAddr(addr)}} }
	for _, tt := range []struct {
		client     *enroll.Client
		commonName string
		names      enroll.Names
		want       string // empty for a refusal
	}{
		{broad, "A.op-one.example", enroll.Names{}, "[a.op-one.example] [] []"},
		{broad, "my gateway", enroll.Names{}, "[gw.op-one.example] [10.9.0.1] []"},
		{broad, "b.op-one.example", ip("10.1.0.1"), "[b.op-one.example] [10.1.0.1] []"},
		{broad, "ignored.example", dns("*.web.op-one.example"), "[*.web.op-one.example] [] []"},
		{nf, amf, enroll.Names{NFTypes: []string{"NRF"}}, "[" + amf + "] [] [urn:uuid:" + instance + "]"},
		{plain, "", dns("*.web.op-one.example"), ""},
		{poser, "", dns("CA.op-one.example"), ""},
		{broad, "a.b.op-one.example", enroll.Names{}, ""},
		{broad, "", dns("10.1.0.1"), ""},
		{broad, "", dns("x.lab.op-one.example"), ""},
		{broad, "", dns("devices.op-one.example"), ""},
		{broad, "", dns("ca.op-one.example"), ""},                        // the service itself
		{broad, "", dns("*.op-one.example"), "[*.op-one.example] [] []"}, // It covers the service and shop.
		{broad, "", dns("shop.op-one.example"), ""},                      // another credential's
		{broad, "", dns("vault.east.op-one.example"), ""},
		{broad, "", ip("10.1.0.2"), ""},
		{broad, "", enroll.Names{NFInstanceID: instance, NFTypes: []string{"AMF"}}, ""},
		{broad, "", enroll.Names{NFInstanceID: "f" + instance[1:], NFTypes: []string{"AMF"}}, ""},
		{nf, "", enroll.Names{NFInstanceID: "f" + instance[1:]}, ""},
	} {
		req := f.request(tt.client)
		if req.CommonName, req.Names = tt.commonName, tt.names; tt.want == "" {
			f.wantRefusal(fmt.Sprint(tt.commonName, tt.names), req, reason.NameNotAllowed)
		} else if cert := f.issue(req); fmt.Sprint(cert.DNSNames, cert.IPAddresses, cert.URIs) != tt.want ||
			strings.Contains(string(cert.Raw), "\x16\x03NRF") {
			f.t.Errorf("got %v %v %v, want %s", cert.DNSNames, cert.IPAddresses, cert.URIs, tt.want)
		}
	}
	_, err := f.Credentials().Revoke(f.t.Context(), narrow.ID, false)
	testkit.Check(f.t, err)
	req := f.request(broad, "shop.op-one.example", "x.lab.op-one.example")
	req.Account, req.Proven = "account2", []string{"x.lab.op-one.example"}
	f.issue(req)
}

func testCredentialSettings(f *fixture) {
	t, ctx, credentials := f.t, f.t.Context(), f.Credentials()
	settings := allow("listed.op-one.example")
	settings.Label, settings.Expires = "Rack 100% East", time.Now().Add(time.Hour)
	credential, _ := f.holder(settings)
	foreign, err := enroll.ParsePolicy("names.txt", []byte("allow a.op-one.example\nallow *.op-two.example"))
	testkit.Check(t, err)
	for detail, tt := range map[string]struct {
		settings enroll.CredentialSettings
		want     reason.Code
	}{
		"names.txt:2": {enroll.CredentialSettings{Policy: foreign}, reason.NameNotAllowed},
		"devices":     {allow("*.acme-cells.devices.op-one.example"), reason.NameNotAllowed},
		"grants no name": {enroll.CredentialSettings{Policy: enroll.Rules(enroll.Deny, "a.op-one.example")},
			reason.CredentialSettingsInvalid},
		"uses": {enroll.CredentialSettings{Policy: settings.Policy, Uses: -2},
			reason.CredentialSettingsInvalid},
		"iot": {enroll.CredentialSettings{Policy: settings.Policy, Template: "iot"},
			reason.TemplateNotAllowed},
		"UUID": {enroll.CredentialSettings{NFInstanceID: "amf-1", NFTypes: []string{"AMF"}},
			reason.NameNotAllowed},
	} {
		_, err := credentials.Update(ctx, credential.ID, tt.settings)
		if f.wantCode(detail, err, tt.want); err != nil && !strings.Contains(err.Error(), detail) {
			t.Errorf("%q does not mention %s", err, detail)
		}
	}
	sepp := allow("sepp.5gc.mnc001.mcc001.3gppnetwork.org")
	sepp.Template = "sepp" // Its instance id comes later, in a token.
	f.holder(sepp)
	want := func(what string, found []*enroll.Credential, err error) {
		t.Helper()
		if err != nil || len(found) != 1 || found[0].ID != credential.ID || found[0].Secret != "" ||
			!slices.Equal(found[0].Policy, settings.Policy) {
			t.Errorf("%s: got %+v, %v", what, found, err)
		}
	}
	for _, filter := range []enroll.CredentialFilter{{Name: "LISTED.op-one.example"}, {Label: "0% e"},
		{Status: enroll.CredentialActive, ExpiresBefore: time.Now().Add(2 * time.Hour)}} {
		found, err := credentials.List(ctx, filter, "", 10)
		want(fmt.Sprint(filter), found, err)
	}
	found, err := credentials.Expiring(ctx, 24*time.Hour, 10)
	want("expiring", found, err)
}

func testSearch(f *fixture) {
	t, ctx := f.t, f.t.Context()
	settings := allow("*.search.op-one.example")
	settings.Uses = 2
	credential, c := f.holder(settings)
	ordered := f.request(c, "b.search.op-one.example")
	ordered.Account = "account0"
	serial := "ACME-" + strings.ToUpper(credential.ID)
	a, b := f.issue(f.request(c, "a.search.op-one.example")), f.issue(ordered)
	holder := f.authenticate(f.device(serial))
	cell := f.issue(f.request(holder))
	testkit.Check(t, f.Revoke(ctx, nil, b.SerialNumber, 4))
	records, err := f.Search(ctx, enroll.CertificateFilter{Device: serial}, "", 10)
	if err != nil || len(records) != 1 || records[0].DeviceSerial != serial {
		t.Fatalf("the device has the certificates %+v: %v", records, err)
	}
	halfYear := time.Now().AddDate(0, 6, 0)
	for filter, certs := range map[enroll.CertificateFilter][]*x509.Certificate{
		{}: {a, b, cell},
		{Serial: fmt.Sprintf("%X", a.SerialNumber)}:  {a},
		{Name: "A.search.op-one.example"}:            {a},
		{Name: cell.DNSNames[0], Template: "server"}: nil,
		{Device: records[0].Device}:                  {cell},
		{Credential: credential.ID}:                  {a, b},
		{Account: "account0"}:                        {b},
		{Template: "small-cell"}:                     {cell},
		{Status: "valid", ExpiresBefore: halfYear}:   {a},
		{Status: "revoked"}:                          {b},
		{Status: "expired"}:                          nil,
		{ExpiresAfter: halfYear}:                     {cell},
	} {
		var got, want []string
		for after := ""; ; { // Pages of one item show that the cursor neither skips nor repeats.
			page, err := f.Search(ctx, filter, after, 1)
			if testkit.Check(t, err); len(page) == 0 || len(got) > 3 {
				break
			}
			got, after = append(got, page[0].Serial), page[0].Cursor()
		}
		for _, cert := range certs {
			want = append(want, cert.SerialNumber.Text(16))
		}
		if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
			t.Errorf("%+v: got %q, want %q", filter, got, want)
		}
	}
}
