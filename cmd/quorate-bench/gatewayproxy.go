package main

import (
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"github.com/pires/go-proxyproto"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
)

// otherFiles is how many file descriptors a process needs besides the two for each connection.
const otherFiles = 400

// keepIdentity remembers a device, until there is one for each connection. It is safe for concurrent use.
func (b *gatewayBench) keepIdentity(d device) {
	b.identitiesMu.Lock()
	defer b.identitiesMu.Unlock()
	if len(b.identities) < min(b.connections, b.preload) {
		b.identities = append(b.identities, tls.Certificate{Certificate: [][]byte{d.der}, PrivateKey: d.key})
	}
}

// fitConnections lowers the number of connections to what the limit on open files allows.
func (b *gatewayBench) fitConnections() {
	limits, _ := os.ReadFile("/proc/self/limits") // Other systems get no check.
	_, rest, _ := strings.Cut(string(limits), "Max open files")
	var files int
	if _, err := fmt.Sscan(rest, &files); err == nil && 2*b.connections+otherFiles > files {
		b.connections = max(0, files-otherFiles) / 2
		fmt.Fprintf(b.log, "the limit of %d open files allows only %d connections; raise it with ulimit -n\n",
			files, b.connections)
	}
}

// startBackend serves the TLS proxy's backend, which greets each connection with one byte and then keeps it open. It
// reads both the PROXY protocol and TLS, which costs the gateway the most. It also writes the gateway's own certificate
// and key.
func (b *gatewayBench) startBackend() (net.Listener, error) {
	key, err := ca.GenerateKey(profile.P256, rand.Reader)
	if err != nil {
		return nil, err
	}
	p, _ := profile.ByName("server")
	der, err := ca.SelfIssue(ca.SelfIssueConfig{Profile: p, Key: key, Serial: "GATEWAY-1", Organisation: "op-one",
		DNSNames: []string{"gateway.op-one.example"}, NotBefore: b.begun.Truncate(time.Second), Rand: rand.Reader})
	if err == nil {
		err = errors.Join(ca.WriteCertificate(b.path("own.crt"), der), ca.WriteKey(b.path("own.key"), key))
	}
	if err != nil {
		return nil, err
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	config := &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		ClientAuth:   tls.RequireAnyClientCert,
	}
	go func() {
		for raw, err := l.Accept(); err == nil; raw, err = l.Accept() {
			go func() {
				conn := tls.Server(proxyproto.NewConn(raw), config)
				defer conn.Close()
				if _, err := conn.Write([]byte{0}); err == nil {
					_, _ = io.Copy(io.Discard, conn) // The client notices a failure.
				}
			}()
		}
	}()
	return l, nil
}

// connect opens a connection through the TLS proxy. The channel receives the time at which the gateway closes it.
func (b *gatewayBench) connect(identity tls.Certificate) (<-chan time.Time, error) {
	dialer := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{identity}}}
	conn, err := dialer.DialContext(b.ctx, "tcp", b.proxy)
	if err != nil {
		return nil, err
	}
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		return nil, errors.Join(fmt.Errorf("connecting through the gateway: %w", err), conn.Close())
	}
	closed := make(chan time.Time, 1)
	go func() {
		defer conn.Close()
		_, _ = conn.Read(make([]byte, 1)) // It returns when the gateway closes the connection or stops.
		closed <- time.Now()
	}()
	return closed, nil
}

// connectBystanders opens the connections of the devices that are not revoked.
func (b *gatewayBench) connectBystanders() ([]<-chan time.Time, error) {
	b.logf("opening %d connections", b.connections)
	closed := make([]<-chan time.Time, b.connections)
	return closed, inParallel(8, len(closed), func(i int) (err error) {
		closed[i], err = b.connect(b.identities[i%len(b.identities)])
		return err
	})
}
