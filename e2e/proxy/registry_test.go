package proxy

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/quorate-pki/quorate/internal/cli"
)

// registryVerbs are the verbs of what organisations do with what is theirs.
func registryVerbs() []verb {
	signed := []string{"channel", "records", "many receipts", "receipts", "transactions"}
	unasked := []string{"channel", "receipts", "transactions"} // by the id of the key
	return []verb{
		{"org list", "org list", (*world).published, bare, []string{"records", "many receipts"}, false, byLines},
		{"org agree", "org agree", (*world).keyPair, func(w *world, key string) []string {
			return []string{"--org", "acme-cells", "--out", key + ".admin", key + ".key"}
		}, []string{"records", "many receipts"}, true, nil},
		{"org admins", "org admins", (*world).joining, func(w *world, org string) []string {
			return append(w.ofVendor(org), "--org", org, "--needed", "1", "--of", "2", "--add", w.vendorFile(org, "admin-2.admin"))
		}, signed, true, logged((*world).administers)},
		{"org cutoff", "org cutoff", (*world).vendor, func(w *world, org string) []string { return append(w.ofVendor(org), org) }, signed, true,
			logged(func(w *world, org string) []string {
				return []string{`"scope":"organisation","target":"` + w.org(org) + `"`}
			})},

		{"namespace list", "namespace list", (*world).published, bare, []string{"records", "many receipts"}, true, byLines},
		{"namespace delegate", "namespace delegate", (*world).part, (*world).delegating, signed, true, logged(func(w *world, part string) []string {
			return []string{`"owner":"` + w.org("op-one") + `"`, `"value":"` + part + `"`, `"parent":"` + w.namespace("group.example") + `"`}
		})},
		{"namespace takeback", "namespace takeback", (*world).delegated, func(w *world, part string) []string { return w.admins("dns:" + part) }, signed, true,
			logged(func(w *world, part string) []string {
				return []string{`"namespace":"` + w.namespace(part) + `","action":"end"`}
			})},

		{"line list", "line list", (*world).published, bare, []string{"records", "many receipts"}, true, byLines},
		{"line register", "line register", (*world).keyPair, (*world).lining, signed, true, logged(func(w *world, key string) []string {
			return []string{`"id":"` + w.keyID(key) + `","owner":"` + w.org("acme-cells") + `","namespaces":["` + w.namespace("ACME-") + `","` + w.namespace("acme-cells.example") + `"]`}
		})},
		{"line cutoff", "line cutoff", (*world).lined, func(w *world, key string) []string { return w.admins(key + ".pub") }, unasked, true,
			logged(func(w *world, key string) []string {
				return []string{`"scope":"line-key","target":"` + w.keyID(key) + `"`}
			})},

		{"ca list", "ca list", func(w *world) string { w.registered(); return "" }, bare, []string{"records", "many receipts"}, true, byLines},
		{"ca register", "ca register", (*world).retired, (*world).vouching, signed, true, logged(func(w *world, path string) []string {
			return []string{`"owner":"` + w.org("acme-cells") + `","namespaces":["` + w.namespace("ACME-") + `"]`}
		})},
		{"ca retire", "ca retire", (*world).vouches, func(w *world, path string) []string {
			return append([]string{"--key", path + ".key"}, w.admins(path)...)
		}, signed, true,
			logged(func(w *world, _ string) []string {
				return []string{`"owner":"` + w.org("acme-cells") + `","namespaces":[]`}
			})},
		{"ca responders", "ca responders", func(w *world) string { w.registered(); return w.caFile() }, func(_ *world, path string) []string {
			return []string{"--key", path + ".key", path}
		}, []string{"records", "entries", "epoch", "delegations", "ocsp"}, true, nil},
		{"ca cutoff", "ca cutoff", (*world).owned, func(w *world, path string) []string {
			return append(w.ofVendor(filepath.Base(filepath.Dir(path))), path)
		}, unasked, true, logged(func(w *world, path string) []string {
			id, err := cli.CANamed(path)
			if err != nil {
				w.t.Fatal(err)
			}
			return []string{fmt.Sprintf(`"scope":"ca","target":"%x"`, id)}
		})},
	}
}

// byLines reports whether each row of a list is also one of the honest node's, or is marked as unverified. It ignores the
// width of the columns, and the used quota, which is never verified.
func byLines(w *world, about, out string) bool {
	used, spaces := regexp.MustCompile(` \d+/`), regexp.MustCompile(` +`)
	plain := func(s string) string { return spaces.ReplaceAllString(used.ReplaceAllString(s, " /"), " ") }
	honest := ""
	for _, list := range []string{"org list", "namespace list", "line list", "ca list"} {
		honest += plain(w.must(list))
	}
	for line := range strings.Lines(out) {
		if !strings.Contains(line, "  unverified: ") && !strings.Contains(honest, plain(line)) {
			return false
		}
	}
	return true
}

// keyPair makes a key, and returns the name of its files.
func (w *world) keyPair() string {
	w.t.Helper()
	name := w.place()
	w.local("key", "new", name)
	return name
}

func (w *world) keyID(name string) string {
	w.t.Helper()
	id, err := cli.KeyNamed(name + ".pub")
	if err != nil {
		w.t.Fatal(err)
	}
	return fmt.Sprintf("%x", id)
}

// vendor is an organisation with one admin, to which nothing happened yet.
func (w *world) vendor() string {
	w.t.Helper()
	if len(w.vendors) == 0 {
		var operations []string
		for range 8 {
			w.serial++
			name := fmt.Sprintf("vendor-%d", w.serial)
			key := w.vendorFile(name, "admin-1")
			w.local("key", "new", key)
			operations = append(operations, fmt.Sprintf(`{"organisation": {"name": %q, "legal_name": "V", "roles": ["vendor"], "admins": [%q], "admins_needed": 1}}`, name, key+".pub"))
			w.vendors = append(w.vendors, name)
		}
		w.granted(strings.Join(operations, ", "))
	}
	name := w.vendors[0]
	w.vendors = w.vendors[1:]
	return name
}

func (w *world) vendorFile(org, name string) string { return filepath.Join(w.dir, "orgs", org, name) }

func (w *world) ofVendor(org string) []string {
	return []string{"--signer", w.vendorFile(org, "admin-1.key")}
}

// joining is a vendor that somebody agreed to be an admin of.
func (w *world) joining() string {
	w.t.Helper()
	org := w.vendor()
	w.local("key", "new", w.vendorFile(org, "admin-2"))
	w.must("org agree", "--org", org, "--out", w.vendorFile(org, "admin-2.admin"), w.vendorFile(org, "admin-2.key"))
	return org
}

func (w *world) administers(org string) []string {
	return []string{fmt.Sprintf(`"organisation":%q,"admins":[%q,%q],"admins_needed":1`, w.org(org), w.keyID(w.vendorFile(org, "admin-1")), w.keyID(w.vendorFile(org, "admin-2")))}
}

// part names a part of a namespace that may be delegated.
func (w *world) part() string {
	w.t.Helper()
	if w.namespace("group.example") == "" {
		w.granted(`{"namespace": {"owner": "acme-cells", "type": "dns", "value": "group.example", "delegable": true}}`)
	}
	w.serial++
	return fmt.Sprintf("p%d.group.example", w.serial)
}

func (w *world) delegating(part string) []string {
	return append(w.admins(part), "op-one", "--parent", "dns:group.example")
}

func (w *world) delegated() string {
	w.t.Helper()
	part := w.part()
	w.must("namespace delegate", w.delegating(part)...)
	return part
}

func (w *world) lining(key string) []string {
	return append(w.admins(key+".key"), "--org", "acme-cells", "--namespace", "serial:ACME-", "--namespace", "dns:acme-cells.example")
}

func (w *world) lined() string {
	w.t.Helper()
	key := w.keyPair()
	w.must("line register", w.lining(key)...)
	return key
}

// retired is a CA that vouches for nothing.
func (w *world) retired() string {
	w.t.Helper()
	path := w.vouches()
	w.must("ca retire", append([]string{"--key", path + ".key"}, w.admins(path)...)...)
	return path
}

// owned is the CA of a vendor.
func (w *world) owned() string {
	w.t.Helper()
	org := w.vendor()
	path := w.vendorFile(org, "ca.pem")
	w.authority(path)
	w.must("ca register", append(w.ofVendor(org), "--key", path+".key", path)...)
	return path
}

func (w *world) vouching(path string) []string {
	return append([]string{"--key", path + ".key", "--namespace", "ACME-"}, w.admins(path)...)
}

// vouches is a CA that vouches for a namespace. It is one for all: an organisation may have so many only.
func (w *world) vouches() string {
	w.t.Helper()
	path := filepath.Join(w.dir, "another-ca.pem")
	if _, err := os.Stat(path); err != nil {
		w.authority(path)
	}
	w.run(w.node, "ca register", w.vouching(path)...) // it may vouch already
	return path
}
