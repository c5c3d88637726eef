package iot

import (
	"bytes"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	mqtt "github.com/eclipse/paho.mqtt.golang"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/scenarios"
)

// issue returns a certificate with a new key. Without an issuer, it is the certificate of a new CA.
func issue(s *scenarios.Stage, issuer *tls.Certificate, name string, addresses ...net.IP) tls.Certificate {
	key := s.NewKey()
	now := time.Now()
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: name},
		IPAddresses:           addresses,
		BasicConstraintsValid: true,
		NotBefore:             now.Add(-time.Minute),
		NotAfter:              now.AddDate(1, 0, 0),
		KeyUsage:              x509.KeyUsageDigitalSignature,
	}
	if issuer == nil {
		template.IsCA = true
		template.KeyUsage = x509.KeyUsageCertSign
		issuer = &tls.Certificate{Leaf: template, PrivateKey: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, issuer.Leaf, key.Public(), issuer.PrivateKey)
	s.Check(err)
	leaf, err := x509.ParseCertificate(der)
	s.Check(err)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}
}

func keyOf(cert tls.Certificate) crypto.Signer { return cert.PrivateKey.(crypto.Signer) }

// findMosquitto returns the path of the broker, or "". Debian installs it outside an ordinary user's PATH.
func findMosquitto() string {
	for _, name := range []string{"mosquitto", "/usr/sbin/mosquitto"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	return ""
}

// demoConfig is the demo's mosquitto.conf. "user root" keeps a broker that root started able to read its private
// directory, and has no effect for anybody else.
const demoConfig = `user root
pid_file %[1]s/pid
acl_file %[1]s/acl
set_tcp_nodelay true
listener %[2]s 127.0.0.1
cafile %[1]s/ca.pem
certfile %[1]s/broker.pem
keyfile %[1]s/broker.key
require_certificate true
use_identity_as_username true
use_username_as_clientid true
`

// A demoBroker is a temporary mosquitto with a bridge.
type demoBroker struct {
	s       *scenarios.Stage
	dir     string
	address string
	pool    *x509.CertPool
	loaded  chan int // the number of devices in each list that the broker loads
	cleanup []func()
}

// withBroker runs mosquitto and a bridge for the duration of f. The broker accepts the certificates of one CA. The
// fields of cfg that concern the ledger must be set.
func withBroker(s *scenarios.Stage, program string, authority tls.Certificate, cfg Config, f func(*demoBroker)) {
	b := &demoBroker{s: s, pool: x509.NewCertPool(), loaded: make(chan int, 16)}
	defer func() {
		for i := len(b.cleanup) - 1; i >= 0; i-- {
			b.cleanup[i]()
		}
	}()
	b.pool.AddCert(authority.Leaf)
	b.configure(authority)
	b.start(program)

	cfg.Broker = b.address
	cfg.BrokerCAs = b.pool
	cfg.DeviceCAs = b.pool
	cfg.Certificate = issue(s, &authority, "bridge")
	cfg.ACLFile = filepath.Join(b.dir, "acl")
	cfg.Reload = func() error { return hangUp(filepath.Join(b.dir, "pid")) }
	cfg.Log = slog.New(slog.DiscardHandler)
	cfg.Now = time.Now
	cfg.Loaded = func(n int) { offer(b.loaded, n) }
	bridge, err := Connect(s.Ctx, cfg)
	s.Check(err)
	ctx, cancel := context.WithCancel(s.Ctx)
	done := make(chan struct{})
	go func() {
		bridge.Run(ctx)
		close(done)
	}()
	b.cleanup = append(b.cleanup, func() {
		cancel()
		<-done
	})
	f(b)
}

// configure writes the broker's files to a new directory.
func (b *demoBroker) configure(authority tls.Certificate) {
	addresses, err := freeport.Find(1)
	b.s.Check(err)
	b.address = addresses[0]
	host, port, err := net.SplitHostPort(b.address)
	b.s.Check(err)
	b.dir, err = os.MkdirTemp("", "quorate-mosquitto-")
	b.s.Check(err)
	b.cleanup = append(b.cleanup, func() { os.RemoveAll(b.dir) })
	cert := issue(b.s, &authority, "broker", net.ParseIP(host))
	b.s.Check(ca.WriteKey(filepath.Join(b.dir, "broker.key"), keyOf(cert)))
	for name, data := range map[string][]byte{"acl": nil, "mosquitto.conf": fmt.Appendf(nil, demoConfig, b.dir, port),
		"ca.pem": ca.EncodeCertificate(authority.Leaf.Raw), "broker.pem": ca.EncodeCertificate(cert.Leaf.Raw)} {
		b.s.Check(os.WriteFile(filepath.Join(b.dir, name), data, 0o600))
	}
}

// start starts the broker, and waits until it listens.
func (b *demoBroker) start(program string) {
	var log bytes.Buffer
	cmd := exec.CommandContext(b.s.Ctx, program, "-c", filepath.Join(b.dir, "mosquitto.conf"))
	cmd.Stdout = &log
	cmd.Stderr = &log
	b.s.Check(cmd.Start())
	exited := make(chan struct{})
	go func() {
		_ = cmd.Wait()
		close(exited)
	}()
	b.cleanup = append(b.cleanup, func() {
		_ = cmd.Process.Kill()
		<-exited
	})
	for deadline := time.Now().Add(storyPatience); time.Now().Before(deadline); {
		if conn, err := net.Dial("tcp", b.address); err == nil {
			conn.Close()
			return
		}
		select {
		case <-exited:
			b.s.Check(fmt.Errorf("mosquitto has exited: %s", &log))
		case <-time.After(10 * time.Millisecond):
		}
	}
	b.s.Check(errors.New("mosquitto does not listen"))
}

// storyPatience limits each wait of the story.
const storyPatience = time.Minute

// next returns the next value of a channel, or ends the story.
func next[T any](s *scenarios.Stage, what string, c <-chan T) (v T) {
	select {
	case v = <-c:
	case <-s.Ctx.Done():
		s.Check(s.Ctx.Err())
	case <-time.After(storyPatience):
		s.Check(fmt.Errorf("timed out waiting for %s", what))
	}
	return v
}

// admits waits until the broker has loaded a list with this many devices.
func (b *demoBroker) admits(devices int) {
	for next(b.s, "the broker's reload", b.loaded) != devices {
	}
}

// A demoClient is a device's connection to the broker.
type demoClient struct {
	s     *scenarios.Stage
	name  string
	mqtt  mqtt.Client
	inbox chan string
}

// connect connects a device and subscribes it to a topic filter.
func (b *demoBroker) connect(cert tls.Certificate, filter string) *demoClient {
	c := &demoClient{s: b.s, name: cert.Leaf.Subject.CommonName, inbox: make(chan string, 16),
		mqtt: mqtt.NewClient(clientOptions(b.address, b.pool, cert).SetAutoReconnect(false))}
	b.s.Check(await(b.s.Ctx, c.mqtt.Connect()))
	b.cleanup = append(b.cleanup, func() { c.mqtt.Disconnect(0) })
	b.s.Check(await(b.s.Ctx, c.mqtt.Subscribe(filter, 1, func(_ mqtt.Client, m mqtt.Message) {
		offer(c.inbox, string(m.Payload()))
	})))
	return c
}

// publish returns when the broker has handled the message. MQTT 3.1.1 acknowledges a forbidden message too.
func (c *demoClient) publish(topic, payload string) {
	c.s.Check(await(c.s.Ctx, c.mqtt.Publish(topic, 1, false, payload)))
}

func (c *demoClient) receive() string { return next(c.s, "a message for "+c.name, c.inbox) }
