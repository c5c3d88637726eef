package keystore

import "testing"

// TestEndlessFiles uses names with which an admin of the service could exhaust its memory.
func TestEndlessFiles(t *testing.T) {
	for _, path := range []string{"/proc/self/pagemap", "/dev/zero"} {
		if _, err := Open(path); err == nil {
			t.Errorf("%s is accepted as a key", path)
		}
		if _, err := passphrase("softkms:path=ca.key;pin-source="+path, "ca.key"); err == nil {
			t.Errorf("%s is accepted as a passphrase", path)
		}
	}
}
