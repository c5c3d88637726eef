//go:build e2e

package proxy

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/client/input"
)

// registryCases returns the cases for the commands that manage organisations, namespaces, line keys and CAs.
func registryCases() []commandCase {
	signed := []string{"channel", "records", "many receipts", "receipts", "transactions"}
	// These commands use the key's id and read no records.
	withoutRecords := []string{"channel", "receipts", "transactions"}
	return []commandCase{
		{"org list", "org list", (*world).published, noArgs, []string{"records", "many receipts"}, false, rowsMatch},
		{"org agree", "org agree", (*world).keyPair, func(w *world, key string) []string {
			return []string{"--org", "acme-cells", "--out", key + ".admin", key + ".key"}
		}, []string{"records", "many receipts"}, true, nil},
		{"org update", "org update", (*world).vendorWithNewAdmin, func(w *world, org string) []string {
			return append(w.vendorSigner(org), "--org", org, "--needed", "1", "--of", "2",
				"--add", w.vendorFile(org, "admin-2.admin"))
		}, signed, true, entryContains((*world).adminFields)},
		{"org revoke", "org revoke", (*world).newVendor, func(w *world, org string) []string {
			return append(w.vendorSigner(org), org)
		}, signed, true,
			entryContains(func(w *world, org string) []string {
				return []string{`"scope":"organisation","target":"` + w.org(org) + `"`}
			})},

		{"org namespaces", "org namespaces", (*world).published, noArgs, []string{"records", "many receipts"},
			true, rowsMatch},

		{"org key list", "org key list", (*world).published, noArgs, []string{"records", "many receipts"},
			true, rowsMatch},
		{"org key register", "org key register", (*world).keyPair, (*world).registerLineArgs, signed, true,
			entryContains(func(w *world, key string) []string {
				return []string{"line key of organisation " + w.org("acme-cells") + "; key: " + keyID(w.t, key),
					"suspend; namespace: " + w.namespace("ACME-") +
						"; namespace: " + w.namespace("acme-cells.example") + "; profile"}
			})},
		{"org key revoke", "org key revoke", (*world).registeredLineKey,
			func(w *world, key string) []string { return w.admins(key + ".pub") }, withoutRecords, true,
			entryContains(func(w *world, key string) []string {
				return []string{`"scope":"line-key","target":"` + keyID(w.t, key) + `"`}
			})},

		{"org ca list", "org ca list", func(w *world) string { w.registeredCA(); return "" }, noArgs,
			[]string{"records", "many receipts"}, true, rowsMatch},
		{"org ca register", "org ca register", (*world).retiredCA, (*world).registerCAArgs, signed, true,
			entryContains(func(w *world, path string) []string {
				return []string{
					"CA of organisation " + w.org("acme-cells"),
					"namespace: " + w.namespace("ACME-") + "\n",
				}
			})},
		{"org ca retire", "org ca retire", (*world).endorsingCA, func(w *world, path string) []string {
			return append([]string{"--key", path + ".key"}, w.admins(path)...)
		}, signed, true,
			entryContains(func(w *world, _ string) []string {
				return []string{"CA of organisation " + w.org("acme-cells"), `namespace: "none;`}
			})},
		{"org ca responders", "org ca responders", func(w *world) string { w.registeredCA(); return w.caFile() },
			func(_ *world, path string) []string {
				return []string{"--key", path + ".key", path}
			}, []string{"records", "entries", "epoch", "delegations", "ocsp"}, true, nil},
		{"org ca revoke", "org ca revoke", (*world).vendorCA, func(w *world, path string) []string {
			return append(w.vendorSigner(filepath.Base(filepath.Dir(path))), path)
		}, withoutRecords, true, entryContains(func(w *world, path string) []string {
			id, err := input.CANamed(path)
			if err != nil {
				w.t.Fatal(err)
			}
			return []string{fmt.Sprintf(`"scope":"ca","target":"%x"`, id)}
		})},
	}
}

// rowsMatch reports whether each row of a list is also one of the honest node's, or is marked as unverified. It ignores
// the width of the columns, and the used quota, which is never verified.
func rowsMatch(w *world, subject, out string) bool {
	used, spaces := regexp.MustCompile(` \d+/`), regexp.MustCompile(` +`)
	plain := func(s string) string { return spaces.ReplaceAllString(used.ReplaceAllString(s, " /"), " ") }
	honest := ""
	for _, list := range []string{"org list", "org namespaces", "org key list", "org ca list"} {
		honest += plain(w.must(list))
	}
	for line := range strings.Lines(out) {
		if !strings.Contains(line, "  unverified: ") && !strings.Contains(honest, plain(line)) {
			return false
		}
	}
	return true
}

// keyPair generates a key pair and returns the path of its files, without the extension.
func (w *world) keyPair() string {
	w.t.Helper()
	name := w.newPath()
	w.local("key", "new", name)
	return name
}

func keyID(t *testing.T, name string) string {
	t.Helper()
	id, err := input.KeyNamed(name + ".pub")
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%x", id)
}

// newVendor returns the name of an unused organisation with one admin.
func (w *world) newVendor() string {
	w.t.Helper()
	if len(w.vendors) == 0 {
		var operations []string
		for range 8 {
			w.serial++
			name := fmt.Sprintf("vendor-%d", w.serial)
			key := w.vendorFile(name, "admin-1")
			w.local("key", "new", key)
			operations = append(operations,
				fmt.Sprintf(`{"organisation": {"name": %q, "legal_name": "V", "roles": ["vendor"], "admins": [%q], `+
					`"admins_needed": 1}}`, name, key+".pub"))
			w.vendors = append(w.vendors, name)
		}
		w.enact(strings.Join(operations, ", "))
	}
	name := w.vendors[0]
	w.vendors = w.vendors[1:]
	return name
}

func (w *world) vendorFile(org, name string) string { return filepath.Join(w.dir, "orgs", org, name) }

func (w *world) vendorSigner(org string) []string {
	return []string{"--signer", w.vendorFile(org, "admin-1.key")}
}

// vendorWithNewAdmin returns a vendor for which a second admin has signed their consent.
func (w *world) vendorWithNewAdmin() string {
	w.t.Helper()
	org := w.newVendor()
	w.local("key", "new", w.vendorFile(org, "admin-2"))
	w.must("org agree", "--org", org, "--out", w.vendorFile(org, "admin-2.admin"), w.vendorFile(org, "admin-2.key"))
	return org
}

func (w *world) adminFields(org string) []string {
	return []string{fmt.Sprintf("organisation %s; signatures: 1 of 2 admins; kept key: %s; new key: %s",
		w.org(org), keyID(w.t, w.vendorFile(org, "admin-1")), keyID(w.t, w.vendorFile(org, "admin-2")))}
}

func (w *world) registerLineArgs(key string) []string {
	return append(w.admins(key+".key"), "--org", "acme-cells", "--namespace", "serial:ACME-",
		"--namespace", "dns:acme-cells.example")
}

func (w *world) registeredLineKey() string {
	w.t.Helper()
	key := w.keyPair()
	w.must("org key register", w.registerLineArgs(key)...)
	return key
}

// retiredCA returns the file of a CA that endorses no namespace.
func (w *world) retiredCA() string {
	w.t.Helper()
	path := w.endorsingCA()
	w.must("org ca retire", append([]string{"--key", path + ".key"}, w.admins(path)...)...)
	return path
}

// vendorCA registers a CA for a new vendor and returns its file.
func (w *world) vendorCA() string {
	w.t.Helper()
	org := w.newVendor()
	path := w.vendorFile(org, "ca.pem")
	newCA(w.t, path)
	w.must("org ca register", append(w.vendorSigner(org), "--key", path+".key", path)...)
	return path
}

func (w *world) registerCAArgs(path string) []string {
	return append([]string{"--key", path + ".key", "--namespace", "ACME-"}, w.admins(path)...)
}

// endorsingCA returns the file of a CA that endorses a namespace. The cases share it, because an organisation's CAs are
// limited.
func (w *world) endorsingCA() string {
	w.t.Helper()
	path := filepath.Join(w.dir, "another-ca.pem")
	if _, err := os.Stat(path); err != nil {
		newCA(w.t, path)
	}
	w.run(w.node, "org ca register", w.registerCAArgs(path)...) // This fails if the CA is already registered.
	return path
}
