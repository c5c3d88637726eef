package integration

import (
	"crypto/x509"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/acme"
	"github.com/quorate-pki/quorate/enroll/enrolltest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

func open(directory string, names ...string) enroll.CredentialSettings {
	return enroll.CredentialSettings{Open: true, Directory: directory, Policy: enroll.Rules(enroll.Challenge, names...)}
}

// age moves the requests of an account or a family into the past, and gives their certificates a lifetime.
func (f *fixture) age(owner string, by, life time.Duration) {
	testkit.Must(f.db.Exec(`UPDATE enroll_requests SET created = created - $2, not_after = created - $2 + $3
		WHERE account = $1 OR family = $1`, owner, by.Milliseconds(), life.Milliseconds()))
}

func testOpenCredential(f *fixture) {
	const a, b = "a.open.op-one.example", "b.open.op-one.example"
	t, ctx := f.t, f.t.Context()
	first, stop := f.Service, f.stop
	defer func() { f.Service, f.stop = first, stop }()
	f.cfg.Limits.Open = 2
	f.start() // It ends with this subtest.
	credential := testkit.Must(f.Credentials().Add(ctx, open("", "*.open.op-one.example", "ca.op-one.example")))
	order := func(account, name string) enroll.Request {
		req := f.request(&enroll.Client{Credential: credential.ID}, name)
		req.Account, req.Proven = account, []string{name}
		return req
	}
	unproven := order("first", a)
	unproven.Proven = nil
	f.wantRefusal("a name without a challenge", unproven, reason.NameNotAllowed)
	f.wantRefusal("the service's own name", order("first", "ca.op-one.example"), reason.NameNotAllowed)
	_, err := f.AuthenticateCredential(ctx, credential.ID, func(string) bool { return true })
	f.wantCode("an open credential as a secret", err, reason.CredentialRefused)

	wantUsages := func(cert *x509.Certificate, want ...x509.ExtKeyUsage) {
		t.Helper()
		warning := f.Warning(ctx, credential)
		if !authority.IsChallengeOnly(cert) || !slices.Equal(cert.ExtKeyUsage, want) ||
			strings.Contains(warning, "inside_ca") != slices.Contains(want, x509.ExtKeyUsageClientAuth) ||
			f.TemplateWarning(ctx, "server") != warning {
			t.Errorf("the certificate has the mark: %t, and the usages %v; the warning is %q",
				authority.IsChallengeOnly(cert), cert.ExtKeyUsage, warning)
		}
	}
	wantUsages(f.issue(order("first", a)), x509.ExtKeyUsageServerAuth)
	credential.Template = "server"
	f.updateCredential(credential)
	wantUsages(f.issue(order("second", b)), x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth)

	// The directory has reached its limit. That stops neither a renewal nor an imported account.
	f.wantRefusal("a third account", order("third", b), reason.IssuanceLimitReached)
	f.wantRefusal("an early renewal", order("first", a), reason.IssuanceLimitReached)
	f.age("first", 7*time.Hour, 24*time.Hour)
	f.wantRefusal("another name", order("first", b), reason.IssuanceLimitReached)
	f.issue(order("first", a))
	f.wantRefusal("the same renewal again", order("first", a), reason.IssuanceLimitReached)
	f.age("first", 3*time.Hour, 4*time.Hour)
	f.issue(order("first", a))
	imported := order("old", b)
	imported.AccountImported = true
	f.issue(imported)
}

func testSelfRenewal(f *fixture) {
	const name = "a.self.op-one.example"
	t, ctx := f.t, f.t.Context()
	credential := testkit.Must(f.Credentials().Add(ctx, open("self", "*.self.op-one.example")))
	account := acme.ImportedAccount{
		ID: "self", Key: enrolltest.NewKey(t).Public(), Status: "valid", Credential: credential.ID,
	}
	testkit.Must(acme.ImportAccounts(ctx, f.db, []acme.ImportedAccount{account}))
	order := f.request(&enroll.Client{Credential: credential.ID}, name)
	order.Account, order.Proven = account.ID, []string{name}
	first := f.issue(order)
	f.wantRefusal("by default", f.request(f.authenticate(first)), reason.TemplateNotAllowed)

	credential.SelfRenewal = true
	f.updateCredential(credential)
	third := f.next(f.next(first))
	if !slices.Equal(third.DNSNames, first.DNSNames) || !authority.IsChallengeOnly(third) {
		t.Errorf("the renewal has the names %v, and the mark: %t", third.DNSNames, authority.IsChallengeOnly(third))
	}
	old := f.next(f.importOld(f.signOld("b.self.op-one.example"), credential.ID, account.ID))

	account.Status = "deactivated"
	testkit.Must(acme.ImportAccounts(ctx, f.db, []acme.ImportedAccount{account}))
	for _, cert := range []*x509.Certificate{first, third, old} {
		f.wantRefusal("after the account has ended", f.request(f.authenticate(cert)), reason.TemplateNotAllowed)
	}
}

func testRenewalOnly(f *fixture) {
	const shared, own = "shared.only.op-one.example", "own.only.op-one.example"
	t, ctx, credentials := f.t, f.t.Context(), f.Credentials()
	settings := enroll.CredentialSettings{RenewalOnly: true, Policy: enroll.Rules(enroll.Allow, shared, own)}
	renewing := testkit.Must(credentials.Add(ctx, settings))
	anybody := testkit.Must(credentials.Add(ctx, open("only", shared, "*.only.op-one.example")))
	order := func(name string) error {
		_, err := credentials.Grant(ctx, anybody.ID, enroll.Names{DNS: []string{name}}, enroll.Holder{})
		return err
	}
	f.next(f.importOld(f.signOld(shared), renewing.ID, ""))
	testkit.Check(t, order(shared))
	f.wantCode("a name that only a pattern matches", order(own), reason.NameNotAllowed)

	if renewing.Secret != "" {
		t.Error("the credential has a secret")
	}
	_, err := f.AuthenticateCredential(ctx, renewing.ID, func(string) bool { return true })
	f.wantCode("an enrolment", err, reason.CredentialRefused)
	_, err = credentials.Rotate(ctx, renewing.ID)
	f.wantCode("a new secret", err, reason.CredentialSettingsInvalid)
	settings.Directory = "renewals"
	_, err = credentials.Add(ctx, settings)
	f.wantCode("a directory", err, reason.CredentialSettingsInvalid)
	settings.Directory, settings.RenewalOnly = "", false
	_, err = credentials.Update(ctx, renewing.ID, settings)
	f.wantCode("a change of the kind", err, reason.CredentialSettingsInvalid)

	testkit.Must(credentials.Add(ctx, settings))
	f.wantCode("a name that is reserved for enrolment", order(shared), reason.NameNotAllowed)
}

func testOpenSettings(f *fixture) {
	const name = "settings.op-one.example"
	t, ctx, credentials := f.t, f.t.Context(), f.Credentials()
	credential := testkit.Must(credentials.Add(ctx, open("taken", name)))
	if credential.Secret != "" || credential.Uses != enroll.Unlimited || !credential.Expires.Equal(enroll.Never()) {
		t.Errorf("the credential is %+v", credential)
	}
	type settings = enroll.CredentialSettings
	for detail, change := range map[string]func(*settings){
		credential.ID:     func(s *settings) { s.Directory = "taken" },
		"account":         func(s *settings) { s.Directory = "account" },
		"a/b":             func(s *settings) { s.Directory = "a/b" },
		"device-identity": func(s *settings) { s.Directory = enroll.DeviceDirectory },
		"to anybody":      func(s *settings) { s.Policy = enroll.Rules(enroll.Allow, name) },
		"NF instance":     func(s *settings) { s.NFInstanceID = "4ace9d34-2c69-4f99-92d5-a73a3fe8e23b" },
		"tkauth-01":       func(s *settings) { s.Challenges = []string{"tkauth-01"} },
		"10.0.0.1/8":      func(s *settings) { s.Networks = []netip.Prefix{netip.MustParsePrefix("10.0.0.1/8")} },
	} {
		s := open("free", name)
		change(&s)
		_, err := credentials.Add(ctx, s)
		f.wantCode(detail, err, reason.CredentialSettingsInvalid)
		if err != nil && !strings.Contains(err.Error(), detail) {
			t.Errorf("%q does not mention %s", err, detail)
		}
	}
	closed := credential.CredentialSettings
	closed.Open = false
	_, err := credentials.Update(ctx, credential.ID, closed)
	f.wantCode("closing an open credential", err, reason.CredentialSettingsInvalid)

	credential.Disabled = true
	f.updateCredential(credential)
	found := testkit.Must(credentials.List(ctx, enroll.CredentialFilter{Status: enroll.CredentialDisabled}, "", 9))
	if len(found) != 1 || found[0].Status != enroll.CredentialDisabled {
		t.Errorf("the disabled credentials are %+v", found)
	}
	testkit.Must(credentials.Revoke(ctx, credential.ID, false))
	next := testkit.Must(credentials.Add(ctx, open("taken", name)))
	if got := testkit.Must(credentials.ByDirectory(ctx, "taken")); got.ID != next.ID {
		t.Errorf("the directory belongs to %s, want %s", got.ID, next.ID)
	}
}
