package proxy

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/quorate-pki/quorate/internal/cli"
)

// lifeVerbs are the steps in the life of a device.
func lifeVerbs() []verb {
	step := []string{"channel", "records", "receipts", "history", "transactions"}
	return []verb{
		{"transfer", "device transfer", (*world).published, (*world).handedOn, step, true, lives("held by op-one")},
		{"accept", "device accept", (*world).offered, (*world).accepting, append(step, "devices", "many receipts"), true, lives("held by op-one")},
		{"claim", "device claim", (*world).delivered, func(w *world, c string) []string {
			return append(w.operator(), "--device-key", keyBeside(c), c)
		}, step, true, lives("held by op-one; activated at log index")},
		{"return", "device return", (*world).delivered, func(w *world, c string) []string { return append(w.operator(), c) }, step, true,
			lives("held by acme-cells, its owner")},
		{"retire", "device retire", (*world).published, (*world).admins, step, true, lives("held by acme-cells, its owner; retired")},
		{"rekey", "device rekey", (*world).worn, (*world).rekeyed, step, true, func(w *world, cert, _ string) bool {
			return stands(cli.ExitNo)(w, cert, "") && stands(cli.ExitYes)(w, nextTo(cert), "")
		}},
	}
}

// lives is a verb's holds: so the history of the device ends.
func lives(now string) func(w *world, cert, out string) bool {
	return func(w *world, cert, _ string) bool {
		_, out := w.run(w.node, "history", cert) // of one that is retired it is a no
		return strings.Contains(out, "now          "+now)
	}
}

// keyBeside is the key file of a certificate that worn made.
func keyBeside(cert string) string { return filepath.Join(filepath.Dir(cert), "key.pem") }

// nextTo is the certificate over the next key of a device.
func nextTo(cert string) string { return filepath.Join(filepath.Dir(cert), "next", "cert.pem") }

// worn makes a device with its key and the next one, and publishes its certificate.
func (w *world) worn() string {
	w.t.Helper()
	dir := w.place()
	for _, to := range []string{dir, filepath.Join(dir, "next")} {
		w.local("device", "new", "--org", "acme-cells", "--serial", fmt.Sprintf("ACME-%d", w.serial), "--out", to)
	}
	cert := filepath.Join(dir, "cert.pem")
	w.must("submit", w.line(cert)...)
	return cert
}

func (w *world) rekeyed(cert string) []string {
	return w.line("--signer", keyBeside(cert), "--new", nextTo(cert), "--new-key", keyBeside(nextTo(cert)), cert)
}

// delivered hands a device on to an operator.
func (w *world) delivered() string {
	w.t.Helper()
	cert := w.worn()
	w.must("device transfer", w.handedOn(cert)...)
	return cert
}

func (w *world) operator() []string {
	dir := filepath.Join(w.dir, "orgs", "op-one")
	return []string{"--signer", filepath.Join(dir, "admin-1.key"), "--signer", filepath.Join(dir, "admin-2.key")}
}

// offered makes an offer of a device to an operator.
func (w *world) offered() string {
	w.t.Helper()
	cert := w.published()
	w.must("device transfer", append(w.admins(cert), "--to", "op-one", "--offer", cert+".offer")...)
	return cert
}

func (w *world) accepting(cert string) []string { return append(w.operator(), cert+".offer") }
