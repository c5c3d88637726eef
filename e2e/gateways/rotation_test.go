//go:build e2e

package gateways

import (
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestRotation runs nginx with ssl_crl, which checks the whole chain, while the operator replaces its issuer and its
// root.
func TestRotation(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	s := newSite(t, "nginx")
	s.up("--members", "1")
	s.application()
	s.run(`install_files; deliver OLD NEW; enrol OLD`)
	s.replacements = append(s.replacements, "ssl_ocsp leaf;", "ssl_crl "+s.path("etc/quorate/trust/crl.pem")+";",
		`"bundle":`, `"crls": "`+s.path("etc/quorate/trust/crl.pem")+`", "ca_dir": "x509ca", "bundle":`)
	s.write("daemon.pid", "")
	s.nginx("nginx-ocsp")
	s.eventually(`cat daemon.pid`, `^\d+ ok$`)
	s.gateway("nginx-ocsp")
	get := func(device string) string {
		return `curl -sS --cacert etc/quorate/tls/own.crt --cert ` + device + `/op.pem --key ` + device +
			`/op.key https://127.0.0.1:$PORT/`
	}
	s.eventually(get("OLD"), `^welcome`)

	const issuer = `id_of() { openssl x509 -in $1 -outform DER | sha256sum | cut -c1-16; }; svc=q/services/op-one; `
	s.run(issuer +
		`quorate authority root rotate --root $svc/root.pem --root-key $svc/offline/root.key --http-url $OP_ONE_HTTP --name "Root 2" root-2
		quorate authority root install root-2.pem root-2-cross.pem root-2.crl
		quorate authority issuer request --config $svc/quorate.json --key $svc/state/ca-2.key --name "CA 2" --out ca-2.csr
		quorate authority root sign --root root-2.pem --root-key root-2.key --http-url $OP_ONE_HTTP --out ca-2.pem ca-2.csr
		quorate authority issuer add --config $svc/quorate.json --key $svc/state/ca-2.key --chain ca-2.pem $OPERATOR
		quorate authority issuer default $(id_of ca-2.pem); enrol NEW`)
	s.eventually(get("NEW"), `^welcome`)
	s.expect(get("OLD"), `^welcome`)
	s.expect(`ls etc/quorate/x509ca | wc -l`, `^4 ok`)

	s.run(issuer + `quorate authority issuer retire --force $(id_of $svc/state/chain.pem)`)
	s.eventually(get("OLD"), `400 The SSL certificate error`)
	s.expect(get("NEW"), `^welcome`)
	s.expect(`ls etc/quorate/x509ca | wc -l`, `^2 ok`)
}
