package keystore

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"

	"go.step.sm/crypto/kms/uri"
	"go.step.sm/crypto/pemutil"
	"golang.org/x/term"
)

// Encrypt encrypts a key file from [Create] with a passphrase, as PKCS#8 with PBKDF2 and AES-256 (RFC 8018). It
// overwrites the file in place, so that most file systems keep no copy of the plain key. A crash can therefore destroy
// the key, and Encrypt is only for a key that nothing depends on yet.
func Encrypt(path string, passphrase []byte) error {
	data, err := os.ReadFile(path)
	block, _ := pem.Decode(data)
	if err != nil || block == nil || block.Type != "PRIVATE KEY" {
		return errors.Join(fmt.Errorf("%s has no plain PKCS#8 key to encrypt", path), err)
	}
	block, err = pemutil.EncryptPKCS8PrivateKey(rand.Reader, block.Bytes, passphrase, x509.PEMCipherAES256)
	if err != nil {
		return fmt.Errorf("encrypting %s: %w", path, err)
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0) // The encrypted key is longer, so nothing of the plain one remains.
	if err != nil {
		return err
	}
	return errors.Join(pem.Encode(f, block), f.Sync(), f.Close())
}

// passphrase returns the passphrase of the key file at path, which name refers to.
func passphrase(name, path string) ([]byte, error) {
	file, read := os.Getenv("QUORATE_KEY_PASSPHRASE_FILE"), os.ReadFile
	if u, err := uri.Parse(name); IsURI(name) && err == nil && u.Get("pin-source") != "" {
		file, read = u.Get("pin-source"), readSmall
	}
	if file != "" {
		data, err := read(file)
		line, _, _ := bytes.Cut(data, []byte("\n"))
		return bytes.TrimSuffix(line, []byte("\r")), err
	}
	if secret := os.Getenv("QUORATE_KEY_PASSPHRASE"); secret != "" {
		return []byte(secret), nil
	}
	stdin := int(os.Stdin.Fd())
	if !term.IsTerminal(stdin) {
		return nil, errors.New("set QUORATE_KEY_PASSPHRASE_FILE or QUORATE_KEY_PASSPHRASE, or run the command in a terminal")
	}
	fmt.Fprintf(os.Stderr, "Passphrase for %s: ", path)
	defer fmt.Fprintln(os.Stderr)
	return term.ReadPassword(stdin)
}
