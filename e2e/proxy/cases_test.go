//go:build e2e

package proxy

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
)

// A commandCase is one way to run a command.
type commandCase struct {
	name    string
	command string
	prepare func(*world) string                     // creates the command's subject in the required state
	args    func(w *world, subject string) []string // returns the arguments, and removes earlier output files
	classes []string                                // the classes of requests that the command sends

	sampled bool // The case shares its code with another, so the tests run only a sample.

	// verify reports whether the honest node confirms the output of a successful run. If it is nil, the command must
	// print the same with the honest node.
	verify func(w *world, subject, out string) bool
}

// outputIsTrue reports whether the honest node confirms the output of a successful run.
func (v *commandCase) outputIsTrue(w *world, subject, out string) bool {
	if v.verify != nil {
		return v.verify(w, subject, out)
	}
	code, honest := w.run(w.node, v.command, v.args(w, subject)...)
	return code == cli.ExitYes && withoutTimes(out) == withoutTimes(honest)
}

// volatileText matches output that differs between runs. The members attest to a new time every 30 seconds.
var volatileText = regexp.MustCompile(`\d{4}-\d\d-\d\dT[0-9:.]+Z|(?m)^cost .*$`)

func withoutTimes(out string) string { return volatileText.ReplaceAllString(out, "") }

// skips reports whether run number n is left out of the sample.
func (v *commandCase) skips(n int) bool { return v.sampled && n%4 != 0 }

// readOnly reports whether the command changes nothing, so that it can run again on the same subject.
func (v *commandCase) readOnly() bool {
	return !slices.Contains(v.classes, "transactions")
}

// commandCases returns at least one case for every command that talks to a node.
func commandCases() []commandCase {
	return slices.Concat(publishCases(), relyCases(), followCases(), lifecycleCases(), govCases(), ruleCases(),
		registryCases(), evidenceCases())
}

// statusExits returns a check that "quorate cert status" exits with the given code for the certificate.
func statusExits(want int) func(w *world, cert, out string) bool {
	return func(w *world, cert, _ string) bool {
		code, _ := w.run(w.node, "cert status", cert)
		return code == want
	}
}

// entryContains returns a check that the last log entry named in the output has the expected texts at the honest node,
// in its JSON form or in the descriptions of its operations.
func entryContains(fields func(w *world, subject string) []string) func(w *world, subject, out string) bool {
	return func(w *world, subject, out string) bool {
		indexes := regexp.MustCompile(`(?:leaf|log index) ([0-9]+)`).FindAllStringSubmatch(out, -1)
		if len(indexes) == 0 {
			return false
		}
		var page wire.Events
		err := json.Unmarshal(w.get("/v1/main/events?from=%s&wait=0", indexes[len(indexes)-1][1]), &page)
		if err != nil || len(page.Events) == 0 {
			return false
		}
		var event wire.Event
		if json.Unmarshal(page.Events[0], &event) != nil {
			return false
		}
		text := string(page.Events[0])
		for _, o := range event.Operations() {
			text += describe.Operation(o, describe.Names{}).Line() + "\n"
		}
		return !slices.ContainsFunc(fields(w, subject), func(s string) bool { return !strings.Contains(text, s) })
	}
}

func plain(_ *world, subject string) []string { return []string{subject} }

func noArgs(*world, string) []string { return nil }

// newPath returns the path of a file that does not exist.
func (w *world) newPath() string {
	w.serial++
	return filepath.Join(w.dir, "place-"+hex.EncodeToString([]byte{byte(w.serial >> 8), byte(w.serial)}))
}

// remove deletes a file or directory so that a command can write it, and returns its path.
func remove(t *testing.T, path string) string {
	t.Helper()
	if err := os.RemoveAll(path); err != nil {
		t.Fatal(err)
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

// eachRecord calls f for each of the honest node's records of a kind.
func eachRecord[T any](w *world, kind record.Kind, f func(key []byte, v *T)) {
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

// org returns the id of an organisation.
func (w *world) org(name string) (id string) {
	w.t.Helper()
	eachRecord(w, record.KindOrg, func(key []byte, o *record.Org) {
		if o.Name == name {
			id = hex.EncodeToString(key)
		}
	})
	return id
}

// namespace returns the id of the namespace with the given value.
func (w *world) namespace(value string) (id string) {
	w.t.Helper()
	eachRecord(w, record.KindNamespace, func(key []byte, n *record.GrantedNamespace) {
		if n.Value == value {
			id = hex.EncodeToString(key)
		}
	})
	return id
}

// publishCases returns the cases for the commands that publish certificates and change their status.
func publishCases() []commandCase {
	change := []string{"channel", "records", "receipts", "transactions", "many statuses"}
	line := func(w *world, c string) []string { return w.line(c) }
	return []commandCase{
		{"cert submit", "cert submit", (*world).device, line,
			[]string{"channel", "transactions", "receipts", "many receipts"}, false, statusExits(cli.ExitYes)},
		{"submit again", "cert submit", (*world).published, line,
			[]string{"channel", "transactions", "receipts", "certificates", "many receipts", "many statuses"}, false,
			statusExits(cli.ExitYes)},
		{"submit by a CA", "cert submit", (*world).newIssuedCert, (*world).submitByCAArgs,
			[]string{"channel", "transactions", "receipts", "many receipts"}, true, statusExits(cli.ExitYes)},
		{"cert revoke", "cert revoke", (*world).published, (*world).admins, change, false, statusExits(cli.ExitNo)},
		{"revoke by the key alone", "cert revoke", (*world).publishWithKeys, func(_ *world, c string) []string {
			return []string{"--signer", keyFileOf(c)}
		},
			[]string{"channel", "receipts", "transactions", "records", "history"}, true, statusExits(cli.ExitNo)},
		{"cert suspend", "cert suspend", (*world).published, line, change, true, statusExits(cli.ExitNo)},
		{"cert resume", "cert resume", (*world).suspended, (*world).admins, change, true, statusExits(cli.ExitYes)},
	}
}
