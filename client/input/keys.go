package input

import (
	"encoding/pem"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
)

// KeyKinds maps the names of key types on the command line to their algorithms.
func KeyKinds() map[string]profile.KeyKind {
	kinds := map[string]profile.KeyKind{}
	for _, a := range profile.Algorithms() {
		kinds[a.Flag] = a.Kind
	}
	delete(kinds, "p521") // Only a CA's certificate, or one that a CA issued, can have such a key.
	return kinds
}

// KeyKindHelp lists the names of KeyKinds for the description of a flag.
func KeyKindHelp() string {
	return "key type: " + strings.Join(slices.Sorted(maps.Keys(KeyKinds())), ", ")
}

// publicKeyType is the PEM type of a public key (RFC 7468 section 13).
const publicKeyType = "PUBLIC KEY"

// EncodePublic returns a SubjectPublicKeyInfo in PEM.
func EncodePublic(spki []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: publicKeyType, Bytes: spki})
}

// ReadPublic reads a file with one PEM public key and returns its SubjectPublicKeyInfo. The ledger must support the
// key.
func ReadPublic(path string) ([]byte, error) {
	data, err := ReadSmall(path, 16<<10)
	if err != nil {
		return nil, err
	}
	block, rest := pem.Decode(data)
	if block == nil || block.Type != publicKeyType || len(rest) > 0 {
		return nil, Usage(fmt.Errorf("%s is not a PEM public key; export one with quorate key public", path))
	}
	if _, err := profile.ParseSPKI(block.Bytes); err != nil {
		return nil, Usage(fmt.Errorf("%s: %w", path, err))
	}
	return block.Bytes, nil
}

// ReadTrialKeys reads the keys DIR/orgs/ORG/FILE of a consortium that "quorate up" created. org and file may be
// patterns.
func ReadTrialKeys(dir, org, file string) ([]ledger.Signer, error) {
	files, err := filepath.Glob(filepath.Join(dir, "orgs", org, file))
	if err != nil || len(files) == 0 {
		return nil, fmt.Errorf("no key matches orgs/%s/%s", org, file)
	}
	return ReadSigners(files)
}
