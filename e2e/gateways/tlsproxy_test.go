//go:build e2e

package gateways

import (
	"crypto/tls"
	"fmt"
	"testing"
	"time"

	mqtt "github.com/eclipse/paho.mqtt.golang"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

func receive[T any](t *testing.T, what string, c <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(harness.Patience):
		t.Fatalf("timed out waiting for %s", what)
	}
	return v
}

// An mqttDevice is an MQTT client that never reconnects.
type mqttDevice struct {
	mqtt.Client
	lost chan error
}

// connectMQTT connects with a device's operator certificate. Every device claims the same client id and user name.
func (s *site) connectMQTT(url, device string) (*mqttDevice, error) {
	pair, err := tls.LoadX509KeyPair(s.path(device+"/op.pem"), s.path(device+"/op.key"))
	testkit.Check(s.t, err)
	d := &mqttDevice{lost: make(chan error, 1)}
	d.Client = mqtt.NewClient(
		mqtt.NewClientOptions().AddBroker(url).SetClientID("same").SetUsername(didOf("A")).SetAutoReconnect(false).
			SetTLSConfig(&tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{pair}}).
			SetConnectionLostHandler(func(_ mqtt.Client, err error) { d.lost <- err }))
	s.t.Cleanup(func() { d.Disconnect(0) })
	token := d.Connect()
	token.Wait()
	return d, token.Error()
}

func didOf(device string) string {
	return "did:quorate:quorate.example:device:acme-cells:ACME-" + device
}

// TestMosquitto connects two devices over TCP and two over WebSockets, and revokes one of each.
func TestMosquitto(t *testing.T) {
	testtier.Soak(t)
	s := newSite(t, "mosquitto")
	s.up("--members", "1")
	s.run(`install_files; deliver A B C D; enrol A B C D`)
	// If root starts mosquitto, it changes to its own user before it reads any key. systemd creates the state
	// directory.
	s.run(`chmod 755 .; mkdir -p var/lib/quorate-gateway; cd etc/quorate/tls
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=mosquitto -keyout mosquitto.key -out mosquitto.crt
		[ $UID != 0 ] || chown mosquitto mosquitto.key`)
	backends := []string{s.replacePort("18883"), s.replacePort("18884")}
	tcp, ws := "ssl://127.0.0.1:"+s.replacePort("8883"), "wss://127.0.0.1:"+s.replacePort("8884")
	s.gateway("mosquitto")
	s.install("mosquitto/mosquitto.conf", "conf.d/devices.conf")
	s.write("acl", "pattern write devices/%u\npattern read devices/#\n")
	s.write("mosquitto.conf", "acl_file acl\ninclude_dir conf.d\n")
	s.background("mosquitto", "-c", "mosquitto.conf")
	s.eventually(`for port in `+backends[0]+` `+backends[1]+`; do : > /dev/tcp/127.0.0.1/$port; done`, `ok$`)

	urls, devices := map[string]string{"A": tcp, "B": ws, "C": tcp, "D": ws}, map[string]*mqttDevice{}
	for name, url := range urls {
		d, err := s.connectMQTT(url, name)
		testkit.Check(t, err)
		devices[name] = d
	}
	messages := make(chan string, 16)
	devices["A"].Subscribe("devices/#", 1, func(_ mqtt.Client, m mqtt.Message) {
		messages <- fmt.Sprintf("%s %s", m.Topic(), m.Payload())
	}).Wait()
	publishes := func(name string) {
		t.Helper()
		if name != "A" {
			devices[name].Publish("devices/"+didOf("A"), 1, false, "forged").WaitTimeout(harness.Patience)
		}
		devices[name].Publish("devices/"+didOf(name), 1, false, "own")
		if got, want := receive(t, "a message of "+name, messages), "devices/"+didOf(name)+" own"; got != want {
			t.Fatalf("got the message %q, want %q", got, want)
		}
	}
	for name := range devices {
		publishes(name)
	}

	s.run(`quorate cert revoke $VENDOR C/cert.pem
		openssl cmp -cmd rr -server $OP_ONE_HTTP/.well-known/cmp -trusted $OP_ONE_CA -cert D/op.pem -key D/op.key -oldcert D/op.pem`)
	for _, name := range []string{"C", "D"} {
		receive(t, "the end of the connection of "+name, devices[name].lost)
		if _, err := s.connectMQTT(urls[name], name); err == nil {
			t.Errorf("%s has connected again", name)
		}
	}
	publishes("A")
	publishes("B")

	// A local program cannot bypass the gateway with a device's certificate.
	for _, url := range []string{"ssl://127.0.0.1:" + backends[0], "wss://127.0.0.1:" + backends[1]} {
		if _, err := s.connectMQTT(url, "C"); err == nil {
			t.Errorf("mosquitto has admitted a direct connection to %s", url)
		}
	}
}

// TestNginxStreams ends streams through nginx for each cause on the ledger. It also moves a device to another zone.
func TestNginxStreams(t *testing.T) {
	testtier.Soak(t)
	testtier.CondaPeer(t, newNginx)
	s := newSite(t)
	s.up("--members", "1")
	s.application()
	s.write("zones.csv",
		"vendor,serial,zone\nacme-cells,ACME-GOOD,cn/beijing/haidian\nacme-cells,ACME-NEAR,cn/beijing2\n"+
			"acme-cells,ACME-MOVED,cn/beijing\nacme-cells,ACME-RETURNED,cn/beijing\n"+
			"acme-cells,ACME-REVOKED,cn/beijing\n")
	s.run(`install_files; quorate authority inventory import zones.csv
		deliver GOOD NEAR MOVED RETURNED REVOKED CLAIMS; enrol GOOD NEAR MOVED RETURNED REVOKED`)
	s.expect(`quorate authority template render --device acme-cells/ACME-GOOD`, `zone +cn/beijing/haidian`)
	s.expect(`quorate authority inventory update acme-cells/ACME-GOOD zone=/cn`,
		`the zone "/cn" is not a path.* failed$`)
	// This device asks for the zone in its request.
	s.run(`openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout CLAIMS/op.key -subj /CN=any -out CLAIMS/csr \
			-addext 1.3.6.1.4.1.32473.1.2=ASN1:UTF8String:cn/beijing
		openssl cmp -cmd p10cr -csr CLAIMS/csr -server $OP_ONE_HTTP/.well-known/cmp -cert CLAIMS/cert.pem -key CLAIMS/key.pem \
			-extracerts CLAIMS/cert.pem -trusted $OP_ONE_CA -certout CLAIMS/op.pem`)
	s.replacements = append(s.replacements, `"holders": ["op-one"]`, `"zones": ["op-one:cn/beijing"]`)
	s.gateway("nginx-streams")
	s.nginxStreams()

	c := client{script: curl, refused: `alert bad certificate`}
	s.eventually(c.as("GOOD"), `^welcome \[`+didOf("GOOD")+`\] \[acme-cells\] \[ACME-GOOD\] \[\] ok$`)
	for _, script := range []string{c.as("NEAR"), c.as("CLAIMS"), c.selfIssued("GOOD")} {
		s.expect(script, c.refused)
	}
	for _, device := range []string{"GOOD", "MOVED", "RETURNED", "REVOKED"} {
		s.background("bash", "-c", `cd $0; curl -sN --cacert ../etc/quorate/tls/own.crt --cert op.pem --key op.key \
			https://127.0.0.1:$PORT/stream > stream; touch ended`, device)
		s.eventually(`cat `+device+`/stream`, `^welcome`)
	}
	ends := func(script, ended string) {
		t.Helper()
		s.run(script)
		s.eventually(`echo */ended`, `^`+ended+` ok$`)
	}
	ends(`quorate cert revoke $VENDOR REVOKED/cert.pem`, `REVOKED/ended`)
	ends(`quorate device return $OPERATOR RETURNED/cert.pem`, `RETURNED/ended REVOKED/ended`)

	s.run(`quorate authority inventory update acme-cells/ACME-MOVED zone=cn/shanghai; cp -r MOVED OLD; enrol MOVED`)
	s.eventually(c.as("MOVED"), c.refused)
	s.expect(c.as("OLD"), `^welcome`)
	ends(`quorate authority certificate revoke $(openssl x509 -in OLD/op.pem -noout -serial | cut -d= -f2)`,
		`MOVED/ended RETURNED/ended REVOKED/ended`)
	ends(`quorate key public q/orgs/acme-cells/line.key > line.pub; quorate org key revoke `+
		`--from-index 0 $VENDOR line.pub`,
		`GOOD/ended MOVED/ended RETURNED/ended REVOKED/ended`)
}
