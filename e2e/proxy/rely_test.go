//go:build e2e

package proxy

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

// relyCases returns the cases for a relying party's commands, which read the trust policy and certificate statuses.
func relyCases() []commandCase {
	return []commandCase{
		{"status", "cert status", (*world).published, plain, []string{"certificates", "many receipts", "status"}, false,
			statusExits(cli.ExitYes)},
		{"status of a list", "cert status", (*world).published, func(_ *world, c string) []string {
			return []string{c, c}
		},
			[]string{"certificates", "many receipts", "many statuses"}, true, statusExits(cli.ExitYes)},
		{"history", "cert history", (*world).published, plain, []string{"certificate history", "history"},
			false, statusExits(cli.ExitYes)},
		{"history by a CA", "cert history", (*world).publishIssued, plain, []string{"certificate history", "history"},
			true, statusExits(cli.ExitYes)},
		{"policy fetch", "policy fetch", (*world).newPath, (*world).fetchPolicyArgs,
			[]string{"records", "entries", "epoch"}, false, policyMatches},
		{"policy update", "policy update", (*world).policyCopy, func(w *world, path string) []string {
			return []string{"--policy", path}
		},
			[]string{"records", "entries", "epoch"}, true, policyMatches},
		{"policy responders", "policy responders", (*world).newPath, func(w *world, path string) []string {
			return []string{"--out", remove(w.t, path)}
		},
			[]string{"records", "entries", "epoch", "ocsp"}, true, responderMatches},
		{"cert snapshot fetch", "cert snapshot fetch", (*world).snapshot, (*world).pullSnapshotArgs,
			[]string{"snapshot"}, false, (*world).snapshotVerifies},
	}
}

// fetchPolicyArgs returns the arguments that fetch a first trust policy, with fingerprints confirmed by two members.
func (w *world) fetchPolicyArgs(path string) []string {
	w.t.Helper()
	p, err := input.ReadPolicy(filepath.Join(w.dir, bootstrap.PolicyName))
	if err != nil {
		w.t.Fatal(err)
	}
	return []string{
		"--confirmed", fmt.Sprintf("ca-a=%x", p.Fingerprint()), "--confirmed", fmt.Sprintf("ca-b=%x", p.Fingerprint()),
		"--out", remove(w.t, path),
	}
}

// policyCopy returns a copy of the trust policy that a command may update.
func (w *world) policyCopy() string {
	w.t.Helper()
	path := w.newPath()
	copyFile(w.t, filepath.Join(w.dir, bootstrap.PolicyName), path)
	return path
}

func copyFile(t *testing.T, from, to string) {
	t.Helper()
	data, err := os.ReadFile(from)
	if err == nil {
		err = os.WriteFile(to, data, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// policyMatches reports whether the command wrote the consortium's trust policy, apart from its dates.
func policyMatches(w *world, path, _ string) bool {
	terms := func(path string) []byte {
		data, err := os.ReadFile(path)
		if err != nil {
			return nil
		}
		p, err := tlog.ParsePolicy(data)
		if err != nil {
			return nil
		}
		p.Issued = 0
		p.Expires = 0
		return p.Format()
	}
	wrote := terms(path)
	return len(wrote) > 0 && bytes.Equal(wrote, terms(filepath.Join(w.dir, bootstrap.PolicyName)))
}

// snapshot pulls a snapshot and then publishes a certificate, so that the snapshot is out of date.
func (w *world) snapshot() string {
	w.t.Helper()
	path := w.newPath()
	w.must("cert snapshot fetch", "--out", path+".before")
	w.published()
	return path
}

// pullSnapshotArgs restores the old snapshot and returns the arguments that update it.
func (w *world) pullSnapshotArgs(path string) []string {
	copyFile(w.t, path+".before", path)
	return []string{"--out", path}
}

func (w *world) snapshotVerifies(path, out string) bool {
	code, checked := run("cert", "snapshot", "verify", "--policy", filepath.Join(w.dir, bootstrap.PolicyName), path)
	return code == cli.ExitYes && strings.HasPrefix(out, checked)
}

// responderMatches reports whether the command wrote the node's responder certificate from the bootstrap.
func responderMatches(w *world, path, _ string) bool {
	wrote, err := os.ReadFile(path)
	all, allErr := os.ReadFile(filepath.Join(w.dir, bootstrap.ResponderName))
	return err == nil && allErr == nil && len(wrote) > 0 && bytes.HasPrefix(all, wrote)
}
