package keystore

import (
	"crypto"
	"crypto/rand"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/durable"
)

// maxReference is the maximum size of a file with a URI or a passphrase, in bytes.
const maxReference = 4 << 10

// IsExternal reports whether a name is the URI of a key outside the process.
func IsExternal(name string) bool {
	return scheme(name) == "pkcs11" || scheme(name) == agentScheme || isCard(name)
}

// Reference returns the URI in a key file that refers to a key outside the process. It returns "" for any other file.
func Reference(path string) string {
	data, _ := readSmall(path) // The caller then reads the file as a key, and reports the error.
	if name := strings.TrimSpace(string(data)); IsExternal(name) && !strings.Contains(name, "\n") {
		return name
	}
	return ""
}

// readSmall reads a regular file of at most maxReference bytes. The path may have come through the admin API, so it
// opens no pipe or device. It does not trust the file's size, which is zero for the endless files in /proc.
func readSmall(path string) ([]byte, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxReference+1))
	if len(data) > maxReference {
		return nil, fmt.Errorf("%s has more than %d bytes", path, maxReference)
	}
	return data, err
}

// openReference opens the key that a file refers to. The file may hold a PIN, and it names a library to load, so it
// must be as private as a key.
func openReference(path, name string) (crypto.Signer, error) {
	if info, err := os.Stat(path); err == nil && info.Mode().Perm()&0o077 != 0 && runtime.GOOS != "windows" {
		return nil, fmt.Errorf("key file: %s is open to others (mode %04o); chmod 600 it", path, info.Mode().Perm())
	}
	key, err := Open(name)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return key, nil
}

// Refer writes a new key file that refers to an existing key outside the process, and returns the key.
func Refer(path, name string) (crypto.Signer, error) {
	if !IsExternal(name) {
		return nil, fmt.Errorf("%s is not a pkcs11:, ssh-agent:, at: or pcsc: URI", Redact(name))
	}
	key, err := Open(name)
	if err != nil {
		return nil, err
	}
	return key, WriteReference(path, name)
}

// WriteReference is like [Refer] for a key that the caller has opened. The name must satisfy [IsExternal].
func WriteReference(path, name string) error { return durable.Create(path, []byte(name+"\n"), 0o600) }

// CreateIn generates a key in the token that a PKCS#11 URI names, and writes a new key file that refers to it. The key
// gets a random id, and the file's name as its label. If Quorate cannot keep such a key in a token, the error wraps
// errors.ErrUnsupported.
func CreateIn(token, path string, kind profile.KeyKind) (crypto.Signer, error) {
	attributes, query, _ := strings.Cut(token, "?")
	if scheme(token) != "pkcs11" || strings.Contains(attributes, "object=") {
		return nil, fmt.Errorf("%s is not the pkcs11: URI of a token; quorate key add refers to an existing key",
			Redact(token))
	}
	id := make([]byte, 16)
	rand.Read(id)
	label := url.QueryEscape(strings.TrimSuffix(filepath.Base(path), ".key"))
	name := strings.TrimSuffix(fmt.Sprintf("%s;id=%x;object=%s?%s",
		strings.TrimSuffix(attributes, ";"), id, label, query), "?")
	if _, err := Create(name, kind); err != nil {
		return nil, err
	}
	return Refer(path, name)
}
