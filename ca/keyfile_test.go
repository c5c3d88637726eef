package ca_test

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

var kinds = []profile.KeyKind{profile.P256, profile.P384, profile.Ed25519, profile.RSA}

// newKey generates each kind of key only once, because RSA is slow.
var newKey = func() func(testing.TB, profile.KeyKind) crypto.Signer {
	var mu sync.Mutex
	made := map[profile.KeyKind]crypto.Signer{}
	return func(t testing.TB, kind profile.KeyKind) crypto.Signer {
		t.Helper()
		mu.Lock()
		defer mu.Unlock()
		if made[kind] == nil {
			key, err := ca.GenerateKey(kind, rand.Reader)
			testkit.Check(t, err)
			made[kind] = key
		}
		return made[kind]
	}
}()

func spki(t testing.TB, key crypto.Signer) []byte {
	t.Helper()
	der, err := ca.SPKI(key.Public())
	testkit.Check(t, err)
	return der
}

func TestKeyFileRoundTrip(t *testing.T) {
	for _, kind := range kinds {
		t.Run(kind.String(), func(t *testing.T) {
			key, path := newKey(t, kind), filepath.Join(t.TempDir(), "key.pem")
			testkit.Check(t, ca.WriteKey(path, key))
			info, err := os.Stat(path)
			testkit.Check(t, err)
			if info.Mode().Perm() != 0o600 {
				t.Errorf("mode %04o", info.Mode().Perm())
			}
			again, err := ca.ReadSigner(path)
			testkit.Check(t, err)
			if !bytes.Equal(spki(t, again), spki(t, key)) {
				t.Error("the key changed in the round trip")
			}
			data, err := os.ReadFile(path)
			testkit.Check(t, err)
			got, err := ca.CanonicalKeyFile(data)
			testkit.Check(t, err)
			if !bytes.Equal(got, spki(t, key)) {
				t.Error("the SPKI changed in the round trip")
			}
		})
	}
	if _, err := ca.GenerateKey(0, rand.Reader); err == nil {
		t.Error("generated a key of an unknown kind")
	}
}

// TestKeyFileMode checks that a key file has mode 0600 even without a umask.
func TestKeyFileMode(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key.pem")
	defer syscall.Umask(syscall.Umask(0))
	testkit.Check(t, ca.WriteKey(path, newKey(t, profile.Ed25519)))
	info, err := os.Stat(path)
	testkit.Check(t, err)
	if info.Mode().Perm() != 0o600 {
		t.Errorf("mode %04o without umask", info.Mode().Perm())
	}
}

func TestNeverOverwrites(t *testing.T) {
	dir := t.TempDir()
	key := newKey(t, profile.Ed25519)
	link := filepath.Join(dir, "link")
	testkit.Check(t, os.Symlink(filepath.Join(dir, "elsewhere"), link))
	old := filepath.Join(dir, "old")
	testkit.Check(t, os.WriteFile(old, []byte("precious"), 0o600))
	for _, path := range []string{old, link} {
		if err := ca.WriteKey(path, key); !os.IsExist(err) {
			t.Errorf("WriteKey %s: %v", path, err)
		}
		if err := ca.WriteCertificate(path, []byte{1}); !os.IsExist(err) {
			t.Errorf("WriteCertificate %s: %v", path, err)
		}
	}
	if data, err := os.ReadFile(old); err != nil || string(data) != "precious" {
		t.Errorf("the old file contains %q, %v", data, err)
	}
	if _, err := os.Stat(filepath.Join(dir, "elsewhere")); !os.IsNotExist(err) {
		t.Error("wrote through a symbolic link")
	}
	if err := ca.WriteKey(filepath.Join(dir, "no", "such", "folder"), key); err == nil {
		t.Error("wrote into a missing directory")
	}
}

func TestReadSignerRefuses(t *testing.T) {
	dir := t.TempDir()
	good := filepath.Join(dir, "good.pem")
	testkit.Check(t, ca.WriteKey(good, newKey(t, profile.P256)))
	data, err := os.ReadFile(good)
	testkit.Check(t, err)
	for _, mode := range []fs.FileMode{0o640, 0o620, 0o610, 0o604, 0o602, 0o601, 0o644, 0o666, 0o440} {
		path := filepath.Join(dir, "open.pem")
		testkit.Check(t, os.WriteFile(path, data, 0o600))
		testkit.Check(t, os.Chmod(path, mode))
		if _, err := ca.ReadSigner(path); err == nil || !strings.Contains(err.Error(), "may be read by others") {
			t.Errorf("mode %04o: %v", mode, err)
		}
		testkit.Check(t, os.Remove(path))
	}
	pub := pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: spki(t, newKey(t, profile.P256))})
	cut := bytes.Clone(data[:len(data)/2])
	for name, content := range map[string][]byte{
		"empty":           nil,
		"public key":      pub,
		"cut":             cut,
		"two keys":        append(bytes.Clone(data), data...),
		"DER":             {0x30, 0},
		"huge":            bytes.Repeat([]byte("x"), 65<<10),
		"parameters only": pem.EncodeToMemory(&pem.Block{Type: "EC PARAMETERS", Bytes: []byte{5, 0}}),
		"encrypted":       pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: []byte{0x30, 0}}),
	} {
		path := filepath.Join(dir, "bad.pem")
		testkit.Check(t, os.WriteFile(path, content, 0o600))
		if key, err := ca.ReadSigner(path); err == nil {
			t.Errorf("%s: read a %T", name, key)
		}
	}
	for _, path := range []string{filepath.Join(dir, "missing"), dir} {
		if _, err := ca.ReadSigner(path); err == nil {
			t.Errorf("%s was read", path)
		}
	}
	pipe := filepath.Join(dir, "pipe")
	testkit.Check(t, syscall.Mkfifo(pipe, 0o600))
	if _, err := ca.ReadSigner(pipe); err == nil {
		t.Error("a pipe was read")
	}
}

// TestNoKeyMaterialInErrors corrupts key files, and checks that the errors do not quote their contents.
func TestNoKeyMaterialInErrors(t *testing.T) {
	for _, kind := range kinds {
		der, err := x509.MarshalPKCS8PrivateKey(newKey(t, kind))
		testkit.Check(t, err)
		dir := t.TempDir()
		for i := 0; i < len(der); i += 1 + len(der)/97 {
			bad := bytes.Clone(der)
			bad[i] ^= 0xff
			data := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: bad})
			path := filepath.Join(dir, "key.pem")
			testkit.Check(t, os.WriteFile(path, data, 0o600))
			var said []string
			if _, err := ca.ReadSigner(path); err != nil {
				said = append(said, err.Error())
			}
			if _, err := ca.CanonicalKeyFile(data); err != nil {
				said = append(said, err.Error())
			}
			text := base64.StdEncoding.EncodeToString(bad)
			for _, s := range said {
				for from := 0; from+12 <= len(text); from++ {
					if strings.Contains(s, text[from:from+12]) {
						t.Fatalf("%s: the error quotes the file: %s", kind, s)
					}
				}
			}
		}
	}
}

// TestCanonicalKeyFile checks that flipping any bit of a key file gives an error or a different key.
func TestCanonicalKeyFile(t *testing.T) {
	for _, kind := range kinds {
		t.Run(kind.String(), func(t *testing.T) {
			t.Parallel()
			key, path := newKey(t, kind), filepath.Join(t.TempDir(), "key.pem")
			testkit.Check(t, ca.WriteKey(path, key))
			data, err := os.ReadFile(path)
			testkit.Check(t, err)
			want, step := spki(t, key), 1
			if kind == profile.RSA && !testtier.Long() {
				step = 61 // reading an RSA key validates it, which takes a millisecond
			}
			var wg sync.WaitGroup
			workers := runtime.GOMAXPROCS(0)
			for w := range workers {
				wg.Go(func() {
					for bit := w * step; bit < 8*len(data); bit += workers * step {
						bad := bytes.Clone(data)
						bad[bit/8] ^= 1 << (bit % 8)
						if got, err := ca.CanonicalKeyFile(bad); err == nil && bytes.Equal(got, want) {
							t.Errorf("flipping bit %d had no effect", bit)
						}
					}
				})
			}
			wg.Wait()
		})
	}
	sec1, err := x509.MarshalECPrivateKey(newKey(t, profile.P256).(*ecdsa.PrivateKey))
	testkit.Check(t, err)
	dir := t.TempDir()
	testkit.Check(t, ca.WriteKey(filepath.Join(dir, "k"), newKey(t, profile.P256)))
	data, err := os.ReadFile(filepath.Join(dir, "k"))
	testkit.Check(t, err)
	for name, bad := range map[string][]byte{
		"empty": nil, "SEC 1": pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: sec1}),
		"text before": append([]byte("my key\n"), data...), "text after": append(bytes.Clone(data), '\n'),
		"CRLF": bytes.ReplaceAll(data, []byte("\n"), []byte("\r\n")),
	} {
		if _, err := ca.CanonicalKeyFile(bad); err == nil {
			t.Errorf("%s was accepted as canonical", name)
		}
	}
}

func TestKeyIDRefusesOtherKeys(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P224(), rand.Reader)
	testkit.Check(t, err)
	if _, err := ca.KeyID(key.Public()); err == nil {
		t.Error("P-224 has a key id")
	}
	if _, err := ca.KeyID("no key"); err == nil {
		t.Error("a string has a key id")
	}
}

// TestReadLeakedSigner checks that a key that is to be reported as compromised can be read from any file that contains
// it.
func TestReadLeakedSigner(t *testing.T) {
	path := filepath.Join(t.TempDir(), "found")
	for _, kind := range kinds {
		key := newKey(t, kind)
		der, err := x509.MarshalPKCS8PrivateKey(key)
		testkit.Check(t, err)
		own := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
		files := map[string][]byte{
			"PEM":                  own,
			"DER":                  der,
			"in a log":             append(bytes.Repeat([]byte("a line\n"), 1<<16), own...),
			"with its certificate": append(ca.EncodeCertificate(selfIssue(t, kind)), own...),
		}
		if ec, ok := key.(*ecdsa.PrivateKey); ok {
			files["SEC 1"], err = x509.MarshalECPrivateKey(ec)
			testkit.Check(t, err)
		}
		for name, data := range files {
			testkit.Check(t, os.WriteFile(path, data, 0o644))
			got, err := ca.ReadLeakedSigner(path)
			if err != nil || !bytes.Equal(spki(t, got), spki(t, key)) {
				t.Errorf("%s, %s: %v", kind, name, err)
			}
		}
	}
	der, err := x509.MarshalPKCS8PrivateKey(newKey(t, profile.P256))
	testkit.Check(t, err)
	own := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
	for name, data := range map[string][]byte{
		"nothing":       nil,
		"text":          []byte("no key"),
		"two keys":      append(bytes.Clone(own), own...),
		"a certificate": ca.EncodeCertificate(selfIssue(t, profile.P256)),
	} {
		testkit.Check(t, os.WriteFile(path, data, 0o600))
		if _, err := ca.ReadLeakedSigner(path); err == nil {
			t.Errorf("%s is read as a key", name)
		}
	}
}
