package installation_test

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/operator"
)

// corp describes an operator in a new directory, on free ports.
func corp(t *testing.T) installation.CreateConfig {
	port := testkit.Must(freeport.Range(installation.PortCount))
	return installation.CreateConfig{
		Dir:       filepath.Join(t.TempDir(), "corp"),
		DNS:       "corp.example",
		Addresses: installation.Addresses{Host: "localhost", Port: port},
	}
}

// namesIn returns the names in a directory, with spaces between them.
func namesIn(dir string) string {
	var names []string
	for _, e := range testkit.Must(os.ReadDir(dir)) {
		names = append(names, e.Name())
	}
	return strings.Join(names, " ")
}

func TestCreateRefuses(t *testing.T) {
	type config = installation.CreateConfig
	for want, change := range map[string]func(*config){
		`--dns "com"`:              func(c *config) { c.DNS = "com" },
		`--dns "*.corp.example"`:   func(c *config) { c.DNS = "*.corp.example" },
		`--dns "10.0.0.1"`:         func(c *config) { c.DNS = "10.0.0.1" },
		"at most 100":              func(c *config) { c.DNS = strings.Repeat("a.", 50) + "example" },
		"such as corp.internal":    func(c *config) { c.DNS = "internal" },
		"reserved for mobile":      func(c *config) { c.DNS = "a.3gppnetwork.org" },
		`--host "ca.example:8443"`: func(c *config) { c.Host = "ca.example:8443" },
		`--host "0.0.0.0"`:         func(c *config) { c.Host = "0.0.0.0" },
		`--host ""`:                func(c *config) { c.Host = "" },
		`"Corp" cannot be`:         func(c *config) { c.Organisation = "Corp" },
		`"log" is reserved`:        func(c *config) { c.DNS = "log.example" },
		"add --vendor":             func(c *config) { c.SerialPrefix = "A-" },
		`--serial-prefix "A B"`:    func(c *config) { c.Vendor, c.SerialPrefix = true, "A B" },
		"add --operator":           func(c *config) { c.Vendor, c.CAKey = true, "ca.key" },
		"add --ca-key":             func(c *config) { c.Chain = []*x509.Certificate{{}} },
		"leave out --root-key":     func(c *config) { c.Chain, c.RootKey = []*x509.Certificate{{}}, "root.key" },
		"libkmsp11.so":             func(c *config) { c.Chain, c.CAKey = []*x509.Certificate{{}}, "cloudkms:k" },
		"out of range":             func(c *config) { c.Port = 65530 },
		"is not free": func(c *config) {
			l := testkit.Must(net.Listen("tcp", fmt.Sprint("127.0.0.1:", c.Port+3)))
			t.Cleanup(func() { l.Close() })
		},
	} {
		cfg := corp(t)
		change(&cfg)
		_, err := installation.Create(t.Context(), cfg)
		if _, usage := errors.AsType[input.UsageError](err); !usage || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want a usage error with %q", err, want)
		}
		if left := namesIn(filepath.Dir(cfg.Dir)); left != "" {
			t.Errorf("%s: %s is left behind", want, left)
		}
	}
}

// TestCreateLeavesNothing makes Create fail while its temporary node runs, in a directory that exists.
func TestCreateLeavesNothing(t *testing.T) {
	cfg := corp(t)
	testkit.Check(t, os.Mkdir(cfg.Dir, 0o700))
	broken := cfg
	broken.CAKey = filepath.Join(t.TempDir(), "missing", "ca.key")
	if _, err := installation.Create(t.Context(), broken); err == nil || namesIn(cfg.Dir) != "" {
		t.Errorf("with a key that cannot be created: got %v, and %q in the directory", err, namesIn(cfg.Dir))
	}
	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := installation.Create(interrupted, cfg); err == nil || namesIn(cfg.Dir) != "" {
		t.Errorf("after an interrupt: got %v, and %q in the directory", err, namesIn(cfg.Dir))
	}
}

func TestStage(t *testing.T) {
	dir := t.TempDir()
	testkit.Check(t, os.Mkdir(filepath.Join(dir, "lost+found"), 0o700))
	testkit.Check(t, os.MkdirAll(filepath.Join(dir, ".staging", "new", "left-by-a-crash"), 0o700))
	stage := testkit.Must(installation.Stage(dir, nil))
	refused := func(want string) {
		t.Helper()
		if _, err := installation.Stage(dir, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	refused("another command is creating")
	testkit.Check(t, stage.Commit(new(installation.File)))
	testkit.Check(t, stage.Discard())
	refused("quorate.json exists already")
	if got := namesIn(dir); got != "lost+found offline quorate.json state" {
		t.Errorf("the folder has %s", got)
	}
	testkit.Check(t, os.Remove(filepath.Join(dir, installation.ConfigName)))
	refused("it has state/node/keys")
}

// TestStageWithPassphrase checks that no plain key reaches the disk for offline keys.
func TestStageWithPassphrase(t *testing.T) {
	dir, stick := t.TempDir(), t.TempDir()
	testkit.Check(t, os.Symlink(stick, filepath.Join(dir, installation.OfflineDir)))
	stage := testkit.Must(installation.Stage(dir, []byte("a long passphrase")))
	testkit.Must(operator.EnsureKey(filepath.Join(stage.Dir, installation.AdminKey)))
	if got := namesIn(stick); got != "" {
		t.Errorf("before the keys are encrypted, the stick has %s", got)
	}
	testkit.Check(t, stage.Commit(nil))
	key := testkit.Must(os.ReadFile(filepath.Join(stick, "admin.key")))
	if !strings.Contains(string(key), "ENCRYPTED") || namesIn(stick) != "admin.key" {
		t.Errorf("the stick has %s, and the key begins with %.30s", namesIn(stick), key)
	}
}

func TestChoosePort(t *testing.T) {
	if l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", installation.DefaultPort+1)); err == nil {
		defer l.Close() // Otherwise another program has the port, which is as good.
	}
	if port, err := installation.ChoosePort(0); err != nil || port < installation.DefaultPort+installation.PortCount {
		t.Errorf("got port %d and %v, want a later range", port, err)
	}
}

// outsideState returns the files of a folder that are not below state/, each with the time of its last change.
func outsideState(dir string) (files []string) {
	testkit.Must(0, fs.WalkDir(os.DirFS(dir), ".", func(path string, e fs.DirEntry, err error) error {
		if path == installation.StateDir {
			return fs.SkipDir
		}
		files = append(files, path+" "+testkit.Must(e.Info()).ModTime().Format(time.RFC3339Nano))
		return err
	}))
	return files
}
