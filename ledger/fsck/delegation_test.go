package fsck_test

import (
	"bytes"
	"crypto/x509"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger/layout"
)

// delegation returns the name and contents of a responder certificate's file.
func (d dir) delegation(t *testing.T, name string) (file string, data []byte) {
	t.Helper()
	a := d.c.Authority(name)
	ca, err := x509.ParseCertificate(a.DER)
	if err != nil {
		t.Fatal(err)
	}
	return layout.DelegationOf(ca), layout.Delegation{CA: a.DER, Responder: a.Delegate(ca.PublicKey)}.Encode()
}

// TestDelegationFiles checks that responder certificates count as a node's files, and that fsck detects any changed
// byte.
func TestDelegationFiles(t *testing.T) {
	d := build(t)
	name, sound := d.delegation(t, "acme-ca")
	other, _ := d.delegation(t, "other-ca")
	if err := durablefs.MkdirAll(d.fs, "node", "node/"+layout.Delegations); err != nil {
		t.Fatal(err)
	}
	for i := range sound {
		damaged := bytes.Clone(sound)
		damaged[i] ^= 1
		if _, _, err := layout.ParseDelegation(name, damaged); err == nil {
			t.Errorf("a change of byte %d was not detected", i)
		}
	}
	for _, c := range []struct {
		name string
		data []byte
		want string // empty if the file is valid
		note bool
	}{
		{name, sound, "", false},
		{name, sound[1:], "is invalid", false},
		{other, sound, "does not match the CA in the file", false},
		{name + layout.Temporary, sound[:9], "left over from a crash", true},
	} {
		put(t, d.fs, "node/"+c.name, c.data)
		findings, _ := d.check(t)
		if c.want == "" && len(findings) > 0 ||
			c.want != "" && (len(findings) != 1 || findings[0].Note != c.note || findings[0].Path != c.name ||
				!strings.Contains(findings[0].What, c.want)) {
			t.Errorf("%s, want %q: %v", c.name, c.want, findings)
		}
		if err := d.fs.Remove("node/" + c.name); err != nil {
			t.Fatal(err)
		}
	}
}
