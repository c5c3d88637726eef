package secrets

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
)

const (
	keySize = 32 // bytes
	idSize  = 8  // bytes
)

// A key is one line of the key file, which has a key in base64 on each line, oldest first.
type key struct {
	line string
	id   []byte
	aead cipher.AEAD
}

func randomKey() []byte {
	raw := make([]byte, keySize)
	rand.Read(raw)
	return raw
}

func newLine() string { return base64.StdEncoding.EncodeToString(randomKey()) + "\n" }

// CreateFile writes a key file with one new key. It fails with fs.ErrExist if the file exists.
func CreateFile(path string) error { return durable.Create(path, []byte(newLine()), 0o600) }

func readFile(path string) ([]key, error) {
	data, err := input.ReadSmall(path, 64<<10)
	if err != nil {
		return nil, fmt.Errorf("reading the key for the database's secrets: %w", err)
	}
	keys, err := parseKeys(string(data))
	if err != nil {
		return nil, input.Usage(fmt.Errorf("%s: %w", path, err))
	}
	return keys, nil
}

func parseKeys(text string) (keys []key, err error) {
	for i, line := range strings.Fields(text) {
		raw, err := base64.StdEncoding.DecodeString(line)
		if err != nil || len(raw) != keySize {
			return nil, fmt.Errorf("key %d is not %d bytes in base64", i+1, keySize)
		}
		block, _ := aes.NewCipher(raw) // The size is right.
		aead, _ := cipher.NewGCMWithRandomNonce(block)
		id := sha256.Sum256(append([]byte("quorate secret key id\x00"), raw...))
		keys = append(keys, key{line + "\n", id[:idSize], aead})
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("the file has no key")
	}
	return keys, nil
}

// find returns the key whose id starts a value.
func find(keys []key, value []byte) (key, bool) {
	for _, k := range keys {
		if bytes.HasPrefix(value, k.id) {
			return k, true
		}
	}
	return key{}, false
}

func (k key) encrypt(column string, row any, secret []byte) []byte {
	return k.aead.Seal(slices.Clone(k.id), nil, secret, binding(column, row))
}

// binding returns the associated data of a value.
func binding(column string, row any) []byte { return fmt.Appendf(nil, "%s\x00%v", column, row) }
