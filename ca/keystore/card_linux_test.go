package keystore_test

import (
	"errors"
	"testing"

	"github.com/quorate-pki/quorate/ca/esim/esimtest"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ca/profile"
)

func TestCard(t *testing.T) {
	modem := esimtest.Start(t)
	name := "at:" + modem.Device
	if _, err := keystore.Create(name, profile.P384); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("generating a P-384 key: %v", err)
	}
	key := createAndOpen(t, name, name+"?key=01", profile.P256)
	if keystore.Permitted(name, "ca.key") || keystore.Permitted(name+"?key=02", name) {
		t.Error("a request from the network can name a key on a card")
	}
	modem.Intercept(func(string) string { return "+CME ERROR: 10" }) // The SIM has been removed.
	if err := keystore.Check(key); !errors.Is(err, keystore.ErrUnavailable) {
		t.Errorf("checking a card that is away: %v", err)
	}
}
