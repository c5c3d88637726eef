// Package keystore opens and creates private keys by name. A name is a file path or a go.step.sm/crypto KMS URI:
//
//	ca.key
//	softkms:path=ca.key
//	pkcs11:module-path=/usr/lib/softhsm/libsofthsm2.so;token=quorate;id=01;object=ca?pin-source=/run/secrets/pin
//
// A key file may be encrypted. Its passphrase comes from the first of these that is available: the file named by
// pin-source in a softkms URI, the file named by $QUORATE_KEY_PASSPHRASE_FILE, $QUORATE_KEY_PASSPHRASE, the terminal.
//
// PKCS#11 (RFC 7512) needs a build with cgo and the build tag pkcs11. A token stays open until the process ends, so open
// a key once and keep it.
package keystore

import (
	"crypto"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.step.sm/crypto/kms/uri"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
)

// scheme returns the KMS that a name refers to, or "" if the name is a file path.
func scheme(name string) string {
	s, _, ok := strings.Cut(name, ":")
	s = strings.ToLower(s)
	known := []string{"softkms", "pkcs11", "awskms", "azurekms", "cloudkms", "capi", "mackms", "sshagentkms", "tpmkms", "yubikey"}
	if !ok || !slices.Contains(known, s) {
		return ""
	}
	return s
}

// IsURI reports whether a name is a KMS URI. Any other name is a file path.
func IsURI(name string) bool { return scheme(name) != "" }

// Redact returns a name without its PIN, for messages and logs.
func Redact(name string) string {
	if before, _, found := strings.Cut(name, "pin-value="); found && IsURI(name) {
		return before + "pin-value=..."
	}
	return name
}

// Permitted reports whether a name that came over the network may be opened. A PKCS#11 URI loads a library and tries a
// PIN, so it may differ from one of the trusted URIs only in id and object. Any other name is permitted.
func Permitted(name string, trusted ...string) bool {
	token := func(name string) string {
		u, err := uri.Parse(name)
		if err != nil || scheme(name) != "pkcs11" {
			return ""
		}
		u.Values.Del("id")
		u.Values.Del("object")
		return u.Values.Encode() + "?" + u.RawQuery
	}
	return scheme(name) != "pkcs11" || token(name) != "" && slices.ContainsFunc(trusted, func(t string) bool { return token(t) == token(name) })
}

// Open returns an existing key. It refuses a file that other users can read.
func Open(name string) (crypto.Signer, error) {
	if scheme(name) == "pkcs11" {
		key, err := openPKCS11(name)
		return key, tokenError(name, err)
	}
	path, err := filePath(name)
	if err != nil {
		return nil, err
	}
	return ca.ReadEncryptedSigner(path, func() ([]byte, error) { return passphrase(name, path) })
}

// Create generates a key and stores it, in a file with mode 0600 or inside a token. RSA keys have 3072 bits. A PKCS#11
// URI needs both id and object. If the key exists, the error wraps fs.ErrExist and the key is left alone.
func Create(name string, kind profile.KeyKind) (crypto.Signer, error) {
	if scheme(name) == "pkcs11" {
		key, err := createPKCS11(name, kind)
		return key, tokenError(name, err)
	}
	path, err := filePath(name)
	if err != nil {
		return nil, err
	}
	key, err := ca.GenerateKey(kind, rand.Reader)
	if err != nil {
		return nil, err
	}
	if err := ca.WriteKey(path, key); err != nil {
		return nil, err
	}
	return key, nil
}

func filePath(name string) (string, error) {
	switch s := scheme(name); s {
	case "":
		return name, nil
	case "softkms":
		if u, err := uri.Parse(name); err == nil && u.Get("path") != "" {
			return u.Get("path"), nil
		}
		return name[len("softkms:"):], nil
	default:
		return "", fmt.Errorf("the KMS %q is not supported; use a key file or a pkcs11: URI", s)
	}
}

// tokenError names the key in an error. The KMS quotes whole URIs in its messages, so the PIN is removed from them.
func tokenError(name string, err error) error {
	if err == nil {
		return nil
	}
	if text := err.Error(); strings.Contains(text, "pin-value=") {
		text, _, _ = strings.Cut(strings.ReplaceAll(text, name, "<URI>"), "pin-value=")
		err = errors.New(text)
	}
	return fmt.Errorf("key %s: %w", Redact(name), err)
}
