package keystore

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"

	"go.step.sm/crypto/kms/uri"
	"go.step.sm/crypto/pemutil"
	"golang.org/x/term"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/internal/durable"
)

// Encrypt encrypts a key file from [Create] with a passphrase, as PKCS#8 with PBKDF2 and AES-256 (RFC 8018). It
// overwrites the file in place, so that most file systems keep no copy of the plain key. A crash can therefore destroy
// the key, and Encrypt is only for a key that nothing depends on yet.
func Encrypt(path string, passphrase []byte) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("%s has no plain PKCS#8 key to encrypt\n%w", path, err)
	}
	block, _ := pem.Decode(data)
	if block == nil || block.Type != "PRIVATE KEY" {
		return fmt.Errorf("%s has no plain PKCS#8 key to encrypt", path)
	}
	block, err = pemutil.EncryptPKCS8PrivateKey(rand.Reader, block.Bytes, passphrase, x509.PEMCipherAES256)
	if err != nil {
		return fmt.Errorf("encrypting %s: %w", path, err)
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0) // The encrypted key is longer, so nothing of the plain one remains.
	if err != nil {
		return err
	}
	if err := pem.Encode(f, block); err != nil {
		return errors.Join(err, f.Close())
	}
	if err := f.Sync(); err != nil {
		return errors.Join(err, f.Close())
	}
	return f.Close()
}

// Write writes a key to a new file with the mode 0600. Unless the passphrase is empty, the key is encrypted as by
// [Encrypt] before it reaches the disk. If the file exists, the error wraps fs.ErrExist.
func Write(path string, key crypto.Signer, passphrase []byte) error {
	if len(passphrase) == 0 {
		return ca.WriteKey(path, key)
	}
	der, err := ca.MarshalKey(key)
	if err != nil {
		return fmt.Errorf("writing key %s: %w", path, err)
	}
	block, err := pemutil.EncryptPKCS8PrivateKey(rand.Reader, der, passphrase, x509.PEMCipherAES256)
	if err != nil {
		return fmt.Errorf("encrypting %s: %w", path, err)
	}
	return durable.Create(path, pem.EncodeToMemory(block), 0o600)
}

// File returns the path of the file that a key's name refers to. It returns "" if the key is not in a file.
func File(name string) string {
	path, _ := filePath(name) // Opening or creating the key reports the error.
	return path
}

// IsEncrypted reports whether a name refers to a file with an encrypted key. The file may be absent.
func IsEncrypted(name string) (bool, error) {
	const maxSize = 1 << 20
	info, err := os.Stat(File(name))
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if !info.Mode().IsRegular() || info.Size() > maxSize {
		return false, nil
	}
	data, err := os.ReadFile(File(name))
	if err != nil {
		return false, err
	}
	return ca.IsEncryptedKey(data), nil
}

// GivenPassphrase returns the passphrase that a key's URI or the environment names, and whether one of them does. The
// name may be empty. It asks nobody.
func GivenPassphrase(name string) (_ []byte, given bool, _ error) {
	file := os.Getenv("QUORATE_KEY_PASSPHRASE_FILE")
	read := os.ReadFile
	if u, err := uri.Parse(name); IsURI(name) && err == nil && u.Get("pin-source") != "" {
		file = u.Get("pin-source")
		read = readSmall
	}
	if file != "" {
		data, err := read(file)
		if err != nil {
			return nil, true, err
		}
		line, _, _ := bytes.Cut(data, []byte("\n"))
		return bytes.TrimSuffix(line, []byte("\r")), true, nil
	}
	secret := os.Getenv("QUORATE_KEY_PASSPHRASE")
	return []byte(secret), secret != "", nil
}

// passphrase returns the passphrase of the key file at path, which name refers to.
func passphrase(name, path string) ([]byte, error) {
	if secret, given, err := GivenPassphrase(name); given {
		return secret, err
	}
	stdin := int(os.Stdin.Fd())
	if !term.IsTerminal(stdin) {
		return nil, errors.New("set QUORATE_KEY_PASSPHRASE_FILE or QUORATE_KEY_PASSPHRASE, or run the command in a terminal")
	}
	fmt.Fprintf(os.Stderr, "Passphrase for %s: ", path)
	defer fmt.Fprintln(os.Stderr)
	return term.ReadPassword(stdin)
}
