package keystore

import (
	"bytes"
	"errors"
	"fmt"
	"os"

	"go.step.sm/crypto/kms/uri"
	"golang.org/x/term"
)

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
		return nil, errors.New("set QUORATE_KEY_PASSPHRASE_FILE or QUORATE_KEY_PASSPHRASE, " +
			"or run the command in a terminal")
	}
	fmt.Fprintf(os.Stderr, "Passphrase for %s: ", path)
	defer fmt.Fprintln(os.Stderr)
	return term.ReadPassword(stdin)
}
