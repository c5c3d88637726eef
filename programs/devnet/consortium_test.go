package devnet

import (
	"bytes"
	"crypto/x509"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
)

// TestResponderKeysInMemberSet checks that each member signs responses with the responder key in the member set.
func TestResponderKeysInMemberSet(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "q")
	g, err := bootstrap.ReadGenesisFile("", 2)
	if err != nil {
		t.Fatal(err)
	}
	if err := bootstrap.Create(dir, g, time.Now()); err != nil {
		t.Fatal(err)
	}
	c, err := Open(dir, bootstrap.QuietLog())
	if err != nil {
		t.Fatal(err)
	}
	members, err := c.Start(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer member.StopAll(members)
	ders, err := bootstrap.ReadResponders(filepath.Join(dir, bootstrap.ResponderName))
	if err != nil || len(ders) != len(c.Set.Members) {
		t.Fatalf("%d certificates, %v", len(ders), err)
	}
	for i, m := range c.Set.Members {
		cert, err := x509.ParseCertificate(ders[i])
		if err != nil || !bytes.Equal(cert.RawSubjectPublicKeyInfo, m.Keys[ledger.KeyResponder]) {
			t.Errorf("%s: %v", m.Name, err)
		}
		keys, err := member.ReadKeys(bootstrap.MemberPath(dir, m.Name, bootstrap.NodeKeysDir))
		if err != nil {
			t.Fatal(err)
		}
		if spki, err := ca.SPKI(keys.Responder.Public()); err != nil ||
			!bytes.Equal(spki, m.Keys[ledger.KeyResponder]) {
			t.Errorf("%s signs with another key: %v", m.Name, err)
		}
	}
}

// TestPortOf checks that a member's port depends only on its number, whichever members run locally.
func TestPortOf(t *testing.T) {
	for number, want := range map[uint64]int{1: 8440, 2: 8441, 4: 8443} {
		if got := portOf(8440, number); got != want {
			t.Errorf("member %d listens on port %d, want %d", number, got, want)
		}
	}
	if got := portOf(0, 3); got != 0 {
		t.Errorf("got port %d, want 0 for any free port", got)
	}
}
