package cli

import (
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger"
)

// NewKeyFile is a key to make: NAME.key and NAME.pub.
type NewKeyFile struct {
	Name string // the path without .key or .pub
	Kind profile.KeyKind
}

// MakeKeys makes keys and the directories that they are in, or none where one of the files is there.
func MakeKeys(out io.Writer, files ...NewKeyFile) error {
	for _, f := range files {
		for _, path := range []string{f.Name + ".key", f.Name + ".pub"} {
			if _, err := os.Lstat(path); err == nil {
				return input.Usage(fmt.Errorf("%s is there: no key is overwritten, and none was made", path))
			}
		}
	}
	for _, f := range files {
		key, err := ca.GenerateKey(f.Kind, rand.Reader)
		if err != nil {
			return err
		}
		spki, err := ca.SPKI(key.Public())
		if err != nil {
			return err
		}
		if err := os.MkdirAll(filepath.Dir(f.Name), 0o700); err != nil {
			return input.Usage(err)
		}
		if err := ca.WriteKey(f.Name+".key", key); err != nil {
			return input.Usage(err)
		}
		if err := input.WriteNamed(f.Name+".pub", input.EncodePublic(spki)); err != nil {
			return err
		}
		if _, err := fmt.Fprintf(out, "%s.key  %s.pub  key id %x\n", f.Name, f.Name, ledger.Sum(spki)); err != nil {
			return err
		}
	}
	return nil
}
