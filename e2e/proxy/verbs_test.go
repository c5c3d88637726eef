package proxy

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// verb is one use of a command.
type verb struct {
	name    string
	command string
	prepare func(*world) string                   // makes what it is about, in the state that it needs
	args    func(w *world, about string) []string // of one run; they make way for the files that it writes
	classes []string                              // what it asks the node for

	sampled bool // the same code as another verb: a sample is taken

	// holds reports whether what the command said yes to is so at the honest node. nil: it says the same of that one.
	holds func(w *world, about, out string) bool
}

// so is holds, whatever the verb.
func (v *verb) so(w *world, about, out string) bool {
	if v.holds != nil {
		return v.holds(w, about, out)
	}
	code, honest := w.run(w.node, v.command, v.args(w, about)...)
	return code == cli.ExitYes && timeless(out) == timeless(honest)
}

// moments are what differs from one run to the next: members sign a new time every 30 seconds.
var moments = regexp.MustCompile(`\d{4}-\d\d-\d\dT[0-9:.]+Z|(?m)^cost .*$`)

func timeless(out string) string { return moments.ReplaceAllString(out, "") }

// skips reports whether a run is left out, of those that a test numbers.
func (v *verb) skips(n int) bool {
	switch short := testing.Short(); {
	case v.sampled && short:
		return n%16 != 0
	case v.sampled, short:
		return n%4 != 0
	}
	return false
}

// asks reports whether a verb only asks: it may be asked again about the same.
func (v *verb) asks() bool {
	return !slices.Contains(v.classes, "transactions") && !slices.Contains(v.classes, "evidence")
}

// verbs are all commands that talk to nodes, and some of them more than once.
func verbs() []verb {
	return slices.Concat(publishVerbs(), relyVerbs(), followVerbs(), lifeVerbs(), govVerbs(), ruleVerbs(), channelVerbs(), registryVerbs(), evidenceVerbs())
}

// stands is a verb's holds: quorate status exits so.
func stands(want int) func(w *world, cert, out string) bool {
	return func(w *world, cert, _ string) bool {
		code, _ := w.run(w.node, "status", cert)
		return code == want
	}
}

// logged is a verb's holds: the leaf that it names last says, at the honest node, what was meant.
func logged(meant func(w *world, about string) []string) func(w *world, about, out string) bool {
	return func(w *world, about, out string) bool {
		leaves := regexp.MustCompile(`(?:leaf|log index) ([0-9]+)`).FindAllStringSubmatch(out, -1)
		if len(leaves) == 0 {
			return false
		}
		var page wire.Events
		if err := json.Unmarshal(w.get("/v1/main/events?from=%s&wait=0", leaves[len(leaves)-1][1]), &page); err != nil || len(page.Events) == 0 {
			return false
		}
		return !slices.ContainsFunc(meant(w, about), func(s string) bool { return !bytes.Contains(page.Events[0], []byte(s)) })
	}
}

func plain(_ *world, about string) []string { return []string{about} }

func bare(*world, string) []string { return nil }

// place is the path of a file that is not there.
func (w *world) place() string {
	w.serial++
	return filepath.Join(w.dir, "place-"+hex.EncodeToString([]byte{byte(w.serial >> 8), byte(w.serial)}))
}

// gone makes way for a file, or a directory, that a command writes.
func (w *world) gone(path string) string {
	w.t.Helper()
	if err := os.RemoveAll(path); err != nil {
		w.t.Fatal(err)
	}
	return path
}

func (w *world) write(name, text string) string {
	w.t.Helper()
	path := filepath.Join(w.dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		w.t.Fatal(err)
	}
	return path
}

// local runs a command that talks to no node.
func (w *world) local(args ...string) {
	w.t.Helper()
	if code, out := run(args...); code != cli.ExitYes {
		w.t.Fatalf("quorate %v: exit %d\n%s", args, code, out)
	}
}

// registered hands over the records of a kind that the honest node has.
func registered[T any](w *world, kind ledger.RecordKind, f func(key []byte, v *T)) {
	w.t.Helper()
	c, err := client.New(client.Config{Nodes: []string{w.node}})
	if err != nil {
		w.t.Fatal(err)
	}
	for rec, err := range c.Records(context.Background(), kind, nil, nil) {
		v := new(T)
		if err == nil {
			err = ledger.Decode(rec.Value, v)
		}
		if err != nil {
			w.t.Fatal(err)
		}
		f(rec.Key, v)
	}
}

// org is the id of an organisation.
func (w *world) org(name string) (id string) {
	w.t.Helper()
	registered(w, ledger.RecordOrg, func(key []byte, o *ledger.OrgRecord) {
		if o.Name == name {
			id = hex.EncodeToString(key)
		}
	})
	return id
}

// namespace is the id of a namespace, by its value.
func (w *world) namespace(value string) (id string) {
	w.t.Helper()
	registered(w, ledger.RecordNamespace, func(key []byte, n *ledger.NamespaceRecord) {
		if n.Value == value {
			id = hex.EncodeToString(key)
		}
	})
	return id
}

// publishVerbs are the verbs of who publishes, and takes back.
func publishVerbs() []verb {
	change := []string{"channel", "records", "receipts", "transactions", "many statuses"}
	line := func(w *world, c string) []string { return w.line(c) }
	return []verb{
		{"submit", "submit", (*world).device, line, []string{"channel", "transactions", "receipts", "many receipts"}, false, stands(cli.ExitYes)},
		{"submit again", "submit", (*world).published, line, []string{"channel", "transactions", "receipts", "certificates", "many receipts", "many statuses"}, false, stands(cli.ExitYes)},
		{"submit by a CA", "submit", (*world).issued, (*world).byCA, []string{"channel", "transactions", "receipts", "many receipts"}, true, stands(cli.ExitYes)},
		{"revoke", "revoke", (*world).published, (*world).admins, change, false, stands(cli.ExitNo)},
		{"revoke by the key alone", "revoke", (*world).worn, func(_ *world, c string) []string { return []string{"--signer", keyBeside(c)} },
			[]string{"channel", "receipts", "transactions", "records", "history"}, true, stands(cli.ExitNo)},
		{"suspend", "suspend", (*world).published, line, change, true, stands(cli.ExitNo)},
		{"resume", "resume", (*world).suspended, (*world).admins, change, true, stands(cli.ExitYes)},
	}
}
