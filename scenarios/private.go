package scenarios

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"

	"github.com/quorate-pki/quorate/internal/durable"
)

// WritePrivate stores v as JSON in a file that only its owner can read. The file is replaced as a whole, and is
// durable when WritePrivate returns nil. Adapters keep the bodies and salts of sealed data this way.
func WritePrivate(path string, v any) error {
	dir := filepath.Dir(path)
	file, err := os.CreateTemp(dir, "new-")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	if err := errors.Join(json.NewEncoder(file).Encode(v), file.Sync(), file.Close()); err != nil {
		return err
	}
	if err := os.Rename(file.Name(), path); err != nil {
		return err
	}
	return durable.SyncDir(dir)
}
