package input

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"

	"github.com/quorate-pki/quorate/internal/durable"
)

// WritePrivate creates a file that only its owner can read. It never replaces an existing file.
func WritePrivate(path string, data []byte) error {
	err := durable.Create(path, data, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return Usage(fmt.Errorf("%s exists; remove it or choose another name", path))
	} else if err != nil {
		return Usage(err)
	}
	return nil
}

// WritePrivateJSON is like WritePrivate, but writes a value as indented JSON.
func WritePrivateJSON(path string, v any) error {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return WritePrivate(path, append(data, '\n'))
}

// ReadJSON reads a file of at most 64 KiB into v, with the rules of StrictJSON. Every error is a usage error.
func ReadJSON(path string, v any) error {
	data, err := ReadSmall(path, 64<<10)
	if err != nil {
		return Usage(err)
	}
	if err := StrictJSON(data, v); err != nil {
		return Usage(fmt.Errorf("%s: %w", path, err))
	}
	return nil
}
