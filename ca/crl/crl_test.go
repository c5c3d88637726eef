package crl_test

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"io"
	"maps"
	"math/big"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

func newKey() crypto.Signer { return testkit.Must(ca.GenerateKey(profile.P256, rand.Reader)) }

// newCA returns a CA certificate. All of them have the same name.
func newCA(key crypto.Signer) *x509.Certificate {
	return testkit.Must(authority.NewRoot(authority.CAConfig{
		Key: key, CommonName: "CA", Organization: "Acme", Now: time.Now(), Validity: time.Hour,
	}))
}

// reasons maps the serial numbers in a CRL to their reason codes.
type reasons = map[int64]int

func wantListed(t *testing.T, list *x509.RevocationList, want reasons) {
	t.Helper()
	got := reasons{}
	for _, e := range list.RevokedCertificateEntries {
		got[e.SerialNumber.Int64()] = e.ReasonCode
		if e.RevocationTime.After(list.ThisUpdate) || e.RevocationTime.Before(time.Now().Add(-time.Hour)) {
			t.Errorf("serial %d was revoked at %v in a CRL of %v", e.SerialNumber, e.RevocationTime, list.ThisUpdate)
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("the CRL lists %v, want %v", got, want)
	}
}

type fixedSource struct{ state *crl.State }

func (s *fixedSource) State() (*crl.State, error) { return s.state, nil }

func TestHandler(t *testing.T) {
	key, source, now := newKey(), new(fixedSource), time.Now().Truncate(time.Second)
	issuer := newCA(key)
	h := crl.NewHandler(testkit.Must(crl.NewSigner(crl.SignerConfig{CA: issuer, Key: key, Lifetime: time.Hour,
		Layout: crl.Layout{BaseURL: "http://pki.example/crl", Shards: 2}})), source, nil)
	get := func(name string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/crl/"+name, nil))
		return w
	}
	fetch := func(name string) *x509.RevocationList {
		list := testkit.Must(x509.ParseRevocationList(get(name).Body.Bytes()))
		if err := list.CheckSignatureFrom(issuer); err != nil {
			t.Error(err)
		}
		return list
	}
	if body := get("0.crl").Body.String(); !strings.Contains(body, reason.CRLNotReady.String()) {
		t.Errorf("before the first state: got %q", body)
	}
	for name, want := range map[string]int{"0.crl": 503, "2.crl": 404, "-1.crl": 404, "01.crl": 404, "1": 404} {
		if got := get(name).Code; got != want {
			t.Errorf("%s: status %d, want %d", name, got, want)
		}
	}

	entries := []crl.Entry{
		{
			Index: 1, Serial: big.NewInt(11), NotAfter: now.Add(time.Hour), Since: now.Add(time.Second),
			Reason: ledger.KeyCompromise,
		},
		{Index: 2, Serial: big.NewInt(12), NotAfter: now.Add(-time.Minute), Since: now},
		{Index: 3, Serial: big.NewInt(13), NotAfter: now.Add(-2 * time.Hour), Since: now},
		{Index: 4, Serial: big.NewInt(15), NotAfter: now.Add(time.Hour), Since: now, Reason: ledger.CertificateHold},
	}
	source.state = &crl.State{Size: 10, AsOf: now, Entries: entries[:3]}
	wantListed(t, fetch("0.crl"), reasons{12: 0})
	first := fetch("1.crl")
	wantListed(t, first, reasons{11: ledger.KeyCompromise})
	if !first.ThisUpdate.Equal(now.Add(-5*time.Minute)) || !first.NextUpdate.Equal(now.Add(time.Hour)) {
		t.Errorf("the CRL is valid from %v to %v", first.ThisUpdate, first.NextUpdate)
	}

	source.state = &crl.State{Size: 11, AsOf: now.Add(time.Second), Entries: entries[:3]}
	if fetch("1.crl").Number.Cmp(first.Number) != 0 {
		t.Error("an unchanged CRL was signed again after one second")
	}
	source.state = &crl.State{Size: 12, AsOf: now.Add(time.Second), Entries: entries}
	second := fetch("1.crl")
	wantListed(t, second, reasons{11: ledger.KeyCompromise, 15: ledger.CertificateHold})
	source.state = &crl.State{Size: 12, AsOf: now.Add(2 * time.Minute), Entries: entries}
	third := fetch("1.crl")
	if first.Number.Cmp(second.Number) >= 0 || second.Number.Cmp(third.Number) >= 0 ||
		!third.ThisUpdate.Equal(now.Add(-3*time.Minute)) {
		t.Errorf("CRL numbers %v, %v, %v; the last is of %v",
			first.Number, second.Number, third.Number, third.ThisUpdate)
	}

	// A restore has shortened the log, and its new blocks are later than the lost ones.
	source.state = &crl.State{Size: 5, BlockTime: 1, AsOf: now.Add(4 * time.Minute), Entries: entries[:3]}
	if restored := fetch("1.crl"); restored.Number.Cmp(third.Number) <= 0 {
		t.Errorf("after a restore, the CRL number %v follows %v", restored.Number, third.Number)
	}
}

// TestSlowVerifier follows revoked certificates through ten minutes of short-lived CRLs, on a clock that is five
// minutes slow. Each must be listed with a past date until it has expired on that clock. The date must never go back,
// and must end at the true one.
func TestSlowVerifier(t *testing.T) {
	key, revoked := newKey(), time.Now().Truncate(time.Second)
	signer := testkit.Must(crl.NewSigner(crl.SignerConfig{CA: newCA(key), Key: key, Lifetime: time.Minute}))
	state := &crl.State{
		Entries:  []crl.Entry{{Serial: big.NewInt(1), Since: revoked, NotAfter: revoked.Add(5 * time.Minute)}},
		Imported: &crl.Imported{Number: big.NewInt(1), Entries: []crl.Entry{{Serial: big.NewInt(2), Since: revoked}}},
	}
	var dates [2]time.Time
	for minute := range 11 {
		state.AsOf = revoked.Add(time.Duration(minute) * time.Minute)
		slow := state.AsOf.Add(-5 * time.Minute)
		list := testkit.Must(x509.ParseRevocationList(testkit.Must(signer.Sign(state, 0))))
		if list.ThisUpdate.After(slow) || len(list.RevokedCertificateEntries) != 2 {
			t.Fatalf("at %v, the CRL of %v has %d entries", slow, list.ThisUpdate, len(list.RevokedCertificateEntries))
		}
		for i, e := range list.RevokedCertificateEntries {
			if e.RevocationTime.After(slow) || e.RevocationTime.Before(dates[i]) {
				t.Errorf("at %v, entry %d has the date %v, after %v", slow, i, e.RevocationTime, dates[i])
			}
			dates[i] = e.RevocationTime
		}
	}
	if !dates[0].Equal(revoked) || !dates[1].Equal(revoked) {
		t.Errorf("the last dates are %v, want %v", dates, revoked)
	}
}

// A flakyKey counts its calls, and fails while it is broken.
type flakyKey struct {
	crypto.Signer
	broken bool
	calls  int
}

func (k *flakyKey) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	if k.calls++; k.broken {
		return nil, errors.New("the HSM does not answer")
	}
	return k.Signer.Sign(random, digest, opts)
}

func TestHandlerPausesAfterFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key := &flakyKey{Signer: newKey(), broken: true}
		h := crl.NewHandler(testkit.Must(crl.NewSigner(crl.SignerConfig{
			CA:     newCA(key.Signer),
			Key:    key,
			Layout: crl.Layout{BaseURL: "http://pki.example/crl", Shards: 4},
		})), &fixedSource{&crl.State{Size: 1, AsOf: time.Now()}}, nil)
		get := func(shard int) int {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/crl/"+crl.FileName(shard), nil))
			return w.Code
		}
		for i := range 100 {
			get(i % 4)
		}
		if key.calls != 1 {
			t.Errorf("100 requests caused %d attempts to sign, want 1", key.calls)
		}
		key.broken = false
		time.Sleep(5 * time.Second)
		if status := get(0); status != http.StatusOK {
			t.Errorf("after the key has recovered: status %d", status)
		}
	})
}
