//go:build e2e

package proxy

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/quorate-pki/quorate/programs/cli"
)

// lifecycleCases returns the cases for the commands of a device's lifecycle.
func lifecycleCases() []commandCase {
	step := []string{"channel", "records", "receipts", "history", "transactions"}
	return []commandCase{
		{"transfer", "device transfer", (*world).published, (*world).transferArgs, step, true,
			historyEndsWith("held by op-one")},
		{"accept", "device accept", (*world).offered, (*world).acceptArgs, append(step, "devices", "many receipts"),
			true, historyEndsWith("held by op-one")},
		{"claim", "device activate", (*world).transferred, func(w *world, c string) []string {
			return append(w.operator(), "--key", keyFileOf(c), c)
		}, step, true, historyEndsWith("held by op-one; activated at log index")},
		{"return", "device return", (*world).transferred, func(w *world, c string) []string {
			return append(w.operator(), c)
		}, step, true,
			historyEndsWith("held by acme-cells, its owner")},
		{"retire", "device retire", (*world).published, (*world).admins, step, true,
			historyEndsWith("held by acme-cells, its owner; retired")},
		{"rekey", "device rekey", (*world).publishWithKeys, (*world).rekeyArgs, step,
			true, func(w *world, cert, _ string) bool {
				return statusExits(cli.ExitNo)(w, cert, "") && statusExits(cli.ExitYes)(w, nextCertOf(cert), "")
			}},
	}
}

// historyEndsWith returns a check that the device's history ends in the given state.
func historyEndsWith(now string) func(w *world, cert, out string) bool {
	return func(w *world, cert, _ string) bool {
		_, out := w.run(w.node, "cert history", cert) // The exit code is not 0 for a retired device.
		return strings.Contains(out, "now          "+now)
	}
}

// keyFileOf returns the key file of a certificate from publishWithKeys.
func keyFileOf(cert string) string { return filepath.Join(filepath.Dir(cert), "key.pem") }

// nextCertOf returns the file of the certificate for a device's next key.
func nextCertOf(cert string) string { return filepath.Join(filepath.Dir(cert), "next", "cert.pem") }

// publishWithKeys generates a device's current and next key, and publishes the certificate for the current one.
func (w *world) publishWithKeys() string {
	w.t.Helper()
	dir := w.newPath()
	for _, to := range []string{dir, filepath.Join(dir, "next")} {
		w.local("device", "new", "--org", "acme-cells", "--serial", fmt.Sprintf("ACME-%d", w.serial), "--out", to)
	}
	cert := filepath.Join(dir, "cert.pem")
	w.must("cert submit", w.line(cert)...)
	return cert
}

func (w *world) rekeyArgs(cert string) []string {
	return w.line("--signer", keyFileOf(cert), "--new-cert", nextCertOf(cert), "--new-key", keyFileOf(nextCertOf(cert)),
		cert)
}

// transferred returns the certificate of a device that was transferred to an operator.
func (w *world) transferred() string {
	w.t.Helper()
	cert := w.publishWithKeys()
	w.must("device transfer", w.transferArgs(cert)...)
	return cert
}

func (w *world) operator() []string {
	dir := filepath.Join(w.dir, "orgs", "op-one")
	return []string{"--signer", filepath.Join(dir, "admin-1.key"), "--signer", filepath.Join(dir, "admin-2.key")}
}

// offered returns the certificate of a device that was offered to an operator.
func (w *world) offered() string {
	w.t.Helper()
	cert := w.published()
	w.must("device transfer", append(w.admins(cert), "--to", "op-one", "--offer", cert+".offer")...)
	return cert
}

func (w *world) acceptArgs(cert string) []string { return append(w.operator(), cert+".offer") }
