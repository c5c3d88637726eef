package issuers

import (
	"crypto"
	"crypto/x509"
	"log/slog"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/keystore"
)

// TestOpenAgain checks after which failures a later refresh tries a key in a token again.
func TestOpenAgain(t *testing.T) {
	for failure, want := range map[error]int{keystore.ErrUnavailable: 2, keystore.ErrPINRefused: 1} {
		var attempts int
		chain := []*x509.Certificate{{}}
		s := &Set{cfg: Config{Chain: chain, Key: "pkcs11:token=q;id=01", Logger: slog.New(slog.DiscardHandler)}}
		s.cfg.OpenKey = func(string) (crypto.Signer, error) {
			attempts++
			return nil, failure
		}
		for _, pause := range []time.Duration{0, time.Hour, 0} {
			issuer := &Issuer{ID: "first", Chain: chain}
			s.open(issuer)
			issuer.tried = issuer.tried.Add(-pause)
			s.state.Store(&State{Issuers: []*Issuer{issuer}})
		}
		if attempts != want {
			t.Errorf("%v: got %d attempts, want %d", failure, attempts, want)
		}
	}
}
