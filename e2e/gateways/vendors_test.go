//go:build e2e

package gateways

import (
	"os"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestTwoVendors connects a sensor, whose certificate is from its vendor's CA, to another vendor's self-issued small
// cell. Neither has a CA certificate, and each asks only its own node. Each then refuses the other: the cell
// when the sensor is revoked, and the sensor when the cell's whole batch is.
func TestTwoVendors(t *testing.T) {
	testtier.Soak(t)
	cell, sensor := newSite(t, "nginx"), newSite(t)
	cell.up("--members", "2", "--no-services")
	testkit.Check(t, os.Symlink(cell.path("q"), sensor.path("q")))
	sensor.useNode(1)

	const directories = `mkdir -p etc/quorate/tls run/quorate-gateway; cp $QUORATE_POLICY etc/quorate/policy; `
	const bolt = `BOLT=$(printf -- '--signer %s ' q/orgs/bolt-sensors/admin-*.key); `
	cell.run(directories + `
		quorate batch new --org acme-cells --range ACME-1..ACME-2 --signer q/orgs/acme-cells/line.key --out lot.batch --key-archive keys.tar
		quorate batch submit --signer q/orgs/acme-cells/service.key --receipts lot.receipts lot.batch
		quorate batch receipt --receipts lot.receipts --out shipped ACME-1
		cp shipped/ACME-1.pem etc/quorate/tls/own.crt
		tar -xOf keys.tar --wildcards '*ACME-1*key*' > etc/quorate/tls/own.key`)
	sensor.run(directories + bolt + `
		NEW="openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -config /dev/null -addext subjectKeyIdentifier=hash"
		$NEW -keyout ca.key -out ca.pem -subj '/CN=Bolt CA' -addext basicConstraints=critical,CA:TRUE -addext keyUsage=critical,keyCertSign
		quorate org ca register --key ca.key $BOLT --namespace BOLT- --namespace bolt-sensors.example ca.pem
		$NEW -CA ca.pem -CAkey ca.key -keyout etc/quorate/tls/own.key -out etc/quorate/tls/own.crt -subj /serialNumber=BOLT-1 \
			-addext keyUsage=critical,digitalSignature -addext extendedKeyUsage=clientAuth -addext authorityKeyIdentifier=keyid:always \
			-addext subjectAltName=DNS:bolt-1.bolt-sensors.example
		quorate cert submit --profile iot --ca ca.pem --signer etc/quorate/tls/own.key etc/quorate/tls/own.crt`)

	cell.application()
	cell.gateway("device-to-device")
	cell.nginx("nginx-forward-auth")
	sensor.gateway("device-to-device")
	sensor.install("device-to-device/connect.sh", "connect.sh")
	connect := `sh connect.sh 127.0.0.1:` + cell.port
	const welcome = `^welcome \[did:quorate:quorate.example:device:bolt-sensors:BOLT-1\] \[bolt-sensors\]`
	sensor.eventually(connect, welcome)

	sensor.run(bolt + `quorate cert revoke $BOLT etc/quorate/tls/own.crt`)
	sensor.eventually(connect, `error: 403 failed$`)
	cell.run(`quorate batch revoke $VENDOR lot.batch`)
	sensor.eventually(connect, `403.*the peer is refused`)
}
