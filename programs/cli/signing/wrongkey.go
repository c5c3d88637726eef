package signing

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ledger/record"
)

// NeedsGovernanceKey returns the message for an admin key that was given in place of a governance key. file is where
// the admin key was read from.
func NeedsGovernanceKey(file string) string {
	return wrongKey(file, "an admin key", "a governance key", "governance.key")
}

// NeedsAdminKey is the reverse of [NeedsGovernanceKey].
func NeedsAdminKey(file string) string {
	return wrongKey(file, "a governance key", "an admin key", "admin.key")
}

// wrongKey names the path of the right key if it lies next to the given one, as it does in the folder offline.
func wrongKey(file, is, needed, neededName string) string {
	if keystore.IsURI(file) { // A URI may contain a PIN.
		return fmt.Sprintf("The signer is %s, but this command needs %s.", is, needed)
	}
	message := fmt.Sprintf("%s is %s, but this command needs %s", file, is, needed)
	right := filepath.Join(filepath.Dir(file), neededName)
	if _, err := os.Stat(right); err != nil {
		return fmt.Sprintf("%s, such as %s.", message, neededName)
	}
	return fmt.Sprintf("%s. Use --signer %s.", message, right)
}

// Files returns the files or KMS URIs from which the session's keys were read.
func (s *Session) Files() []string { return s.flags.Signers }

// WrongKey returns the result of [NeedsAdminKey] if the session's first key is a governance key, and otherwise "".
func (s *Session) WrongKey() string {
	if len(s.Keys) == 0 {
		return ""
	}
	key, err := s.Client.Registry().Key(s.Ctx, s.Keys[0].KeyID())
	if err != nil || key.Role != record.KeyRoleGovernance {
		return ""
	}
	return NeedsAdminKey(s.flags.Signers[0])
}
