package cli

import (
	"bytes"
	"crypto"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
)

// OfferPassphrase returns the passphrase for the new keys in a folder's directory "offline", or nil for none. related
// names keys elsewhere that belong with them, such as the one that a new key replaces.
//
// It takes a passphrase from the environment. Otherwise it demands one if a related key or one in the directory is
// encrypted, also with --yes. Without such a key it only offers one, and only at a terminal without --yes.
func OfferPassphrase(cmd *cobra.Command, dir string, related ...string) ([]byte, error) {
	encrypted, err := findEncryptedKey(dir, related)
	if err != nil {
		return nil, input.Usage(err)
	}
	passphrase, given, err := keystore.GivenPassphrase(encrypted)
	if err != nil {
		return nil, input.Usage(fmt.Errorf("reading the passphrase for the new keys in %s: %w", dir, err))
	}
	if given && len(passphrase) == 0 {
		return nil, input.Usage(fmt.Errorf("the passphrase for the new keys in %s is empty; write it into the first line of its file", dir))
	}
	if given {
		return passphrase, nil
	}
	prompt := "Passphrase to protect the keys in " + Printable(dir)
	if encrypted == "" {
		if !WillAsk(cmd) {
			return nil, nil
		}
		return askPassphrase(cmd, prompt+" (empty for none): ")
	}
	passphrase, err = askPassphrase(cmd, prompt+": ")
	if err != nil {
		return nil, err
	}
	if len(passphrase) == 0 {
		return nil, input.Usage(fmt.Errorf("%s is encrypted, so a new key in %s needs a passphrase too; set QUORATE_KEY_PASSPHRASE_FILE, or enter one at a terminal", keystore.Redact(encrypted), dir))
	}
	return passphrase, nil
}

// findEncryptedKey returns the name of an encrypted key among some names or in a directory, or "" if there is none.
func findEncryptedKey(dir string, names []string) (string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", err
	}
	names = slices.Clone(names)
	for _, e := range entries {
		names = append(names, filepath.Join(dir, e.Name()))
	}
	for _, name := range names {
		encrypted, err := keystore.IsEncrypted(name)
		if err != nil {
			return "", err
		}
		if encrypted {
			return name, nil
		}
	}
	return "", nil
}

// PassphraseFor returns the result of [OfferPassphrase] if a name is that of a new key file in a directory "offline".
// It returns nil for any other key, because a daemon or a device may have to read that.
func PassphraseFor(cmd *cobra.Command, name string, related ...string) ([]byte, error) {
	file := keystore.File(name)
	if file == "" {
		return nil, nil
	}
	_, err := os.Lstat(file)
	if err == nil {
		return nil, nil // The key is not new.
	}
	if !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	offline, err := offlineAround(filepath.Dir(file))
	if err != nil {
		return nil, err
	}
	if offline == "" {
		return nil, nil
	}
	return OfferPassphrase(cmd, offline, related...)
}

// offlineAround returns the directory "offline" that a directory is or lies in, or "" if there is none.
func offlineAround(dir string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	// The search ends at "state", because a whole folder may be below a directory that is called "offline".
	for ; dir != filepath.Dir(dir) && filepath.Base(dir) != "state"; dir = filepath.Dir(dir) {
		if filepath.Base(dir) == "offline" {
			return dir, nil
		}
	}
	return "", nil
}

// CheckPlainKeysAllowed refuses a directory in which [PassphraseFor] would encrypt a new key. A command calls it before
// it writes private keys that cannot get that passphrase. The directory need not exist.
func CheckPlainKeysAllowed(dir string) error {
	offline, err := offlineAround(dir)
	if err != nil {
		return err
	}
	if offline == "" {
		return nil
	}
	encrypted, err := findEncryptedKey(offline, nil)
	if err != nil {
		return err
	}
	if encrypted != "" {
		return fmt.Errorf("the new keys in %s would not be encrypted, but %s is", dir, encrypted)
	}
	_, given, _ := keystore.GivenPassphrase("") // One that cannot be read counts too.
	if given {
		return fmt.Errorf("the new keys in %s would not be encrypted, but a passphrase is set for that directory", dir)
	}
	return nil
}

// EnsureKey opens a key by its path or KMS URI. If there is none, it generates a P-256 key, which gets the passphrase
// from [PassphraseFor].
func EnsureKey(cmd *cobra.Command, name string, related ...string) (crypto.Signer, error) {
	if err := input.RemoveEmpty(name); err != nil {
		return nil, err
	}
	key, openErr := keystore.Open(name)
	if openErr == nil {
		return key, nil
	}
	passphrase, err := PassphraseFor(cmd, name, related...)
	if err != nil {
		return nil, err
	}
	key, err = keystore.CreateEncrypted(name, profile.P256, passphrase)
	if errors.Is(err, os.ErrExist) {
		return nil, openErr
	}
	return key, err
}

// askPassphrase asks for a new passphrase, twice and without echo. It returns nil if the user enters none, or if
// standard input is not a terminal.
func askPassphrase(cmd *cobra.Command, prompt string) ([]byte, error) {
	in, ok := terminal(cmd).(*os.File)
	if !ok {
		return nil, nil
	}
	for {
		first, err := readSecret(cmd, in, prompt)
		if err != nil {
			return nil, err
		}
		if len(first) == 0 {
			return nil, nil
		}
		second, err := readSecret(cmd, in, "Repeat it. Nobody can recover the keys without it: ")
		if err != nil {
			return nil, err
		}
		if bytes.Equal(first, second) {
			return first, nil
		}
		PrintLine(cmd.ErrOrStderr(), "The two passphrases differ.")
	}
}

// readSecret prompts for one line, which the terminal does not show. After Ctrl-C, it switches the echo on again.
func readSecret(cmd *cobra.Command, in *os.File, prompt string) ([]byte, error) {
	before, err := term.GetState(int(in.Fd()))
	if err != nil {
		return nil, err
	}
	fmt.Fprint(cmd.ErrOrStderr(), prompt)
	defer fmt.Fprintln(cmd.ErrOrStderr())
	answer := make(chan []byte, 1)
	go func() {
		defer close(answer)
		if line, err := term.ReadPassword(int(in.Fd())); err == nil {
			answer <- line
		}
	}()
	select {
	case line, ok := <-answer:
		if ok {
			return line, nil
		}
	case <-cmd.Context().Done():
		_ = term.Restore(int(in.Fd()), before) // The command ends in any case.
	}
	return nil, errCancelled
}
