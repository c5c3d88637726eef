package enroll

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/internal/testkit"
)

// A page costs the same at any size if the database enters an index at the cursor and sorts nothing.
func TestSearchUsesIndexes(t *testing.T) {
	db := storetest.SQLite(t)
	for _, f := range []CertificateFilter{
		{}, {Status: "valid"}, {Status: "expired"}, {Status: "revoked"}, {Template: "server"}, {Issuer: "i"},
		{Credential: "c", Template: "server"}, {Account: "a", Issuer: "i"}, {Unrenewed: true},
		{Unrenewed: true, DueBy: time.Now()},
	} {
		query, args := testkit.Must(f.search("4102444800000/ab/", time.Now())).query(100)
		plan := strings.Join(testkit.Must(store.Collect(t.Context(), db, func(step *string) []any {
			return []any{new(int), new(int), new(int), step}
		}, `EXPLAIN QUERY PLAN `+query, args...)), "; ")
		if !strings.Contains(plan, "(not_after,serial)>") || strings.Contains(plan, "TEMP B-TREE") ||
			f.Unrenewed && !strings.Contains(plan, "renewed=") {
			t.Errorf("%+v: %s", f, plan)
		}
	}
}

// Nearly all certificates are revoked, so a search for another status must not read them.
func TestCostOfASearch(t *testing.T) {
	db, now := storetest.SQLite(t), func() time.Time { return time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC) }
	s := &Service{imported: imported.New(imported.Config{DB: db})}
	s.cfg.DB, s.cfg.Now, s.cfg.CAs = db, now, func() *CAs { return new(CAs) }
	key := testkit.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	queries, cert := map[string]func() (int, error){}, &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: now()}
	der := fmt.Sprintf("x'%x'", testkit.Must(x509.CreateCertificate(rand.Reader, cert, cert, key.Public(), key)))
	for _, text := range []string{
		"host-9", "old", "a9", "server", "valid", "expired", "revoked", "revoking", "imported", "2030-01", "2040",
	} {
		queries[text] = func() (int, error) {
			found, err := s.Find(t.Context(), text, 20)
			return len(found), err
		}
	}
	const expiry = `iif(n = 900, 1, iif(n = 950, 2210000000000, 1894000000000 + n))`
	storetest.ConstantCost(t, db, []string{
		`INSERT INTO enroll_requests (id, state, created, requester, template, names, device, device_key, confirm_within,
			serial, certificate, not_after, log_index, revoked, revoke_for)
			SELECT n, 'published', 0, '', 'server', '', '', '', 0, 'a' || n, ` + der + `, ` + expiry + `, n,
			n NOT BETWEEN 900 AND 950, n = 901 FROM numbers`,
		`INSERT INTO enroll_terms SELECT n, ' host-' || n, ` + expiry + ` FROM numbers`,
		`INSERT INTO imported_certificates
			SELECT 'b' || n, '', ` + expiry + `, '', '', '', 1, ` + der + `, n, 0, 0 FROM numbers WHERE n % 10 = 0`,
		`INSERT INTO imported_terms SELECT ' old-' || n, ` + expiry + `, 'b' || n, '' FROM numbers WHERE n % 10 = 0`,
	}, queries)
}

// Each issuance and each revocation must look only at the certificates of one holder.
func TestCostOfARenewal(t *testing.T) {
	db := storetest.SQLite(t)
	storetest.ConstantCost(t, db, []string{
		`INSERT INTO enroll_requests (id, state, created, requester, template, names, device, device_key,
			confirm_within, serial, not_after, log_index, holder)
			SELECT n, 'published', 0, '', '', '', '', '', 0, n, n, n, n FROM numbers`,
		`INSERT INTO imported_certificates SELECT n, '', n + 1, '', '', '', 0, '', n, 0, 0 FROM numbers`,
	}, map[string]func() (int, error){"marking": func() (int, error) {
		return 1, store.Transact(t.Context(), db, func(tx *store.Tx) error {
			imported.MarkRenewed(tx, "7")
			imported.UnmarkRenewed(tx, "7")
			return nil
		})
	}})
}

func TestImportedSerialIsNotUsedAgain(t *testing.T) {
	issuer := &x509.Certificate{RawSubjectPublicKeyInfo: []byte("key")}
	s := &Service{imported: imported.New(imported.Config{
		DB:     storetest.SQLite(t),
		Chains: func() [][]*x509.Certificate { return [][]*x509.Certificate{{issuer}} },
	})}
	testkit.Must(s.imported.Advance(t.Context(), imported.Part{Finish: true, Items: []imported.Item{
		{Revocation: &imported.Revocation{Issuer: imported.IssuerKey(issuer), Serial: "7", Time: time.Now()}},
	}}))
	for serial, free := range map[int64]bool{7: false, 8: true} {
		err := checkSerialUnused(t.Context(), s.imported, issuer, &x509.Certificate{SerialNumber: big.NewInt(serial)})
		if (err == nil) != free {
			t.Errorf("serial number %d: got %v", serial, err)
		}
	}
}
