package member

import (
	"fmt"
	"os"
	"slices"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

// RestoringSuffix turns the path of a configuration file into that of a file that exists until a restore has finished.
const RestoringSuffix = ".restoring"

// CheckRestored returns a usage error if a restore of the configuration file's folder has begun and not finished.
func CheckRestored(config string) error {
	if _, err := os.Lstat(config + RestoringSuffix); err != nil {
		return nil // If the directory is unusable, reading the configuration fails too.
	}
	return input.Usage(fmt.Errorf("%s shows that a restore has not finished; run quorate restore again",
		config+RestoringSuffix))
}

// ReadForRestore is like [ReadConfig] for a folder whose files may be from a backup. It uses no module and no agent. If
// a key file names one, it opens no key at all, and the result cannot run a node.
func ReadForRestore(path string) (*Config, error) {
	return (&configFile{Config{restoring: true}}).read(path)
}

// KeysOpened is false if [ReadForRestore] has left the node's keys alone.
func (c *Config) KeysOpened() bool { return c.keys != nil }

// KeyFiles returns the paths of all key files that the node would read. Some may not exist.
func (c *Config) KeyFiles() (files []string) {
	for _, purpose := range nodePurposes {
		now, next := bootstrap.KeyFiles(c.Keys, purpose)
		files = append(append(files, now), next...)
	}
	return files
}

func (c *Config) mustNotOpenKeys() bool {
	return c.restoring && slices.ContainsFunc(c.KeyFiles(), func(file string) bool {
		return keystore.IsURI(file) || keystore.Reference(file) != ""
	})
}

// CheckForBackup checks the files that a start needs, beyond those that [ReadConfig] has read.
func (c *Config) CheckForBackup() error {
	if _, err := c.readResponder(); err != nil {
		return err
	}
	return c.CheckFiles()
}

// CheckKeysOf checks that the node has each key that its entry in a member set names.
func (c *Config) CheckKeysOf(own *ledger.Member) error {
	for _, purpose := range nodePurposes {
		if c.keys.find(own.Keys[purpose]) == nil {
			file, _ := bootstrap.KeyFiles(c.Keys, purpose)
			return fmt.Errorf("%s is not the key that the node's log names for %s", file, own.Name)
		}
	}
	return nil
}
