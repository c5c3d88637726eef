package ca

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/mldsa"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"runtime"
	"strings"

	"github.com/emmansun/gmsm/sm2"
	"go.step.sm/crypto/pemutil"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/durable"
)

// GenerateKey generates a key. An RSA key has 3072 bits.
func GenerateKey(kind profile.KeyKind, rand io.Reader) (crypto.Signer, error) {
	switch kind {
	case profile.P256, profile.P384, profile.P521:
		return ecdsa.GenerateKey(kind.Curve(), rand)
	case profile.SM2:
		return sm2.GenerateKey(rand)
	case profile.MLDSA44, profile.MLDSA65, profile.MLDSA87:
		return mldsa.GenerateKey(kind.MLDSA())
	case profile.Ed25519:
		_, key, err := ed25519.GenerateKey(rand)
		return key, err
	case profile.RSA:
		return rsa.GenerateKey(rand, 3072)
	}
	return nil, fmt.Errorf("unsupported key type: %s", kind)
}

// maxKeyFile is the maximum size of a key file in bytes.
const maxKeyFile = 64 << 10

func encodeKey(key crypto.Signer) ([]byte, error) {
	der, err := MarshalKey(key)
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}

// WriteKey writes key to a new file as PKCS#8 PEM with mode 0600, and syncs it to disk. It fails if the file exists.
func WriteKey(path string, key crypto.Signer) error {
	data, err := encodeKey(key)
	if err != nil {
		return fmt.Errorf("writing key %s: %w", path, err)
	}
	return durable.Create(path, data, 0o600)
}

// readFile reads a regular file of at most limit bytes. It calls check on the opened file, so replacing the file cannot
// bypass the check.
func readFile(path string, limit int64, check func(fs.FileInfo) error) ([]byte, error) {
	// Check the type before opening, because opening a pipe blocks until it has a writer.
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if info, err = f.Stat(); err != nil {
		return nil, err
	}
	if err := check(info); err != nil {
		return nil, err
	}
	data, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(data)) > limit {
		return nil, fmt.Errorf("%s: over %d bytes", path, limit)
	}
	return data, nil
}

// ReadSigner reads a private key file that is not encrypted. See ReadEncryptedSigner.
func ReadSigner(path string) (crypto.Signer, error) { return ReadEncryptedSigner(path, nil) }

// ReadEncryptedSigner reads a private key file: PKCS#8, SEC 1 or PKCS#1, in DER or in PEM, where certificates and text
// may surround it. It calls passphrase, which may be nil, only if the key is encrypted. It refuses a file that other
// users can read.
func ReadEncryptedSigner(path string, passphrase func() ([]byte, error)) (crypto.Signer, error) {
	data, err := readFile(path, maxKeyFile, func(info fs.FileInfo) error {
		if info.Mode().Perm()&0o077 != 0 && runtime.GOOS != "windows" { // On Windows, every file has these bits.
			return fmt.Errorf("%s may be read by others (mode %04o); chmod 600 it, or replace the key",
				path, info.Mode().Perm())
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("key file: %w", err)
	}
	return findSigner(path, data, passphrase)
}

// ReadLeakedSigner reads a leaked private key so that it can be reported as compromised. The file may have any
// permissions and may be a pipe. The key may be DER, or PEM surrounded by certificates and text. A file with several
// keys is rejected, so that no key goes unreported.
func ReadLeakedSigner(path string) (crypto.Signer, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("key file: %w", err)
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxFoundFile+1))
	if err != nil {
		return nil, fmt.Errorf("key file: %w", err)
	}
	if len(data) > maxFoundFile {
		return nil, fmt.Errorf("key %s: over %d bytes", path, maxFoundFile)
	}
	return findSigner(path, data, nil)
}

// IsEncryptedKey reports whether the content of a file has an encrypted key that [ReadEncryptedSigner] would read.
func IsEncryptedKey(data []byte) bool {
	for block, rest := pem.Decode(plainText(data)); block != nil; block, rest = pem.Decode(rest) {
		if isEncrypted(block) {
			return true
		}
	}
	return isEncryptedPKCS8(data)
}

func isEncrypted(block *pem.Block) bool {
	return block.Type == "ENCRYPTED PRIVATE KEY" || block.Headers["Proc-Type"] == "4,ENCRYPTED"
}

// findSigner returns the one private key in the content of a file.
func findSigner(path string, data []byte, passphrase func() ([]byte, error)) (crypto.Signer, error) {
	var keys []*pem.Block
	for block, rest := pem.Decode(plainText(data)); block != nil; block, rest = pem.Decode(rest) {
		if strings.HasSuffix(block.Type, "PRIVATE KEY") {
			keys = append(keys, block)
		}
	}
	switch {
	case len(keys) == 1:
		return parseSigner(path, keys[0], passphrase)
	case len(keys) > 1:
		return nil, fmt.Errorf("key %s: %d private keys; put each into a file of its own", path, len(keys))
	case isPKCS12(data):
		return nil, fmt.Errorf("key %s is a PKCS#12 file; extract the key with: openssl pkcs12 -in %[1]s -nocerts -out key.pem", path)
	case isEncryptedPKCS8(data):
		return parseSigner(path, &pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: data}, passphrase)
	}
	for _, form := range []string{"PRIVATE KEY", "EC PRIVATE KEY", "RSA PRIVATE KEY"} {
		if key, err := parseSigner(path, &pem.Block{Type: form, Bytes: data}, nil); err == nil {
			return key, nil
		}
	}
	return nil, fmt.Errorf("key %s: no private key in PEM or DER", path)
}

// maxFoundFile is the maximum size in bytes of a file that contains a leaked key, such as a log file.
const maxFoundFile = 16 << 20

// parseSigner reads a key from a PEM block, and decrypts it if necessary.
func parseSigner(path string, block *pem.Block, passphrase func() ([]byte, error)) (crypto.Signer, error) {
	encrypted := isEncrypted(block)
	if encrypted && passphrase != nil {
		secret, err := passphrase()
		if err != nil {
			return nil, fmt.Errorf("key %s is encrypted: %w", path, err)
		}
		plain := &pem.Block{Type: strings.TrimPrefix(block.Type, "ENCRYPTED ")}
		if plain.Bytes, err = pemutil.DecryptPEMBlock(block, secret); err != nil {
			return nil, fmt.Errorf("key %s cannot be decrypted with this passphrase: %w", path, err)
		}
		key, err := parseSigner(path, plain, nil) // A wrong passphrase may show only here.
		if err != nil {
			return nil, fmt.Errorf("key %s cannot be decrypted with this passphrase: %w", path, err)
		}
		return key, nil
	}
	var key any
	key, err := parseMLDSAOrSM2(block.Bytes)
	if errors.Is(err, errOtherKey) {
		key, err = pemutil.Parse(pem.EncodeToMemory(block), pemutil.WithFilename(path))
	}
	if err != nil {
		return nil, fmt.Errorf("key %s: %w", path, err)
	}
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, fmt.Errorf("key %s: a %T cannot sign", path, key)
	}
	return signer, nil
}

// CanonicalKeyFile checks that data is exactly what WriteKey would write for the key in it, and returns the key's SPKI.
// To detect all corruption, the caller must also compare the SPKI with the expected one, because a corrupted Ed25519
// seed is still a valid key.
func CanonicalKeyFile(data []byte) (spki []byte, err error) {
	block, _ := pem.Decode(data)
	if block == nil || block.Type != "PRIVATE KEY" {
		return nil, errors.New("no PKCS#8 private key")
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, errors.New("the private key does not parse")
	}
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, errors.New("not a signing key")
	}
	again, err := encodeKey(signer)
	if err != nil || !bytes.Equal(again, data) {
		return nil, errors.New("the key file is not in canonical PKCS#8 PEM form")
	}
	return SPKI(signer.Public())
}
