package daemon

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"net"
	"net/http"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
)

// startTLS starts a daemon with two TLS ports, one from Listen and one from Accept. It returns their addresses by those
// names, and the key of both.
func startTLS(t *testing.T, settings Settings) (map[string]string, *testkit.StallingKey) {
	key := &testkit.StallingKey{Signer: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))}
	form := new(x509.Certificate)
	der := testkit.Must(x509.CreateCertificate(rand.Reader, form, form, key.Public(), key))
	config := &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
	d := testkit.Must(New(settings, Options{Log: slog.New(slog.DiscardHandler)}))
	t.Cleanup(func() { d.Stop() })
	web := testkit.Must(d.Listen(Listener{Name: "web", Address: "127.0.0.1:0", TLS: config}, http.NotFoundHandler()))
	own := testkit.Must(d.Accept(Listener{Name: "own", Address: "127.0.0.1:0"}, func(p *Port, c net.Conn) {
		defer c.Close()
		secure := tls.Server(c, config)
		if secure.HandshakeContext(d.Stopping()) != nil {
			return
		}
		p.Protect(secure)
		for {
			if _, err := io.ReadFull(secure, make([]byte, len(request))); err != nil {
				return
			}
			io.WriteString(secure, "HTTP/1.1 204 No Content\r\n\r\n")
		}
	}))
	d.Start()
	return map[string]string{"Listen": web.String(), "Accept": own.String()}, key
}

func wantHandshake(t *testing.T, from, address string) {
	t.Helper()
	c, err := tls.DialWithDialer(dialerFrom(from), "tcp", address, &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		t.Fatalf("a handshake from %s: %v", from, err)
	}
	c.Close()
}

func TestOneClientCannotOccupyTheTLSKey(t *testing.T) {
	for _, kind := range []string{"Listen", "Accept"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			addresses, key := startTLS(t, Settings{Limits: Limits{ClientConnections: 8}})
			key.Flood(t, addresses[kind], 32)
			wantHandshake(t, "127.0.0.2", addresses[kind])
		})
	}
}

// TestExemptClientCannotOccupyTheTLSKey floods from an exempt address, as any subscriber behind a carrier's NAT can.
func TestExemptClientCannotOccupyTheTLSKey(t *testing.T) {
	t.Parallel()
	addresses, key := startTLS(t, Settings{Limits: Limits{Exempt: []string{"127.0.0.66"}}})
	signatures := key.Occupy(t, addresses["Listen"], 4*exemptQueues)
	if signatures < 2 || signatures > exemptQueues {
		t.Errorf("an exempt client has %d signatures in progress, want 2 to %d", signatures, exemptQueues)
	}
	wantHandshake(t, "127.0.0.2", addresses["Listen"])
}

func TestHandshakesOfTheOnlyClientDoNotWait(t *testing.T) {
	addresses, key := startTLS(t, Settings{Limits: ForOneClient()})
	key.Flood(t, addresses["Listen"], 0)
	wantHandshake(t, "127.0.0.66", addresses["Listen"])
}

func TestHandshakesOfAProxyDoNotWait(t *testing.T) {
	addresses, key := startTLS(t, Settings{TrustedProxies: map[string]string{"127.0.0.66": "x-forwarded-for"}})
	key.Flood(t, addresses["Listen"], 0)
	wantHandshake(t, "127.0.0.66", addresses["Listen"])
}

func TestOpenConnectionsDoNotWaitForHandshakes(t *testing.T) {
	addresses, key := startTLS(t, Settings{})
	for kind, address := range addresses {
		c := testkit.Must(tls.DialWithDialer(dialerFrom("127.0.0.66"), "tcp", address,
			&tls.Config{InsecureSkipVerify: true}))
		defer c.Close()
		if !served(c, request) {
			t.Fatalf("%s: the first request is not served", kind)
		}
		key.Flood(t, address, 0)
		if !served(c, request) {
			t.Errorf("%s: a request is not served while a handshake of its client has the turn", kind)
		}
	}
}

// TestFailedHandshakeEndsItsTurn sends a record that TLS rejects without an answer.
func TestFailedHandshakeEndsItsTurn(t *testing.T) {
	addresses, _ := startTLS(t, Settings{})
	for _, address := range addresses {
		junk := testkit.Must(dialerFrom("127.0.0.2").Dial("tcp", address))
		defer junk.Close()
		testkit.Must(junk.Write([]byte{99, 3, 1, 0, 1, 0}))
		io.Copy(io.Discard, junk)
		wantHandshake(t, "127.0.0.2", address)
	}
}
