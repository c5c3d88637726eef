package online_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/client/online"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/verify"
)

// A gateway asks the members for a certificate's status. In these examples, newSite starts a member in the same
// process.
func ExampleClient_Check() {
	s := newSite()
	defer s.stop()
	certificate, index := s.publish("ACME-1")

	// use time.Now outside examples
	c, err := online.New(online.Config{
		Nodes: []string{s.url}, Policy: s.Policy(), MaxAge: 10 * time.Minute, Now: s.clock.Now,
	})
	try(err)
	_, status, err := c.Check(context.Background(), certificate)
	fmt.Println(status.Status, err)
	s.change("ACME-1", index, ledger.Revoke, ledger.KeyCompromise)
	_, status, err = c.Check(context.Background(), certificate)
	fmt.Println(status.Status, err != nil)
	// Output:
	// good <nil>
	// revoked true
}

// A server verifies its clients by asking the members, and a client verifies the server by its staple. Neither has a
// root certificate. After the client is revoked, its next connection is refused.
func Example_tls() {
	s := newSite()
	defer s.stop()
	s.publish("ACME-1")
	_, index := s.publish("ACME-2")

	// A long-running server rebuilds its configuration for new connections every few minutes. It then reads the current
	// policy file (see quorate policy update), and fetches a fresh answer about itself to staple.
	var config atomic.Pointer[tls.Config]
	renew := func() {
		policy := s.Policy() // use ParsePolicy on the file
		members, err := online.New(online.Config{
			Nodes: []string{s.url}, Policy: policy, MaxAge: 10 * time.Minute, Now: s.clock.Now,
		})
		try(err)
		own := s.certificate("ACME-1")
		own.OCSPStaple, err = members.Staple(context.Background(), own.Certificate[0])
		try(err)
		peers := verify.Peers{
			Policy: policy,
			Trust:  members.Trust,
			MaxAge: 10 * time.Minute,
			Now:    s.clock.Now,
			Source: members,
			Admit: func(p *verify.Peer) error {
				// being published does not imply being authorised
				if !slices.Contains(p.Certificate.DNSNames, "acme-2.acme-cells.example") {
					return errors.New("not one of ours")
				}
				return nil
			},
		}
		// for an http.Server, also set NextProtos to h2 and http/1.1
		next, err := peers.Server(&tls.Config{Certificates: []tls.Certificate{own}})
		try(err)
		config.Store(next)
	}
	renew() // repeat this with a time.Ticker
	listener, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return config.Load(), nil },
	})
	try(err)
	defer listener.Close()
	go greet(listener)

	// The client makes no requests, because the staple is enough. Without Trust, it needs a new policy file when the
	// members change.
	client, err := verify.Peers{Policy: s.Policy(), MaxAge: 10 * time.Minute, Now: s.clock.Now}.Client(&tls.Config{
		ServerName: "acme-1.acme-cells.example", Certificates: []tls.Certificate{s.certificate("ACME-2")}})
	try(err)
	connect := func() {
		conn, err := tls.Dial("tcp", listener.Addr().String(), client)
		if err == nil {
			defer conn.Close()
			var greeting []byte
			if greeting, err = io.ReadAll(conn); err == nil {
				fmt.Printf("%s\n", greeting)
				return
			}
		}
		fmt.Println(err)
	}
	connect()
	s.change("ACME-2", index, ledger.Revoke, ledger.KeyCompromise)
	connect()
	// Output:
	// hello
	// remote error: tls: bad certificate
}

// greet sends a greeting to every client that may connect.
func greet(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		_, _ = conn.Write([]byte("hello")) // writes only after a successful handshake
		_ = conn.Close()
	}
}
