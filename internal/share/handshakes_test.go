package share

import (
	"bytes"
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
)

// A slowKey records when each of its signatures starts. The tests use it in simulated time.
type slowKey struct {
	crypto.Signer
	takes time.Duration

	mu     sync.Mutex
	starts []time.Time
}

func (k *slowKey) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	k.mu.Lock()
	k.starts = append(k.starts, time.Now())
	k.mu.Unlock()
	time.Sleep(k.takes)
	return k.Signer.Sign(random, digest, opts)
}

// slowServer returns the configuration of a server that accepts only P-256 for the key exchange.
func slowServer(takes time.Duration) (*tls.Config, *slowKey) {
	key := &slowKey{Signer: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), takes: takes}
	form := new(x509.Certificate)
	der := testkit.Must(x509.CreateCertificate(rand.Reader, form, form, key.Public(), key.Signer))
	return &tls.Config{
		Certificates:     []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		CurvePreferences: []tls.CurveID{tls.CurveP256},
	}, key
}

// A replayConn is a connection from 192.0.2.1 that reads from in and writes to out.
type replayConn struct {
	net.Conn
	in  io.Reader
	out io.Writer
}

func (c replayConn) Read(b []byte) (int, error)  { return c.in.Read(b) }
func (c replayConn) Write(b []byte) (int, error) { return c.out.Write(b) }
func (replayConn) Close() error                  { return nil }
func (replayConn) RemoteAddr() net.Addr          { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)} }

// recordClient returns all that a client sends in a handshake with slowServer.
func recordClient(t *testing.T, version uint16, curves ...tls.CurveID) []byte {
	config, _ := slowServer(0)
	l := testkit.Must(tls.Listen("tcp", "127.0.0.1:0", config))
	defer l.Close()
	raw := testkit.Must(net.Dial("tcp", l.Addr().String()))
	defer raw.Close()
	server := testkit.Must(l.Accept())
	defer server.Close()
	go io.Copy(io.Discard, server)
	var sent bytes.Buffer
	client := tls.Client(replayConn{in: raw, out: io.MultiWriter(raw, &sent)},
		&tls.Config{InsecureSkipVerify: true, MaxVersion: version, CurvePreferences: curves})
	testkit.Check(t, client.Handshake())
	return sent.Bytes()
}

// inPieces returns a reader that yields at most size bytes of data at a time.
func inPieces(data []byte, size int) io.Reader {
	var pieces []io.Reader
	for piece := range slices.Chunk(data, size) {
		pieces = append(pieces, bytes.NewReader(piece))
	}
	return io.MultiReader(pieces...)
}

// serve runs a server's side of a replayed handshake, which always fails in the end.
func serve(h *Handshakes, config *tls.Config, sent io.Reader) {
	c := h.Limit(replayConn{in: sent, out: io.Discard})
	defer c.Done()
	tls.Server(c, config).Handshake()
}

// TestNoClientHelloSkipsTheQueue searches for a handshake that reaches the key out of turn. It varies the version, what
// precedes the ClientHello, how the bytes are split, and the speed of the key.
func TestNoClientHelloSkipsTheQueue(t *testing.T) {
	const connections = 5
	plain := recordClient(t, tls.VersionTLS13, tls.CurveP256)
	for name, sent := range map[string][]byte{
		"TLS 1.3":         plain,
		"TLS 1.2":         recordClient(t, tls.VersionTLS12, tls.CurveP256),
		"after a retry":   recordClient(t, tls.VersionTLS13, tls.X25519, tls.CurveP256),
		"after a warning": append([]byte{21, 3, 1, 0, 2, 1, 100}, plain...),
	} {
		for _, size := range []int{1, 100, len(sent)} {
			for takes, want := range map[time.Duration]time.Duration{
				time.Millisecond: 4 * time.Millisecond,
				time.Second:      time.Second + maxPause,
			} {
				synctest.Test(t, func(t *testing.T) {
					config, key := slowServer(takes)
					h := NewHandshakes(HandshakesConfig{Pause: 3, Patience: time.Minute})
					for range connections {
						go serve(h, config, inPieces(sent, size))
					}
					time.Sleep(time.Hour)
					synctest.Wait()
					if len(key.starts) != connections || len(h.clients) != 0 {
						t.Fatalf("%s: %d signatures were made, and %d queues remain",
							name, len(key.starts), len(h.clients))
					}
					for i := 1; i < connections; i++ {
						if got := key.starts[i].Sub(key.starts[i-1]); got != want {
							t.Errorf("%s, in pieces of %d: signatures are %s apart, want %s", name, size, got, want)
						}
					}
				})
			}
		}
	}
}

func TestHandshakeStopsWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := NewHandshakes(HandshakesConfig{Patience: time.Minute})
		record := []byte{22, 3, 1, 0, 1, 1}
		open := func() *Handshake { return h.Limit(replayConn{in: bytes.NewReader(record)}) }
		read := func(c *Handshake, what string, want error) {
			t.Helper()
			if _, err := c.Read(make([]byte, len(record))); !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", what, err, want)
			}
		}
		silence, end := io.Pipe()
		defer end.Close()
		go io.Copy(io.Discard, h.Limit(replayConn{in: io.MultiReader(bytes.NewReader(record), silence)}))
		synctest.Wait()
		first := open()
		read(first, "beside a connection that has fallen silent", nil)

		first.Close()
		read(open(), "while the server still works for a closed connection", ErrHandshakes)

		evicted := open()
		time.AfterFunc(time.Second, func() { evicted.Close() })
		read(evicted, "after an eviction", net.ErrClosed)

		first.Done()
		time.Sleep(maxPause)
		synctest.Wait()
		if len(h.clients) != 0 {
			t.Error("the client's queue remains")
		}
	})
}

// TestCheckOfTheClientTakesTurns covers the work after the ServerHello, such as verifying a P-521 signature. A check
// that waits for the network must not keep the turn.
func TestCheckOfTheClientTakesTurns(t *testing.T) {
	const connections = 5
	sent := recordClient(t, tls.VersionTLS12, tls.CurveP256)
	for _, size := range []int{1, len(sent)} {
		for takes, apart := range map[time.Duration]time.Duration{
			5 * time.Millisecond: 10 * time.Millisecond,
			time.Minute:          40 * time.Millisecond,
		} {
			synctest.Test(t, func(t *testing.T) {
				config, _ := slowServer(0)
				config.VerifyConnection = func(tls.ConnectionState) error {
					time.Sleep(takes)
					return errors.New("the client is unknown")
				}
				h := NewHandshakes(HandshakesConfig{Pause: 1, Patience: time.Hour})
				began := time.Now()
				var all sync.WaitGroup
				for range connections {
					all.Go(func() { serve(h, config, inPieces(sent, size)) })
				}
				all.Wait()
				if got, want := time.Since(began), (connections-1)*apart+takes; got != want {
					t.Errorf("in pieces of %d, checks of %s took %s in all, want %s", size, takes, got, want)
				}
			})
		}
	}
}

// A crowdedPort is a TLS server at which all connections come from one address. It holds 64 connections, and answers 50
// ClientHellos each second.
type crowdedPort struct {
	config *tls.Config
	turns  *Handshakes
	pool   *Connections
}

// serve answers one request of one byte.
func (p *crowdedPort) serve(in io.Reader, out io.Writer) {
	c := p.turns.Limit(replayConn{in: in, out: out})
	defer c.Done()
	var evicted atomic.Bool
	place, _ := p.pool.Add("192.0.2.1", 64, func() {
		evicted.Store(true)
		c.Cancel()
	})
	defer place.Remove()
	secure := tls.Server(c, p.config)
	if _, err := secure.Read(make([]byte, 1)); err != nil || evicted.Load() {
		return
	}
	secure.Write([]byte("!"))
}

// answers reports whether a real client gets an answer. Its ClientHello takes several reads, like one with ML-KEM.
func (p *crowdedPort) answers() bool {
	near, far := net.Pipe()
	defer near.Close()
	go func() {
		defer far.Close()
		p.serve(far, far)
	}()
	client := tls.Client(near, &tls.Config{
		InsecureSkipVerify: true,
		CurvePreferences:   []tls.CurveID{tls.CurveP256},
		NextProtos:         slices.Repeat([]string{"padding"}, 160),
	})
	if _, err := client.Write([]byte("?")); err != nil {
		return false
	}
	_, err := client.Read(make([]byte, 1))
	return err == nil
}

// TestFloodLeavesNeighboursAChance searches for a flood that locks out another host behind the same address. It varies
// the flood's rhythm. A flood of twice the port's capacity should leave nearly half of all attempts, and one that waits
// for its answers nearly all. The bounds are much lower, so that bad luck cannot fail the test.
func TestFloodLeavesNeighboursAChance(t *testing.T) {
	const attempts = 200
	sent := recordClient(t, tls.VersionTLS13, tls.CurveP256)
	for _, flood := range []struct {
		connections int
		every       time.Duration // zero if each connection follows the end of another
		want        int
	}{
		{1, 10 * time.Millisecond, 30},
		{10, 100 * time.Millisecond, 30},
		{100, time.Second, 30},
		{4, 0, 190},
		{32, 0, 190},
	} {
		synctest.Test(t, func(t *testing.T) {
			config, _ := slowServer(10 * time.Millisecond)
			port := &crowdedPort{
				config: config,
				turns:  NewHandshakes(HandshakesConfig{Pause: 1, Patience: 8 * time.Second}),
				pool:   NewConnections(-1),
			}
			var stopped atomic.Bool
			for range flood.connections {
				go func() {
					for !stopped.Load() {
						if flood.every == 0 {
							port.serve(bytes.NewReader(sent), io.Discard)
							continue
						}
						go port.serve(bytes.NewReader(sent), io.Discard)
						time.Sleep(flood.every)
					}
				}()
			}
			time.Sleep(2 * time.Second)
			var answered atomic.Int64
			var neighbours sync.WaitGroup
			for range attempts {
				time.Sleep(97 * time.Millisecond)
				neighbours.Go(func() {
					if port.answers() {
						answered.Add(1)
					}
				})
			}
			neighbours.Wait()
			stopped.Store(true)
			time.Sleep(time.Minute)
			synctest.Wait()
			t.Logf("%d connections every %s leave %d of %d", flood.connections, flood.every, answered.Load(), attempts)
			if got := int(answered.Load()); got < flood.want {
				t.Errorf("%d attempts were answered, want at least %d", got, flood.want)
			}
			if len(port.turns.clients) != 0 {
				t.Error("the client's queue remains")
			}
		})
	}
}
