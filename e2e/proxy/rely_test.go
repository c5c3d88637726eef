package proxy

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/quorate-pki/quorate/internal/bootstrap"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// relyVerbs are the verbs of who relies on certificates: what is trusted, and how certificates stand.
func relyVerbs() []verb {
	return []verb{
		{"status", "status", (*world).published, plain, []string{"certificates", "many receipts", "status"}, false, stands(cli.ExitYes)},
		{"status of a list", "status", (*world).published, func(_ *world, c string) []string { return []string{c, c} },
			[]string{"certificates", "many receipts", "many statuses"}, true, stands(cli.ExitYes)},
		{"explain", "explain", (*world).published, plain, []string{"explain"}, false, stands(cli.ExitYes)},
		{"explain by a CA", "explain", (*world).vouched, plain, []string{"explain"}, true, stands(cli.ExitYes)},
		{"history", "history", (*world).published, plain, []string{"records", "receipts", "history"}, false, stands(cli.ExitYes)},
		{"policy fetch", "policy fetch", (*world).place, (*world).confirmed, []string{"records", "entries", "epoch"}, false, trusts},
		{"policy update", "policy update", (*world).ownPolicy, func(w *world, path string) []string { return []string{"--policy", path} },
			[]string{"records", "entries", "epoch"}, true, trusts},
		{"policy responders", "policy responders", (*world).place, func(w *world, path string) []string { return []string{"--out", w.gone(path)} },
			[]string{"records", "entries", "epoch", "ocsp"}, true, ownResponder},
		{"snapshot pull", "snapshot pull", (*world).snapshot, (*world).renewed, []string{"snapshot"}, false, (*world).snapshotted},
	}
}

// confirmed are the arguments by which two members' word makes a first policy.
func (w *world) confirmed(path string) []string {
	w.t.Helper()
	p, err := input.ReadPolicy(filepath.Join(w.dir, bootstrap.PolicyName))
	if err != nil {
		w.t.Fatal(err)
	}
	return []string{"--confirmed", fmt.Sprintf("ca-a=%x", p.Fingerprint()), "--confirmed", fmt.Sprintf("ca-b=%x", p.Fingerprint()), "--out", w.gone(path)}
}

// ownPolicy is a copy of the policy, for who brings it up to date.
func (w *world) ownPolicy() string {
	w.t.Helper()
	path := w.place()
	w.copied(filepath.Join(w.dir, bootstrap.PolicyName), path)
	return path
}

func (w *world) copied(from, to string) {
	w.t.Helper()
	data, err := os.ReadFile(from)
	if err == nil {
		err = os.WriteFile(to, data, 0o600)
	}
	if err != nil {
		w.t.Fatal(err)
	}
}

// trusts is a verb's holds: the policy file that it wrote trusts whom the consortium's does.
func trusts(w *world, path, _ string) bool {
	terms := func(path string) []byte {
		data, err := os.ReadFile(path)
		if err != nil {
			return nil
		}
		p, err := tlog.ParsePolicy(data)
		if err != nil {
			return nil
		}
		p.Expires = 0
		return p.Format()
	}
	wrote := terms(path)
	return len(wrote) > 0 && bytes.Equal(wrote, terms(filepath.Join(w.dir, bootstrap.PolicyName)))
}

// snapshot pulls one, and has the log grow behind it.
func (w *world) snapshot() string {
	w.t.Helper()
	path := w.place()
	w.must("snapshot pull", "--out", path+".before")
	w.published()
	return path
}

// renewed puts the snapshot of before back, for a newer to take its place.
func (w *world) renewed(path string) []string {
	w.copied(path+".before", path)
	return []string{"--out", path}
}

func (w *world) snapshotted(path, out string) bool {
	code, said := run("snapshot", "check", "--policy", filepath.Join(w.dir, bootstrap.PolicyName), path)
	return code == cli.ExitYes && strings.HasPrefix(out, said)
}

// ownResponder is a verb's holds: the file that it wrote is the node's certificate, as the founding made it.
func ownResponder(w *world, path, _ string) bool {
	wrote, err := os.ReadFile(path)
	all, no := os.ReadFile(filepath.Join(w.dir, bootstrap.ResponderName))
	return err == nil && no == nil && len(wrote) > 0 && bytes.HasPrefix(all, wrote)
}
