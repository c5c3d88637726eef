package scenarios

import (
	"encoding/json"
	"io"

	"github.com/quorate-pki/quorate/internal/durable"
)

// WritePrivate stores v as JSON in a file that only its owner can read. The file is replaced as a whole, and is
// durable when WritePrivate returns nil. Adapters keep the bodies and salts of commitments this way.
func WritePrivate(path string, v any) error {
	return durable.Write(path, 0o600, func(w io.Writer) error { return json.NewEncoder(w).Encode(v) })
}
