package integration

import (
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/acme"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// signOld returns a certificate that the service's CA signed before the move. It is valid for two more hours.
func (f *fixture) signOld(name string, edits ...func(*x509.Certificate)) *x509.Certificate {
	op := f.net.OpOne
	template := &x509.Certificate{
		SerialNumber: testkit.Must(rand.Int(rand.Reader, big.NewInt(1<<62))),
		Subject:      pkix.Name{CommonName: name},
		DNSNames:     []string{name},
		NotBefore:    time.Now().Add(-time.Hour),
		KeyUsage:     x509.KeyUsageDigitalSignature,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		PublicKey:    newKey(f.t, elliptic.P256()),
	}
	template.NotAfter = template.NotBefore.Add(3 * time.Hour)
	for _, edit := range edits {
		edit(template)
	}
	key := testkit.Must(keystore.Open(op.Env.Path(op.Config.CA.Key)))
	der, err := x509.CreateCertificate(rand.Reader, template, f.Chain()[0], template.PublicKey, key)
	testkit.Check(f.t, err)
	return testkit.Must(x509.ParseCertificate(der))
}

func (f *fixture) importItem(item imported.Item) imported.Progress {
	f.t.Helper()
	p, err := imported.Import(f.t.Context(), f.Imported(),
		func(yield func(imported.Item, error) bool) { yield(item, nil) }, imported.Options{})
	testkit.Check(f.t, err)
	return p
}

// attach imports a certificate with a credential, and returns why the import did not attach that.
func (f *fixture) attach(cert *x509.Certificate, credential string) string {
	f.t.Helper()
	p := f.importItem(imported.Item{Certificate: &imported.Certificate{DER: cert.Raw, Credential: credential}})
	return strings.Join(p.Unattached, "\n")
}

func (f *fixture) importOld(cert *x509.Certificate, credential, account string) *x509.Certificate {
	f.t.Helper()
	f.importItem(imported.Item{
		Certificate: &imported.Certificate{DER: cert.Raw, Credential: credential, Account: account},
	})
	return cert
}

func (f *fixture) importRevocation(cert *x509.Certificate, crlReason int) {
	f.t.Helper()
	f.importItem(imported.Item{Revocation: &imported.Revocation{
		Issuer: imported.IssuerKey(f.Chain()[0]),
		Serial: cert.SerialNumber.Text(16),
		Time:   time.Now().Add(-time.Minute),
		Reason: crlReason,
	}})
}

func (f *fixture) isRevoked(cert *x509.Certificate) bool {
	return testkit.Must(f.Certificate(f.t.Context(), cert.SerialNumber)).Revoked
}

func testImportedRenewal(f *fixture) {
	t, ctx := f.t, f.t.Context()
	settings := allow("*.old.op-one.example")
	settings.Policy = append(settings.Policy, enroll.Rules(enroll.Challenge, "proved.op-one.example")...)
	credential, _ := f.holder(settings)

	old := f.signOld("b.old.op-one.example", func(c *x509.Certificate) {
		c.DNSNames = []string{"proved.op-one.example", "B.old.op-one.example"}
	})
	_, err := f.Authenticate(ctx, old)
	f.wantCode("before the import", err, reason.ClientNotPublished)
	f.importOld(old, "", "")
	f.wantRefusal("without a credential", f.request(f.authenticate(old)), reason.TemplateNotAllowed)
	f.importOld(old, credential.ID, "")
	twin := f.signOld("b.old.op-one.example", func(c *x509.Certificate) { c.SerialNumber = old.SerialNumber })
	_, err = f.Authenticate(ctx, twin)
	f.wantCode("other bytes with the same serial number", err, reason.ClientNotPublished)

	first := f.issue(f.request(f.authenticate(old), "other.old.op-one.example"))
	for _, renewal := range []*x509.Certificate{first, f.next(first)} {
		if !slices.Equal(renewal.DNSNames, []string{"b.old.op-one.example", "proved.op-one.example"}) ||
			!slices.Equal(renewal.ExtKeyUsage, old.ExtKeyUsage) || renewal.KeyUsage != old.KeyUsage ||
			renewal.NotAfter.Sub(renewal.NotBefore) != 3*time.Hour || f.status(renewal) != ledger.Good {
			t.Errorf("got the names %v and the usages %v, from %v to %v",
				renewal.DNSNames, renewal.ExtKeyUsage, renewal.NotBefore, renewal.NotAfter)
		}
	}

	for what, test := range map[string]struct {
		edit func(*x509.Certificate)
		want reason.Code
	}{
		"outside the policy": {func(c *x509.Certificate) { c.DNSNames[0] = "x.op-one.example" }, reason.NameNotAllowed},
		"an email address": {
			func(c *x509.Certificate) { c.EmailAddresses = []string{"a@op-one.example"} }, reason.NameNotAllowed,
		},
		"another usage": {
			func(c *x509.Certificate) { c.ExtKeyUsage[0] = x509.ExtKeyUsageCodeSigning }, reason.TemplateNotAllowed,
		},
		"a restriction": {
			func(c *x509.Certificate) {
				c.ExtraExtensions = []pkix.Extension{{Id: []int{2, 999, 1}, Critical: true, Value: []byte{5, 0}}}
			}, reason.TemplateNotAllowed,
		},
		"a CA": {func(c *x509.Certificate) { c.IsCA, c.BasicConstraintsValid = true, true }, reason.TemplateNotAllowed},
	} {
		cert := f.signOld("c.old.op-one.example", test.edit)
		if f.attach(cert, credential.ID) == "" {
			t.Errorf("%s: the import does not report the certificate", what)
		}
		// The credential or its template can change after an import, so a renewal makes the checks again.
		testkit.Must(f.db.Exec(`UPDATE imported_certificates SET credential = $1 WHERE serial = $2`,
			credential.ID, cert.SerialNumber.Text(16)))
		f.wantRefusal(what, f.request(f.authenticate(cert)), test.want)
	}
	expired := f.signOld("d.old.op-one.example", func(c *x509.Certificate) { c.NotAfter = c.NotBefore })
	_, err = f.Authenticate(ctx, f.importOld(expired, credential.ID, ""))
	f.wantCode("after its expiry", err, reason.ClientExpired)
	bare := f.signOld("e.old.op-one.example", func(c *x509.Certificate) { c.DNSNames = nil })
	got := f.next(f.importOld(bare, credential.ID, "")).DNSNames
	if !slices.Equal(got, []string{"e.old.op-one.example"}) {
		t.Errorf("a certificate with only a common name got the names %v", got)
	}

	testkit.Must(f.Credentials().Revoke(ctx, credential.ID, false))
	f.wantRefusal("after the credential's revocation", f.request(f.authenticate(old)), reason.CredentialRefused)
	testkit.Must(f.Credentials().Revoke(ctx, credential.ID, true))
	if !f.isRevoked(old) || f.isRevoked(expired) {
		t.Error("revoking the credential's certificates must revoke exactly the valid imported ones")
	}
}

func testImportKeepsRenewal(f *fixture) {
	broad, _ := f.holder(allow("*.kept.op-one.example"))
	narrow, _ := f.holder(allow("b.kept.op-one.example"))
	a, b := f.signOld("a.kept.op-one.example"), f.signOld("b.kept.op-one.example")
	if got := f.attach(a, broad.ID) + f.attach(b, narrow.ID); got != "" {
		f.t.Errorf("the first imports report %q", got)
	}
	for _, test := range []struct {
		cert      *x509.Certificate
		to, keeps string
	}{{a, narrow.ID, broad.ID}, {b, broad.ID, narrow.ID}} {
		if got := f.attach(test.cert, test.to); !strings.HasSuffix(got, "it keeps credential "+test.keeps) {
			f.t.Errorf("the second import reports %q", got)
		}
		f.next(test.cert)
	}
	successor, _ := f.holder(allow("*.kept.op-one.example"))
	f.attach(a, successor.ID)
	testkit.Must(f.Credentials().Revoke(f.t.Context(), broad.ID, false))
	f.next(a)
}

// importAccount returns the id of a new ACME account from before the move.
func (f *fixture) importAccount(credential string) string {
	account := acme.ImportedAccount{
		ID: rand.Text(), Key: newKey(f.t, elliptic.P256()), Status: "valid", Credential: credential,
	}
	testkit.Must(acme.ImportAccounts(f.t.Context(), f.db, []acme.ImportedAccount{account}))
	return account.ID
}

func testRevokeWithCertificates(f *fixture) {
	const pattern = "*.all.op-one.example"
	earlier, _ := f.holder(allow(pattern))
	credential, _ := f.holder(allow(pattern))
	ordered := f.importOld(f.signOld("a.all.op-one.example"), "", f.importAccount(credential.ID))
	moved := f.importOld(f.signOld("b.all.op-one.example"), earlier.ID, "")
	renewed := f.next(moved)
	f.importOld(moved, credential.ID, "")
	other := f.importOld(f.signOld("c.all.op-one.example"), earlier.ID, "")
	othersRenewal := f.next(other)

	if n := testkit.Must(f.Credentials().Revoke(f.t.Context(), credential.ID, true)); n != 3 {
		f.t.Errorf("the revocation counts %d certificates, want 3", n)
	}
	f.awaitRevoked(renewed)
	// The import of a step-ca attaches a credential without asking whether it can renew.
	late := f.signOld("d.all.op-one.example")
	after := f.signOld("e.all.op-one.example", func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Hour) })
	offline := imported.New(imported.Config{DB: f.db, Chains: func() [][]*x509.Certificate {
		return [][]*x509.Certificate{f.Chain()}
	}})
	for _, cert := range []*x509.Certificate{late, after} {
		item := imported.Item{Certificate: &imported.Certificate{DER: cert.Raw, Credential: credential.ID}}
		testkit.Must(imported.Import(f.t.Context(), offline,
			func(yield func(imported.Item, error) bool) { yield(item, nil) }, imported.Options{}))
	}
	for cert, want := range map[*x509.Certificate]bool{
		ordered: true, moved: true, late: true, after: false, other: false, othersRenewal: false,
	} {
		if f.isRevoked(cert) != want {
			f.t.Errorf("%s is revoked: %t", cert.DNSNames, !want)
		}
	}
}

func testReservedWildcards(f *fixture) {
	const wildcard = "*.op-one.example" // It covers the service's host.
	t, ctx := f.t, f.t.Context()
	settings := allow(wildcard)
	settings.Wildcards = true
	if closed, _ := f.holder(settings); !strings.Contains(f.Warning(ctx, closed), "the CA, the sign-in page") {
		t.Errorf("the warning is %q", f.Warning(ctx, closed))
	}

	settings = open("wild", wildcard)
	settings.Wildcards = true
	credential := testkit.Must(f.Credentials().Add(ctx, settings))
	order := func(account, name string) enroll.Request {
		req := f.request(&enroll.Client{Credential: credential.ID}, name)
		req.Account, req.AccountImported, req.Proven = account, true, []string{name}
		return req
	}
	owner, old := f.importAccount(credential.ID), f.signOld(wildcard)
	if f.attach(old, credential.ID) == "" {
		t.Error("a directory without self-renewal lets an imported certificate renew itself")
	}
	credential.SelfRenewal = true
	f.updateCredential(credential)
	p := f.importItem(imported.Item{
		Certificate: &imported.Certificate{DER: old.Raw, Credential: credential.ID, Account: owner},
	})
	if len(p.Warnings) != 1 || !strings.Contains(p.Warnings[0], "pose as the CA") {
		t.Errorf("the import warns: %q", p.Warnings)
	}
	f.next(f.next(old))
	f.wantRefusal("another account", order(f.importAccount(credential.ID), wildcard), reason.NameNotAllowed)
	f.wantRefusal("the service's name", order(owner, "ca.op-one.example"), reason.NameNotAllowed)
	f.issue(order(owner, wildcard))
	testkit.Must(f.db.Exec(`DELETE FROM imported_terms WHERE term = $1`, wildcard)) // as a purge does
	f.issue(order(owner, wildcard))

	// A revocation ends the right, although the account also has an older certificate.
	loser, last := f.importAccount(credential.ID), f.signOld(wildcard)
	f.importOld(f.signOld(wildcard, func(c *x509.Certificate) { c.NotAfter = last.NotAfter.Add(-time.Minute) }),
		credential.ID, loser)
	f.importRevocation(f.importOld(last, credential.ID, loser), 1)
	f.wantRefusal("after the revocation of the import", order(loser, wildcard), reason.NameNotAllowed)
	testkit.Must(f.db.Exec(`UPDATE enroll_requests SET revoke_for = 1 WHERE account = $1`, owner))
	f.wantRefusal("after the revocation of the later ones", order(owner, wildcard), reason.NameNotAllowed)
}

func testImportedLimits(f *fixture) {
	first, stop, limits := f.Service, f.stop, f.cfg.Limits
	defer func() { f.Service, f.stop, f.cfg.Limits = first, stop, limits }()
	f.cfg.Limits.Account = 2
	f.start() // It ends with this subtest.
	credential, _ := f.holder(allow("*.shared.op-one.example"))
	old := f.importOld(f.signOld("victim.shared.op-one.example"), credential.ID, "")
	victim := f.next(old)
	f.next(f.importOld(f.signOld("other.shared.op-one.example"), credential.ID, ""))

	f.wantRefusal("an early renewal", f.request(f.authenticate(victim)), reason.IssuanceLimitReached)
	f.age(testkit.Must(f.Imported().Find(f.t.Context(), old.SerialNumber))[0].ID(), 16*time.Hour, 24*time.Hour)
	victim = f.next(victim)
	f.wantRefusal("one more renewal", f.request(f.authenticate(victim)), reason.IssuanceLimitReached)
}

func testImportedRevocation(f *fixture) {
	t, ctx := f.t, f.t.Context()
	credential, _ := f.holder(allow("*.late.op-one.example"))

	late := f.importOld(f.signOld("a.late.op-one.example"), credential.ID, "")
	holder, first := f.authenticate(late), f.next(late)
	second := f.next(first)
	f.importRevocation(late, 4)
	f.wantRefusal("a client that authenticated before the revocation", f.request(holder), reason.ClientRevoked)
	_, err := f.Authenticate(ctx, late)
	f.wantCode("after a late revocation", err, reason.ClientRevoked)
	f.awaitRevoked(first, second)

	superseded := f.importOld(f.signOld("b.late.op-one.example"), credential.ID, "")
	renewal := f.next(superseded)
	testkit.Check(t, f.Revoke(ctx, f.authenticate(renewal), superseded.SerialNumber, 4))
	if !f.isRevoked(superseded) || f.isRevoked(renewal) {
		t.Error("a client that revokes its imported certificate must keep the renewal")
	}
	f.wantCode("a second revocation", f.Revoke(ctx, nil, superseded.SerialNumber, 4), reason.CertificateAlreadyRevoked)
	f.importRevocation(renewal, 0) // The old CA lists a certificate that the service has issued.
	f.awaitRevoked(renewal)

	ordered := f.importOld(f.signOld("c.late.op-one.example"), "", "account-1")
	other := f.importOld(f.signOld("d.late.op-one.example"), "", "")
	f.wantCode("another account", f.Revoke(ctx, &enroll.Client{Account: "account-2"}, ordered.SerialNumber, 0),
		reason.NotOwnCertificate)
	f.wantCode("another key", f.Revoke(ctx, f.authenticate(other), ordered.SerialNumber, 0), reason.NotOwnCertificate)
	testkit.Check(t, f.Revoke(ctx, &enroll.Client{Account: "account-1"}, ordered.SerialNumber, 0))
	testkit.Check(t, f.Revoke(ctx, f.authenticate(other), other.SerialNumber, 0))
}

func testImportedCompromise(f *fixture) {
	t, ctx := f.t, f.t.Context()
	settings := allow("*.stolen.op-one.example")
	settings.Uses = 10
	credential, holder := f.holder(settings)
	withKeyOf := func(cert *x509.Certificate) func(*x509.Certificate) {
		return func(c *x509.Certificate) { c.PublicKey = cert.PublicKey }
	}

	stolen := f.signOld("a.stolen.op-one.example")
	sibling := f.importOld(f.signOld("b.stolen.op-one.example", withKeyOf(stolen)), credential.ID, "")
	renewal := f.next(sibling)
	f.importRevocation(stolen, 1) // It arrives before its certificate.
	f.importOld(stolen, "", "")
	f.wantRefusal("the reported key", f.requestFor(holder, stolen.PublicKey, "c.stolen.op-one.example"),
		reason.KeyRevokedAsCompromised)
	f.awaitRevoked(renewal)
	later := f.importOld(f.signOld("d.stolen.op-one.example", withKeyOf(stolen)), credential.ID, "")
	f.eventually("the key's other imported certificates are revoked", func() bool {
		return f.isRevoked(sibling) && f.isRevoked(later)
	})

	// An account that has copied a victim's request must not get the victim's key blocked, and nor must a device.
	victim := f.importOld(f.signOld("e.stolen.op-one.example"), credential.ID, "")
	req := f.requestFor(holder, victim.PublicKey, "f.stolen.op-one.example")
	req.Account = "copier"
	f.wantCode("a copied request", f.Revoke(ctx, &enroll.Client{Account: "copier"}, f.issue(req).SerialNumber, 1),
		reason.RevocationReasonRefused)
	victim = f.importOld(f.signOld("g.stolen.op-one.example"), credential.ID, "")
	f.wantRefusal("a device", f.requestFor(f.authenticate(f.device("ACME-"+rand.Text()[:8])), victim.PublicKey),
		reason.KeyNotAccepted)
	if f.authenticate(victim).Device != nil {
		t.Error("an imported certificate authenticates a device")
	}
}

func testImportedSearch(f *fixture) {
	const name = "both.op-one.example"
	credential, holder := f.holder(allow(name))
	issued := f.issue(f.request(holder, name))
	var want []string
	for _, offset := range []time.Duration{-time.Hour, 0, 0, time.Hour} {
		cert := f.signOld(name, func(c *x509.Certificate) {
			c.NotAfter = issued.NotAfter.Add(offset)
			if len(want) == 2 { // Serial numbers sort as text, and an issued one starts with 4 to 7.
				want = append(want, issued.SerialNumber.Text(16))
			}
			c.SerialNumber = big.NewInt(int64(0x10 + 0x28*len(want)))
		})
		want = append(want, f.importOld(cert, credential.ID, "").SerialNumber.Text(16))
	}
	for _, filter := range []enroll.CertificateFilter{{Name: name}, {Credential: credential.ID, Status: "valid"}} {
		var got []string
		for after := ""; len(got) <= len(want); {
			page := testkit.Must(f.Search(f.t.Context(), filter, after, 1))
			if len(page) == 0 {
				break
			}
			got, after = append(got, page[0].Serial), page[0].Cursor()
		}
		if !slices.Equal(got, want) {
			f.t.Errorf("%+v: got %v, want %v", filter, got, want)
		}
	}
}
