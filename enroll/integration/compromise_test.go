package integration

import (
	"crypto"
	"crypto/elliptic"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

func TestOneClientCannotHarmOthers(t *testing.T) {
	t.Parallel()
	run := func(t *testing.T, f *fixture) {
		for _, test := range []func(*fixture){
			testCompromise, testRevokedBeforeTheReport, testRevocationRights, testCopiedRequests, testReusedID,
			testFamilySize, testRevocationIsRepeated, testLostRenewals, testLimits,
		} {
			test(f)
		}
	}
	t.Run("SQLite", func(t *testing.T) {
		t.Parallel()
		run(t, newFixture(t))
	})
	t.Run("PostgreSQL", func(t *testing.T) {
		t.Parallel()
		db, err := servicedb.Open(t.Context(), storetest.Postgres(t))
		testkit.Check(t, err)
		t.Cleanup(func() { db.Close() })
		run(t, newFixtureOn(t, db))
	})
}

// testRevocationIsRepeated checks that the service repeats a revocation that the ledger has lost, also after a restart.
// A renewal that a thief got before the revocation was final ends too.
func testRevocationIsRepeated(f *fixture) {
	identity := f.device("ACME-REPEATED")
	plain, stolen := f.next(identity), f.next(identity)
	renewed := f.next(stolen)
	f.lose.Store(loseRequest)
	for cert, why := range map[*x509.Certificate]int{plain: 0, stolen: int(ledger.KeyCompromise)} {
		err := f.Revoke(f.t.Context(), nil, cert.SerialNumber, why)
		f.wantCode("a revocation without a quorum", err, reason.LedgerUnavailable)
		if !strings.Contains(fmt.Sprint(err), "not revoked yet") || f.status(cert) != ledger.Good {
			f.t.Errorf("reason %d: the error is %v, and the status %s", why, err, f.status(cert))
		}
	}
	f.stop()
	f.lose.Store(0)
	f.start()
	f.awaitRevoked(plain, stolen, renewed)
	for cert, want := range map[*x509.Certificate]uint64{plain: 0, stolen: ledger.KeyCompromise} {
		found := testkit.Must(f.net.Client.Find(f.t.Context(), cert.Raw))
		if got := testkit.Must(f.net.Client.VerifiedStatus(f.t.Context(), found.LogIndex)).Change.Reason; got != want {
			f.t.Errorf("the reason is %d, want %d", got, want)
		}
	}
}

// next returns a certificate for a new key, which the holder of cert requests.
func (f *fixture) next(cert *x509.Certificate) *x509.Certificate {
	f.t.Helper()
	return f.issue(f.request(f.authenticate(cert)))
}

func (f *fixture) requestFor(c *enroll.Client, key crypto.PublicKey, names ...string) enroll.Request {
	req := f.request(c, names...)
	req.PublicKey = key
	return req
}

func (f *fixture) wantCode(what string, err error, want reason.Code) {
	f.t.Helper()
	if code, refused := reason.CodeOf(err); code != want || err != nil && !refused {
		f.t.Errorf("%s: got %v, want %s", what, err, want)
	}
}

func (f *fixture) awaitRevoked(certs ...*x509.Certificate) {
	f.t.Helper()
	for _, cert := range certs {
		f.eventually("a certificate is revoked", func() bool { return f.status(cert) == ledger.Revoked })
	}
}

// The operator's admins report the key on the ledger, without asking the service.
func testCompromise(f *fixture) {
	ctx, identity := f.t.Context(), f.device("ACME-1")
	device := f.authenticate(identity)
	stolen, genuine := f.next(identity), f.next(identity)
	sameKey := f.issue(f.requestFor(device, stolen.PublicKey))
	child := f.next(sameKey)
	grandchild := f.next(child)
	late := f.request(f.authenticate(grandchild))

	found, err := f.net.Client.Find(ctx, stolen.Raw)
	testkit.Check(f.t, err)
	f.net.Operate(f.t, ledger.OpStatus, ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeCertificate, LogIndex: &found.LogIndex,
		Target: ledger.Sum(stolen.RawSubjectPublicKeyInfo), Reason: ledger.KeyCompromise,
	}, f.net.Admins(f.t, "op-one")...)
	f.awaitRevoked(sameKey, child, grandchild)
	if f.status(genuine) != ledger.Good {
		f.t.Error("a certificate that the identity requested was revoked")
	}
	f.wantCode("a renewal that authenticated before", second(f.Issue(ctx, late)), reason.ClientRevoked)
	f.wantCode("the key again", second(f.Issue(ctx, f.requestFor(device, stolen.PublicKey))),
		reason.KeyRevokedAsCompromised)
	f.wantCode("the key for a server", second(f.Issue(ctx, f.requestFor(nil, stolen.PublicKey, "www.op-one.example"))),
		reason.KeyRevokedAsCompromised)

	// A compromised identity key takes with it what it has requested.
	overIdentity := f.issue(f.requestFor(device, identity.PublicKey))
	testkit.Check(f.t, f.Revoke(ctx, nil, overIdentity.SerialNumber, ledger.KeyCompromise))
	f.wantCode("a request by the identity key", second(f.Issue(ctx, f.request(device))), reason.KeyRevokedAsCompromised)
	f.awaitRevoked(genuine)
}

// The database goes back to before a revocation while the service runs. The ledger still has that revocation.
func TestStolenKeyAfterAFailover(t *testing.T) {
	t.Parallel()
	db := storetest.SQLite(t)
	f := newFixtureOn(t, db)
	identity := f.device("ACME-1")
	stolen := f.next(identity)
	await := func(query string) {
		f.eventually(query, func() bool { return db.QueryRow(query).Scan(new(int)) == nil })
	}
	testkit.Check(t, f.Revoke(t.Context(), nil, stolen.SerialNumber, ledger.KeyCompromise))
	await(`SELECT 1 FROM enroll_position WHERE size > (SELECT MAX(log_index) FROM enroll_requests)`)
	_, err := db.Exec(`BEGIN; DELETE FROM enroll_compromised_keys; DELETE FROM enroll_position;
		UPDATE enroll_requests SET revoked = 0, revoke_for = 0; COMMIT`)
	testkit.Check(t, err)
	await(`SELECT 1 FROM enroll_compromised_keys`)
	_, err = f.Issue(t.Context(), f.requestFor(f.authenticate(identity), stolen.PublicKey))
	f.wantCode("the stolen key", err, reason.KeyRevokedAsCompromised)
}

// The database loses the issuances as well as the revocations, so only the ledger knows the keys.
func TestStolenKeyOfALostCertificate(t *testing.T) {
	t.Parallel()
	db := storetest.SQLite(t)
	f := newFixtureOn(t, db)
	ctx, identity := t.Context(), f.device("ACME-1")
	device := f.authenticate(identity)
	ofDevice := f.issue(f.requestFor(device, identity.PublicKey))
	ofServer := f.issue(f.request(nil, "a.op-one.example"))
	retired := f.issue(f.request(nil, "b.op-one.example"))
	testkit.Check(t, f.Revoke(ctx, nil, retired.SerialNumber, ledger.Superseded))
	testkit.Check(t, f.Revoke(ctx, nil, ofDevice.SerialNumber, ledger.KeyCompromise))
	testkit.Check(t, f.Revoke(ctx, nil, ofServer.SerialNumber, ledger.KeyCompromise))
	f.stop()
	_, err := db.Exec(`DELETE FROM enroll_compromised_keys; DELETE FROM enroll_position; DELETE FROM enroll_terms;
		DELETE FROM enroll_requests`)
	testkit.Check(t, err)
	f.start()
	f.eventually("both keys are listed again", func() bool {
		var listed int
		testkit.Check(t, db.QueryRow(`SELECT COUNT(*) FROM enroll_compromised_keys`).Scan(&listed))
		return listed == 2
	})
	_, err = f.Issue(ctx, f.requestFor(nil, ofServer.PublicKey, "a.op-one.example"))
	f.wantCode("the server's key", err, reason.KeyRevokedAsCompromised)
	_, err = f.Issue(ctx, f.request(device))
	f.wantCode("a request by the device's key", err, reason.KeyRevokedAsCompromised)
	f.issue(f.requestFor(nil, retired.PublicKey, "b.op-one.example"))
}

// testLostRenewals lets the database lose a thief's renewals, for each way of reporting the theft.
func testLostRenewals(f *fixture) {
	ctx := f.t.Context()
	lose := func(certs ...*x509.Certificate) {
		for _, cert := range certs {
			testkit.Must(f.cfg.DB.Exec(`DELETE FROM enroll_requests WHERE serial = $1`, cert.SerialNumber.Text(16)))
		}
	}
	server := func(label string) (credential string, _ *x509.Certificate) {
		name := label + ".lost.op-one.example"
		c, holder := f.holder(enroll.CredentialSettings{Policy: enroll.Rules(enroll.Allow, name)})
		return c.ID, f.issue(f.request(holder, name))
	}
	identity := f.device("ACME-LOST")
	ofDevice := f.next(identity)
	_, ofServer := server("reported")
	_, lostToo := server("lost-too")
	credential, ofCredential := server("credential")
	_, otherServer := server("other")
	otherDevice := f.next(f.device("ACME-OTHER"))
	genuine := f.next(identity)
	ofThief := []*x509.Certificate{f.issue(f.requestFor(nil, ofServer.PublicKey, "same-key.op-one.example"))}
	for _, stolen := range []*x509.Certificate{ofDevice, ofServer, lostToo, ofCredential} {
		renewal := f.next(stolen)
		ofThief = append(ofThief, renewal, f.next(renewal))
	}
	// The thief hides a trace.
	testkit.Check(f.t, f.Revoke(ctx, f.authenticate(ofCredential), ofCredential.SerialNumber, ledger.Superseded))
	lose(ofThief...)
	lose(lostToo, otherServer, otherDevice)

	testkit.Check(f.t, f.Revoke(ctx, nil, ofDevice.SerialNumber, ledger.KeyCompromise))
	testkit.Check(f.t, f.Revoke(ctx, nil, ofServer.SerialNumber, ledger.KeyCompromise))
	testkit.Must(f.Credentials().Revoke(ctx, credential, true))
	testkit.Must(f.cfg.Publisher.Revoke(ctx, []client.Revocation{{
		LogIndex: testkit.Must(f.net.Client.Find(ctx, lostToo.Raw)).LogIndex,
		Key:      ledger.Sum(lostToo.RawSubjectPublicKeyInfo),
		Reason:   ledger.KeyCompromise,
	}}))
	f.eventually("the service has read the report", func() bool {
		key := fmt.Sprintf("%x", sha256.Sum256(lostToo.RawSubjectPublicKeyInfo))
		return f.cfg.DB.QueryRow(`SELECT 1 FROM enroll_compromised_keys WHERE key_id = $1`, key).Scan(new(int)) == nil
	})
	var blocks int
	f.eventually("no group is suspect", func() bool {
		var waiting, all int
		testkit.Check(f.t, f.cfg.DB.QueryRow(`SELECT COUNT(CASE WHEN created > $1 THEN 1 END), COUNT(*)
			FROM enroll_suspects`, f.cfg.Mirror.AsOf().UnixMilli()).Scan(&waiting, &all))
		if waiting > 0 { // The time of an idle ledger advances only twice a minute.
			blocks++
			f.issue(f.request(nil, fmt.Sprintf("block-%d.op-one.example", blocks)))
		}
		return all == 0
	})
	f.awaitRevoked(ofThief...)
	for i, cert := range []*x509.Certificate{genuine, otherServer, otherDevice} {
		if f.status(cert) != ledger.Good {
			f.t.Errorf("bystander %d is revoked", i)
		}
	}
}

// The thief renews, and then hides the trace by revoking the stolen certificate.
func testRevokedBeforeTheReport(f *fixture) {
	stolen := f.next(f.device("ACME-2"))
	child := f.next(stolen)
	testkit.Check(f.t, f.Revoke(f.t.Context(), f.authenticate(child), stolen.SerialNumber, ledger.Superseded))
	testkit.Check(f.t, f.Revoke(f.t.Context(), nil, stolen.SerialNumber, ledger.KeyCompromise))
	f.awaitRevoked(child)
}

func testRevocationRights(f *fixture) {
	ctx, identity := f.t.Context(), f.device("ACME-3")
	stolen, genuine := f.next(identity), f.next(identity)
	renewed, ofThief := f.next(stolen), f.next(stolen)
	for _, thief := range []*x509.Certificate{stolen, ofThief} {
		for _, target := range []*x509.Certificate{genuine, renewed} {
			f.wantCode("a stolen key revokes", f.Revoke(ctx, f.authenticate(thief), target.SerialNumber, 0),
				reason.NotOwnCertificate)
		}
	}
	f.wantCode("a stolen key reports its predecessor",
		f.Revoke(ctx, f.authenticate(ofThief), stolen.SerialNumber, ledger.KeyCompromise),
		reason.RevocationReasonRefused)
	copier := f.authenticate(f.device("ACME-4"))
	f.wantCode("a copied request", second(f.Issue(ctx, f.requestFor(copier, genuine.PublicKey))), reason.KeyNotAccepted)
	f.wantCode("the identity revokes", f.Revoke(ctx, f.authenticate(identity), ofThief.SerialNumber, 0),
		reason.Accepted)
}

// A party gets a certificate with a copy of another's request, and reports the key as compromised.
func testCopiedRequests(f *fixture) {
	ctx, victim := f.t.Context(), f.issue(f.request(nil, "a.op-one.example"))
	ofAccount := func(key crypto.PublicKey, crlReason int) error {
		req := f.requestFor(nil, key, "a.op-one.example")
		req.Account = "copier"
		return f.Revoke(ctx, &enroll.Client{Account: "copier"}, f.issue(req).SerialNumber, crlReason)
	}
	f.wantCode("an account reports a shared key", ofAccount(victim.PublicKey, ledger.KeyCompromise),
		reason.RevocationReasonRefused)
	testkit.Check(f.t, ofAccount(victim.PublicKey, ledger.Superseded))
	testkit.Check(f.t, ofAccount(newKey(f.t, elliptic.P256()), ledger.KeyCompromise))

	key, copier := newKey(f.t, elliptic.P256()), f.authenticate(f.device("ACME-8"))
	f.net.PublishUnproven(f.t, "bolt-sensors", "iot", "BOLT-9", key, "op-one")
	device, err := f.AuthenticateKey(ctx, key)
	testkit.Check(f.t, err)
	copied, own := f.issue(f.requestFor(copier, key)), f.issue(f.requestFor(device, key))
	testkit.Check(f.t, f.Revoke(ctx, copier, copied.SerialNumber, ledger.KeyCompromise))
	f.next(own)
	f.issue(f.request(device))
}

// A CMP client chooses the id of its request, and could take that of another's enrolment once it is purged.
func testReusedID(f *fixture) {
	ctx, enrolment := f.t.Context(), f.request(f.authenticate(f.device("ACME-10")))
	f.next(f.issue(enrolment))
	testkit.Check(f.t, second(f.cfg.DB.ExecContext(ctx, `DELETE FROM enroll_requests WHERE id = $1`, enrolment.ID)))
	req := f.request(f.authenticate(f.device("ACME-11")))
	req.ID = enrolment.ID
	f.wantCode("another party takes the id", second(f.Issue(ctx, req)), reason.RequestReplayed)
	f.issue(enrolment)
}

func testFamilySize(f *fixture) {
	identity := f.device("ACME-5")
	genuine, stolen := f.next(identity), f.next(identity)
	renewed, last := f.next(stolen), stolen
	for range 6 {
		last = f.next(last)
	}
	f.wantCode("a renewal without predecessors", second(f.Issue(f.t.Context(), f.request(f.authenticate(stolen)))),
		reason.IssuanceLimitReached)
	f.next(last)
	f.awaitRevoked(stolen)
	if f.status(genuine) != ledger.Good || f.status(renewed) != ledger.Good {
		f.t.Error("the thief's renewals pushed out a certificate of the device")
	}
}

func testLimits(f *fixture) {
	f.stop()
	f.cfg.Limits, f.cfg.MaxAge = enroll.Limits{Device: 3, Account: 1, Renewals: 2}, 48*time.Hour
	f.start()
	ctx, identity := f.t.Context(), f.device("ACME-6")
	refused := func(what string, req enroll.Request) {
		f.t.Helper()
		before := f.signatures.Load()
		_, err := f.Issue(ctx, req)
		f.wantCode(what, err, reason.IssuanceLimitReached)
		if wait := enroll.RetryAfter(err); wait < 23*time.Hour || wait > 24*time.Hour || f.signatures.Load() != before {
			f.t.Errorf("%s: the client should wait %s, after %d signatures", what, wait, f.signatures.Load()-before)
		}
	}
	first := f.next(identity)
	refused("a third renewal", f.request(f.authenticate(f.next(f.next(first)))))
	refused("a fourth renewal of the device", f.request(f.authenticate(f.next(f.next(identity)))))
	last := f.request(f.authenticate(identity))
	f.issue(last)
	refused("a fourth enrolment", f.request(f.authenticate(identity)))
	f.wantCode("a replay", second(f.Issue(ctx, last)), reason.RequestReplayed)
	f.next(f.device("ACME-7"))

	_, holder := f.holder(allow("fleet.op-one.example"))
	system := f.issue(f.request(holder))
	testkit.Check(f.t, second(f.cfg.DB.ExecContext(ctx, `UPDATE enroll_requests SET family = 'other' WHERE serial = $1`,
		f.next(system).SerialNumber.Text(16)))) // as if another holder had used up the credential's limit
	refused("a second renewal above the credential's limit", f.request(f.authenticate(f.next(system))))

	ofAccount := func(id string) enroll.Request {
		req := f.request(nil, "www.op-one.example")
		req.Account = id
		return req
	}
	f.issue(ofAccount("a"))
	refused("a second certificate of an account", ofAccount("a"))
	f.issue(ofAccount("b"))
	f.ahead.Add(int64(24 * time.Hour))
	f.issue(ofAccount("a"))

	// Requests that a wrong clock has dated far ahead do not count.
	testkit.Must(f.cfg.DB.ExecContext(ctx, `UPDATE enroll_requests SET created = created + $1`,
		(200 * 24 * time.Hour).Milliseconds()))
	f.issue(ofAccount("a"))
}
