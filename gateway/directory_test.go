package gateway

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/profile"
)

func noError[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func caConfig(name string) authority.CAConfig {
	return authority.CAConfig{
		Key: noError(ca.GenerateKey(profile.P256, rand.Reader)), CommonName: name, Organization: "Operator",
		Now: time.Now(), Validity: time.Hour,
	}
}

func newTestRoot(cfg authority.CAConfig) authority.Root {
	return authority.Root{Certificate: noError(authority.NewRoot(cfg)), Key: cfg.Key}
}

func issuerUnder(root *x509.Certificate, key crypto.Signer, cfg authority.CAConfig) []*x509.Certificate {
	return []*x509.Certificate{noError(authority.NewIssuingCA(cfg, root, key)), root}
}

// TestForgedDirectory gives the gateway what an attacker on the network could.
func TestForgedDirectory(t *testing.T) {
	root := newTestRoot(caConfig("Root"))
	stranger := newTestRoot(caConfig("Root"))
	first := caConfig("CA")
	nextKey := caConfig("").Key
	pinned := issuerUnder(root.Certificate, root.Key, first)
	next := noError(root.Replace(nextKey, "Root 2", time.Now(), time.Hour))
	promoted := newTestRoot(first) // a root with the name and the stolen key of the issuing CA
	owner := func(cert *x509.Certificate) string {
		return map[string]string{"CA": "op-one", "CA 2": "op-one", "Foreign": "op-two"}[cert.Subject.CommonName]
	}
	s := &caSource{pinned: pinned, crls: map[string]*crlSet{}}
	g := &Gateway{cfg: &Config{Files: new(FilesConfig)}}
	accepts := func(chain []*x509.Certificate, link *x509.Certificate, crls ...[]byte) bool {
		d := ca.Directory{
			Chains: [][][]byte{{chain[0].Raw, chain[1].Raw}}, Successors: [][]byte{link.Raw}, RootCRLs: crls,
		}
		_, err := s.accept(g, noError(json.Marshal(d)), owner)
		return err == nil
	}
	for _, test := range []struct {
		name  string
		chain []*x509.Certificate
		link  *x509.Certificate
		want  bool
	}{
		{"same root", issuerUnder(root.Certificate, root.Key, caConfig("CA")), next.NewWithOld, true},
		{"successor", issuerUnder(next.Root, nextKey, caConfig("CA")), next.NewWithOld, true},
		{"successor without its link", issuerUnder(next.Root, nextKey, caConfig("CA")), next.OldWithNew, false},
		{"unregistered", issuerUnder(root.Certificate, root.Key, caConfig("Other")), next.NewWithOld, false},
		{"another organisation", issuerUnder(root.Certificate, root.Key, caConfig("Foreign")), next.NewWithOld, false},
		{"another root", issuerUnder(stranger.Certificate, stranger.Key, caConfig("CA")), stranger.Certificate, false},
		{"issuer as a root", issuerUnder(promoted.Certificate, promoted.Key, caConfig("CA 2")), pinned[0], false},
	} {
		if got := accepts(test.chain, test.link); got != test.want {
			t.Errorf("%s: accepted is %t", test.name, got)
		}
	}
	before := noError(root.SignCRL(nil, nil, 0, time.Now(), time.Hour))
	after := noError(root.SignCRL(before, pinned[:1], 2, time.Now(), time.Hour))
	if !accepts(pinned, next.NewWithOld, before.Raw) || accepts(pinned, next.NewWithOld, after.Raw) ||
		accepts(pinned, next.NewWithOld, before.Raw) {
		t.Error("the root's CRL does not revoke the issuer for good")
	}
}

func FuzzDirectory(f *testing.F) {
	root := newTestRoot(caConfig("Root"))
	pinned := issuerUnder(root.Certificate, root.Key, caConfig("CA"))
	f.Add(noError(json.Marshal(ca.Directory{
		Chains:     [][][]byte{{pinned[0].Raw, pinned[1].Raw}, {}},
		Successors: [][]byte{pinned[1].Raw},
	})))
	f.Fuzz(func(t *testing.T, data []byte) {
		s := &caSource{pinned: pinned, crls: map[string]*crlSet{}}
		_, _ = s.accept(&Gateway{cfg: &Config{Files: new(FilesConfig)}}, data,
			func(*x509.Certificate) string { return "op-one" })
		for _, chain := range s.chains {
			if !chain[len(chain)-1].Equal(pinned[1]) {
				t.Errorf("the gateway trusts %q", chain[len(chain)-1].Subject)
			}
		}
	})
}
