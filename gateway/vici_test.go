package gateway

import (
	"bytes"
	"encoding/binary"
	"net"
	"path/filepath"
	"testing"

	"github.com/strongswan/govici/vici"

	"github.com/quorate-pki/quorate/internal/testkit"
)

func viciPacket(content string) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(content))), content...)
}

// TestVICI plays the orders of packets that a real charon produces only by chance: an event before each confirmation,
// and a long list that arrives all at once. e2e/gateways has the tests with a real one.
func TestVICI(t *testing.T) {
	const items = 20 * viciBacklog
	socket := filepath.Join(t.TempDir(), "s")
	listener := testkit.Must(net.Listen("unix", socket))
	defer listener.Close()
	go func() {
		conn := testkit.Must(listener.Accept())
		defer conn.Close()
		for {
			request, err := readVICIPacket(conn)
			if err != nil {
				return
			}
			answer := append(viciPacket("\x07\x0aike-updown"), viciPacket("\x05")...)
			if request[viciLengthSize] == 0 { // a command
				answer = append(bytes.Repeat(viciPacket("\x07\x07list-sa"), items), viciPacket("\x01")...)
			}
			if _, err := conn.Write(answer); err != nil {
				return
			}
		}
	}()

	var session *viciSession
	var delivered int
	dialed := make(chan error, 1)
	go func() {
		var err error
		session, err = dialVICI(t.Context(), socket, viciTimeout, func(vici.Event) {
			if delivered == 0 {
				testkit.Eventually(t, "a full backlog", func() bool { return len(session.events) == viciBacklog })
			}
			delivered++
		})
		dialed <- err
	}()
	testkit.Eventually(t, "the subscription", func() bool { return len(dialed) > 0 })
	testkit.Check(t, <-dialed)
	for range 3 {
		delivered = 0
		_, err := session.call(t.Context(), "list-sas", nil)
		if err != nil || delivered != items {
			t.Fatalf("got %d of %d items, and the error %v", delivered, items, err)
		}
	}
}

func FuzzReadVICIPacket(f *testing.F) {
	f.Add(viciPacket("\x07\x07list-sa"))
	f.Add(viciPacket(""))
	f.Add([]byte("HTTP/1.1 400 Bad Request"))
	f.Fuzz(func(t *testing.T, data []byte) {
		packet, err := readVICIPacket(bytes.NewReader(data))
		if err == nil && (len(packet) <= viciLengthSize || !bytes.HasPrefix(data, packet)) {
			t.Errorf("got the packet %x", packet)
		}
	})
}
